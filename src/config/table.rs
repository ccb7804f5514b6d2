//! The table of all keys. Each row defines a field of `Config` and the metadata of its key, using the types of `keys.rs`
//! and `value.rs`. Other code must take key names from this table.
//!
//! After a change, regenerate `conf/zoo_sample.cfg` and `docs/reference/keys.md`:
//! `OXKEEPER_WRITE_SAMPLE=1 cargo test --lib generated`.

use std::net::IpAddr;
use std::path::PathBuf;

use super::interval::Interval;
use super::keys::Applies::{ClientOnly, Fixed, JvmOnly, Now};
use super::keys::Bound::{AtLeast, Only, RaisedTo};
use super::keys::Unit::{Bytes, Hours, Kilobytes, Milliseconds, Minutes, Seconds, Ticks};
use super::keys::{Key, config_keys};
use super::value::Reading::*;
use super::value::{
    AuditFormat, ClientAuth, ConfinementMode, PeerType, Secret as SecretText, SnapshotCompression, StoreType,
};

type Millis = i32;

const CNXN_FACTORIES: &[&str] =
    &["org.apache.zookeeper.server.NIOServerCnxnFactory", "org.apache.zookeeper.server.NettyServerCnxnFactory"];
const WATCH_MANAGERS: &[&str] =
    &["org.apache.zookeeper.server.watch.WatchManager", "org.apache.zookeeper.server.watch.WatchManagerOptimized"];
const METRICS_PROVIDERS: &[&str] = &[
    "org.apache.zookeeper.metrics.impl.DefaultMetricsProvider",
    "org.apache.zookeeper.metrics.impl.NullMetricsProvider",
    "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
];

super::accepted_table::with_further_keys! {
"Directories" {
    data_dir: PathBuf = Key::cfg("dataDir", Path, "", Now).otherwise("required"),
        "Directory for snapshots, myid and the initialize file. Snapshots are stored in its subdirectory version-2.";
    data_log_dir: PathBuf = Key::cfg("dataLogDir", Path, "", Now).otherwise("the same as dataDir"),
        "Directory for the transaction log. A dedicated disk keeps write latency low.";
    datadir_autocreate: bool = Key::prop("datadir.autocreate", Truth, "true", Now),
        "Create missing data directories. If false, the server refuses to start without them.";
    db_autocreate: bool = Key::prop("db.autocreate", Truth, "true", Now),
        "Treat an empty data directory as a valid database. If false, it is valid only if a file named initialize \
         exists.";
}
"Listeners" {
    client_port: Option<u16> = Key::cfg("clientPort", Int, "", Now).otherwise("no plaintext port"),
        "Port for plaintext clients; 0 picks a free port.";
    client_port_address: Option<IpAddr> = Key::cfg("clientPortAddress", Address, "", Now).otherwise("all addresses"),
        "Address that clientPort listens on; needs clientPort.";
    client_port_listen_backlog: i32 =
        Key::cfg("clientPortListenBacklog", Int, "-1", Now).otherwise("-1: the system default"),
        "Length of the listen backlog of the client ports.";
    secure_client_port: Option<u16> =
        Key::cfg("secureClientPort", Int, "", Now).otherwise("no TLS port"),
        "Port for clients with TLS.";
    secure_client_port_address: Option<IpAddr> =
        Key::cfg("secureClientPortAddress", Address, "", Now).otherwise("all addresses"),
        "Address that secureClientPort listens on; needs secureClientPort.";
    client_port_unification: bool = Key::prop("client.portUnification", Truth, "false", Now),
        "Accept both TLS and plaintext on clientPort, detected from the first byte.";
    client_tcp_keep_alive: bool = Key::prop("clientTcpKeepAlive", Truth, "false", Now),
        "Enable TCP keepalive on client connections.";
    server_cnxn_factory: String = Key::prop("serverCnxnFactory", Choice(CNXN_FACTORIES), CNXN_FACTORIES[0], JvmOnly),
        "Connection factory class. Both of Apache ZooKeeper's factories select the same listener in Oxkeeper.";
    prefer_ipv4_stack: bool = Key::system("java.net.preferIPv4Stack", Truth, "false", Now),
        "Use only the IPv4 addresses of a host name that has some, and let wildcard addresses listen on IPv4 only.";
    prefer_ipv6_addresses: String = Key::system("java.net.preferIPv6Addresses", Text, "false", Now),
        "Which addresses of a host name come first: false for IPv4, true for IPv6, or system for the resolver's order.";
}
"Time and sessions" {
    tick_time_ms: Millis = Key::cfg("tickTime", Int, "3000", Now).unit(Milliseconds).bound(AtLeast(1)),
        "Length of a tick, the unit of session expiry, initLimit and syncLimit.";
    min_session_timeout_ms: Millis = Key::cfg("minSessionTimeout", Int, "-1", Now).unit(Milliseconds)
        .otherwise("-1: two ticks"),
        "Minimum session timeout that the server negotiates.";
    max_session_timeout_ms: Millis = Key::cfg("maxSessionTimeout", Int, "-1", Now).unit(Milliseconds)
        .otherwise("-1: twenty ticks"),
        "Maximum session timeout that the server negotiates.";
    local_sessions_enabled: bool = Key::cfg("localSessionsEnabled", Bool, "false", Now),
        "Create sessions as local sessions, which need no transaction and cannot move to another member.";
    local_sessions_upgrading_enabled: bool = Key::cfg("localSessionsUpgradingEnabled", Bool, "false", Now),
        "Upgrade a local session to a global one when it creates its first ephemeral node.";
    sessionless_cnxn_timeout_ms: Millis = Key::prop("nio.sessionlessCnxnTimeout", IntOrDefault, "10000", Now)
        .unit(Milliseconds),
        "Time after which a connection without a session is closed.";
    close_session_txn_enabled: bool = Key::prop("closeSessionTxn.enabled", Truth, "true", Now),
        "Whether the transaction that closes a session lists the ephemeral nodes it removes.";
    read_only_mode: bool = Key::system("readonlymode.enabled", Truth, "false", Now),
        "Serve read-only clients while there is no quorum. Also enables the four-letter word isro.";
    session_secret_file: Option<PathBuf> = Key::prop("session.secretFile", Path, "", Now),
        "File with the secrets from which session passwords are derived, the same on all members. Without it, a \
         standalone server makes its own, and on a member any client can compute the password of another session, as in \
         Apache ZooKeeper. To set or change it in a running ensemble, follow Session passwords on the security page.";
}
"Limits" {
    max_client_cnxns: i32 = Key::cfg("maxClientCnxns", Int, "60", Now),
        "Maximum connections from one IP address, for each certificate and SASL user; 0 means unlimited.";
    max_cnxns: i32 = Key::prop("maxCnxns", IntOrDefault, "0", Now),
        "Maximum connections on one client port; 0 means unlimited.";
    global_outstanding_limit: i32 = Key::prop("globalOutstandingLimit", IntOrDefault, "1000", Now),
        "Number of outstanding requests above which the server stops reading from busy connections. If it is not set, a member raises it to fill a long link.";
    jute_max_buffer: i32 = Key::system("jute.maxbuffer", IntOrDefault, "1048575", Now).unit(Bytes),
        "Maximum size of a request, and of a field in a request.";
    jute_extra_size: i32 = Key::prop("jute.maxbuffer.extrasize", IntOrDefault, "-1", Now).unit(Bytes)
        .otherwise("-1: the same as jute.maxbuffer").bound(RaisedTo(1024)),
        "Allowance above jute.maxbuffer for records read from disk or received from other members.";
    large_request_threshold: i32 = Key::prop("largeRequestThreshold", IntOrDefault, "-1", Now).unit(Bytes),
        "Size from which a request counts towards largeRequestMaxBytes; -1 disables the check.";
    large_request_max_bytes: i32 = Key::prop("largeRequestMaxBytes", IntOrDefault, "104857600", Now).unit(Bytes),
        "Maximum total size of outstanding large requests. A request that exceeds it closes its connection.";
    enforce_quota: bool = Key::prop("enforceQuota", Truth, "false", Now),
        "Reject writes that exceed a hard quota.";
    memory_budget_mb: i64 = Key::prop("memoryBudgetInMb", IntOrDefault, "0", Now),
        "Allocated memory in MB above which writes that add data are rejected with QuotaExceeded; 0 means unlimited.";
    disk_budget_mb: i64 = Key::prop("diskBudgetInMb", IntOrDefault, "0", Now),
        "Total size of snapshots and logs in MB above which writes that add data are rejected; 0 means unlimited.";
    disk_reserve_mb: i64 = Key::prop("diskReserveInMb", IntOrDefault, "0", Now),
        "Free disk space in MB below which writes that add data are rejected; 0 disables the check.";
    request_rate_per_identity: i32 = Key::prop("requestRate.perIdentity", IntOrDefault, "0", Now),
        "Maximum requests per second for each certificate or SASL identity, and for each IP address otherwise; 0 \
         means unlimited.";
    request_rate_identities: Vec<String> = Key::prop("requestRate.identities", List, "", Now).otherwise("none"),
        "Rate limits for addresses, networks and identities, such as 10.0.0.7=50 or sasl:bob=100. They override \
         requestRate.perIdentity.";
    request_rate_prefixes: Vec<String> = Key::prop("requestRate.prefixes", List, "", Now).otherwise("none"),
        "Rate limits for subtrees, such as /app=1000. A request counts towards the longest matching path.";
    request_rate_delay: bool = Key::prop("requestRate.delay", Truth, "false", Now),
        "Delay requests above a rate limit instead of rejecting them. Connections that share a limit are served in \
         turn.";
    blocked_clients: Vec<String> = Key::prop("blockedClients", List, "", Now).otherwise("none"),
        "Addresses, networks and identities that may not connect, such as 10.0.0.7, 10.1.0.0/16 or sasl:bob.";
    confinement_mode: ConfinementMode = Key::prop("confinement.mode", Choice(ConfinementMode::WORDS), "off", Now),
        "With enforce, a request outside the client's subtrees gets NoAuth, whatever the ACLs allow. With observe, it \
         is served, and oxkeeper status --refusals lists it.";
    confinement_file: Option<PathBuf> = Key::prop("confinement.file", Path, "", Now),
        "File with the subtrees of each identity, the same on all members, in lines such as: write /app x509:CN=app. \
         Unless confinement.mode is off, a start and every reload read it.";
    multi_read_max_ops: i32 = Key::prop("multiRead.maxOps", IntOrDefault, "0", Now),
        "Maximum number of operations in a multiRead; 0 or less means unlimited.";
    multi_read_max_response_bytes: i64 = Key::prop("multiRead.maxResponseBytes", IntOrDefault, "67108864", Now).unit(Bytes),
        "Maximum size of the data and the child names in the reply to a multiRead; 0 or less means 1 GB.";
    reactor_threads: i32 = Key::prop("reactorThreads", IntOrDefault, "0", Now),
        "Number of threads that serve client connections and reads, at most 64; 0 or less means half of the cores, up to \
         four. Fewer threads use less CPU at a low load.";
    set_watches_max_bytes: i32 = Key::prop("setWatches.maxBytes", IntOrDefault, "16777216", Now).unit(Bytes)
        .bound(AtLeast(0)),
        "Maximum size of a setWatches request, if it is larger than jute.maxbuffer. Some clients restore all their \
         watches in one request when they reconnect.";
    watch_catch_up_max_bytes: i32 = Key::prop("watchCatchUp.maxBytes", IntOrDefault, "4194304", Now).unit(Bytes)
        .bound(AtLeast(0)),
        "Memory for recent changes, from which a client with persistent watches gets the events that it missed while \
         it was disconnected. 0 turns this off, and such events are lost as in Apache ZooKeeper.";
    watch_catch_up_skip_received: bool = Key::prop("watchCatchUp.skipReceived", Bool, "true", Now),
        "When a client reconnects, do not repeat the watch events that its later pings show it has received. If \
         false, the server sends every event since the last reply that the client received.";
    sequence_overflow_refuse: bool = Key::prop("sequenceOverflow.refuse", Bool, "true", Now),
        "Reject a sequential create with BadArguments when the parent's counter has reached 2147483647. If false, that \
         number is assigned repeatedly, as in Apache ZooKeeper. The leader's setting applies.";
    oversize_request_reply: bool = Key::prop("oversizeRequest.reply", Bool, "false", Now),
        "Answer a request that exceeds jute.maxbuffer by at most 64 MB with BadArguments, instead of closing the \
         connection.";
    size_warning_ignored_prefixes: Vec<String> = Key::prop("sizeWarning.ignoredPrefixes", List, "", Now).otherwise("none"),
        "Subtrees whose znodes are near jute.maxbuffer by design, such as /zuul. They cause no size warning, and do not \
         count in oxkeeper_size_limit_ratio.";
    keeper_extensions_enabled: bool = Key::prop("keeperExtensions.enabled", Bool, "false", Now),
        "Offer the protocol extensions of ClickHouse Keeper to clients that ask for them. Set it on all members.";
    keeper_extensions_availability_zone: Option<String> = Key::prop("keeperExtensions.availabilityZone", Text, "", Now),
        "Availability zone of this server, which ClickHouse reads to prefer a nearby member.";
}
"Throttling" {
    request_throttle_max_requests: i32 = Key::prop("request_throttle_max_requests", IntOrDefault, "0", Now),
        "Number of outstanding requests above which new requests wait in the request throttler; 0 means unlimited.";
    request_throttle_stall_time_ms: Millis = Key::prop("request_throttle_stall_time", IntOrDefault, "100", Now)
        .unit(Milliseconds),
        "Time that the request throttler waits before it checks the limit again.";
    request_throttle_drop_stale: bool = Key::prop("request_throttle_drop_stale", Truth, "true", Now),
        "Drop stale requests in the request throttler.";
    request_throttler_shutdown_timeout_ms: Millis =
        Key::prop("request_throttler.shutdownTimeout", IntOrDefault, "10000", JvmOnly)
        .unit(Milliseconds),
        "Time to wait for the request throttler at shutdown.";
    request_stale_connection_check: bool = Key::prop("request_stale_connection_check", Truth, "true", Now),
        "Treat a request as stale when its connection is closed.";
    request_stale_latency_check: bool = Key::prop("request_stale_latency_check", Truth, "false", Now),
        "Treat a request as stale when it has waited longer than its session timeout.";
    throttled_op_wait_time_ms: Millis = Key::prop("throttled_op_wait_time", IntOrDefault, "0", Now).unit(Milliseconds),
        "Waiting time after which a request fails with ThrottledOp; 0 disables this.";
    connection_throttle_tokens: i32 = Key::prop("connection_throttle_tokens", IntOrDefault, "0", Now),
        "Size of the token bucket that limits new sessions; 0 means unlimited.";
    connection_throttle_fill_time_ms: Millis = Key::prop("connection_throttle_fill_time", IntOrDefault, "1", Now)
        .unit(Milliseconds),
        "Interval at which the token bucket is refilled.";
    connection_throttle_fill_count: i32 = Key::prop("connection_throttle_fill_count", IntOrDefault, "1", Now),
        "Tokens added at each refill.";
    connection_throttle_freeze_time_ms: Millis = Key::prop("connection_throttle_freeze_time", IntOrDefault, "-1", Now)
        .unit(Milliseconds),
        "Interval at which the drop probability is adjusted; -1 disables probabilistic dropping.";
    connection_throttle_drop_increase: f64 = Key::prop("connection_throttle_drop_increase", Real, "0.02", Now),
        "Step by which the drop probability rises while the bucket is empty.";
    connection_throttle_drop_decrease: f64 = Key::prop("connection_throttle_drop_decrease", Real, "0.002", Now),
        "Step by which the drop probability falls while enough tokens are left.";
    connection_throttle_decrease_ratio: f64 = Key::prop("connection_throttle_decrease_ratio", Real, "0", Now),
        "Fraction of tokens left above which the drop probability falls.";
    connection_throttle_weight_enabled: bool = Key::prop("connection_throttle_weight_enabled", Truth, "false", Now),
        "Charge different numbers of tokens for global, local and resumed sessions.";
    connection_throttle_global_session_weight: i32 =
        Key::prop("connection_throttle_global_session_weight", IntOrDefault, "3", Now),
        "Tokens for a new global session.";
    connection_throttle_local_session_weight: i32 =
        Key::prop("connection_throttle_local_session_weight", IntOrDefault, "1", Now),
        "Tokens for a new local session.";
    connection_throttle_renew_session_weight: i32 =
        Key::prop("connection_throttle_renew_session_weight", IntOrDefault, "2", Now),
        "Tokens for resuming a session.";
}
"Transaction log and snapshots" {
    snap_count: i32 = Key::prop("snapCount", IntOrDefault, "100000", Now).bound(RaisedTo(2)),
        "Transactions between snapshots. The actual number is random, between half of this value and this value. If \
         the key is not set, the server uses the size of the newest snapshot in bytes divided by 500, but at least \
         100000 and at most 4000000.";
    snap_size_limit_kb: i64 = Key::prop("snapSizeLimitInKb", IntOrDefault, "4194304", Now).unit(Kilobytes),
        "Transaction log bytes between snapshots, randomized like snapCount; 0 or less means unlimited.";
    prealloc_size_kb: i64 = Key::prop("preAllocSize", DecimalOrDefault, "65536", Now).unit(Kilobytes),
        "Size of the blocks in which a transaction log file is preallocated.";
    txn_log_size_limit_kb: i64 = Key::prop("txnLogSizeLimitInKb", IntOrDefault, "-1", Now).unit(Kilobytes),
        "Size at which the transaction log rolls over to a new file; -1 means unlimited.";
    force_sync: bool = Key::prop("forceSync", UnlessNo, "yes", Now),
        "Fsync the transaction log before acknowledging a write. With no, a power cut can lose acknowledged writes.";
    fsync_warning_threshold_ms: i64 =
        Key::prop("fsync.warningthresholdms", IntOrDefault, "1000", Now).unit(Milliseconds)
        .alias("fsync.warningthresholdms"),
        "Log a warning when an fsync of the transaction log takes longer than this.";
    flush_delay_ms: i64 = Key::prop("flushDelay", IntOrDefault, "0", JvmOnly).unit(Milliseconds),
        "Time to wait for more writes before an fsync; 0 does not wait.";
    max_write_queue_poll_time_ms: i64 = Key::prop("maxWriteQueuePollTime", IntOrDefault, "-1", JvmOnly)
        .unit(Milliseconds).otherwise("-1: a third of flushDelay"),
        "Time to wait for the next write before an fsync; used with flushDelay.";
    max_batch_size: i32 = Key::prop("maxBatchSize", IntOrDefault, "1000", JvmOnly),
        "Maximum transactions in one fsync; 0 means unlimited.";
    snapshot_compression: SnapshotCompression = Key::prop("snapshot.compression.method",
        ChoiceOrDefault(SnapshotCompression::WORDS), "", Now).otherwise("none"),
        "Compression of new snapshots.";
    snapshot_trust_empty: bool = Key::prop("snapshot.trust.empty", Truth, "false", Now),
        "Start from transaction logs without any snapshot. Only for data directories written by ZooKeeper 3.4 or \
         older.";
    accept_damage: bool = Key::prop("txnLog.acceptDamage", Truth, "false", Now),
        "Let a standalone server start with a damaged or incomplete transaction log, and accept the loss of data. \
         Copy the data directory first, and set the key for one start only. A member of an ensemble still does not \
         accept a damaged log. It accepts a digest mismatch, or logs that end before the last transaction in its \
         snapshot.";
    digest_enabled: bool = Key::prop("digest.enabled", Truth, "true", Now),
        "Maintain a digest of the data tree, and compare it with the digests in logs, snapshots and proposals.";
    serialize_last_processed_zxid_enabled: bool = Key::prop("serializeLastProcessedZxid.enabled", Truth, "true", Now),
        "Write the last processed zxid at the end of each snapshot.";
    extended_types_enabled: bool = Key::prop("extendedTypesEnabled", Truth, "false", Now),
        "Allow TTL nodes. myid must then be at most 254.";
    emulate_353_ttl_nodes: bool = Key::prop("emulate353TTLNodes", Truth, "false", Now),
        "Read TTL nodes in the encoding of ZooKeeper 3.5.3.";
    commit_log_count: i32 = Key::prop("commitLogCount", DecimalOrDefault, "500", Now).bound(RaisedTo(500)),
        "Maximum number of recent transactions kept in memory for DIFF syncs and digests.";
    autopurge_snap_retain_count: i32 = Key::cfg("autopurge.snapRetainCount", Int, "3", Now).bound(RaisedTo(3)),
        "Number of snapshots that autopurge keeps, with the transaction logs that they need.";
    autopurge_purge_interval: Interval = Key::cfg("autopurge.purgeInterval", HoursOrDuration, "0", Now).unit(Hours),
        "Interval at which old snapshots and transaction logs are purged; 0 or less disables autopurge. A unit may follow: ms, s, m, h or d.";
    scrub_interval_seconds: i32 = Key::prop("scrub.interval", IntOrDefault, "60", Now).unit(Seconds).bound(AtLeast(0)),
        "Pause between two background checks of the files that a restart needs; 0 disables scrubbing. If a file is \
         damaged, the server writes a new snapshot. Unless this key is set, the pause grows by one second for each \
         12 KB of those files, up to a day.";
    scrub_bytes_per_second: i32 = Key::prop("scrub.bytesPerSecond", IntOrDefault, "4194304", Now).unit(Bytes)
        .bound(AtLeast(4096)),
        "Maximum rate at which scrubbing reads the files.";
    volatile_logs: bool = Key::prop("txnLog.volatile", Truth, "false", Now),
        "A dataLogDir outside dataDir may end with the container. The server then writes a snapshot at a clean stop, \
         after which it starts without its logs. The container image turns this on.";
    accept_lost_logs: bool = Key::prop("txnLog.acceptLoss", Truth, "false", Now),
        "With txnLog.volatile, start from the newest snapshot even if the lost logs may have had later writes. Set it for \
         one start only. The container image sets it for ZOO_ACCEPT_LOST_LOGS=yes.";
    backup_metrics_file: Option<PathBuf> = Key::prop("backup.metricsFile", Path, "", Now),
        "File that oxkeeper backup --metrics-file writes. The server exports the time of the last verified backup.";
}
"Containers and TTL nodes" {
    container_check_interval_ms: Millis = Key::system("znode.container.checkIntervalMs", IntOrDefault, "60000", Now)
        .unit(Milliseconds),
        "Interval at which empty containers and expired TTL nodes are deleted.";
    container_max_per_minute: i32 = Key::system("znode.container.maxPerMinute", IntOrDefault, "10000", Now),
        "Maximum containers and TTL nodes deleted per minute.";
    container_max_never_used_interval_ms: i64 =
        Key::system("znode.container.maxNeverUsedIntervalMs", IntOrDefault, "0", Now).unit(Milliseconds),
        "Age at which a container that never had a child is removed; 0 keeps it.";
}
"Access control" {
    skip_acl: bool = Key::prop("skipACL", OnlyYes, "no", Now),
        "Skip all ACL checks.";
    enable_eager_acl_check: bool = Key::prop("enableEagerACLCheck", Truth, "false", Now),
        "Check the ACL of a write on the member that receives it, before forwarding it to the leader.";
    digest_auth_enabled: bool = Key::prop("DigestAuthenticationProvider.enabled", Truth, "true", Now),
        "Enable the digest authentication scheme.";
    digest_auth_algorithm: String = Key::prop("DigestAuthenticationProvider.digestAlg", Text, "SHA1", Now),
        "Hash algorithm of the digest scheme.";
    super_digest: Option<SecretText> = Key::prop("DigestAuthenticationProvider.superDigest", Secret, "", Now)
        .otherwise("no super user"),
        "user:hash of the digest scheme's super user, who bypasses all ACLs.";
    operator_digests: Option<SecretText> = Key::prop("operatorDigests", Secret, "", Now).otherwise("none"),
        "Further super users, each as user:hash, separated by commas. Apache ZooKeeper ignores this key.";
    reader_digests: Option<SecretText> = Key::prop("readerDigests", Secret, "", Now).otherwise("none"),
        "Digest users in the same form who may read whatever the ACLs say, and may list the sessions on the admin port. \
         Confinement applies to them. Apache ZooKeeper ignores this key.";
    enforce_auth_enabled: bool = Key::prop("enforce.auth.enabled", Truth, "false", Now),
        "Whether clients must authenticate with one of enforce.auth.schemes before any request.";
    enforce_auth_schemes: Vec<String> = Key::prop("enforce.auth.schemes", List, "", Now).otherwise("none"),
        "Authentication schemes that satisfy enforce.auth.enabled.";
    session_require_sasl: bool = Key::prop("sessionRequireClientSASLAuth", Truth, "false", Now),
        "Whether clients must authenticate with SASL before any request.";
    allow_sasl_failed_clients: bool = Key::prop("allowSaslFailedClients", Truth, "false", Now),
        "Whether a client whose SASL authentication failed keeps its connection.";
    ip_auth_use_x_forwarded_for: bool =
        Key::prop("IPAuthenticationProvider.usexforwardedfor", Truth, "false", Now),
        "In the admin server, take the caller's address from the last entry of X-Forwarded-For. Set this only if all \
         callers come through a proxy that appends to that header.";
    ensemble_auth_names: Vec<String> = Key::prop("ensembleAuthName", List, "", Now).otherwise("none"),
        "Names of this ensemble, checked by the ensemble authentication scheme.";
}
"Commands, metrics and audit" {
    four_letter_word_whitelist: Vec<String> = Key::prop("4lw.commands.whitelist", List, "srvr", Now),
        "Four-letter words that are enabled; * enables all.";
    slow_request_threshold_ms: i64 = Key::prop("slowRequest.threshold", IntOrDefault, "0", Now).unit(Milliseconds),
        "Log requests that take longer than this, at most a few per second; 0 disables the log.";
    jvm_pause_monitor: bool = Key::cfg("jvm.pause.monitor", Bool, "false", Now),
        "Log pauses of the process or its host, and record them in the metric jvm_pause_time_ms.";
    jvm_pause_warn_threshold_ms: i64 =
        Key::cfg("jvm.pause.warn-threshold.ms", Int, "10000", Now).unit(Milliseconds),
        "Pause above which a warning is logged.";
    jvm_pause_info_threshold_ms: i64 = Key::cfg("jvm.pause.info-threshold.ms", Int, "1000", Now).unit(Milliseconds),
        "Pause above which an INFO line is logged.";
    jvm_pause_sleep_time_ms: i64 = Key::cfg("jvm.pause.sleep.time.ms", Int, "500", Now).unit(Milliseconds),
        "Sampling interval of the pause monitor.";
    top_talkers_enabled: bool = Key::prop("topTalkers.enabled", Truth, "true", Now),
        "Track load by session, address, identity, path prefix and operation, for oxkeeper top and the web page.";
    top_talkers_half_life_ms: Millis = Key::prop("topTalkers.halfLife", IntOrDefault, "1000", Now)
        .unit(Milliseconds).bound(RaisedTo(1000)),
        "Half-life of the moving averages in oxkeeper top and on the web page.";
    top_talkers_prefix_depth: i32 = Key::prop("topTalkers.prefixDepth", IntOrDefault, "2", Now).bound(RaisedTo(1)),
        "Number of path components in a top-talkers path prefix.";
    metrics_provider_class: String =
        Key::cfg("metricsProvider.className", Choice(METRICS_PROVIDERS), METRICS_PROVIDERS[0], Now),
        "Metrics provider: the class name of Apache ZooKeeper's default, null or Prometheus provider.";
    metrics_http_host: String = Key::cfg("metricsProvider.httpHost", Host, "0.0.0.0", Now),
        "Address of the Prometheus endpoint.";
    metrics_http_port: u16 = Key::cfg("metricsProvider.httpPort", DecimalOrDefault, "7000", Now),
        "Port of the Prometheus endpoint.";
    metrics_export_jvm_info: bool = Key::cfg("metricsProvider.exportJvmInfo", Truth, "true", Now),
        "Export process, memory and thread metrics on the Prometheus endpoint.";
    history_record_clients: bool = Key::prop("history.recordClients", Truth, "false", Now),
        "Record the identity and the address of each client that writes, for oxkeeper history. The record takes up to \
         16 MiB in dataDir.";
    audit_enable: bool = Key::prop("audit.enable", Truth, "false", Now),
        "Enable the audit log.";
    audit_file: Option<PathBuf> = Key::prop("audit.file", Path, "", Now).otherwise("the server's log"),
        "File of the audit log.";
    audit_format: AuditFormat = Key::prop("audit.format", Choice(AuditFormat::WORDS), "text", Now),
        "Format of the audit log: text has Apache ZooKeeper's keys and values; json has the same in one object per \
         line.";
    audit_file_size_kb: i64 = Key::prop("audit.fileSizeInKb", IntOrDefault, "10240", Now).unit(Kilobytes)
        .bound(RaisedTo(1)),
        "Size at which audit.file is rotated. The rotated files have the suffixes .1, .2 and so on, newest first.";
    audit_file_count: i32 = Key::prop("audit.fileCount", IntOrDefault, "10", Now).bound(RaisedTo(1)),
        "Number of rotated audit files to keep.";
    admin_enable_server: bool = Key::prop("admin.enableServer", UnlessFalse, "true", Now),
        "Enable the admin server.";
    admin_server_address: String = Key::prop("admin.serverAddress", Host, "0.0.0.0", Now),
        "Address of the admin server.";
    admin_server_port: u16 = Key::prop("admin.serverPort", IntOrDefault, "8080", Now),
        "Port of the admin server.";
    admin_idle_timeout_ms: Millis =
        Key::prop("admin.idleTimeout", IntOrDefault, "30000", Now).unit(Milliseconds),
        "Time after which an idle connection to the admin server is closed.";
    admin_command_url: String = Key::prop("admin.commandURL", Text, "/commands", Now),
        "URL path of the admin server's commands.";
    admin_http_version: i32 = Key::prop("admin.httpVersion", IntOrDefault, "11", Fixed),
        "HTTP version of the admin server. Oxkeeper always uses HTTP 1.1.";
    admin_port_unification: bool = Key::prop("admin.portUnification", Truth, "false", Now),
        "Accept HTTP and HTTPS on the admin port, with the stores of ssl.quorum.";
    admin_force_https: bool = Key::prop("admin.forceHttps", Truth, "false", Now),
        "Accept only HTTPS on the admin port, with the stores of ssl.quorum.";
    admin_need_client_auth: bool = Key::prop("admin.needClientAuth", Truth, "false", Now),
        "Require a client certificate for HTTPS on the admin port.";
    admin_trust_store_location: Option<PathBuf> = Key::prop("admin.trustStore.location", Path, "", Now)
        .otherwise("that of ssl.quorum"),
        "PEM file with the CAs of the callers that the admin port admits. It must include the members' CA.";
    admin_rate_limiter_interval_ms: Millis = Key::prop("admin.rateLimiterIntervalInMS", Int, "300000", Now)
        .unit(Milliseconds),
        "Interval in which the admin server allows one restore and 1,000 snapshots.";
    admin_snapshot_enabled: bool = Key::prop("admin.snapshot.enabled", Truth, "true", Now),
        "Enable the admin command snapshot.";
    admin_restore_enabled: bool = Key::prop("admin.restore.enabled", Truth, "true", Now),
        "Enable the admin command restore.";
    admin_page_enabled: bool = Key::prop("admin.page.enabled", UnlessFalse, "true", Now),
        "Serve the web page at the root of the admin port. Its tree browser applies the visitor's ACL permissions. \
         Without a plaintext clientPort, or without the command snapshot, other hosts see the tree only if this key is \
         set explicitly.";
    audit_block_when_full: bool = Key::prop("audit.blockWhenFull", Truth, "false", Now),
        "Make the server wait for a blocked audit log, as Apache ZooKeeper does, instead of dropping events.";
    admin_move_leader_enabled: bool = Key::prop("admin.moveLeader.enabled", Truth, "true", Now),
        "Enable the admin command move_leader.";
    admin_log_level_enabled: bool = Key::prop("admin.logLevel.enabled", Truth, "true", Now),
        "Enable the admin command log_level.";
    admin_require_administrator: bool = Key::prop("admin.requireAdministrator", Truth, "false", Now),
        "Restrict the privileged commands of the admin port to the super user, and to digest or ip identities to \
         which the ACL of / grants ADMIN. Without it, that applies only to callers that are not on a member's host, \
         and they may still run snapshot and restore as far as the ACLs allow. While / has its open ACL, any client \
         can add itself to it.";
    setup_stage: Option<u16> = Key::prop("setup.stage", Int, "", Now),
        "Written by oxkeeper setup for an adopted ensemble. The status report has it, so that no member skips a stage. \
         With it, a reconfig that takes the client address out of the server's line closes that port.";
    status_report_enabled: bool = Key::prop("statusReport.enabled", Truth, "true", Now),
        "Serve the status report on the client port, without authentication. It gives oxkeeper status and the web \
         page the server list, digests and free disk space. If clients must authenticate, the report omits these \
         details unless you set this key explicitly.";
}
"TLS for clients" {
    client_cert_reload: bool = Key::prop("client.certReload", Truth, "false", JvmOnly),
        "Reload changed key stores and trust stores at run time. Oxkeeper always does.";
    fips_mode: bool = Key::prop("fips-mode", Truth, "true", Now),
        "Selects Apache ZooKeeper's rules for host name verification. It does not enable FIPS-validated cryptography. \
         If true, a member uses no reverse DNS to verify a member that it connects to. The shell then requires the \
         server's certificate to name the host as you typed it, and oxkeeper 4lw and top do not verify the name. If \
         false, these tools require the certificate to name the host or its IP address. Members verify host names in \
         both modes.";
    ssl_key_store_location: Option<PathBuf> = Key::prop("ssl.keyStore.location", Path, "", Now),
        "File with the server's key and certificates.";
    ssl_key_store_password: Option<SecretText> = Key::prop("ssl.keyStore.password", Secret, "", Now),
        "Password of the key store.";
    ssl_key_store_password_path: Option<PathBuf> = Key::prop("ssl.keyStore.passwordPath", Path, "", Now),
        "File that holds the password of the key store.";
    ssl_key_store_type: Option<StoreType> = Key::prop("ssl.keyStore.type", ChoiceOrEmpty(StoreType::WORDS), "", Now)
        .otherwise("from the file extension"),
        "Type of the key store. BCFKS is not supported: convert such a store to PKCS12 or PEM.";
    ssl_trust_store_location: Option<PathBuf> = Key::prop("ssl.trustStore.location", Path, "", Now),
        "File with the trusted certificates.";
    ssl_trust_store_password: Option<SecretText> = Key::prop("ssl.trustStore.password", Secret, "", Now),
        "Password of the trust store.";
    ssl_trust_store_password_path: Option<PathBuf> = Key::prop("ssl.trustStore.passwordPath", Path, "", Now),
        "File that holds the password of the trust store.";
    ssl_trust_store_type: Option<StoreType> = Key::prop("ssl.trustStore.type", ChoiceOrEmpty(StoreType::WORDS), "", Now)
        .otherwise("from the file extension"),
        "Type of the trust store. BCFKS is not supported: convert such a store to PKCS12 or PEM.";
    ssl_protocol: String = Key::prop("ssl.protocol", Text, "TLSv1.3", Now),
        "If set explicitly, the only TLS version that the client port accepts. Ignored if ssl.enabledProtocols is set.";
    ssl_enabled_protocols: Vec<String> =
        Key::prop("ssl.enabledProtocols", List, "", Now).otherwise("ssl.protocol if it is set, otherwise TLSv1.3 and TLSv1.2"),
        "TLS versions that are accepted.";
    ssl_cipher_suites: Vec<String> = Key::prop("ssl.ciphersuites", List, "", Now).otherwise("a built-in list"),
        "Cipher suites, by their Java names.";
    ssl_context_supplier_class: Option<String> = Key::prop("ssl.context.supplier.class", Class, "", JvmOnly),
        "Java class that supplies the SSLContext.";
    ssl_hostname_verification: bool = Key::prop("ssl.hostnameVerification", Truth, "true", Now),
        "Verify host names in certificates.";
    ssl_client_hostname_verification: bool = Key::prop("ssl.clientHostnameVerification", Truth, "false", Now),
        "Verify that a client's certificate names the client's IP address. With ssl.allowReverseDnsLookup, the \
         certificate may name the client's host instead.";
    ssl_allow_reverse_dns_lookup: bool = Key::prop("ssl.allowReverseDnsLookup", Truth, "false", Now),
        "Use reverse DNS when an IP address is not in the certificate.";
    ssl_crl: bool = Key::prop("ssl.crl", Truth, "false", Now),
        "Refuse a certificate unless the CRL at its distribution point shows that it is not revoked.";
    ssl_ocsp: bool = Key::prop("ssl.ocsp", Truth, "false", Now),
        "Check revocation with the certificate's OCSP responder, and with its CRL if that gives no answer.";
    ssl_client_auth: ClientAuth = Key::prop("ssl.clientAuth", ChoiceOrEmpty(ClientAuth::WORDS), "need", Now),
        "Whether clients must present a certificate.";
    ssl_handshake_detection_timeout_ms: Millis =
        Key::prop("ssl.handshakeDetectionTimeoutMillis", IntOrDefault, "5000", Fixed)
        .unit(Milliseconds),
        "Time to wait for the first bytes on a port that accepts both plaintext and TLS.";
    ssl_provider: String = Key::prop("ssl.sslProvider", Choice(&["JDK", "OPENSSL", "OPENSSL_REFCNT"]), "JDK", JvmOnly),
        "TLS implementation of the Java server.";
    netty_outstanding_handshake_limit: i32 =
        Key::prop("netty.server.outstandingHandshake.limit", IntOrDefault, "-1", Now),
        "Maximum concurrent TLS handshakes; -1 means unlimited.";
    netty_early_drop_secure_connection_handshakes: bool =
        Key::prop("netty.server.earlyDropSecureConnectionHandshakes", Truth, "false", Now),
        "Whether TLS connections are dropped before the handshake while the server is not serving.";
    ssl_auth_provider: String = Key::prop("ssl.authProvider", Text, "x509", Fixed),
        "Authentication scheme that maps a client certificate to identities.";
    x509_super_user: Option<String> = Key::prop("X509AuthenticationProvider.superUser", Text, "", Now),
        "Distinguished name of the x509 scheme's super user.";
}
"SASL and Kerberos" {
    jaas_config_file: Option<PathBuf> = Key::system("java.security.auth.login.config", Path, "", Now),
        "JAAS configuration file.";
    krb5_config_file: PathBuf = Key::system("java.security.krb5.conf", Path, "/etc/krb5.conf", Now),
        "Kerberos configuration file: realms, KDCs, encryption types and the clock skew.";
    krb5_realm: Option<String> = Key::system("java.security.krb5.realm", Text, "", Now)
        .otherwise("default_realm in krb5.conf"),
        "The default realm of Kerberos.";
    krb5_kdc: Option<String> = Key::system("java.security.krb5.kdc", Text, "", Now).otherwise("the KDCs in krb5.conf"),
        "KDC hosts for quorum authentication, separated by colons.";
    sasl_server_config: String = Key::prop("sasl.serverconfig", Text, "Server", Now),
        "Section of the JAAS file for client connections.";
    sasl_super_password: Option<SecretText> =
        Key::prop("SASLAuthenticationProvider.superPassword", Secret, "", Now),
        "Password of the SASL user super.";
    let_any_sasl_user_do_x: Option<String> = Key::prop("letAnySaslUserDoX", Text, "", Now),
        "An ACL id of the sasl scheme that matches every SASL user.";
    kerberos_remove_host: bool = Key::prop("kerberos.removeHostFromPrincipal", Truth, "false", Now),
        "Remove the host from a Kerberos principal.";
    kerberos_remove_realm: bool = Key::prop("kerberos.removeRealmFromPrincipal", Truth, "false", Now),
        "Remove the realm from a Kerberos principal.";
    kerberos_canonicalize_host_names: bool = Key::prop("kerberos.canonicalizeHostNames", Truth, "false", Now),
        "Resolve members' host names to their canonical names for Kerberos.";
    kerberos_min_re_login_time_ms: i64 = Key::prop("kerberos.minReLoginTimeMs", IntOrDefault, "60000", Now)
        .unit(Milliseconds),
        "Time before a member retries keys that the KDC has rejected.";
    kerberos_auth_to_local: String = Key::prop("security.auth_to_local", Text, "DEFAULT", Now),
        "Rules that map Kerberos principals to short names.";
    require_kerberos_config: bool = Key::prop("requireKerberosConfig", ExactTrue, "false", Now),
        "Refuse to start without a Kerberos configuration.";
    server_realm: Option<String> = Key::prop("server.realm", Text, "", ClientOnly).otherwise("the realm of the server's principal"),
        "Realm of the server's Kerberos principal.";
}
"Ensemble" {
    init_limit_ticks: i32 =
        Key::cfg("initLimit", Int, "0", Now).unit(Ticks).otherwise("0: must be set in an ensemble"),
        "Time for a follower to connect to the leader and synchronize.";
    sync_limit_ticks: i32 =
        Key::cfg("syncLimit", Int, "0", Now).unit(Ticks).otherwise("0: must be set in an ensemble"),
        "Time without a packet after which a leader drops a follower, and a follower its leader.";
    connect_to_learner_master_limit_ticks: i32 = Key::cfg("connectToLearnerMasterLimit", Int, "0", Now).unit(Ticks)
        .otherwise("0: initLimit"),
        "Time for a follower or observer to connect to the leader.";
    peer_type: PeerType = Key::cfg("peerType", Choice(PeerType::WORDS), "participant", Now),
        "Whether this member votes. The role in its server line takes precedence.";
    election_alg: i32 = Key::cfg("electionAlg", Int, "3", Now).bound(Only(3)),
        "Election algorithm; only 3 is supported.";
    standalone_enabled: bool = Key::cfg("standaloneEnabled", Bool, "true", Now),
        "Run standalone if only one server is listed. If false, it runs as an ensemble of one.";
    reconfig_enabled: bool = Key::cfg("reconfigEnabled", Bool, "false", Now),
        "Enable dynamic reconfiguration.";
    dynamic_config_file: Option<PathBuf> = Key::cfg("dynamicConfigFile", Path, "", Now),
        "File with the server, group and weight lines, which then must not be in zoo.cfg.";
    leader_serves: bool = Key::prop("leaderServes", UnlessNo, "yes", Now),
        "Whether the leader serves clients.";
    quorum_listen_on_all_ips: bool = Key::cfg("quorumListenOnAllIPs", Bool, "false", Now),
        "Bind the quorum and election ports to all addresses.";
    sync_enabled: bool = Key::cfg("syncEnabled", Bool, "true", Fixed),
        "Whether observers write the transaction log and snapshots. In Oxkeeper they always do.";
    observer_sync_enabled: Option<bool> =
        Key::prop("observer.syncEnabled", Truth, "", Fixed).otherwise("syncEnabled"),
        "Overrides syncEnabled.";
    observer_master_port: i32 = Key::cfg("observerMasterPort", Int, "0", Now),
        "Port on which followers serve observers. With 0, observers connect to the leader.";
    multi_address_enabled: bool = Key::both("multiAddress.enabled", Bool, "false", Now),
        "Whether a member may have several addresses, separated by a vertical bar.";
    multi_address_reachability_check_enabled: bool =
        Key::both("multiAddress.reachabilityCheckEnabled", Bool, "true", Now),
        "Test which addresses of a member are reachable before choosing one.";
    multi_address_reachability_check_timeout_ms: Millis =
        Key::both("multiAddress.reachabilityCheckTimeoutMs", Int, "1000", Now).unit(Milliseconds),
        "Timeout of the reachability test.";
    oracle_path: Option<PathBuf> = Key::cfg("oraclePath", Path, "", Now),
        "Oracle file that breaks the tie in an ensemble of two.";
    ssl_quorum: bool = Key::cfg("sslQuorum", Bool, "false", Now),
        "Use TLS between members.";
    port_unification: bool = Key::cfg("portUnification", Bool, "false", Now),
        "Accept both plaintext and TLS from other members, for a rolling change to TLS.";
    ssl_quorum_reload_cert_files: bool = Key::cfg("sslQuorumReloadCertFiles", Bool, "false", Now),
        "Reload changed quorum key stores and trust stores at run time.";
    quorum_auth_enable_sasl: bool = Key::cfg("quorum.auth.enableSasl", Bool, "false", Now),
        "Enable SASL authentication between members.";
    quorum_auth_learner_require_sasl: bool = Key::cfg("quorum.auth.learnerRequireSasl", Bool, "false", Now),
        "Authenticate when connecting to another member. Requires quorum.auth.enableSasl.";
    quorum_auth_server_require_sasl: bool = Key::cfg("quorum.auth.serverRequireSasl", Bool, "false", Now),
        "Reject members that do not authenticate. Requires quorum.auth.learnerRequireSasl.";
    quorum_auth_learner_login_context: String =
        Key::cfg("quorum.auth.learner.saslLoginContext", Text, "QuorumLearner", Now),
        "Section of the JAAS file for outgoing connections to members.";
    quorum_auth_server_login_context: String =
        Key::cfg("quorum.auth.server.saslLoginContext", Text, "QuorumServer", Now),
        "Section of the JAAS file for incoming connections from members.";
    quorum_auth_kerberos_service_principal: String =
        Key::cfg("quorum.auth.kerberos.servicePrincipal", Text, "zkquorum/localhost", Now),
        "Kerberos principal of the other members; _HOST stands for each member's host name.";
    quorum_cnxn_threads_size: i32 = Key::cfg("quorum.cnxn.threads.size", Int, "20", JvmOnly),
        "Threads that open connections to other members.";
    self_healing_enabled: bool = Key::prop("selfHealing.enabled", Truth, "true", Now),
        "Let a member replace damaged or diverged data with the leader's, and guard elections against lost data and \
         changed server lists. With false, it behaves as Apache ZooKeeper does.";
    hold_clients_enabled: bool = Key::prop("holdClients.enabled", Truth, "true", Now),
        "Keep clients connected while a new leader is elected, for up to 60 % of their session timeout. With false, \
         every election disconnects them, as in Apache ZooKeeper.";
    follower_commit_enabled: bool = Key::prop("followerCommit.enabled", Truth, "false", Now),
        "With three voters that all have this key, let a follower commit a write by itself, one round trip sooner. A \
         client must then call sync before it reads that write through another member.";
    failover_leader_timeout_ms: i32 = Key::prop("failover.leaderTimeoutMs", IntOrDefault, "0", Now).unit(Milliseconds)
        .bound(AtLeast(0)).otherwise("0: a tenth of syncLimit, at least 1000"),
        "How long the leader may be silent before a quorum of Oxkeeper followers replaces it. Values below 100 count as \
         100. With syncLimit × tickTime or more, the followers wait as long as in Apache ZooKeeper.";
    failover_preferred_leaders: Vec<String> = Key::prop("failover.preferredLeaders", List, "", Now).otherwise("none"),
        "Ids of the voters that should lead, such as 1,2. Any other leader hands over to the first of them that is \
         healthy, after a successful rehearsal. Elections ignore the list.";
    failover_preferred_leader_delay_ms: i32 = Key::prop("failover.preferredLeaderDelayMs", Int, "120000", Now)
        .unit(Milliseconds).bound(AtLeast(1000)),
        "How long a preferred voter must have followed the leader in good health before that leader hands over to it.";
    rehearsal_interval_ms: i32 = Key::prop("rehearsal.intervalMs", IntOrDefault, "60000", Now).unit(Milliseconds)
        .bound(AtLeast(0)),
        "How often the voters rehearse an election, to find what would break the next one. Each opens its quorum port \
         for a moment. With 0 on all voters, they rehearse only for a silent leader and on request.";
    linearizable_reads_prefixes: Vec<String> = Key::prop("linearizableReads.prefixes", List, "", Now).otherwise("none"),
        "Subtrees whose reads always see the latest write, such as /locks. Each such read waits for a sync.";
}
"Ensemble, fine tuning" {
    tcp_keep_alive: bool = Key::prop("tcpKeepAlive", Truth, "false", Now),
        "Enable TCP keepalive on election connections.";
    follower_nodelay: bool = Key::system("follower.nodelay", ExactTrue, "true", JvmOnly),
        "Set TCP_NODELAY on a follower's connection to the leader.";
    leader_nodelay: bool = Key::system("leader.nodelay", ExactTrue, "true", JvmOnly),
        "Set TCP_NODELAY on the leader's connections to followers.";
    cnx_timeout_ms: Millis = Key::prop("cnxTimeout", Int, "5000", Now).unit(Milliseconds),
        "Timeout for opening an election connection.";
    quorum_cnxn_timeout_ms: Millis = Key::prop("quorumCnxnTimeoutMs", IntOrDefault, "-1", Now).unit(Milliseconds),
        "Read timeout of connections between members; -1 means syncLimit.";
    election_port_bind_retry: i32 = Key::prop("electionPortBindRetry", IntOrDefault, "3", Now),
        "Attempts to bind the election port; 0 retries for ever.";
    fastleader_min_notification_interval_ms: Millis =
        Key::prop("fastleader.minNotificationInterval", IntOrDefault, "200", Now).unit(Milliseconds),
        "Initial interval at which election notifications are sent again.";
    fastleader_max_notification_interval_ms: Millis =
        Key::prop("fastleader.maxNotificationInterval", IntOrDefault, "60000", Now).unit(Milliseconds),
        "Maximum interval at which election notifications are sent again.";
    leader_max_concurrent_snap_syncs: i32 = Key::prop("leader.maxConcurrentSnapSyncs", IntOrDefault, "10", Now)
        .bound(RaisedTo(1)),
        "Number of concurrent SNAP syncs above which observers wait. Followers never wait.";
    leader_max_concurrent_diff_syncs: i32 = Key::prop("leader.maxConcurrentDiffSyncs", IntOrDefault, "100", Now)
        .bound(RaisedTo(1)),
        "Number of concurrent DIFF syncs above which observers wait. Followers never wait.";
    leader_max_time_to_wait_for_epoch_ms: Millis =
        Key::prop("leader.maxTimeToWaitForEpoch", IntOrDefault, "-1", Now)
        .unit(Milliseconds),
        "Time that a new leader waits for a quorum to agree on the epoch, if one of its voters has returned to \
         LOOKING. With -1, the leader waits for 1 s after that voter's new vote.";
    leader_ack_logging_frequency: i32 = Key::prop("leader.ackLoggingFrequency", IntOrDefault, "1000", Now),
        "Measure the latency of one in this many ACKs.";
    leader_close_socket_async: bool = Key::prop("leader.closeSocketAsync", Truth, "false", JvmOnly),
        "Whether the leader closes connections in the background.";
    learner_async_sending: bool = Key::prop("learner.asyncSending", Truth, "false", JvmOnly),
        "Whether a learner sends in the background.";
    learner_close_socket_async: bool = Key::prop("learner.closeSocketAsync", Truth, "false", JvmOnly),
        "Whether a learner closes its connection in the background.";
    leader_connect_delay_during_retry_ms: Millis =
        Key::prop("leaderConnectDelayDuringRetryMs", IntOrDefault, "100", Now).unit(Milliseconds),
        "Longest pause between attempts to connect to the leader; at least 10. The pauses double from 1 ms.";
    observer_reconnect_delay_ms: i64 =
        Key::prop("observer.reconnectDelayMs", IntOrDefault, "0", Now).unit(Milliseconds),
        "Upper bound of the random delay before an observer connects to the leader.";
    observer_election_delay_ms: i64 = Key::prop("observer.election.DelayMs", IntOrDefault, "200", Now)
        .unit(Milliseconds),
        "Upper bound of the random delay before an observer that has lost its leader looks for a new one.";
    observer_master_size_limit: i32 =
        Key::prop("observerMaster.sizeLimit", IntOrDefault, "33554432", JvmOnly).unit(Bytes),
        "Bytes of recent transactions that a follower keeps for its observers. Oxkeeper uses commitLogCount instead.";
    force_snapshot_sync: bool = Key::prop("forceSnapshotSync", Truth, "false", Now),
        "Always synchronize followers and observers with SNAP. For tests.";
    snapshot_size_factor: f64 = Key::prop("snapshotSizeFactor", RealOrDefault, "0.33", Now),
        "Send a DIFF from the log files only if the files after the one with the learner's last transaction are \
         smaller than this fraction of the snapshot; otherwise send a SNAP.";
    follower_skip_learner_request: bool =
        Key::prop("follower.skipLearnerRequestToNextProcessor", Truth, "false", JvmOnly),
        "Whether a follower keeps its observers' requests out of its own queue.";
    forward_learner_requests_disabled: bool =
        Key::prop("forward_learner_requests_to_commit_processor_disabled", Truth, "false", JvmOnly),
        "Whether a leader keeps its learners' requests out of its own queue.";
    commit_processor_num_worker_threads: Option<i32> =
        Key::prop("commitProcessor.numWorkerThreads", IntOrDefault, "", JvmOnly).otherwise("the number of cores"),
        "Worker threads of the Java server's CommitProcessor.";
    commit_processor_max_read_batch_size: i32 =
        Key::prop("commitProcessor.maxReadBatchSize", IntOrDefault, "-1", JvmOnly),
        "Reads that the CommitProcessor handles before it checks for commits.";
    commit_processor_max_commit_batch_size: i32 =
        Key::prop("commitProcessor.maxCommitBatchSize", IntOrDefault, "1", JvmOnly),
        "Commits that the CommitProcessor handles before it checks for reads.";
    commit_processor_shutdown_timeout_ms: i64 =
        Key::prop("commitProcessor.shutdownTimeout", IntOrDefault, "5000", JvmOnly).unit(Milliseconds),
        "Time to wait for the CommitProcessor's threads at shutdown.";
}
"TLS between members" {
    ssl_quorum_key_store_location: Option<PathBuf> = Key::prop("ssl.quorum.keyStore.location", Path, "", Now),
        "File with the member's key and certificates.";
    ssl_quorum_key_store_password: Option<SecretText> = Key::prop("ssl.quorum.keyStore.password", Secret, "", Now),
        "Password of the key store.";
    ssl_quorum_key_store_password_path: Option<PathBuf> =
        Key::prop("ssl.quorum.keyStore.passwordPath", Path, "", Now),
        "File that holds the password of the key store.";
    ssl_quorum_key_store_type: Option<StoreType> =
        Key::prop("ssl.quorum.keyStore.type", ChoiceOrEmpty(StoreType::WORDS), "", Now)
        .otherwise("from the file extension"),
        "Type of the key store. BCFKS is not supported: convert such a store to PKCS12 or PEM.";
    ssl_quorum_trust_store_location: Option<PathBuf> = Key::prop("ssl.quorum.trustStore.location", Path, "", Now),
        "File with the trusted certificates.";
    ssl_quorum_trust_store_password: Option<SecretText> =
        Key::prop("ssl.quorum.trustStore.password", Secret, "", Now),
        "Password of the trust store.";
    ssl_quorum_trust_store_password_path: Option<PathBuf> =
        Key::prop("ssl.quorum.trustStore.passwordPath", Path, "", Now),
        "File that holds the password of the trust store.";
    ssl_quorum_trust_store_type: Option<StoreType> =
        Key::prop("ssl.quorum.trustStore.type", ChoiceOrEmpty(StoreType::WORDS), "", Now)
        .otherwise("from the file extension"),
        "Type of the trust store. BCFKS is not supported: convert such a store to PKCS12 or PEM.";
    ssl_quorum_protocol: String = Key::prop("ssl.quorum.protocol", Text, "TLSv1.3", Fixed),
        "TLS version.";
    ssl_quorum_enabled_protocols: Vec<String> = Key::prop("ssl.quorum.enabledProtocols", List, "", Now)
        .otherwise("the versions of the TLS library"),
        "TLS versions that are accepted.";
    ssl_quorum_cipher_suites: Vec<String> = Key::prop("ssl.quorum.ciphersuites", List, "", Now)
        .otherwise("a built-in list"),
        "Cipher suites, by their Java names.";
    ssl_quorum_context_supplier_class: Option<String> =
        Key::prop("ssl.quorum.context.supplier.class", Class, "", JvmOnly),
        "Java class that supplies the SSLContext.";
    ssl_quorum_hostname_verification: bool = Key::prop("ssl.quorum.hostnameVerification", Truth, "true", Now),
        "Verify that a member's certificate names its host or IP address, whatever fips-mode is.";
    ssl_quorum_client_hostname_verification: bool =
        Key::prop("ssl.quorum.clientHostnameVerification", Truth, "true", Now),
        "Also verify incoming quorum connections: the certificate must name the host of a server line, or the source IP address.";
    ssl_quorum_allow_reverse_dns_lookup: bool = Key::prop("ssl.quorum.allowReverseDnsLookup", Truth, "true", Now),
        "Use reverse DNS when an IP address is not in the certificate.";
    ssl_quorum_crl: bool = Key::prop("ssl.quorum.crl", Truth, "false", Now),
        "Refuse a certificate unless the CRL at its distribution point shows that it is not revoked.";
    ssl_quorum_ocsp: bool = Key::prop("ssl.quorum.ocsp", Truth, "false", Now),
        "Check revocation with the certificate's OCSP responder, and with its CRL if that gives no answer.";
    ssl_quorum_client_auth: ClientAuth =
        Key::prop("ssl.quorum.clientAuth", ChoiceOrEmpty(ClientAuth::WORDS), "need", Now),
        "Whether connecting members must present a certificate.";
    ssl_quorum_handshake_detection_timeout_ms: Millis =
        Key::prop("ssl.quorum.handshakeDetectionTimeoutMillis", IntOrDefault, "5000", Fixed).unit(Milliseconds),
        "Time to wait for the first bytes on a port that accepts both plaintext and TLS.";
}
}

# Two Kafka brokers in ZooKeeper mode, on the server under test. Source it after common.sh and server.sh, then call `prepare`.
#   SESSION_MS  the sessions of the brokers   (default 6000: they notice soon who is gone)

prepare() {
    resolve kafka || give_up "the jars could not be resolved"
    resolve zookeeper || give_up "the jars could not be resolved"
    compile kafka "$COMPAT/systems/kafka" || give_up "KafkaSteps does not compile"
    start_server
    CHROOT="/kafka-$$-$(date +%s)"
    ZK="$ZK_CONNECT$CHROOT"
    PORT="$(free_ports 4)"
    PLAIN="127.0.0.1:$PORT,127.0.0.1:$((PORT + 1))"
    SASL="127.0.0.1:$((PORT + 2)),127.0.0.1:$((PORT + 3))"
    JARS="$(classpath kafka)"
    zk create "$CHROOT" "" >/dev/null
}
BROKER=("" "" "")   # pids of brokers 1 and 2
cleanup() { for p in "${BROKER[@]}"; do [ -n "$p" ] && kill -9 "$p" && wait "$p"; done; }

tool() { # SECONDS CLASS ARGS...
    local limit="$1"; shift
    timeout -k 5 "$limit" java "${JVM[@]}" -Xmx160m "-Dlog4j.configuration=file:$LIB/conf/log4j-warn.properties" \
        -cp "$CACHE/classes-kafka:$JARS" "$@"
}
ask() { tool 40 KafkaSteps "$1" "$ZK" "$PLAIN" "$SASL" 2>/dev/null; }
# step NAME SECONDS STEP [ARGS...]: a verdict for one step of KafkaSteps; the first that fails ends the scenario.
step() {
    local name="$1" limit="$2" what="$3" start=$SECONDS; shift 3
    tool "$limit" KafkaSteps "$what" "$ZK" "$PLAIN" "$SASL" "$@" >"$WORK/$what.log" 2>&1 || {
        tail -n 5 "$WORK/$what.log" >&2
        give_up "$name: $(grep -a 'NOT OK' "$WORK/$what.log" | tail -n 1)"
    }
    grep -a '^ok:' "$WORK/$what.log" >&2
    pass "kafka/$name" "$((SECONDS - start)) s"
}
start_broker() { # N
    local folder="$WORK/broker$1"
    mkdir -p "$folder/logs"
    cat >"$folder/server.properties" <<PROPERTIES
broker.id=$1
listeners=PLAINTEXT://127.0.0.1:$((PORT + $1 - 1)),SASL_PLAINTEXT://127.0.0.1:$((PORT + $1 + 1))
inter.broker.listener.name=PLAINTEXT
sasl.enabled.mechanisms=SCRAM-SHA-256
listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
zookeeper.connect=${BROKER_ZK_CONNECT:-$ZK_CONNECT}$CHROOT
${BROKER_PROPERTIES:-}
zookeeper.session.timeout.ms=${SESSION_MS:-6000}
zookeeper.connection.timeout.ms=20000
authorizer.class.name=kafka.security.authorizer.AclAuthorizer
super.users=User:ANONYMOUS
allow.everyone.if.no.acl.found=true
log.dirs=$folder/logs
offsets.topic.replication.factor=2
offsets.topic.num.partitions=3
transaction.state.log.replication.factor=2
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=2
default.replication.factor=2
min.insync.replicas=1
group.initial.rebalance.delay.ms=0
num.network.threads=2
num.io.threads=3
num.recovery.threads.per.data.dir=1
background.threads=2
log.cleaner.dedupe.buffer.size=4194304
log.segment.bytes=16777216
auto.create.topics.enable=false
PROPERTIES
    spawn "$folder/out.log" java "${JVM[@]}" -Xms64m -Xmx256m "-Dlog4j.configuration=file:$LIB/conf/log4j-info.properties" \
        ${BROKER_JVMFLAG:+"$BROKER_JVMFLAG"} -cp "$JARS" kafka.Kafka "$folder/server.properties"
    BROKER[$1]=$SPAWNED
}

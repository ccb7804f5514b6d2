# Prometheus alert rules: list this file under rule_files. Metrics without the oxkeeper_ prefix have Apache ZooKeeper's names, so
# most of the rules also work for Java servers. See docs/reference/metrics.md.
# The annotation runbook names the section of the manual that says what to do. The packages install it in /usr/share/doc/oxkeeper.
# An ensemble is the servers with the same labels cluster, namespace and job. The first two may be absent.
# A rule with `for` looks back for less than that time. Otherwise it would fire minutes after a short incident has ended.
# The rules need Prometheus 2.26, and a scrape at least every 30 s.
groups:
  - name: oxkeeper
    rules:
      - alert: ZooKeeperDown
        expr: up{job=~".*(oxkeeper|zookeeper).*"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} is down: Prometheus cannot scrape it"
          description: "An ensemble of 2n+1 servers stays available while n+1 of them are up. Check the process and its log."
          runbook: "docs/emergency/member-down.md"
      - alert: ZooKeeperNoLeader
        expr: count by (cluster, namespace, job) (quorum_size) > 0 unless count by (cluster, namespace, job) (leader_uptime)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}: the ensemble has no leader"
          description: "Writes are unavailable. Check that a quorum of members is up and can reach each other's election and quorum ports. The members' logs show why the election fails."
          runbook: "docs/emergency/no-quorum.md"
      - alert: ZooKeeperSeveralLeaders
        expr: count by (cluster, namespace, job) (leader_uptime) > 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}: {{ $value }} servers report that they are the leader"
          description: "A former leader is partitioned from its quorum, the members have different server lists, or one Prometheus job scrapes two ensembles."
          runbook: "docs/reference/metrics.md#alerts-and-dashboard"
      - alert: ZooKeeperFollowersMissing
        expr: synced_followers < on (cluster, namespace, job, instance) quorum_size - 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Leader {{ $labels.instance }} has only {{ $value }} synced followers"
          description: "At least one voting member is down or not synced. The ensemble is available, but another failure may cause a loss of quorum."
          runbook: "docs/emergency/member-down.md"
      - alert: OxkeeperNoRedundancy
        expr: oxkeeper_failures_tolerated == 0 and on (cluster, namespace, job, instance) quorum_size > 2
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}: the next failure of a voter loses the quorum"
          description: "Run `oxkeeper status` to see which members are down, or would fail in an election. Do not restart another one."
          runbook: "docs/emergency/member-down.md"
      # A server restarts when its disk fills up, and again for each attempt to resume. The disk rules outlast a failed scrape.
      - alert: OxkeeperDiskFull
        expr: avg_over_time(oxkeeper_disk_full[2m]) > 0.5
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not serve, because its disk is full"
          description: "The server resumes by itself when there is space. Run `oxkeeper purge`, or enlarge the volume. Never delete logs or snapshots by hand."
          runbook: "docs/emergency/disk-full.md"
      - alert: OxkeeperDiskLow
        expr: last_over_time(oxkeeper_disk_free_bytes[2m]) / last_over_time(oxkeeper_disk_size_bytes[2m]) < 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: {{ $value | humanizePercentage }} of the {{ $labels.dir }} disk is free"
          description: "A server whose disk is full disconnects its clients. Enable autopurge, or run `oxkeeper purge`."
          runbook: "docs/emergency/disk-full.md"
      - alert: OxkeeperDiskFillsUp
        expr: predict_linear(oxkeeper_disk_free_bytes[2h], 4 * 3600) < 0 and last_over_time(oxkeeper_disk_free_bytes[2m]) / last_over_time(oxkeeper_disk_size_bytes[2m]) < 0.25
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: the {{ $labels.dir }} disk will be full within four hours"
          description: "Enable autopurge, or run `oxkeeper purge`. `oxkeeper top` shows which clients write."
          runbook: "docs/emergency/disk-full.md"
      - alert: OxkeeperGuard
        expr: oxkeeper_guard == 1
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} refuses to serve, to protect committed writes: {{ $labels.reason }}"
          description: "The member's log, its /readyz and its web page give the details, and the command that overrides the guard."
          runbook: "docs/reference/troubleshooting.md#a-member-has-no-quorum"
      - alert: OxkeeperRepaired
        expr: oxkeeper_repairs_total > 0 unless oxkeeper_repairs_total == oxkeeper_repairs_total offset 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} replaced damaged or diverged data with the leader's"
          description: "The member is healthy again. Its log names the cause; check its disk and memory."
          runbook: "docs/reference/troubleshooting.md#storage"
      - alert: OxkeeperWritesSetAside
        expr: oxkeeper_set_aside_histories > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} holds writes that the ensemble may not serve"
          description: "`oxkeeper doctor` on that host prints the command that lists them. Restore what you need, and then delete or move version-2/kept-N."
          runbook: "docs/reference/recovery.md#choose-between-two-histories"
      - alert: ZooKeeperElections
        expr: increase(looking_count[15m]) > 3
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} took part in {{ $value | humanize }} leader elections in 15 minutes"
          description: "Check for slow fsyncs, packet loss, and pauses of a member."
          runbook: "docs/reference/troubleshooting.md#writes-are-slow-or-elections-are-frequent"
      - alert: ZooKeeperOutstandingRequests
        expr: outstanding_requests > 500
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} outstanding requests"
          description: "Writes arrive faster than the disk or the quorum can commit them. At globalOutstandingLimit the server throttles its clients."
          runbook: "docs/reference/troubleshooting.md#writes-are-slow-or-elections-are-frequent"
      # The quantile covers ten minutes, so recent writes must be slow too. Java servers have only the mean for that.
      - alert: ZooKeeperSlowWrites
        expr: updatelatency{quantile="0.99"} > 500 and on (cluster, namespace, job, instance) (histogram_quantile(0.99, rate(oxkeeper_commit_seconds_bucket[3m])) > 0.5 or rate(updatelatency_sum[3m]) / rate(updatelatency_count[3m]) > 100)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: p99 write latency is {{ $value }} ms"
          description: "Compare oxkeeper_fsync_seconds (the local disk) with quorum_ack_latency (the other members)."
          runbook: "docs/reference/troubleshooting.md#writes-are-slow-or-elections-are-frequent"
      - alert: OxkeeperSlowDisk
        expr: histogram_quantile(0.99, sum by (le, cluster, namespace, job, instance) (rate(oxkeeper_fsync_seconds_bucket[3m]))) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: p99 fsync time of the transaction log is {{ $value }} s"
          description: "Put dataLogDir on a dedicated disk."
          runbook: "docs/reference/troubleshooting.md#writes-are-slow-or-elections-are-frequent"
      - alert: OxkeeperZxidsRunOut
        expr: oxkeeper_zxids_left < 200000000
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} zxids are left in this epoch"
          description: "When the zxid counter rolls over, the leader steps down and clients wait for an election. To choose the time, restart the leader during a quiet period."
          runbook: "docs/reference/cli.md#move-leader"
      - alert: OxkeeperSequenceRunsOut
        expr: oxkeeper_sequence_numbers_left < 500000000
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: a znode has {{ $value | humanize }} sequence numbers left"
          description: "At 0, sequential creates below it fail. Search the log for `the sequence counter` to find the znode, then delete it and create it again."
          runbook: "docs/reference/troubleshooting.md#a-sequence-counter-runs-out"
      - alert: OxkeeperSizeNearLimit
        expr: max by (cluster, namespace, job, instance, kind) (oxkeeper_size_limit_ratio) >= 0.8
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: a size of the kind {{ $labels.kind }} has {{ $value | humanizePercentage }} of jute.maxbuffer"
          description: "At the limit, clients are disconnected at every attempt. Search the log for `near or above jute.maxbuffer` to find the znode. If it is that large by design, add it to sizeWarning.ignoredPrefixes."
          runbook: "docs/reference/troubleshooting.md#a-size-is-near-the-limit"
      - alert: ZooKeeperFileDescriptors
        expr: open_file_descriptor_count / max_file_descriptor_count > 0.85
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
          description: "Each client connection needs one file descriptor. At the limit, new connections are refused. Raise LimitNOFILE (ulimit -n)."
          runbook: "docs/reference/troubleshooting.md#clients"
      - alert: ZooKeeperConnectionsRejected
        expr: rate(connection_rejected[3m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is rejecting client connections"
          description: "The server has reached maxClientCnxns, maxCnxns or the connection throttle."
          runbook: "docs/reference/troubleshooting.md#clients"
      - alert: ZooKeeperSessionsExpire
        expr: rate(stale_sessions_expired[3m]) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} sessions expire per second"
          description: "Clients are paused or partitioned for longer than their session timeout. Their ephemeral znodes are deleted."
          runbook: "docs/reference/troubleshooting.md#clients"
      - alert: ZooKeeperSnapshotsFail
        expr: increase(snapshot_error_count[1h]) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot write snapshots"
          description: "Transaction logs accumulate until a snapshot succeeds. Check the free space in dataDir."
          runbook: "docs/reference/troubleshooting.md#storage"
      - alert: OxkeeperBackupTooOld
        expr: time() - max by (cluster, namespace, job) (oxkeeper_backup_verified_timestamp_seconds) > 2 * 3600
        for: 90m
        labels: { severity: warning }
        annotations:
          summary: "{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}: no backup has been verified for more than two hours"
          description: "Read `journalctl -u oxkeeper-backup`, or /data/backup.log in the chart's pod 0. This rule assumes hourly backups."
          runbook: "docs/reference/backup-restore.md#back-up-on-a-schedule"
      - alert: OxkeeperDamagedFile
        expr: increase(oxkeeper_scrub_damaged_files_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} found a damaged or missing data file"
          description: "The server replaces the file from memory. Its log names the file. Check the disk, and whether another program changes the data directories."
          runbook: "docs/reference/troubleshooting.md#storage"
      - alert: OxkeeperCorruption
        expr: increase(oxkeeper_tree_rebuilds_total[1h]) > 0 or increase(oxkeeper_quorum_checksum_errors_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} doubted its data in memory, or received a damaged quorum packet"
          description: "The server has rebuilt its data from its files, or has reconnected. Its log has the reason. Check the machine's memory and the network."
          runbook: "docs/reference/metrics.md#alerts-and-dashboard"
      - alert: OxkeeperMemberSick
        expr: oxkeeper_sick > 0 unless on (cluster, namespace, job, instance) oxkeeper_disk_full == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is sick: {{ $labels.cause }}"
          description: "Run `oxkeeper status`. Ask `oxkeeper status --can-stop` before you restart any member."
          runbook: "docs/reference/troubleshooting.md#a-member-is-sick"
      - alert: OxkeeperPeerSick
        expr: oxkeeper_sick_peer > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports a sick member: {{ $labels.finding }}"
          description: "That member may be unable to report this itself. Run `oxkeeper status`."
          runbook: "docs/reference/troubleshooting.md#a-member-is-sick"
      # Every member reports the failures of the whole ensemble, once two rehearsals in a row have had them.
      - alert: OxkeeperElectionWouldFail
        expr: max by (cluster, namespace, job, step) (oxkeeper_rehearsal_failures) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}: the next election may fail at the step {{ $labels.step }}"
          description: "The ensemble still serves over its open connections. `oxkeeper status` names the members, the cause and the remedy. Ask `oxkeeper status --can-stop` before you restart any member."
          runbook: "docs/reference/troubleshooting.md#the-next-election-may-fail"
      - alert: OxkeeperElectionWouldBeSlow
        expr: max by (cluster, namespace, job) (oxkeeper_rehearsal_election_seconds) > 2
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}: an election would take {{ $value | humanizeDuration }}"
          description: "A silent leader may be replaced only after syncLimit. Check the disks of dataDir, DNS and the network between the members."
          runbook: "docs/reference/troubleshooting.md#the-next-election-may-fail"
      - alert: OxkeeperStaleReads
        expr: oxkeeper_read_age_seconds > 10
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} may be {{ $value | humanizeDuration }} behind the ensemble"
          description: "Check the member's link to the leader, and its disk."
          runbook: "docs/reference/troubleshooting.md#a-member-is-sick"
      - alert: OxkeeperDropsLogLines
        expr: increase(oxkeeper_log_lines_dropped_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} drops log lines"
          description: "Standard output is blocked or failing. Check the log driver, the journal, or the disk of the log file."
          runbook: "docs/reference/troubleshooting.md#clients"
      - alert: OxkeeperDropsAuditEvents
        expr: increase(oxkeeper_audit_events_dropped_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} drops audit events"
          description: "The audit log is blocked or not writable. Check the disk of audit.file, or the reader of standard output."
          runbook: "docs/reference/troubleshooting.md#clients"
      - alert: ZooKeeperDigestMismatch
        expr: digest_mismatches_count > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: digest mismatch between the data tree and the transaction log"
          description: "The data may be corrupt. Compare the output of the four-letter word `hash` across the members, and run `oxkeeper doctor` on the data directory."
          runbook: "docs/reference/troubleshooting.md#members-hold-different-data"
      - alert: OxkeeperCertificateExpiresSoon
        expr: oxkeeper_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: a certificate of {{ $labels.store }} expires in {{ $value | humanizeDuration }}"
          description: "Replace the key store, and run oxkeeper reload."
          runbook: "docs/routine/renew-certificates.md"
      - alert: OxkeeperCertificateExpiresNow
        expr: oxkeeper_certificate_expiry_timestamp_seconds - time() < 2 * 86400
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }}: a certificate of {{ $labels.store }} expires in {{ $value | humanizeDuration }}"
          description: "Replace the key store, and run oxkeeper reload."
          runbook: "docs/routine/renew-certificates.md"
      - alert: OxkeeperClientCertificateExpiresSoon
        expr: oxkeeper_client_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: the certificate of a connected client expires in {{ $value | humanizeDuration }}"
          description: "After that, the client cannot reconnect. `oxkeeper session` shows each client's identity and the expiry of its certificate."
          runbook: "docs/routine/questions.md#who-is-connected"
      - alert: OxkeeperSessionSecretsDiffer
        expr: count by (cluster, namespace, job, secret) (oxkeeper_session_secret_accepted) < on (cluster, namespace, job) group_left () count by (cluster, namespace, job) (count by (cluster, namespace, job, instance) (oxkeeper_session_secret_accepted)) and on (cluster, namespace, job, secret) oxkeeper_session_secret_in_use
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}: only {{ $value }} members accept the session secret {{ $labels.secret }}"
          description: "A client loses its session if it reconnects to one of the others. `oxkeeper status` names them. Add the missing line to their session.secretFile, and run `oxkeeper reload --all`."
          runbook: "docs/reference/security.md#compare-the-members-secrets"
      - alert: ZooKeeperAuthenticationFails
        expr: increase(oxkeeper_auth_refused_total[5m]) > 10
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }}: {{ $value }} authentication failures in 5 minutes"
          description: "A client is using outdated credentials or trying to guess them."
          runbook: "docs/reference/troubleshooting.md#clients"
      - alert: ZooKeeperQuotaExceeded
        expr: increase(quota_exceeded_error_per_namespace[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "/{{ $labels.key }} has reached its quota on {{ $labels.instance }}"
          description: "Writes that would exceed the quota are rejected with QuotaExceeded."
          runbook: "docs/reference/troubleshooting.md#writes-fail-with-quotaexceeded-or-throttledop"
      - alert: OxkeeperRefusesRequests
        expr: sum by (cluster, namespace, job, instance, limit) (rate(oxkeeper_refused_total[2m])) > 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} rejects {{ $value | humanize }} requests per second because of a {{ $labels.limit }} limit"
          description: "Budget limit: the log says whether memoryBudgetInMb, diskBudgetInMb or diskReserveInMb was reached. Rate limit: `oxkeeper top` shows the busiest clients."
          runbook: "docs/reference/troubleshooting.md#writes-fail-with-quotaexceeded-or-throttledop"
      - alert: OxkeeperMemoryNearLimit
        expr: oxkeeper_memory_limit_ratio > 0.75
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit"
          description: "The kernel throttles or kills the server at the limit. Raise the limit, and set memoryBudgetInMb below it."
          runbook: "docs/reference/limits.md#budgets-and-rate-limits"
      - alert: ZooKeeperManyWatches
        expr: watch_count > 1000000
        for: 15m
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} watches"
          description: "The four-letter word `wcnt` shows the number of watched paths per session."
          runbook: "docs/emergency/flood.md"

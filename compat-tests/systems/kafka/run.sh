#!/usr/bin/env bash
# Kafka 3.9 in ZooKeeper mode (its client is ZooKeeper 3.8.4) against the server under test: two brokers, 10,000 messages,
# administration of every kind, the controller killed and stopped. The steps are in KafkaSteps.java.
# scenario: needs=java:kafka minutes=5 slow="runs two Kafka brokers, whose JVMs need the whole machine"
. "$(dirname "$0")/../../lib/common.sh"
. "$LIB/server.sh"
. "$COMPAT/systems/kafka/brokers.sh"
begin kafka 480
prepare
tool 60 kafka.admin.ConfigCommand --zookeeper "$ZK" --alter --add-config 'SCRAM-SHA-256=[iterations=4096,password=ox-secret]' \
    --entity-type users --entity-name ox >"$WORK/configs.log" 2>&1 || give_up "kafka-configs --zookeeper: $(tail -n 1 "$WORK/configs.log")"
start_broker 1; start_broker 2
step registration 110 brokers 2
step administration 200 full
{
    tool 60 org.apache.kafka.tools.TopicCommand --bootstrap-server "$PLAIN" --create --topic ox-cli --partitions 2 --replication-factor 2 &&
    tool 60 org.apache.kafka.tools.TopicCommand --bootstrap-server "$PLAIN" --describe --topic ox-cli &&
    tool 60 kafka.admin.ConfigCommand --bootstrap-server "$PLAIN" --alter --entity-type topics --entity-name ox-cli --add-config cleanup.policy=compact &&
    tool 60 kafka.admin.AclCommand --authorizer-properties "zookeeper.connect=$ZK" --list
} >"$WORK/tools.log" 2>&1 || give_up "a command line tool: $(tail -n 1 "$WORK/tools.log")"
grep -q 'User:ox' "$WORK/tools.log" || give_up "kafka-acls does not list the ACL that is in ZooKeeper"
pass kafka/command-line-tools
controller="$(ask controller)"; epoch="$(ask epoch)"
case "$controller" in 1) other=2 ;; 2) other=1 ;; *) give_up "nobody is the controller: '$controller'" ;; esac
note "kill -9 of the controller, broker $controller (epoch $epoch)"
kill -9 "${BROKER[$controller]}"; wait "${BROKER[$controller]}" 2>/dev/null
step controller-killed 150 failover "$controller" "$other" "$epoch"
start_broker "$controller"
step broker-returns 200 rejoin
epoch="$(ask epoch)"
note "orderly stop of the controller, broker $other"
kill -TERM "${BROKER[$other]}"
step controller-stopped 150 failover "$other" "$controller" "$epoch"

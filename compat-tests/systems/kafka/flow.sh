#!/usr/bin/env bash
# flow.sh FILE: two brokers, a producer and a consumer that never pause until FILE exists, while something happens to the
# ensemble at ZK_CONNECT. FILE.flows is there once they are at it. Every acknowledged message must arrive, in the order of its
# partition, and the brokers must keep their sessions.
. "$(dirname "$0")/../../lib/common.sh"
. "$LIB/server.sh"
. "$COMPAT/systems/kafka/brokers.sh"
begin kafka-flow 900
SESSION_MS=${SESSION_MS:-10000}
prepare
start_broker 1; start_broker 2
step registration 110 brokers 2
step flow 800 flow "$1"
# What ZooKeeper's client and Kafka say of a session that is over.
expired="$(grep -ahE 'session 0x[0-9a-f]+ has expired|Session expired' "$WORK"/broker?/out.log)"
if [ -z "$expired" ]; then pass kafka/no-session-expired; else fail kafka/no-session-expired "$(wc -l <<<"$expired") times: $expired"; fi
if [ -n "${BROKER_PROPERTIES:-}" ]; then
    acl="$(zk getAcl "$CHROOT/brokers/ids/1" | tr '\n' ' ')"
    if [[ $acl == *"'sasl,'kafka"* && $acl == *"'x509,'CN=kafka"* ]]; then pass kafka/acls; else fail kafka/acls "$acl"; fi
fi

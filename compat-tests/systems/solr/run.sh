#!/usr/bin/env bash
# Solr 9.11 in cloud mode (its client is ZooKeeper 3.9.5) against the server under test: three nodes, with credentials and ACLs;
# the overseer killed, the server restarted, a session that expires. The steps are in SolrSteps.java.
# scenario: needs=java:solr minutes=5 slow="runs three Solr nodes, whose JVMs need the whole machine"
. "$(dirname "$0")/../../lib/common.sh"
. "$LIB/server.sh"
begin solr 480
resolve solr || give_up "the jars could not be resolved"
compile solr "$COMPAT/systems/solr" || give_up "SolrSteps does not compile"
start_server
ROOT_NODE="/solr-$$-$(date +%s)" PORT="$(free_ports 3)"
SOLR=(java "${JVM[@]}" -Dzookeeper.sasl.client=false -DzkClientTimeout=6000 -DcreateZkChroot=true "-DzkHost=$ZK_CONNECT$ROOT_NODE"
    -DzkCredentialsInjector=org.apache.solr.common.cloud.VMParamsZkCredentialsInjector
    -DzkCredentialsProvider=org.apache.solr.common.cloud.DigestZkCredentialsProvider
    -DzkACLProvider=org.apache.solr.common.cloud.DigestZkACLProvider
    -DzkDigestUsername=admin -DzkDigestPassword=secret -DzkDigestReadonlyUsername=reader -DzkDigestReadonlyPassword=read
    -cp "$CACHE/classes-solr:$(classpath solr)")
STEPS=("${SOLR[@]}" -Xmx128m SolrSteps "$ZK_CONNECT" "$ROOT_NODE")
declare -A NODE

node() { # PORT
    mkdir -p "$WORK/$1"; cp "$COMPAT/systems/solr/solr.xml" "$WORK/$1/"
    spawn "$WORK/$1.log" env -C "$WORK/$1" "${SOLR[@]}" -Xmx256m -Dlog4j2.level=INFO SolrSteps node "$WORK/$1" "$1"
    NODE[$1]=$SPAWNED
}

# after NAME LIVE_NODES [OLD_OVERSEER]: all that was there is there, and 100 documents more can be had.
after() {
    step "$1" 150 after "$2" "$DOCUMENTS" "${@:3}"
    DOCUMENTS=$((DOCUMENTS + 100))
}

for i in 0 1 2; do node $((PORT + i)); done
step cluster 120 up 3
limited 60 "${SOLR[@]}" -Xmx128m "-Dsolr.install.dir=$WORK" org.apache.solr.cli.SolrCLI \
    zk upconfig -z "$ZK_CONNECT$ROOT_NODE" -n ox -d "$COMPAT/systems/solr/conf" >"$WORK/upconfig.log" 2>&1 || give_up "solr zk upconfig: $(tail -n 1 "$WORK/upconfig.log")"
step administration 150 administer; DOCUMENTS=500
step overseer 60 overseer
overseer="$(sed -n 's/^overseer //p' "$WORK/overseer.log")" victim="$(sed 's/.*:\([0-9]*\)_solr/\1/' <<<"$overseer")"
note "kill -9 of the overseer, $overseer"
kill -9 "${NODE[$victim]}"; wait "${NODE[$victim]}" 2>/dev/null
after overseer-killed 2 "$overseer"
node "$victim"
after node-returns 3
if restart_server; then after server-restarted 3; fi
note "a node sleeps for longer than its session lasts"
# The restarted node. One that has led a shard since before the reload claims it after the expiry, also on Apache ZooKeeper.
kill -STOP "${NODE[$victim]}"
step node-asleep 90 up 2
kill -CONT "${NODE[$victim]}"
after session-expired 3
step all-deleted 60 drop

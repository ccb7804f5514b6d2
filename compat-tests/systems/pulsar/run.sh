#!/usr/bin/env bash
# Pulsar 5.0 and BookKeeper 4.18 (their client is ZooKeeper 3.9.7) against the server under test: two brokers and three bookies.
# Their metadata store sends reads and writes in batches, and watches all with one recursive watch. The steps are in PulsarSteps.java.
# scenario: needs=java:pulsar minutes=6 slow="runs two brokers and three bookies, whose JVMs need the whole machine"
. "$(dirname "$0")/../../lib/common.sh"
. "$LIB/server.sh"
begin pulsar 600
resolve pulsar || give_up "the jars could not be resolved"
compile pulsar "$COMPAT/systems/pulsar" || give_up "PulsarSteps does not compile"
start_server
PORT="$(free_ports 7)"   # two brokers with two ports each, then the bookies
DRIVERS=org.apache.pulsar.metadata.bookkeeper
PULSAR=(java "${JVM[@]}" "-Dlog4j2.configurationFile=$LIB/conf/log4j2.xml" -Dio.netty.tryReflectionSetAccessible=true
    -Dbookkeeper.metadata.bookie.drivers=$DRIVERS.PulsarMetadataBookieDriver -Dbookkeeper.metadata.client.drivers=$DRIVERS.PulsarMetadataClientDriver
    --add-opens=java.management/sun.management=ALL-UNNAMED --add-opens=jdk.management/com.sun.management.internal=ALL-UNNAMED)
for package in java.io java.lang java.net java.nio java.util.zip jdk.internal.misc jdk.internal.platform sun.net sun.nio.ch; do
    PULSAR+=("--add-opens=java.base/$package=ALL-UNNAMED")
done
PULSAR+=(-cp "$CACHE/classes-pulsar:$(classpath pulsar)")
declare -A BOOKIE BROKER

# ask BROKER: the next steps turn to that one.
ask() { STEPS=("${PULSAR[@]}" -Xmx192m PulsarSteps "$ZK_CONNECT" "http://127.0.0.1:$((PORT + 2 * $1 - 1))" "pulsar://127.0.0.1:$((PORT + 2 * $1 - 2))"); }
bookie() { # NUMBER
    cat >"$WORK/bookie$1.conf" <<CONF
metadataServiceUri=metadata-store:zk:$ZK_CONNECT
bookiePort=$((PORT + 3 + $1))
advertisedAddress=127.0.0.1
allowLoopback=true
journalDirectories=$WORK/bookie$1/journal
ledgerDirectories=$WORK/bookie$1/ledgers
journalMaxSizeMB=64
zkTimeout=6000
autoRecoveryDaemonEnabled=true
lostBookieRecoveryDelay=0
diskUsageThreshold=0.99
diskUsageWarnThreshold=0.98
CONF
    spawn "$WORK/bookie$1.log" "${PULSAR[@]}" -Xmx160m -XX:MaxDirectMemorySize=160m org.apache.bookkeeper.server.Main --conf "$WORK/bookie$1.conf"
    BOOKIE[$1]=$SPAWNED
}
broker() { # NUMBER
    cat >"$WORK/broker$1.conf" <<CONF
metadataStoreUrl=zk:$ZK_CONNECT
configurationMetadataStoreUrl=zk:$ZK_CONNECT
metadataStoreSessionTimeoutMillis=6000
clusterName=ox
advertisedAddress=127.0.0.1
brokerServicePort=$((PORT + 2 * $1 - 2))
webServicePort=$((PORT + 2 * $1 - 1))
managedLedgerDefaultEnsembleSize=2
managedLedgerDefaultWriteQuorum=2
managedLedgerDefaultAckQuorum=2
managedLedgerCacheSizeMB=16
loadBalancerEnabled=true
numHttpServerThreads=8
CONF
    spawn "$WORK/broker$1.log" "${PULSAR[@]}" -Xmx256m -XX:MaxDirectMemorySize=256m org.apache.pulsar.PulsarBrokerStarter --broker-conf "$WORK/broker$1.conf"
    BROKER[$1]=$SPAWNED
}
killed() { kill -9 "$1"; wait "$1" 2>/dev/null; }

for _ in 1 2; do   # the second time finds everything there
    limited 60 "${PULSAR[@]}" org.apache.pulsar.PulsarClusterMetadataSetup --cluster ox \
        --metadata-store "zk:$ZK_CONNECT" --configuration-metadata-store "zk:$ZK_CONNECT" \
        --web-service-url "http://127.0.0.1:$((PORT + 1))" --broker-service-url "pulsar://127.0.0.1:$PORT" >>"$WORK/setup.log" 2>&1 ||
        give_up "the metadata of the cluster cannot be initialized"
done
for i in 1 2 3; do bookie $i; done
broker 1; broker 2
ask 1
step cluster 120 up 2 3
leader=1 other=2
grep -q "^leader .*:$((PORT + 3))\"" "$WORK/cluster.log" && leader=2 other=1
step topics 150 fill
note "kill -9 of the leading broker, then of one bookie after the other"
killed "${BROKER[$leader]}"
ask $other
step broker-killed 120 more 2000 2500
broker $leader
step broker-back 120 up 2 3
killed "${BOOKIE[1]}"
step bookie-killed 120 more 2500 3000
step bookie-gone 60 up 2 2
bookie 1
step bookie-back 60 up 2 3
killed "${BOOKIE[2]}"
step second-bookie-killed 120 more 3000 3500
# A bookie exits if the znode of its previous session is still there.
step second-bookie-gone 60 up 2 2
bookie 2
if restart_server; then step server-restarted 120 more 3500 4000; fi
note "the other broker stands still until its session has expired"
kill -STOP "${BROKER[$other]}"
ask $leader
step broker-gone 60 up 1 3
step broker-frozen 120 more 4000 4500
kill -CONT "${BROKER[$other]}"
step broker-expired 120 up 2 3
step all 60 more 4500 5000

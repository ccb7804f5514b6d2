#!/usr/bin/env bash
# Hadoop 3.5 (its client is ZooKeeper 3.8.6) against the server under test: HDFS with two name nodes and automatic fail-over,
# YARN with two resource managers that keep their state in ZooKeeper, shared delegation tokens. The steps are in HadoopSteps.java.
# scenario: needs=java:hadoop,openssl minutes=6 slow="runs HDFS and YARN, whose JVMs need the whole machine"
. "$(dirname "$0")/../../lib/common.sh"
. "$LIB/server.sh"
begin hadoop 600
resolve hadoop || give_up "the jars could not be resolved"
compile hadoop "$COMPAT/systems/hadoop" || give_up "HadoopSteps does not compile"
start_server
ROOT_NODE="/hadoop-$$-$(date +%s)"
PORT="$(free_ports 20)"
JVM+=(--add-opens=java.base/java.lang=ALL-UNNAMED)
digest() { printf 'digest:%s:%s' "$1" "$(printf '%s:%s' "$1" "$2" | openssl dgst -sha1 -binary | base64)"; }

mkdir -p "$WORK/conf/webapps/"{hdfs,datanode}   # the jars lack the pages, the daemons insist on the folders
cat >"$WORK/fence" <<FENCE
#!/bin/sh
# What ssh would do on another machine: the name node that must not write any more is killed.
kill -9 "\$(cat "$WORK/\$target_namenodeid.pid")"
exit 0
FENCE
chmod +x "$WORK/fence"
{
    echo '<configuration>'
    while read -r name value; do
        printf '<property><name>%s</name><value>%s</value></property>\n' "$name" "$value"
    done <<PROPERTIES
hadoop.tmp.dir $WORK/tmp
fs.defaultFS hdfs://ox
dfs.nameservices ox
dfs.ha.namenodes.ox nn1,nn2
dfs.namenode.rpc-address.ox.nn1 127.0.0.1:$PORT
dfs.namenode.rpc-address.ox.nn2 127.0.0.1:$((PORT + 1))
dfs.namenode.http-address.ox.nn1 127.0.0.1:$((PORT + 2))
dfs.namenode.http-address.ox.nn2 127.0.0.1:$((PORT + 3))
dfs.ha.zkfc.port.ox.nn1 $((PORT + 4))
dfs.ha.zkfc.port.ox.nn2 $((PORT + 5))
dfs.namenode.name.dir.ox.nn1 file://$WORK/nn1
dfs.namenode.name.dir.ox.nn2 file://$WORK/nn2
dfs.namenode.shared.edits.dir file://$WORK/edits
dfs.datanode.data.dir file://$WORK/dn
dfs.datanode.address 127.0.0.1:$((PORT + 6))
dfs.datanode.http.address 127.0.0.1:$((PORT + 7))
dfs.datanode.ipc.address 127.0.0.1:$((PORT + 8))
dfs.replication 1
dfs.client.block.write.locateFollowingBlock.initial.delay.ms 20
dfs.heartbeat.interval 1
dfs.namenode.safemode.extension 0
dfs.ha.tail-edits.period 1
dfs.client.failover.proxy.provider.ox org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider
dfs.client.failover.max.attempts 100
dfs.client.failover.sleep.max.millis 1000
dfs.ha.automatic-failover.enabled true
dfs.ha.fencing.methods shell($WORK/fence)
ha.health-monitor.rpc-timeout.ms 5000
ha.zookeeper.quorum $ZK_CONNECT
ha.zookeeper.session-timeout.ms 5000
ha.zookeeper.parent-znode $ROOT_NODE-hdfs
ha.zookeeper.auth digest:hdfs:secret
ha.zookeeper.acl $(digest hdfs secret):rwcda
yarn.resourcemanager.ha.enabled true
yarn.resourcemanager.ha.rm-ids rm1,rm2
yarn.resourcemanager.cluster-id ox
yarn.resourcemanager.ha.automatic-failover.zk-base-path $ROOT_NODE-election
yarn.resourcemanager.recovery.enabled true
yarn.resourcemanager.store.class org.apache.hadoop.yarn.server.resourcemanager.recovery.ZKRMStateStore
yarn.resourcemanager.zk-state-store.parent-path $ROOT_NODE-yarn
yarn.resourcemanager.scheduler.class org.apache.hadoop.yarn.server.resourcemanager.scheduler.fifo.FifoScheduler
hadoop.zk.address $ZK_CONNECT
yarn.resourcemanager.zk-address $ZK_CONNECT
hadoop.zk.timeout-ms 5000
hadoop.zk.auth digest:yarn:secret
hadoop.zk.acl $(digest yarn secret):rwcda
PROPERTIES
    for rm in 1 2; do
        port=$((PORT + 4 + rm * 5))
        for part in address scheduler.address resource-tracker.address admin.address webapp.address; do
            printf '<property><name>yarn.resourcemanager.%s.rm%s</name><value>127.0.0.1:%s</value></property>\n' "$part" $rm $port
            port=$((port + 1))
        done
    done
    echo '</configuration>'
} >"$WORK/conf/core-site.xml"
# The defaults of HDFS and YARN come after core-site.xml, so that each has a file of its own.
cp "$WORK/conf/core-site.xml" "$WORK/conf/hdfs-site.xml"
cp "$WORK/conf/core-site.xml" "$WORK/conf/yarn-site.xml"

HADOOP=(java "${JVM[@]}" -Xmx256m -cp "$WORK/conf:$CACHE/classes-hadoop:$(classpath hadoop)")
INFO="-Dlog4j.configuration=file:$LIB/conf/log4j-info.properties"
STEPS=("${HADOOP[@]}" "-Dlog4j.configuration=file:$LIB/conf/log4j-warn.properties" HadoopSteps)
export WORK   # where the steps find the pids
daemon() { # NAME CLASS ARGS...
    local name="$1"; shift
    spawn "$WORK/$name.log" "${HADOOP[@]}" "$INFO" "$@"
    echo "$SPAWNED" >"$WORK/$name.pid"
}
name_node() { daemon "nn$1" org.apache.hadoop.hdfs.server.namenode.NameNode -D "dfs.ha.namenode.id=nn$1"; }
controller() { daemon "zkfc$1" org.apache.hadoop.hdfs.tools.DFSZKFailoverController -D "dfs.ha.namenode.id=nn$1"; }
resource_manager() { daemon "rm$1" org.apache.hadoop.yarn.server.resourcemanager.ResourceManager -D "yarn.resourcemanager.ha.id=rm$1"; }
# tool NAME CODE CLASS ARGS...: one of Hadoop's own commands, which must end with this code.
tool() {
    local name="$1" want="$2" code=0; shift 2
    limited 60 "${HADOOP[@]}" "$INFO" "$@" >"$WORK/$name.log" 2>&1 </dev/null || code=$?
    [ $code = "$want" ] || { tail -n 5 "$WORK/$name.log" >&2; give_up "$name: code $code instead of $want"; }
}

tool format-zk 0 org.apache.hadoop.hdfs.tools.DFSZKFailoverController -D dfs.ha.namenode.id=nn1 -formatZK -nonInteractive
tool format-zk-again 2 org.apache.hadoop.hdfs.tools.DFSZKFailoverController -D dfs.ha.namenode.id=nn1 -formatZK -nonInteractive
pass hadoop/format-zk
tool format 0 org.apache.hadoop.hdfs.server.namenode.NameNode -D dfs.ha.namenode.id=nn1 -format -nonInteractive
cp -r "$WORK/nn1" "$WORK/nn2"
name_node 1; name_node 2
controller 1; controller 2
daemon dn org.apache.hadoop.hdfs.server.datanode.DataNode
step files 120 files
step stranger 30 stranger
step name-node-killed 120 killed nn
for n in 1 2; do running "$(cat "$WORK/nn$n.pid")" || name_node $n; done
step haadmin 120 moved
step server-restarted 120 restarted "${ZK_RESTART_CMD:-true}"
step controller-killed 120 killed zkfc
resource_manager 1; resource_manager 2
step resource-manager-killed 150 application
step tokens 60 tokens

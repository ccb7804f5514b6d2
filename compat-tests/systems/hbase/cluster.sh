# shellcheck shell=bash
# HBase's masters and region servers on the server under test. Source it after common.sh, server.sh and `begin`.
#   SESSION_MS        the session timeout that HBase requests (default 6000)
#   HBASE_PROPERTIES  more lines "NAME VALUE" for hbase-site.xml

resolve hbase || give_up "the jars could not be resolved"
compile hbase "$COMPAT/systems/hbase" || give_up "HBaseSteps does not compile"
start_server
JARS="$(classpath hbase)"
PARENT="/hbase-$$-$(date +%s)"
# shellcheck disable=SC2034 # read by the scenario
PORT="$(free_ports 20)"   # masters from PORT on, region servers from PORT + 10 on
OPENS=(-Dorg.apache.hbase.thirdparty.io.netty.tryReflectionSetAccessible=true --add-exports=java.base/jdk.internal.misc=ALL-UNNAMED
    --add-exports=java.base/sun.net.dns=ALL-UNNAMED --add-exports=java.base/sun.net.util=ALL-UNNAMED)
for package in java.lang java.lang.reflect java.io java.math java.net java.nio java.util java.util.concurrent jdk.internal.ref sun.nio.ch; do
    OPENS+=("--add-opens=java.base/$package=ALL-UNNAMED")
done

configure() { # FOLDER MASTER_PORT REGION_SERVER_PORT
    mkdir -p "$1"
    {
        echo '<configuration>'
        while read -r name value; do
            [ -n "$name" ] || continue
            printf '<property><name>%s</name><value>%s</value></property>\n' "$name" "$value"
        done <<PROPERTIES
hbase.cluster.distributed true
hbase.rootdir file://$WORK/root
hbase.wal.dir file://$WORK/wal
hbase.tmp.dir $WORK/tmp
hbase.zookeeper.quorum $ZK_CONNECT
hbase.zookeeper.property.clientPort ${ZK_CONNECT##*:}
zookeeper.znode.parent $PARENT
zookeeper.session.timeout ${SESSION_MS:-6000}
hbase.unsafe.stream.capability.enforce false
hbase.wal.provider filesystem
hbase.master.port $2
hbase.master.info.port -1
hbase.regionserver.port $3
hbase.regionserver.info.port -1
hbase.master.hostname localhost
hbase.unsafe.regionserver.hostname localhost
hbase.master.ipc.address 127.0.0.1
hbase.regionserver.ipc.address 127.0.0.1
hbase.client.registry.impl org.apache.hadoop.hbase.client.ZKConnectionRegistry
hbase.regionserver.handler.count 6
hbase.master.wait.on.regionservers.mintostart 1
hbase.master.wait.on.regionservers.interval 500
hbase.regionserver.msginterval 1000
hbase.hregion.memstore.flush.size 16777216
hbase.procedure.remote.dispatcher.delay.msec 50
${HBASE_PROPERTIES:-}
PROPERTIES
        echo '</configuration>'
    } >"$1/hbase-site.xml"
}
daemon() { # NAME CLASS MASTER_PORT REGION_SERVER_PORT
    configure "$WORK/$1" "$3" "$4"
    spawn "$WORK/$1.log" java "${JVM[@]}" "${OPENS[@]}" -Xms64m -Xmx384m "-Dlog4j.configuration=file:$LIB/conf/log4j-info.properties" \
        -cp "$WORK/$1:$JARS" "$2" start
}
master() { daemon "$1" org.apache.hadoop.hbase.master.HMaster "$2" "$3"; }
region_server() { daemon "$1" org.apache.hadoop.hbase.regionserver.HRegionServer "$2" "$3"; }
# shellcheck disable=SC2034 # read by `step`
STEPS=(java "${JVM[@]}" "${OPENS[@]}" -Xmx192m "-Dlog4j.configuration=file:$LIB/conf/log4j-warn.properties"
    -cp "$WORK/client:$CACHE/classes-hbase:$JARS" HBaseSteps "$ZK_CONNECT" "$PARENT")

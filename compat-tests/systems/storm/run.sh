#!/usr/bin/env bash
# Storm 3.2 (its client is ZooKeeper 3.9.7) against the server under test: two nimbuses, a supervisor, topologies in workers of
# their own; the leading nimbus killed, the server restarted. The steps are in StormSteps.java.
# scenario: needs=java:storm minutes=5 slow="runs a Storm cluster, whose JVMs need the whole machine"
. "$(dirname "$0")/../../lib/common.sh"
. "$LIB/server.sh"
begin storm 420
SUPERVISOR=
resolve storm || give_up "the jars could not be resolved"
compile storm "$COMPAT/systems/storm" || give_up "StormSteps does not compile"
start_server
JARS="$(classpath storm)" PORT="$(free_ports 5)"   # two nimbuses, the supervisor, two workers
mkdir -p "$WORK/home/conf" "$WORK/home/extlib" "$WORK/home/logs"
ln -s "$(readlink -f "$CACHE/storm")/lib" "$WORK/home/lib-worker"
echo >"$WORK/empty"; jar cf "$WORK/empty.jar" -C "$WORK" empty

configure() { # FOLDER NIMBUS_PORT HOST: nimbuses are told apart by host
    mkdir -p "$1"
    cat >"$1/storm.yaml" <<CONF
storm.zookeeper.servers: ["${ZK_CONNECT%:*}"]
storm.zookeeper.port: ${ZK_CONNECT##*:}
storm.zookeeper.root: "/storm-$PORT"
storm.zookeeper.session.timeout: 6000
storm.local.hostname: "$3"
storm.local.dir: "$1/local"
nimbus.seeds: ["127.0.0.1"]
nimbus.thrift.port: $2
nimbus.monitor.freq.secs: 2
executor.metrics.frequency.secs: 2
supervisor.thrift.port: $((PORT + 2))
supervisor.slots.ports: [$((PORT + 3)), $((PORT + 4))]
worker.childopts: "${JVM[*]} -Xmx96m"
topology.worker.logwriter.childopts: "${JVM[*]} -Xmx32m"
topology.worker.max.heap.size.mb: 128
storm.log.dir: "$WORK/home/logs"
CONF
}
daemon() { # NAME CLASS NIMBUS_PORT HOST
    configure "$WORK/$1" "$3" "$4"
    spawn "$WORK/$1.log" env "STORM_CONF_DIR=$WORK/$1" java "${JVM[@]}" -Xmx192m -Dlog4j2.level=INFO "-Dstorm.home=$WORK/home" \
        "-Dstorm.log.dir=$WORK/home/logs" -cp "$WORK/$1:$JARS" "$2"
}
nimbus() { daemon "nimbus$1" org.apache.storm.daemon.nimbus.Nimbus $((PORT + $1)) "127.0.0.$((1 + $1))"; }
cleanup() { # workers outlive their supervisor
    local p
    [ -z "$SUPERVISOR" ] || end_process "$SUPERVISOR"
    for p in "$WORK"/supervisor/local/workers/*/pids/*; do
        p="${p##*/}"
        grep -aq "$WORK" "/proc/$p/cmdline" && kill -9 "$p"
    done
}
# ask NIMBUS: the next steps turn to that one.
ask() { STEPS=(java "${JVM[@]}" -Xmx128m "-Dstorm.jar=$WORK/empty.jar" -cp "$WORK/nimbus$1:$CACHE/classes-storm:$JARS" StormSteps); }

nimbus 0; LEADER=$SPAWNED
daemon supervisor org.apache.storm.daemon.supervisor.Supervisor "$PORT" 127.0.0.1; SUPERVISOR=$SPAWNED
ask 0
step cluster 120 up 1 1
nimbus 1
step standby 120 up 2 1
step topology 180 submit one
note "kill -9 of the leading nimbus"
kill -9 "$LEADER"; wait "$LEADER" 2>/dev/null
ask 1
step new-leader 120 up 1 1
nimbus 0
ask 0
step nimbus-killed 240 after one two $((PORT + 1))
ask 1
if restart_server; then step server-restarted 240 after two three; fi
step topology-killed 90 drop three

#!/usr/bin/env bash
# Apache Helix 2.0 (its client is ZooKeeper 3.6.3) against the server under test: two controllers and three participants, replicas
# that are placed anew when one of them dies, and a restart of the server. The steps are in HelixSteps.java.
# scenario: needs=java:helix minutes=3 slow="runs five Helix processes, whose JVMs need the whole machine"
. "$(dirname "$0")/../../lib/common.sh"
. "$LIB/server.sh"
begin helix 240
resolve helix || give_up "the jars could not be resolved"
compile helix "$COMPAT/systems/helix" || give_up "HelixSteps does not compile"
start_server
CLUSTER="helix-$$"
STEPS=(java "${JVM[@]}" -Xmx192m -Dzk.session.timeout=4000 -Dorg.apache.logging.log4j.level=WARN
    -cp "$CACHE/classes-helix:$(classpath helix)" HelixSteps "$ZK_CONNECT" "$CLUSTER")

# daemon KIND NAME: a controller or a participant; its pid is in ${PID[NAME]}.
declare -A PID
daemon() { spawn "$WORK/$2.log" "${STEPS[@]}" "$1" "$2"; PID[$2]=$SPAWNED; }
killed() { note "kill -9 of $1"; kill -9 "${PID[$1]}"; wait "${PID[$1]}" 2>/dev/null; }

step cluster 80 create p1 p2 p3
daemon controller c1
step controller 80 led c1
daemon controller c2
for p in p1 p2 p3; do daemon participant $p; done
step resource 80 add db
step placed 80 placed db p1 p2 p3
killed p1
step participant-killed 80 placed db p2 p3
killed c1
step controller-killed 80 led c2
daemon participant p1
step participant-back 80 placed db p1 p2 p3
restart_server
step resource-after-restart 80 add db2
step placed-after-restart 80 placed db2 p1 p2 p3
killed p2
step participant-killed-again 80 placed db2 p1 p3
step dropped 80 drop db

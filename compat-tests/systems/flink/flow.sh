#!/usr/bin/env bash
# flow.sh FILE: a Flink job that keeps its leaders and checkpoints in the ensemble at ZK_CONNECT, with Flink's default ZooKeeper
# settings. It creates FILE.flows after its first checkpoint and runs until FILE exists. The job must not be restarted.
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
begin flink 900
resolve flink || give_up "the jars could not be resolved"
compile flink "$COMPAT/systems/flink" || give_up "FlinkFlow does not compile"
# shellcheck disable=SC2034 # `step` runs it.
STEPS=(java "${JVM[@]}" -Xmx512m --add-opens=java.base/java.util=ALL-UNNAMED --add-opens=java.base/java.lang=ALL-UNNAMED
    -Dzookeeper.sasl.client=false -cp "$CACHE/classes-flink:$(classpath flink)" FlinkFlow)
step flow 850 "$ZK_CONNECT" "$WORK" "$1"
if suspended="$(grep -a 'State change: SUSPENDED' "$WORK/flow.log")"; then fail flink/not-suspended "$suspended"; else pass flink/not-suspended; fi

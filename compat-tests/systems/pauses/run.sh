#!/usr/bin/env bash
# Kafka, a Curator lock and ClickHouse through LEADER_PAUSES (default 20) pauses of the leader. pauses.py has the checks.
# scenario: needs=java:curator:kafka minutes=8 slow="runs Kafka and ClickHouse through twenty leader pauses"
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
pauses="${LEADER_PAUSES:-20}"
[[ $pauses =~ ^[1-9][0-9]*$ ]] || { echo "LEADER_PAUSES must be a positive number" >&2; exit 2; }
begin pauses 1200
. "$COMPAT/systems/clickhouse/install.sh"
resolve curator || give_up "the jars could not be resolved"
compile curator "$COMPAT/ensemble/curator-load" || give_up "CuratorRecipes does not compile"

verdicts pauses timeout -k 30 1100 python3 -u -m systems.pauses.pauses "$WORK" "$pauses" "$PROGRAM" \
    java "${JVM[@]}" -Xmx128m -Dorg.slf4j.simpleLogger.defaultLogLevel=error -Dzookeeper.sasl.client=false \
    -cp "$CACHE/classes-curator-load:$(classpath curator)" CuratorRecipes

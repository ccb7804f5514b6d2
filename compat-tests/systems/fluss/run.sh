#!/usr/bin/env bash
# Apache Fluss 1.0 on three members, of which one has a slower disk. fluss.py has the checks.
# scenario: needs=java:fluss,cc minutes=4 slow="runs three Fluss servers, whose timing needs a quiet machine"
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
begin fluss 900
resolve fluss || give_up "the jars could not be resolved"
compile fluss "$COMPAT/systems/fluss" || give_up "FlussTables does not compile"

verdicts fluss timeout -k 30 800 python3 -u -m systems.fluss.fluss "$WORK" \
    java "${JVM[@]}" -Xmx256m --add-opens=java.base/java.nio=ALL-UNNAMED -Djava.io.tmpdir="$WORK" \
    -Dorg.slf4j.simpleLogger.defaultLogLevel=warn -cp "$CACHE/classes-fluss:$(classpath fluss)"

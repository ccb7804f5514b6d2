#!/usr/bin/env bash
# `oxkeeper test-server`: the examples of docs/reference/test-server.md, and the ways in which it ends.
# scenario: needs=oxkeeper,java:junit,kazoo load=0.6
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
begin test-server 600
{ resolve zookeeper && resolve junit && install_kazoo; } || give_up "cannot install the clients"
ln -s "${SERVER_CMD% server}" "$WORK/oxkeeper"
CLASSPATH=".:$(classpath zookeeper):$(classpath junit)"
export CLASSPATH PATH="$WORK:$PATH" JAVA_TOOL_OPTIONS="-XX:+UseSerialGC -XX:TieredStopAtLevel=1"
limited 580 "$CACHE/kazoo-venv/bin/python" -B -m pytest --noconftest -rp -p no:cacheprovider --timeout 180 --basetemp "$WORK/tests" \
    "$COMPAT/tools/test-server/checks.py" >"$WORK/log" 2>&1 || give_up "$(tail -n 80 "$WORK/log")"
pass test-server "" "$(grep -c '^PASSED' "$WORK/log")"

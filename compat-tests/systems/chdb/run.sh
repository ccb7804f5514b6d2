#!/usr/bin/env bash
# The current ClickHouse, embedded in chdb, on ensembles with Keeper's extensions: run.sh [NAME...] (scenarios.py has the names).
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
venv="$CACHE/chdb-venv"
resolve zookeeper || exit 1
# chdb-core is chdb without its DataFrame API. It is not pinned, so that the test notices a change of the protocol.
(
    flock 9
    { [ -x "$venv/bin/pip" ] || python3 -m venv "$venv"; } && "$venv/bin/pip" -q install --upgrade --no-compile chdb-core
) 9>"$venv.lock" || exit 1
PYTHONPATH="$COMPAT/ensemble" exec timeout 1200 "$venv/bin/python" -B "$COMPAT/systems/chdb/scenarios.py" \
    "${SERVER_CMD:?SERVER_CMD must be the server that is tested}" "$LIB/java-server" "$@"

#!/usr/bin/env bash
# run.sh [PREFIX...]: runs the scenarios of checks.py whose names start so against SERVER_CMD, ENSEMBLE_JOBS at a time (default 2).
set -u
here="$(dirname "$0")"
all="$("$here/checks.py" "${SERVER_CMD:?must be the server that is tested}" - --list)" || exit 1
[ $# -gt 0 ] || set -- kafka rolling-upgrade curator
selections=()
for prefix in "$@"; do
    names="$(grep "^$prefix" <<<"$all")" || { echo "no scenario starts with $prefix; there are: ${all//$'\n'/ }" >&2; exit 2; }
    selections+=("../stress/partial/checks:${names//$'\n'/,}")
done
exec "$here/../../ensemble/parallel.py" "$SERVER_CMD" - "${selections[@]}"

#!/usr/bin/env bash
# run.sh [NAME...]: checks the manual against the Oxkeeper in SERVER_CMD. See README.md in this directory.
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
if [[ ${SERVER_CMD:-} != *oxkeeper*\ server ]]; then
    echo "SKIP docs: SERVER_CMD is not 'oxkeeper server'"
    echo "0 passed, 0 failed, 1 skipped"
    exit 0
fi
resolve zookeeper || exit 1
exec python3 -B "$COMPAT/release/docs/check.py" "$(command -v "${SERVER_CMD% server}")" "$CACHE/zookeeper/lib" "$@"

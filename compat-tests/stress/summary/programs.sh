#!/usr/bin/env bash
# programs.sh NAME: builds or installs a program of this benchmark, and prints its path.
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
set -eo pipefail
program="$CACHE/bench-$1"
case "$1" in
    etcd) exec "$COMPAT/stress/partial/programs.sh" etcd ;;
    floor) cc -std=gnu23 -O2 -Wall -Wextra -o "$program" "$COMPAT/stress/floor/zab.c" ;;
    client) CGO_ENABLED=0 GOPATH="$CACHE/go" go build -C "$COMPAT/stress/summary/client" -modcacherw -buildvcs=false -o "$program" . ;;
    *) echo "no program is called $1" >&2; exit 2 ;;
esac
echo "$program"

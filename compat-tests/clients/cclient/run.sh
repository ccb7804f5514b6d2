#!/usr/bin/env bash
# Every call of Apache's C client (Debian's libzookeeper-mt-dev) against the server under test: the transcript of calls.c is
# compared with expected.txt, which the Java server answered. `run.sh --record` writes that anew.
# scenario: needs=c_client load=0.2
. "$(dirname "$0")/../../lib/common.sh"
. "$LIB/server.sh"
HERE="$COMPAT/clients/cclient"
[ "${1:-}" != --record ] || export SERVER_CMD="$LIB/java-server"
begin cclient 120
{ command -v gcc && [ -e /usr/include/zookeeper/zookeeper.h ]; } >/dev/null || { skip cclient "gcc or libzookeeper-mt-dev is missing"; exit 0; }
gcc -std=gnu23 -D_GNU_SOURCE -DTHREADED "$HERE/calls.c" -o "$WORK/calls" -lzookeeper_mt -lpthread || give_up "calls.c does not compile"
start_server
limited 90 "$WORK/calls" "$ZK_CONNECT" >"$WORK/transcript" 2>"$WORK/err.log" || { tail -n 5 "$WORK/err.log" >&2; give_up "the program broke off"; }
[ "${1:-}" = --record ] && cp "$WORK/transcript" "$HERE/expected.txt"
if diff -u "$HERE/expected.txt" "$WORK/transcript" >"$WORK/diff"; then
    pass cclient "$(wc -l <"$WORK/transcript") lines"
else
    head -n 40 "$WORK/diff" >&2
    fail cclient "$(grep -c '^[-+][^-+]' "$WORK/diff") lines differ"
fi

#!/usr/bin/env bash
# ClickHouse 18.16, which has a client of its own for ZooKeeper, in C++, against the server under test: two servers with a
# replicated table, and DDL on the cluster. The steps are in cluster.py. The program is Debian's; where it cannot be had, it is skipped.
. "$(dirname "$0")/../../lib/common.sh"
. "$LIB/server.sh"
begin clickhouse 240
PROGRAM="$CACHE/clickhouse/usr/sbin/clickhouse-server"
# Its libraries are installed; the server is only unpacked, so that no service starts.
unpack() {
    local SUDO=""; [ "$(id -u)" = 0 ] || SUDO=sudo
    $SUDO apt-get update -q && DEBIAN_FRONTEND=noninteractive $SUDO apt-get install -y -q --no-install-recommends clickhouse-common &&
        (cd "$WORK" && apt-get download -q clickhouse-server) && dpkg -x "$WORK"/clickhouse-server_*.deb "$CACHE/clickhouse"
}
if ! { [ -x "$PROGRAM" ] && dpkg -s clickhouse-common; } >/dev/null 2>&1; then
    note "installing ClickHouse"
    unpack >"$WORK/apt.log" 2>&1 || { skip clickhouse "it cannot be installed: $(tail -n 1 "$WORK/apt.log")"; exit 0; }
fi
start_server
verdicts clickhouse timeout -k 5 200 python3 "$COMPAT/systems/clickhouse/cluster.py" "$WORK/clickhouse" "$PROGRAM" "$(free_ports 6)" "$ZK_CONNECT"

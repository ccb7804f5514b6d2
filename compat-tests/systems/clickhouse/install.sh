# shellcheck shell=bash
# Source it after `begin`. Sets PROGRAM to Debian's clickhouse-server, or skips the scenario.
PROGRAM="$CACHE/clickhouse/usr/sbin/clickhouse-server"
# Its libraries are installed; the server is only unpacked, so that no service starts.
unpack() (
    # shellcheck source=/dev/null
    . "$ROOT/scripts/tools.sh"
    dpkg -s clickhouse-common >/dev/null 2>&1 || "$ROOT/scripts/install-packages" clickhouse-common || exit 1
    unpack_debian "$CACHE/clickhouse" clickhouse-server
)
if ! { [ -x "$PROGRAM" ] && dpkg -s clickhouse-common; } >/dev/null 2>&1; then
    note "installing ClickHouse"
    unpack >"$WORK/apt.log" 2>&1 || { skip "$NAME" "it cannot be installed: $(tail -n 1 "$WORK/apt.log")"; exit 0; }
fi

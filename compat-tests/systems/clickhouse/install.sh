# shellcheck shell=bash
# Source it after `begin`. Sets PROGRAM to Debian's clickhouse-server, or skips the scenario.
PROGRAM="$CACHE/clickhouse/usr/sbin/clickhouse-server"
# Its libraries are installed; the server is only unpacked, so that no service starts.
unpack() {
    local SUDO=""; [ "$(id -u)" = 0 ] || SUDO=sudo
    $SUDO apt-get update -q && DEBIAN_FRONTEND=noninteractive $SUDO apt-get -o DPkg::Lock::Timeout=300 install -y -q --no-install-recommends clickhouse-common &&
        (cd "$WORK" && apt-get download -q clickhouse-server) && dpkg -x "$WORK"/clickhouse-server_*.deb "$CACHE/clickhouse"
}
if ! { [ -x "$PROGRAM" ] && dpkg -s clickhouse-common; } >/dev/null 2>&1; then
    note "installing ClickHouse"
    unpack >"$WORK/apt.log" 2>&1 || { skip "$NAME" "it cannot be installed: $(tail -n 1 "$WORK/apt.log")"; exit 0; }
fi

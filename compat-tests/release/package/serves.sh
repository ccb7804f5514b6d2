# shellcheck shell=bash
# Sourced by the tests of the packages, after lib/common.sh.

# serves NAME BIN: starts zkServer.sh from the directory BIN, and writes and reads a znode with its zkCli.sh.
serves() {
    local port conf="$WORK/serves-$1"
    port="$(free_ports 1)"
    mkdir -p "$conf"
    printf 'dataDir=%s/data\nclientPort=%s\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n' "$conf" "$port" >"$conf/zoo.cfg"
    spawn "$conf/log" "$2/zkServer.sh" --config "$conf" start-foreground
    if python3 "$LIB/probe.py" "$port" 60 "$SPAWNED" >/dev/null 2>&1 &&
        "$2/zkCli.sh" -server "127.0.0.1:$port" create /served yes >>"$conf/log" 2>&1 &&
        "$2/zkCli.sh" -server "127.0.0.1:$port" get /served 2>>"$conf/log" | grep -qx yes; then
        pass "$NAME/$1"
    else
        fail "$NAME/$1" "$(tail -n 3 "$conf/log")"
    fi
    end_process "$SPAWNED"
}

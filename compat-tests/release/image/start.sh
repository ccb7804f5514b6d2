# shellcheck shell=bash
# Starts with a stale pid file, under `ulimit -f` and on a full disk. run.sh sources this.

fresh
port="$(free_ports 4)"
for id in 0 1 2 3; do
    mkdir "$WORK/box/$id"
    printf '%s\n' "dataDir=$WORK/box/$id" "clientPort=$((port + id))" clientPortAddress=127.0.0.1 admin.enableServer=false >"$WORK/box/$id.cfg"
done
daemon() { ZOO_LOG_DIR="$WORK/box/logs" "$ROOT/scripts/zkServer.sh" "$1" "$WORK/box/1.cfg" 8>&-; }
cleanup() { daemon stop; }

spawn "$WORK/neighbour.log" "$OXKEEPER" server "$WORK/box/0.cfg"
neighbour="$SPAWNED"
spawn "$WORK/bystander.log" tail -f "$ROOT/conf/oxkeeper.env"
for owner in "bystander $SPAWNED" "neighbour $neighbour"; do
    echo "${owner#* }" >"$WORK/box/1/zookeeper_server.pid"
    check "stale-pid-of-${owner% *}" says 0 STARTED daemon start
    check "second-start-beside-${owner% *}" says 1 "already running" daemon start
    daemon stop >/dev/null 2>&1
done

file_size_limit() {
    local said
    said="$(ulimit -f 0 && timeout 30 "$OXKEEPER" server "$WORK/box/2.cfg" 2>&1)" && return 1
    echo "$said"
    [[ $said == *"ulimit -f"* && $said == *"File too large"* ]]
}
check file-size-limit file_size_limit

if unshare --map-root-user --mount true; then
    check full-disk-under-systemd unshare --map-root-user --mount python3 "$HERE/full_disk.py" "$OXKEEPER" "$WORK/box/3"
else
    skip image/full-disk-under-systemd "needs namespaces"
fi

#!/usr/bin/env bash
# docker/ without Docker: the entry point writes what the official image would write, and a server comes up behind it;
# manifests are what Kubernetes' schemas say. `run.sh build` makes the image with buildah, runs it
# with a read-only root and as its own user, and a client talks to it (needs root, buildah and debootstrap).
# `run.sh compile` does the same with a program that the Dockerfile compiles.
# scenario: args=build needs=oxkeeper,openssl,image_base minutes=4 slow="bootstraps a Debian system, and builds the image on it"
# scenario: name=docker args=compile needs=oxkeeper,root,openssl,image_base minutes=35 slow="compiles the optimized program in the image"
. "$(dirname "$0")/../../lib/common.sh"
HERE="$COMPAT/release/image"
MODE="${1:-}"
case "$MODE" in build) limit=900 ;; compile) limit=3600 ;; *) limit=180 ;; esac
begin image $limit
export OXKEEPER="${OXKEEPER:-${SERVER_CMD%% *}}"
DOCKER="$ROOT/docker"
for name in $(compgen -e | grep '^ZOO'); do unset "$name"; done

# entry NAME=VALUE... -- COMMAND...: the entry point with folders in $WORK/box and such an environment;
# EXEC=exec puts it in the place of its shell.
entry() {
    local settings=()
    while [ "$1" != -- ]; do settings+=("$1"); shift; done
    shift
    ${EXEC:-} env HOSTNAME=localhost TMPDIR="$WORK/box/tmp" ZOO_CONF_DIR="$WORK/box/conf" ZOO_DATA_DIR="$WORK/box/data" \
        ZOO_DATA_LOG_DIR="$WORK/box/datalog" ZOO_LOG_DIR="$WORK/box/logs" PATH="$ROOT/scripts:$DOCKER:$PATH" \
        "${settings[@]}" "$DOCKER/entrypoint.sh" "$@" 8>&-
}
fresh() { rm -rf "$WORK/box"; mkdir -p "$WORK"/box/{conf,data,datalog,logs,tmp}; }
# expect NAME TEXT: the configuration and the id that the last entry has written.
expect() {
    local found
    found="$(sed "s#$WORK/box##" "$WORK/box/conf/zoo.cfg" 2>/dev/null; echo "myid=$(cat "$WORK/box/data/myid" 2>/dev/null)")"
    if diff <(printf '%s\n' "$2") <(printf '%s\n' "$found") >"$WORK/diff"; then pass "image/$1"; else
        cat "$WORK/diff" >&2
        fail "image/$1" "the configuration is another one"
    fi
}

# 1. The configuration that the official image writes.
defaults='dataDir=/data
dataLogDir=/datalog
tickTime=2000
initLimit=5
syncLimit=2
autopurge.snapRetainCount=3
autopurge.purgeInterval=0
maxClientCnxns=60
standaloneEnabled=true
admin.enableServer=true'
fresh; entry -- true
expect defaults "$defaults
server.1=localhost:2888:3888;2181
myid=1"
fresh
entry ZOO_MY_ID=2 ZOO_SERVERS="server.1=a:2888:3888;2181 server.2=b:2888:3888;2181" ZOO_TICK_TIME=500 ZOO_INIT_LIMIT=10 \
    ZOO_SYNC_LIMIT=4 ZOO_MAX_CLIENT_CNXNS=0 ZOO_AUTOPURGE_PURGEINTERVAL=6 ZOO_AUTOPURGE_SNAPRETAINCOUNT=9 \
    ZOO_STANDALONE_ENABLED=false ZOO_ADMINSERVER_ENABLED=false ZOO_4LW_COMMANDS_WHITELIST='*' \
    ZOO_CFG_EXTRA="extendedTypesEnabled=true snapshot.compression.method=gz" -- true
all='dataDir=/data
dataLogDir=/datalog
tickTime=500
initLimit=10
syncLimit=4
autopurge.snapRetainCount=9
autopurge.purgeInterval=6
maxClientCnxns=0
standaloneEnabled=false
admin.enableServer=false
server.1=a:2888:3888;2181
server.2=b:2888:3888;2181
4lw.commands.whitelist=*
extendedTypesEnabled=true
snapshot.compression.method=gz
myid=2'
expect all-variables "$all"
entry ZOO_MY_ID=3 ZOO_TICK_TIME=1 -- true
expect what-is-there-stays "$all"
fresh
entry HOSTNAME=zk-2.zk.svc.cluster.local ZOO_MY_ID=ordinal ZOO_REPLICAS=3 ZOO_SERVICE=zk -- true
expect stateful-set "$defaults
server.1=zk-0.zk:2888:3888;2181
server.2=zk-1.zk:2888:3888;2181
server.3=zk-2.zk:2888:3888;2181
myid=3"
fresh
if entry ZOO_MY_ID=ordinal -- true 2>"$WORK/err"; then fail image/no-ordinal "is taken"; else
    grep -q "needs a host name that ends with a number" "$WORK/err" && [ ! -e "$WORK/box/data/myid" ] && pass image/no-ordinal || fail image/no-ordinal "$(cat "$WORK/err")"
fi
# The data alone is in a volume.
verdicts image python3 -B "$HERE/volumes.py" "$ROOT" "$OXKEEPER" "$WORK" "$(free_ports 9)"

# Root gives the data to the user of the image. What is mounted at /conf may be the host's.
owners() { (cd "$WORK/box" && stat -c %n=%u conf conf/* data data/* | tr '\n' ' '); }
if [ "$(id -u)" = 0 ] && unshare --mount true 2>/dev/null; then
    export WORK ROOT DOCKER
    export -f entry
    { sed /^zookeeper:/d /etc/passwd; echo zookeeper:x:1000:1000::/:/bin/sh; } >"$WORK/passwd"
    for found in zoo.cfg keys.pem; do
        fresh
        touch "$WORK/box/conf/$found" "$WORK/box/data/old"
        unshare --mount bash -c 'mount --bind "$WORK/passwd" /etc/passwd && entry -- zkServer.sh version' >/dev/null 2>&1
        case "$found $(owners)" in
            "zoo.cfg conf=0 conf/zoo.cfg=0 data=1000 data/"*"old=1000 " | "keys.pem conf=1000 conf/keys.pem=0 "*"data=1000 data/"*"old=1000 ") pass "image/owner-$found" ;;
            *) fail "image/owner-$found" "they are $(owners)" ;;
        esac
    done
    fresh
    install -d -o 1001 "$WORK/box/"{data,datalog}/version-2
    unshare --mount bash -c 'mount --bind "$WORK/passwd" /etc/passwd && entry -- zkServer.sh version' >/dev/null 2>&1
    [[ $(owners 2>/dev/null) == *"data=1001 "*"data/version-2=1001 " ]] && pass image/owner-stays || fail image/owner-stays "they are $(owners)"
else
    skip image/owner "only root can give files away"
fi

# 2. A server behind it; /conf cannot be written, as on a read-only root without a volume there.
fresh
ports="$(free_ports 3)"
member="server.1=127.0.0.1:$((ports + 1)):$((ports + 2));127.0.0.1:$ports"
settings=(ZOO_CONF_DIR="$WORK/nowhere" ZOO_SERVERS="$member" ZOO_ADMINSERVER_ENABLED=false JVMFLAGS=-Djute.maxbuffer=2000000)
EXEC=exec spawn "$WORK/server.log" entry "${settings[@]}" -- zkServer.sh start-foreground
inside() { env ZOO_CONF_DIR="$WORK/nowhere" TMPDIR="$WORK/box/tmp" PATH="$ROOT/scripts:$DOCKER:$(dirname "$OXKEEPER"):$PATH" "$@"; }
if python3 "$LIB/probe.py" "$ports" 30 "$SPAWNED" >/dev/null 2>&1; then
    [ "$(inside healthcheck.sh; echo $?)" = 0 ] && pass image/healthy || fail image/healthy "$(inside healthcheck.sh 2>&1)"
    # As by `kubectl exec`, with the variables of the image.
    said="$(inside ZOOCFGDIR="$WORK/nowhere" zkServer.sh status 2>&1)"
    [[ $said == *"Mode: standalone"* ]] && pass image/status || fail image/status "$said"
    "$OXKEEPER" cli -q -server "127.0.0.1:$ports" create /a x 2>/dev/null && pass image/client || fail image/client "no node"
    end_process "$SPAWNED"
    inside healthcheck.sh >/dev/null 2>&1 && fail image/unhealthy "nobody serves" || pass image/unhealthy
    inside healthcheck.sh alive >/dev/null 2>&1 && fail image/not-alive "nobody answers" || pass image/not-alive
    # A reconfiguration has moved the members to another file.
    echo "dynamicConfigFile=$WORK/members" >>"$WORK/box/tmp/conf/zoo.cfg"
    entry "${settings[@]}" -- true
    grep -q "^dynamicConfigFile=" "$WORK/box/tmp/conf/zoo.cfg" && pass image/started-again || fail image/started-again "zoo.cfg is another one"
else
    tail -5 "$WORK/server.log" >&2
    fail image/server "does not come up"
fi
# One of two members without the other: alive, not ready.
fresh
entry ZOO_SERVERS="$member server.2=127.0.0.1:1:2;3" ZOO_ADMINSERVER_ENABLED=false -- true
EXEC=exec spawn "$WORK/member.log" entry -- zkServer.sh start-foreground
lone() { env ZOO_CONF_DIR="$WORK/box/conf" PATH="$ROOT/scripts:$DOCKER:$(dirname "$OXKEEPER"):$PATH" healthcheck.sh "$@" >/dev/null 2>&1; }
for _ in $(seq 100); do lone alive && break; sleep 0.1; done
if lone alive && ! lone; then pass image/alive-but-not-ready; else fail image/alive-but-not-ready "$(tail -n 3 "$WORK/member.log")"; fi
end_process "$SPAWNED"
# As while the disk hangs: clients hear nothing, and the admin server answers.
fresh
printf 'dataDir=%s\nclientPort=%s\nadmin.serverPort=%s\n' "$WORK/box/data" "$ports" "$((ports + 1))" >"$WORK/box/conf/zoo.cfg"
EXEC=exec spawn "$WORK/stalled.log" entry -- zkServer.sh start-foreground
python3 "$LIB/probe.py" "$ports" 30 "$SPAWNED" >/dev/null 2>&1
sed -i "s/^clientPort=.*/clientPort=$((ports + 2))/" "$WORK/box/conf/zoo.cfg"
if lone alive && ! lone; then pass image/alive-by-admin-server; else fail image/alive-by-admin-server "$(tail -n 3 "$WORK/stalled.log")"; fi
end_process "$SPAWNED"
# By TLS alone, and without the stores of a client.
fresh
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -keyout "$WORK/key.pem" -out "$WORK/certificate.pem" 2>/dev/null
cat "$WORK"/{certificate,key}.pem >"$WORK/store.pem"
printf 'dataDir=%s\nadmin.enableServer=false\nsecureClientPort=%s\nssl.keyStore.location=%s\nssl.clientAuth=none\n' \
    "$WORK/box/data" "$ports" "$WORK/store.pem" >"$WORK/box/conf/zoo.cfg"
EXEC=exec spawn "$WORK/secure.log" entry -- zkServer.sh start-foreground
for _ in $(seq 100); do lone alive && break; sleep 0.1; done
lone alive && pass image/alive-by-tls || fail image/alive-by-tls "$(tail -n 3 "$WORK/secure.log")"
end_process "$SPAWNED"
lone alive && fail image/not-alive-by-tls "nobody answers" || pass image/not-alive-by-tls
# Start scripts that call Java themselves: the server it is, which misses its configuration.
said="$(inside java -cp 'lib/*' -Xmx1g -Da=b org.apache.zookeeper.server.quorum.QuorumPeerMain "$WORK/none.cfg" 2>&1)"
[[ $said == *none.cfg* ]] && pass image/java || fail image/java "$said"
said="$(inside java -version 2>&1)"
[[ $said == *"has no JVM"* ]] && pass image/no-jvm || fail image/no-jvm "$said"

. "$HERE/bitnami.sh"
. "$HERE/start.sh"

# 3. Manifests.
if venv="$(. "$ROOT/scripts/tools.sh" && kubernetes_validate 2>"$WORK/pip.log")"; then
    "$venv/bin/python" "$venv/bin/kubernetes-validate" --strict "$DOCKER"/kubernetes/*.yaml >"$WORK/k8s.log" 2>&1 &&
        pass image/kubernetes || { tail -20 "$WORK/k8s.log" >&2; fail image/kubernetes "see above"; }
    "$venv/bin/python" "$HERE/manifests.py" "$DOCKER" >"$WORK/manifests.log" 2>&1 &&
        pass image/manifests || fail image/manifests "$(tail -n 1 "$WORK/manifests.log")"
else
    fail image/kubernetes "$(tail -n 1 "$WORK/pip.log")"
fi
case "$MODE" in build | compile) . "$HERE/build.sh" ;; esac

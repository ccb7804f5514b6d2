#!/usr/bin/env bash
# Writes zoo.cfg and myid from the environment, as the entrypoint of the official zookeeper image does, then runs the
# command. An existing zoo.cfg or myid is never overwritten.
#
#   ZOO_MY_ID                        server id (default 1); `ordinal` derives it from the host name: zk-0 is server 1
#   ZOO_SERVERS                      space-separated server lines: "server.1=zoo1:2888:3888;2181 server.2=..."
#   ZOO_REPLICAS, ZOO_SERVICE        instead of ZOO_SERVERS, for a StatefulSet: the number of members and their DNS
#                                    domain (default: this host's). Members are named like this host: zk-0, zk-1, ...
#                                    Read docs/kubernetes.md before you change ZOO_REPLICAS.
#   ZOO_TICK_TIME 2000               ZOO_INIT_LIMIT 5               ZOO_SYNC_LIMIT 2
#   ZOO_MAX_CLIENT_CNXNS 60          ZOO_AUTOPURGE_PURGEINTERVAL 0  ZOO_AUTOPURGE_SNAPRETAINCOUNT 3
#   ZOO_STANDALONE_ENABLED true      ZOO_ADMINSERVER_ENABLED true   ZOO_4LW_COMMANDS_WHITELIST
#   ZOO_CFG_EXTRA                    space-separated extra zoo.cfg lines: "extendedTypesEnabled=true syncEnabled=false"
#   ZOO_CONF_DIR /conf, ZOO_DATA_DIR /data, ZOO_DATA_LOG_DIR /datalog, ZOO_LOG_DIR /logs
#   JVMFLAGS, SERVER_JVMFLAGS        -D flags set system properties, as do those in JAVA_TOOL_OPTIONS,
#                                    JDK_JAVA_OPTIONS and _JAVA_OPTIONS; other JVM flags are ignored
#   OXKEEPER_LOG                     log level or filter (default info)
#   OXKEEPER_LOG_FORMAT              text (default) or json
#
# bitnami.sh adds the variables of Bitnami's image.
#
# Any user can run this script. As root, it creates the directories and continues as the owner of the data, by default zookeeper.
# With a read-only root file system, either /conf or /tmp must be a writable volume (a tmpfs is enough).
set -euo pipefail
# Split values at spaces, but do not expand globs: 4lw.commands.whitelist=*
set -f

export ZOO_CONF_DIR="${ZOO_CONF_DIR:-/conf}" ZOO_DATA_DIR="${ZOO_DATA_DIR:-/data}"
export ZOO_DATA_LOG_DIR="${ZOO_DATA_LOG_DIR:-/datalog}" ZOO_LOG_DIR="${ZOO_LOG_DIR:-/logs}"

complain() {
    echo "entrypoint: $*" >&2
    exit 1
}

. "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")/bitnami.sh"
bitnami_environment

folders=("$ZOO_DATA_DIR" "$ZOO_DATA_LOG_DIR" "$ZOO_LOG_DIR")
# If a directory cannot be created, the step that needs it reports the error.
mkdir -p "${folders[@]}" 2>/dev/null || true
# Many deployments persist /data but not /datalog. Oxkeeper would not start without its transaction logs, but the official image does.
data="$ZOO_DATA_DIR/version-2" logs="$ZOO_DATA_LOG_DIR/version-2"
# logs_are_here: true unless a mounted zoo.cfg puts the transaction logs elsewhere.
logs_are_here() {
    [ ! -f "$ZOO_CONF_DIR/zoo.cfg" ] || [[ $("${OXKEEPER:-oxkeeper}" setting "$ZOO_CONF_DIR/zoo.cfg" dataLogDir) =~ ^"${ZOO_DATA_LOG_DIR%/}"/?$ ]]
}
if [ "${1:-}" = zkServer.sh ] && [ -d "$data" ] && [ ! -d "$logs" ] && logs_are_here && [ -z "$(find "$ZOO_DATA_DIR" -path '*/version-2/log.*' 2>/dev/null)" ]; then
    echo "entrypoint: $ZOO_DATA_LOG_DIR has no transaction logs: starting from the last snapshot, without the writes that followed it. Mount a persistent volume at $ZOO_DATA_LOG_DIR" >&2
    mkdir "$logs" || true
    # With its old epoch, this member could win an election against members that have more recent data.
    rm -f "$data/currentEpoch"
fi
# New volumes are owned by root.
if [ "${1:-}" = zkServer.sh ] && [ "$(id -u)" = 0 ] && id zookeeper >/dev/null 2>&1; then
    user="$(id -u zookeeper)" groups=(--regid=zookeeper --clear-groups)
    # The data keeps its owner, so that the previous image can use it again. Group 0 may write this image's directories.
    if owner="$(stat -L -c %u "$data" 2>/dev/null)" && [ "$owner" != 0 ] && [ "$owner" != "$user" ]; then
        user="$owner" groups=(--regid="$(stat -L -c %g "$data")" --groups=0)
    fi
    find "${folders[@]}" \! -uid "$user" -exec chown "$user" '{}' + 2>/dev/null || true
    # A mounted configuration may belong to the host, so keep its owner.
    [ -f "$ZOO_CONF_DIR/zoo.cfg" ] || chown "$user" "$ZOO_CONF_DIR" 2>/dev/null || true
    as_user=(setpriv --reuid="$user" "${groups[@]}")
    "${as_user[@]}" find "$ZOO_CONF_DIR" -type f \! -readable -exec echo "entrypoint: user $user cannot read" '{}' ';' >&2 || true
    exec "${as_user[@]}" "$0" "$@"
fi

host="${HOSTNAME:-$(uname -n)}"
host="${host%%.*}"
ordinal=""
[[ $host =~ -([0-9]+)$ ]] && ordinal="${BASH_REMATCH[1]}"

if [ "${ZOO_MY_ID:-}" = ordinal ]; then
    [ -n "$ordinal" ] || complain "ZOO_MY_ID=ordinal needs a host name that ends with a number, and $host does not"
    ZOO_MY_ID=$((10#$ordinal + 1))
fi

# members: prints the server.N lines.
members() {
    local id domain
    if is_bitnami_standalone; then
        # The list is unused, but a malformed one is still an error.
        [[ ! ${ZOO_SERVERS:-} =~ ^[^=]+$ ]] || bitnami_members >/dev/null
        echo "clientPort=${ZOO_PORT_NUMBER:-2181}"
    elif [[ ${ZOO_SERVERS:-} =~ ^[^=]+$ ]]; then
        bitnami_members
    elif [ -n "${ZOO_SERVERS:-}" ]; then
        # shellcheck disable=SC2086
        printf '%s\n' $ZOO_SERVERS
    elif [ -n "${ZOO_REPLICAS:-}" ]; then
        [[ $ZOO_REPLICAS =~ ^[1-9][0-9]*$ ]] || complain "ZOO_REPLICAS=$ZOO_REPLICAS is not a positive integer"
        [ -n "$ordinal" ] || complain "ZOO_REPLICAS needs a host name that ends with a number, and $host does not"
        domain="${ZOO_SERVICE:-$(hostname -d 2>/dev/null || true)}"
        for ((id = 1; id <= ZOO_REPLICAS; id++)); do
            echo "server.$id=${host%-*}-$((id - 1))${domain:+.$domain}:2888:3888;${ZOO_PORT_NUMBER:-2181}"
        done
    else
        echo "server.1=localhost:2888:3888;${ZOO_PORT_NUMBER:-2181}"
    fi
}

# configuration: prints the complete zoo.cfg.
configuration() {
    cat <<CFG
dataDir=$ZOO_DATA_DIR
dataLogDir=$ZOO_DATA_LOG_DIR
tickTime=${ZOO_TICK_TIME:-2000}
initLimit=${ZOO_INIT_LIMIT:-5}
syncLimit=${ZOO_SYNC_LIMIT:-2}
autopurge.snapRetainCount=${ZOO_AUTOPURGE_SNAPRETAINCOUNT:-3}
autopurge.purgeInterval=${ZOO_AUTOPURGE_PURGEINTERVAL:-0}
maxClientCnxns=${ZOO_MAX_CLIENT_CNXNS:-60}
standaloneEnabled=${ZOO_STANDALONE_ENABLED:-true}
admin.enableServer=${ZOO_ADMINSERVER_ENABLED:-true}
CFG
    members
    bitnami_defaults
    bitnami_settings
    [ -z "${ZOO_4LW_COMMANDS_WHITELIST:-}" ] || echo "4lw.commands.whitelist=$ZOO_4LW_COMMANDS_WHITELIST"
    # shellcheck disable=SC2086
    [ -z "${ZOO_CFG_EXTRA:-}" ] || printf '%s\n' $ZOO_CFG_EXTRA
}

if [ ! -f "$ZOO_CONF_DIR/zoo.cfg" ] && [ ! -w "$ZOO_CONF_DIR" ]; then
    # Fall back to the temporary directory; zkEnv.sh also looks there.
    export ZOO_CONF_DIR="${TMPDIR:-/tmp}/conf"
    mkdir -p "$ZOO_CONF_DIR" 2>/dev/null || complain "cannot write zoo.cfg to /conf or $ZOO_CONF_DIR: mount a writable volume at one of them"
fi
if [ ! -f "$ZOO_CONF_DIR/zoo.cfg" ]; then
    text="$(configuration)"
    [[ $(bitnami_settings) != *.password=* ]] || install -m 600 /dev/null "$ZOO_CONF_DIR/zoo.cfg"
    printf '%s\n' "$text" >"$ZOO_CONF_DIR/zoo.cfg"
fi
bitnami_jaas
report_ignored
export ZOOCFGDIR="$ZOO_CONF_DIR"

if [ ! -f "$ZOO_DATA_DIR/myid" ]; then
    [ -w "$ZOO_DATA_DIR" ] || complain "$ZOO_DATA_DIR is not writable for user $(id -u)"
    echo "${ZOO_MY_ID:-1}" >"$ZOO_DATA_DIR/myid"
fi

exec "$@"

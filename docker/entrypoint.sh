#!/usr/bin/env bash
# Writes zoo.cfg and myid from the environment, as the entrypoint of the official zookeeper image does, then runs the
# command. An existing zoo.cfg or myid is never overwritten.
#
#   ZOO_MY_ID                        server id (default 1); `ordinal` derives it from the host name: zk-0 is server 1
#   ZOO_SERVERS                      space-separated server lines: "server.1=zoo1:2888:3888;2181 server.2=..."
#   ZOO_REPLICAS, ZOO_SERVICE        instead of ZOO_SERVERS, for a StatefulSet: the number of members and their DNS
#                                    domain (default: this host's). Members are named like this host: zk-0, zk-1, ...
#                                    Read docs/reference/helm-chart.md before you change ZOO_REPLICAS.
#   ZOO_TICK_TIME 2000               ZOO_INIT_LIMIT 5               ZOO_SYNC_LIMIT 2
#   ZOO_MAX_CLIENT_CNXNS 60          ZOO_AUTOPURGE_PURGEINTERVAL 0  ZOO_AUTOPURGE_SNAPRETAINCOUNT 3
#   ZOO_STANDALONE_ENABLED true      ZOO_ADMINSERVER_ENABLED true   ZOO_4LW_COMMANDS_WHITELIST
#   ZOO_CFG_EXTRA                    space-separated extra zoo.cfg lines: "extendedTypesEnabled=true syncEnabled=false"
#   ZOO_CONF_DIR /conf, ZOO_DATA_DIR /data, ZOO_DATA_LOG_DIR /datalog, ZOO_LOG_DIR /logs
#   ZOO_ACCEPT_LOST_LOGS no          yes starts from the last snapshot, even if a lost /datalog may have had later writes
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
read_switch ZOO_ACCEPT_LOST_LOGS || complain "ZOO_ACCEPT_LOST_LOGS=$ZOO_ACCEPT_LOST_LOGS: use yes or no"

folders=("$ZOO_DATA_DIR" "$ZOO_DATA_LOG_DIR" "$ZOO_LOG_DIR")
# If a directory cannot be created, the step that needs it reports the error.
mkdir -p "$ZOO_LOG_DIR" 2>/dev/null || true
(umask 027 && mkdir -p "$ZOO_DATA_DIR" "$ZOO_DATA_LOG_DIR") 2>/dev/null || true
# New volumes are owned by root.
if [ "${1:-}" = zkServer.sh ] && [ "$(id -u)" = 0 ] && id zookeeper >/dev/null 2>&1; then
    user="$(id -u zookeeper)" groups=(--regid=zookeeper --clear-groups)
    data="$ZOO_DATA_DIR/version-2"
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
    local id domain port
    port="$(escaped "${ZOO_PORT_NUMBER:-2181}")"
    if is_bitnami_standalone; then
        # The list is unused, but a malformed one is still an error.
        [[ ! ${ZOO_SERVERS:-} =~ ^[^=]+$ ]] || bitnami_members >/dev/null
        key_from clientPort ZOO_PORT_NUMBER 2181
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
            echo "server.$id=$(escaped "${host%-*}-$((id - 1))${domain:+.$domain}"):2888:3888;$port"
        done
    else
        echo "server.1=localhost:2888:3888;$port"
    fi
}

# configuration: prints the complete zoo.cfg.
configuration() {
    key_from dataDir ZOO_DATA_DIR
    key_from dataLogDir ZOO_DATA_LOG_DIR
    key_from tickTime ZOO_TICK_TIME 2000
    key_from initLimit ZOO_INIT_LIMIT 5
    key_from syncLimit ZOO_SYNC_LIMIT 2
    key_from autopurge.snapRetainCount ZOO_AUTOPURGE_SNAPRETAINCOUNT 3
    key_from autopurge.purgeInterval ZOO_AUTOPURGE_PURGEINTERVAL 0
    key_from maxClientCnxns ZOO_MAX_CLIENT_CNXNS 60
    key_from standaloneEnabled ZOO_STANDALONE_ENABLED true
    key_from admin.enableServer ZOO_ADMINSERVER_ENABLED true
    members
    bitnami_defaults
    bitnami_settings
    key_from 4lw.commands.whitelist ZOO_4LW_COMMANDS_WHITELIST
    # shellcheck disable=SC2086
    [ -z "${ZOO_CFG_EXTRA:-}" ] || printf '%s\n' $ZOO_CFG_EXTRA
}

if [ ! -f "$ZOO_CONF_DIR/zoo.cfg" ] && [ ! -w "$ZOO_CONF_DIR" ]; then
    # Fall back to the temporary directory; zkEnv.sh also looks there.
    export ZOO_CONF_DIR="${TMPDIR:-/tmp}/conf"
    mkdir -p "$ZOO_CONF_DIR" 2>/dev/null || complain "cannot write zoo.cfg to /conf or $ZOO_CONF_DIR: mount a writable volume at one of them"
fi
if [ ! -f "$ZOO_CONF_DIR/zoo.cfg" ]; then
    refuse_unread_configuration
    text="$(configuration)"
    [[ $text != *.password=* ]] || install -m 600 /dev/null "$ZOO_CONF_DIR/zoo.cfg"
    printf '%s\n' "$text" >"$ZOO_CONF_DIR/zoo.cfg"
fi
bitnami_jaas
report_ignored
export ZOOCFGDIR="$ZOO_CONF_DIR"

if [ ! -f "$ZOO_DATA_DIR/myid" ]; then
    [ -w "$ZOO_DATA_DIR" ] || complain "$ZOO_DATA_DIR is not writable for user $(id -u)"
    echo "${ZOO_MY_ID:-1}" >"$ZOO_DATA_DIR/myid"
fi

# Many deployments keep /data but not /datalog, and a container cannot tell which volumes will outlast it. zoo.cfg and
# JVMFLAGS override these properties.
flags="-Dzookeeper.txnLog.volatile=true -Dzookeeper.txnLog.acceptLoss=${ZOO_ACCEPT_LOST_LOGS:-false}"
export JAVA_TOOL_OPTIONS="$flags ${JAVA_TOOL_OPTIONS:-}"

exec "$@"

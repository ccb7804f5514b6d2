#!/usr/bin/env bash
# What the zk*.sh scripts share; they source it. The names are those of Apache ZooKeeper, whose scripts operators know:
#
#   --config DIR      as the first argument of a script: the directory of zoo.cfg, also as ZOOCFGDIR
#   ZOOCFG            name of the configuration in that directory (default zoo.cfg)
#   ZOO_LOG_DIR       where the server's output goes (default logs beside the directory of the scripts, or
#                     /var/log/zookeeper where that cannot be made)
#   SERVER_JVMFLAGS, CLIENT_JVMFLAGS, JVMFLAGS
#                     their -D words count, as server and client properties; what only a JVM understands is ignored
#   OXKEEPER          the program (default: beside the scripts, then the PATH, then what cargo has built here)
#
# A zookeeper-env.sh or java.env beside zoo.cfg is sourced. With the Debian package, the service user can write that
# directory: /etc/oxkeeper/zookeeper-env.sh is sourced instead, and root runs the server scripts as the user zookeeper.

ZOOBINDIR="${ZOOBINDIR:-$(cd "$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")" && pwd)}"
ZOOKEEPER_PREFIX="$ZOOBINDIR/.."

if [ $# -gt 1 ] && [ "$1" = --config ]; then
    ZOOCFGDIR="$2"
    shift 2
fi
if [ -z "${ZOOCFGDIR:-}" ]; then
    ZOOCFGDIR="$ZOOKEEPER_PREFIX/etc/zookeeper"
    [ -e "$ZOOKEEPER_PREFIX/conf" ] && ZOOCFGDIR="$ZOOKEEPER_PREFIX/conf"
    # As our Debian package has it, and Debian's own.
    for folder in /etc/zookeeper /etc/zookeeper/conf; do
        [ -e "$ZOOCFGDIR" ] || [ ! -e "$folder/zoo.cfg" ] || ZOOCFGDIR="$folder"
    done
fi
# In a container whose /conf is read-only and without a zoo.cfg, the entry point writes it there.
if [ "$ZOOCFGDIR" = "${ZOO_CONF_DIR:-}" ] && [ ! -e "$ZOOCFGDIR/zoo.cfg" ] && [ -e "${TMPDIR:-/tmp}/conf/zoo.cfg" ]; then
    ZOOCFGDIR="${TMPDIR:-/tmp}/conf"
fi

# True if ZOOCFGDIR is in an /etc/zookeeper that the service user can write, as the Debian package needs for reconfig.
service_user_controls_config() {
    [ -n "$(find -H /etc/zookeeper -maxdepth 0 \( -user zookeeper -o -group zookeeper -perm -g+w \) 2>/dev/null)" ] || return 1
    [[ $(realpath -sm -- "$ZOOCFGDIR")/ == /etc/zookeeper/* || $(realpath -m -- "$ZOOCFGDIR")/ == "$(realpath /etc/zookeeper)"/* ]]
}

# Sources the settings in /etc/oxkeeper, which only root can write, and exports them for the service user.
source_root_settings() {
    local file
    set -a
    for file in /etc/oxkeeper/imported/* /etc/oxkeeper/zookeeper-env.sh; do
        # shellcheck disable=SC1090
        [ ! -r "$file" ] || . "$file"
    done
    set +a
    for file in "$ZOOCFGDIR/zookeeper-env.sh" "$ZOOCFGDIR/java.env"; do
        [ ! "$file" -nt /etc/oxkeeper/imported ] ||
            echo "Ignoring $file, because the user zookeeper can replace it. Use /etc/oxkeeper/zookeeper-env.sh." >&2
    done
}

if service_user_controls_config; then
    [ -n "${OXKEEPER_SETTINGS_SOURCED:-}" ] || source_root_settings
    # The service user decides what zoo.cfg, the pid file and the log files point to, so root must not act on them.
    script="$(readlink -f "${BASH_SOURCE[1]:-$0}")"
    if [ "$EUID" = 0 ] && [ "$(id -u zookeeper)" != 0 ] && [[ ${script##*/} =~ ^zk(Server|Server-initialize|Cleanup)\.sh$ ]]; then
        OXKEEPER_SETTINGS_SOURCED=1 exec setpriv --reuid zookeeper --regid zookeeper --init-groups "$script" --config "$ZOOCFGDIR" "$@"
    fi
    ZOOCFG="$ZOOCFGDIR/${ZOOCFG:-zoo.cfg}"
else
    # shellcheck disable=SC1091
    [ -f "$ZOOCFGDIR/zookeeper-env.sh" ] && . "$ZOOCFGDIR/zookeeper-env.sh"
    ZOOCFG="$ZOOCFGDIR/${ZOOCFG:-zoo.cfg}"
    # shellcheck disable=SC1091
    [ -f "$ZOOCFGDIR/java.env" ] && . "$ZOOCFGDIR/java.env"
fi
if [ -z "${ZOO_LOG_DIR:-}" ]; then
    ZOO_LOG_DIR="$ZOOKEEPER_PREFIX/logs"
    # The scripts of our Debian package are in a folder of root's.
    [ -d "$ZOO_LOG_DIR" ] || [ -w "$ZOOKEEPER_PREFIX" ] || ZOO_LOG_DIR=/var/log/zookeeper
fi
export SERVER_JVMFLAGS CLIENT_JVMFLAGS JVMFLAGS
for name in OXKEEPER_LOG OXKEEPER_LOG_FORMAT; do
    [ -z "${!name:-}" ] || export "${name?}"
done

if [ -z "${OXKEEPER:-}" ]; then
    for OXKEEPER in "$ZOOBINDIR/oxkeeper" "$(type -p oxkeeper)" "$ZOOKEEPER_PREFIX"/target/{release,quick,debug}/oxkeeper; do
        [ -x "$OXKEEPER" ] && break
    done
fi
[ -x "$OXKEEPER" ] || { echo "Error: the program oxkeeper was not found; set OXKEEPER to its path" >&2; exit 1; }

# setting KEY FILE: the value of a key of zoo.cfg, as the server reads it; nothing without the file.
setting() { [ ! -e "$2" ] || "$OXKEEPER" setting -- "$2" "$1"; }

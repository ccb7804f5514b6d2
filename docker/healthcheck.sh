#!/usr/bin/env bash
# healthcheck.sh        Readiness: succeeds if the server is serving clients (standalone, or a member with a quorum).
# healthcheck.sh alive  Liveness: succeeds if the process responds, with or without a quorum.
export ZOO_CONF_DIR="${ZOO_CONF_DIR:-/conf}"
export ZOOCFGDIR="$ZOO_CONF_DIR"

# probe ROUTE: prints the HTTP status line. The admin server responds even while clients wait for a stalled disk.
probe() {
    local route=$1 host port line
    . zkEnv.sh
    [ "$(setting admin.enableServer "$ZOOCFG")" != false ] || return
    host="$(setting admin.serverAddress "$ZOOCFG" | tr -d '[]')" port="$(setting admin.serverPort "$ZOOCFG")"
    exec 3<>"/dev/tcp/${host:-localhost}/${port:-8080}" && printf 'GET %s HTTP/1.0\r\n\r\n' "$route" >&3 && read -r -t 3 line <&3 && echo "$line"
}
if [ "${1:-}" = alive ]; then
    case "$(probe /livez 2>/dev/null)" in
        *" 200 "*) exit 0 ;;
        *" 503 "*) echo "/livez reports a stuck thread" && exit 1 ;;
    esac
fi

status="$(zkServer.sh status 2>&1)" && {
    # A member that has fallen behind keeps its role, but new clients should use another one.
    [[ ${1:-} != alive && "$(probe /readyz 2>/dev/null)" == *" 503 "* ]] || exit 0
    status="the server has a role but is not ready; /readyz names the cause"
}
if [ "${1:-}" = alive ] && [[ $status =~ Client\ port\ found:\ ([0-9]+).\ Client\ address:\ ([^ ]+)\.\ Client\ SSL:\ ([a-z]+) ]]; then
    port="${BASH_REMATCH[1]}" host="${BASH_REMATCH[2]}" secure="${BASH_REMATCH[3]}"
    [ "$secure" = true ] || exec oxkeeper 4lw "$host" "$port" srvr >/dev/null
    # A TLS request needs client key and trust stores, which the container rarely has. An open port is enough.
    : 3<>"/dev/tcp/$(tr -d '[]' <<<"$host")/$port" && exit 0
fi
echo "$status"
exit 1

# shellcheck shell=bash
# Names and requests that start.sh and resize.sh share.

# host ID: the pod with the ordinal ID - 1.
host() { echo "$ENSEMBLE_NAME-$(($1 - 1)).$ENSEMBLE_NAME-headless.$ENSEMBLE_DOMAIN"; }

# server_line ID: with TLS, the plain client port is reachable only inside the pod.
server_line() {
    local address=0.0.0.0
    [ ! -d /tls ] || address=127.0.0.1
    echo "server.$1=$(host "$1"):2888:3888:participant;$address:2181"
}

# ask HOST SHELL_COMMAND...
ask() {
    local flags="${CLIENT_JVMFLAGS:-}"
    [ ! -d /tls ] || flags+=" -Dzookeeper.client.secure=true -Dzookeeper.ssl.keyStore.location=/tls/keystore.pem
        -Dzookeeper.ssl.trustStore.location=/tls/truststore.pem"
    CLIENT_JVMFLAGS="$flags" timeout 30 oxkeeper cli -q -timeout 5000 -server "$1:$ENSEMBLE_PORT" "${@:2}"
}

# ask_ensemble SHELL_COMMAND...: asks a ready member. Opening a session needs a quorum, so the answer is current.
ask_ensemble() { ask "$ENSEMBLE_NAME.$ENSEMBLE_DOMAIN" "$@"; }

# members: the server lines of the running ensemble. Fails if it does not answer.
members() { ask_ensemble config | grep '^server\.'; }

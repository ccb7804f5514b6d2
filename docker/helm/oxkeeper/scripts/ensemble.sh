# shellcheck shell=bash
# Names and requests that the other scripts share. During an upgrade, pods of the previous chart also run these scripts,
# so every new variable or mount must be optional.

export OXKEEPER_AUTH="digest:super:${SUPER_PASSWORD:-}"
KEY_STORE=/tls/keystore.pem TRUST_STORE=/tls/truststore.pem
[ -e $KEY_STORE ] || KEY_STORE=/conf/keystore.pem
[ ! -d /trust ] || TRUST_STORE=/trust/truststore.pem

die() {
    echo "$*" >&2
    exit 1
}

# combine_key_store: a kubernetes.io/tls Secret has the key and the certificate apart, and a key store is one file.
combine_key_store() {
    local pem
    pem="$(cat /tls/tls.key && echo && cat /tls/tls.crt)" || return
    [ -e $KEY_STORE ] && [ "$pem" = "$(<$KEY_STORE)" ] && return
    (umask 077 && echo "$pem" >$KEY_STORE.tmp) && mv $KEY_STORE.tmp $KEY_STORE
}

prepare_tls() {
    [ -d /tls ] || return 0
    [ -e /tls/keystore.pem ] || combine_key_store ||
        die "the Secret of tls.secretName is missing, or has neither tls.key and tls.crt nor the entry that tls.keyStore names"
    [ -s $TRUST_STORE ] || die "no CA certificate: add the entry that tls.trustStore names to the Secret, or set tls.trustSecretName"
}

# host ID: the pod with the ordinal ID - 1.
host() { echo "$ENSEMBLE_NAME-$(($1 - 1)).$ENSEMBLE_NAME-headless.$ENSEMBLE_DOMAIN"; }

own_id() { echo $((${HOSTNAME##*-} + 1)); }

# server_line ID: Curator connects to the client addresses of these lines, so with TLS they have none.
server_line() {
    local client=";0.0.0.0:2181"
    [ ! -d /tls ] || client=""
    echo "server.$1=$(host "$1"):2888:3888:participant$client"
}

# client_flags: the value of CLIENT_JVMFLAGS.
client_flags() {
    echo "${CLIENT_JVMFLAGS:-}"
    [ ! -d /tls ] || echo "-Dzookeeper.client.secure=true -Dzookeeper.ssl.keyStore.location=$KEY_STORE
        -Dzookeeper.ssl.trustStore.location=$TRUST_STORE"
}

# ask HOST SHELL_COMMAND...
ask() {
    # The shell would retry a closed port until its timeout.
    timeout 5 bash -c ": </dev/tcp/$1/$ENSEMBLE_PORT" 2>/dev/null || return
    CLIENT_JVMFLAGS="$(client_flags)" timeout 30 oxkeeper cli -q -timeout 5000 -server "$1:$ENSEMBLE_PORT" "${@:2}"
}

# ask_ensemble SHELL_COMMAND...: asks a ready member. Opening a session needs a quorum, so the answer is current.
ask_ensemble() { ask "$ENSEMBLE_NAME.$ENSEMBLE_DOMAIN" "$@"; }

# members: the server lines of the running ensemble. Fails if it does not answer.
members() { ask_ensemble config | grep '^server\.'; }

# voter_ids SERVER_LINES: in ascending order.
voter_ids() { sed -n 's/^server\.\([0-9]*\)=.*:participant.*/\1/p' <<<"$1" | sort -n; }

# is_synced ID: this server has caught up with a leader. As with zkCli.sh, the exit code of a failed `sync` is 0.
is_synced() { [[ $(ask "$(host "$1")" sync /) == *"Sync is OK"* ]]; }

# quorum_without ID VOTER_IDS: a majority of the voters follows the leader, not counting ID. They are asked by name,
# because a voter whose DNS record is stale cannot be reached as the next leader.
quorum_without() {
    local voter serving
    serving="$(for voter in $2; do
        { [ "$voter" != "$1" ] && is_synced "$voter" 2>/dev/null && echo "$voter"; } &
    done)"
    [ $((2 * $(wc -w <<<"$serving"))) -gt "$(wc -w <<<"$2")" ]
}

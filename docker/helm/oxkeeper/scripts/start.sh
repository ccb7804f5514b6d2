#!/usr/bin/env bash
# Writes zoo.cfg and starts a member. The server list never depends on the number of replicas: servers 1 to 3 found the
# ensemble, and all others join by reconfig. So new pods cannot form a second quorum, however many start at once.
set -euo pipefail
# shellcheck source=/dev/null
. /chart/ensemble.sh
# shellcheck source=/dev/null
. /chart/found.sh
id="$(own_id)"
prepare_tls
[ -e /data/myid ] || { echo "$id" >/data/myid.tmp && sync /data/myid.tmp && mv /data/myid.tmp /data/myid; }

has_data() { compgen -G '/data/version-2/snapshot.*' || compgen -G '/data/version-2/log.*'; }
has_synced() { grep -qs '[1-9]' /data/version-2/currentEpoch; }

# The server list with which the empty volume started. It applies until the first sync.
FIRST_SERVERS=/data/first-servers
if has_synced || ! has_data >/dev/null; then rm -f $FIRST_SERVERS; fi

{ has_data || members; } >/dev/null 2>&1 || await_ensemble

if servers="$(members 2>/dev/null)"; then
    # A volume of a removed member still holds the membership of its time.
    grep -q "^server\.$id=" <<<"$servers" || [ ! -d /data/version-2 ] || touch /data/version-2/resetMembership
elif [ -n "${survivor:-}" ]; then
    # In this list, empty pods are no quorum by themselves. The survivor's first vote replaces it with the membership.
    servers="$(server_line "$survivor")"
elif [ -e $FIRST_SERVERS ]; then
    # The data is only the empty snapshot of the first start. With the founders' list, two such pods would be a quorum.
    servers="$(<$FIRST_SERVERS)"
else
    # If the ensemble has been resized, the membership in the data directory replaces this list.
    servers="$(server_line 1; server_line 2; server_line 3)"
fi
grep -q "^server\.$id=" <<<"$servers" || servers+=$'\n'"$(server_line "$id")"

if ! has_data >/dev/null; then
    echo "$servers" >$FIRST_SERVERS
    sync $FIRST_SERVERS /data
fi

tls_settings() {
    [ -d /tls ] || return 0
    # The plain port is for `kubectl exec`.
    printf '%s\n' clientPort=2181 clientPortAddress=127.0.0.1 \
        ssl{,.quorum}.keyStore.location="$KEY_STORE" ssl{,.quorum}.trustStore.location="$TRUST_STORE"
}

hash="$(printf 'super:%s' "$SUPER_PASSWORD" | sha1sum | sed 's/ .*//; s/../\\x&/g')"
# A restarted container finds the files of its earlier run.
rm -f /conf/zoo.cfg*
cat - /chart/zoo.cfg >/conf/zoo.cfg <<CFG
$servers
$(tls_settings)
DigestAuthenticationProvider.superDigest=super:$(printf %b "$hash" | base64)
memoryBudgetInMb=$((MEMORY_LIMIT_MB * MEMORY_BUDGET_PERCENT / 100))
CFG
if [ -d /tls ] && [ ! -e /tls/keystore.pem ]; then
    # The server reloads the key store when a renewed certificate changes it.
    while sleep 10 && kill -0 $$ 2>/dev/null; do combine_key_store || true; done &
fi
exec oxkeeper server /conf/zoo.cfg

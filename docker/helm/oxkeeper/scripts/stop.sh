#!/usr/bin/env bash
# The preStop hook: keeps the member running while the quorum needs it, at most for the pod's grace period. Kubernetes
# restarts the next pod even if another one is down, and `kubectl rollout restart` runs no Helm hook.
set -uo pipefail
# shellcheck source=/dev/null
. /chart/ensemble.sh
id="$(own_id)"
# A pod of an earlier chart may not have the key store in this place.
prepare_tls

is_needed() {
    local servers voters
    # The Service may still route one request to a pod that has just failed.
    servers="$(members || members)" || return
    voters="$(voter_ids "$servers")"
    grep -qx "$id" <<<"$voters" && ! quorum_without "$id" "$voters"
}

while is_needed; do sleep 1; done

#!/usr/bin/env bash
# resize.sh shrink|grow REPLICAS: changes the voters by reconfig, one at a time. `shrink` removes those above REPLICAS
# while their pods still run. `grow` also adds each missing one when it has caught up. Both can be run again.
set -uo pipefail
# shellcheck source=/dev/null
. /chart/ensemble.sh
step="$1" replicas="$2"
export OXKEEPER_AUTH="digest:super:$SUPER_PASSWORD"
# Below Helm's default timeout of five minutes, so that the job ends with its reason.
SECONDS_MAX="${RESIZE_SECONDS_MAX:-270}"

# has_pod ID: the headless Service lists it.
has_pod() { getent hosts "$(host "$1")" >/dev/null; }

# next_change: makes one change and fails, or succeeds if none is left.
next_change() {
    local servers ids id
    if ! servers="$(members)"; then
        # An upgrade that deletes no pod must remain possible without a quorum: it may be the repair.
        [ "$step" = shrink ] && ! has_pod $((replicas + 1))
        return
    fi
    ids="$(cut -d = -f 1 <<<"$servers" | cut -d . -f 2 | sort -n)"
    id="$(tail -n 1 <<<"$ids")"
    if [ "$id" -gt "$replicas" ]; then
        echo "removing server $id"
        ask_ensemble reconfig -remove "$id"
        return 1
    fi
    [ "$step" = grow ] || return 0
    for ((id = 1; id <= replicas; id++)); do
        grep -qx "$id" <<<"$ids" && continue
        echo "adding server $id when it has caught up"
        ask "$(host "$id")" sync / && ask_ensemble reconfig -add "$(server_line "$id")"
        return 1
    done
}

until next_change; do
    if [ "$SECONDS" -gt "$SECONDS_MAX" ]; then
        echo "the ensemble does not have $replicas voters after $SECONDS s: check the pods, and run helm upgrade again" >&2
        exit 1
    fi
    sleep 1
done

#!/usr/bin/env bash
# resize.sh shrink|grow REPLICAS [REVISION] [REFUSAL]: changes the voters by reconfig, one at a time. Both steps can be run again.
#   shrink  Before an upgrade: waits for proof that the quorum survives it, and removes the voters above REPLICAS while
#           their pods still run. REVISION is the checksum of the new pod template; without it, a restart needs no proof.
#           With REFUSAL, it fails with that message unless the release is installed.
#   grow    After an upgrade: also adds each missing voter when it has caught up.
set -uo pipefail
# shellcheck source=/dev/null
. /chart/ensemble.sh
step="$1" replicas="$2" revision="${3:-}" refusal="${4:-}"
# Below Helm's default timeout of five minutes, so that the job ends with its reason.
SECONDS_MAX="${RESIZE_SECONDS_MAX:-270}"

# Argo CD runs pre-upgrade hooks before the first installation too. /chart belongs to the installed release.
if [ "$step" = shrink ] && [ ! -e /chart/zoo.cfg ]; then
    [ -z "$refusal" ] || die "$refusal"
    exit 0
fi
# During a restore, no member serves.
[ "$step" = grow ] || [ ! -s /chart/restore ] || exit 0

restarts_pods() { [ -n "$revision" ] && [ "$revision" != "$(cat /chart/revision 2>/dev/null)" ]; }

# deletes_pods: DNS does not list a pending pod, and chart 0.1.0 has not recorded its size.
deletes_pods() {
    { [ -e /chart/replicas ] && [ "$(</chart/replicas)" -gt "$replicas" ]; } || getent hosts "$(host $((replicas + 1)))" >/dev/null
}

doing=""
report() {
    [ "$1" = "$doing" ] || echo "$1"
    doing="$1"
}

# survives_upgrade VOTER_IDS: Kubernetes restarts the highest ordinal first, and the next only when that one is ready.
# So the first restart leaves the fewest voters.
survives_upgrade() {
    local id kept="" first=none
    for id in $1; do
        [ "$id" -le "$replicas" ] || break
        kept+=" $id"
        if restarts_pods; then first=$id; fi
    done
    quorum_without "$first" "$kept" && return
    report "waiting until enough of the servers$kept are ready to keep a quorum during the upgrade"
    return 1
}

# add_voter ID: `reconfig -add` refuses a line without a client address, so this replaces the list, unless it has changed.
add_voter() {
    local config lines
    config="$(ask_ensemble config)" || return
    lines="$(grep '^server\.' <<<"$config" | grep -v "^server\.$1=" | tr '\n' ,)"
    ask_ensemble reconfig -v "$(sed -n 's/^version=//p' <<<"$config")" -members "$lines$(server_line "$1")"
}

# next_change: makes one change and fails, or succeeds if none is left.
next_change() {
    local servers ids id why
    if ! servers="$(members)"; then
        [ "$step" = shrink ] && ! restarts_pods && ! deletes_pods && return
        report "waiting for a quorum: the ensemble does not answer"
        return 1
    fi
    ids="$(voter_ids "$servers")"
    [ "$step" = grow ] || survives_upgrade "$ids" || return
    id="$(tail -n 1 <<<"$ids")"
    if [ "$id" -gt "$replicas" ]; then
        if why="$(refuses member remove "$id" --dry-run)"; then
            report "waiting until server $id can be removed ($why)"
            return 1
        fi
        report "removing server $id"
        ask_ensemble reconfig -remove "$id"
        return 1
    fi
    if [ "$step" = shrink ]; then
        restarts_pods && why="$(refuses status --can-stop "$id")" || return 0
        report "waiting until the first pod can restart ($why)"
        return 1
    fi
    for ((id = 1; id <= replicas; id++)); do
        # With TLS, chart 0.1.0 published a loopback address. Adding the server again replaces its line.
        grep -qx "$id" <<<"$ids" && ! grep -q "^server\.$id=.*;127\.0\.0\.1:" <<<"$servers" && continue
        report "adding server $id when it has caught up"
        is_synced "$id" && add_voter "$id"
        return 1
    done
}

first_secret() { sed 's/#.*//; s/[[:space:]]//g; /^$/d; q' "$1"; }

# check_session_secret: a member expires a session that reconnects with the password of a secret that it lacks.
check_session_secret() {
    local installed generated="$ENSEMBLE_NAME-generated-session" advice="See 'Session secret' in docs/reference/helm-chart.md"
    require_session_secret
    restarts_pods || return 0
    installed="$(cat /chart/session-secret 2>/dev/null)"

    if [ -z "$installed" ] && [ -d /session ]; then
        [ "$(first_secret /session/session.secret)" = zookeeper ] ||
            die "clients would lose their sessions: to turn the session secret on, begin with the word zookeeper as its first line. $advice"
    elif [ "$installed" = "$generated" ] && [ ! -d /session ]; then
        die "clients would lose their sessions: without cluster access, the chart needs session.secretName=$generated. $advice"
    elif [ "$installed" = "$generated" ] && [ -s /generated-session/session.secret ]; then
        [ "$(first_secret /session/session.secret)" = "$(first_secret /generated-session/session.secret)" ] ||
            die "clients would lose their sessions: begin your file with the secret from the Secret $generated. $advice"
    fi
}

prepare_tls
[ "$step" = grow ] || check_session_secret
until next_change; do
    [ "$SECONDS" -le "$SECONDS_MAX" ] || die "gave up after $SECONDS s of $doing. Check the pods, and run the upgrade again." \
        "If the upgrade is the repair, keep replicas as it is and set restartWithoutQuorum=true"
    sleep 1
done

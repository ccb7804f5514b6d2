# shellcheck shell=bash
# What a pod with an empty volume does while no ensemble answers. It cannot know whether it has lost data, so it does not vote.
#
# An ensemble is founded only if all pods announce EMPTY. Server 1 checks that, and announces ALL_EMPTY until the ensemble
# answers. Servers 2 and 3 then create the database, and the others join them. The founders take ADMIN on / from everyone.
survivor=""

# close_root HOST: succeeds once / has lost its first ACL. The version keeps it from replacing any other.
close_root() {
    ask "$1" setAcl -v 0 / world:anyone:cdrw >/dev/null 2>&1 || [[ $(ask "$1" stat / 2>/dev/null) == *"aclVersion = "[1-9]* ]]
}

# finish_founding: runs beside the server, also after a restart that has interrupted it.
finish_founding() {
    [ -e "$FOUNDING_FILE" ] || return 0
    until close_root "$(host "$(own_id)")"; do
        kill -0 $$ 2>/dev/null || return 0
        sleep 0.2
    done
    rm -f "$FOUNDING_FILE"
}

# find_survivor: sets `survivor` to the id of a running member that has data.
# shellcheck disable=SC2034  # start.sh reads it.
find_survivor() {
    local other
    for other in $(seq "$(</chart/replicas)"); do
        [[ "$(server_report "$other")" != *"\"id\":$other,"*'"zxid":'[1-9]* ]] || { survivor=$other && return; }
    done
    return 1
}

# await_ensemble: returns when an ensemble answers or this member may start. After `oxkeeper recover --rejoin` it may
# vote as soon as there is a survivor.
await_ensemble() {
    local state=$EMPTY
    if [ -e "$CLEARED_FILE" ]; then
        state=$CLEARED
        echo "waiting for the restored data of server 1" >&2
    else
        echo "the volume is empty: waiting until the ensemble has a quorum, or until all $(</chart/replicas) pods run with empty volumes." \
            "If a majority of the volumes is lost, see 'Lost volumes' in docs/reference/helm-chart.md" >&2
    fi

    announce "$state"
    until members >/dev/null 2>&1 || { [ -e /data/initialize ] && find_survivor; }; do
        sleep 1
        case "$(own_id):$state" in
            "1:$EMPTY") if all_announce "$EMPTY" 2 "$(</chart/replicas)"; then state=$ALL_EMPTY && announce "$state"; fi ;;
            [23]:"$CLEARED") if runs_server 1; then break; fi ;;
            [23]:"$EMPTY") if announces 1 "$ALL_EMPTY"; then
                echo "all volumes are empty: founding a new ensemble" >&2
                # An earlier start without a database leaves epoch files that would contradict a new one.
                rm -f /data/version-2/{currentEpoch,acceptedEpoch,memberState}
                record "$FOUNDING_FILE"
                touch /data/initialize
                break
            fi ;;
        esac

        # This volume was replaced during a restore.
        if [ "$state" = "$EMPTY" ] && announces 1 "$RESTORED"; then
            clear_for_restore
            state=$CLEARED
            announce "$state"
        fi
    done

    # So / is closed when all pods are ready.
    [ "$state" != "$ALL_EMPTY" ] || close_root "$ENSEMBLE_NAME.$ENSEMBLE_DOMAIN" || true
    stop_placeholder
}

# shellcheck shell=bash
# What a pod with an empty volume does while no ensemble answers. It cannot know whether it has lost data, so it does not vote.
#
# An ensemble is founded only if all pods are empty. Server 1 checks that, and announces it until the ensemble answers.
# Servers 2 and 3 then create the database, and the others join them.
#
# A waiting pod runs a placeholder: a server without peers or data, which answers the probes. The other pods read the
# pod's state from the quorum port in the placeholder's status report.
EMPTY=2901 ALL_EMPTY=2902
placeholder="" survivor=""

stop_placeholder() {
    [ -z "$placeholder" ] || { kill -KILL "$placeholder" && wait "$placeholder"; } 2>/dev/null || true
    rm -rf /conf/placeholder
}

# announce STATE
announce() {
    stop_placeholder
    mkdir /conf/placeholder
    own_id >/conf/placeholder/myid
    printf '%s\n' dataDir=/conf/placeholder db.autocreate=false initLimit=10 syncLimit=5 "clientPort=$ENSEMBLE_PORT" \
        "server.$(own_id)=127.0.0.1:$1:3901" server.0=127.0.0.1:2900:3900 \
        "$(grep '^metricsProvider\.\(className\|httpPort\)=' /chart/zoo.cfg)" >/conf/placeholder/zoo.cfg
    env -i "PATH=$PATH" oxkeeper server /conf/placeholder/zoo.cfg >/dev/null &
    placeholder=$!
}

# report ID [IS_TLS]: a placeholder never uses TLS.
report() { CLIENT_JVMFLAGS="$(client_flags)" timeout 3 oxkeeper 4lw "$(host "$1")" "$ENSEMBLE_PORT" srvr+ "${2:-false}" 2>/dev/null; }

# announces ID STATE
announces() { [[ "$(report "$1")" == *"\"id\":$1,"*"\"peer_ports\":[$2,"* ]]; }

# find_survivor: sets `survivor` to the id of a running member that has data.
# shellcheck disable=SC2034  # start.sh reads it.
find_survivor() {
    local other is_tls=false
    [ ! -d /tls ] || is_tls=true
    for other in $(seq "$(</chart/replicas)"); do
        [[ "$(report "$other" $is_tls)" != *"\"id\":$other,"*'"zxid":'[1-9]* ]] || { survivor=$other && return; }
    done
    return 1
}

others_are_empty() {
    local other
    for other in $(seq 2 "$(</chart/replicas)"); do
        announces "$other" $EMPTY || return
    done
}

# await_ensemble: returns when an ensemble answers or this member may vote. After `oxkeeper recover --rejoin` it may
# vote as soon as there is a survivor.
await_ensemble() {
    local state=$EMPTY
    echo "the volume is empty: waiting until the ensemble has a quorum, or until all $(</chart/replicas) pods run with empty volumes." \
        "If a majority of the volumes is lost, see 'Lost volumes' in docs/kubernetes.md" >&2
    trap 'stop_placeholder; exit 143' TERM
    announce $state
    until members >/dev/null 2>&1 || { [ -e /data/initialize ] && find_survivor; }; do
        sleep 1
        case "$(own_id):$state" in
            "1:$EMPTY") if others_are_empty; then state=$ALL_EMPTY && announce $state; fi ;;
            [23]:*) if announces 1 $ALL_EMPTY; then
                echo "all volumes are empty: founding a new ensemble" >&2
                # An earlier start without a database leaves epoch files that would contradict a new one.
                rm -f /data/version-2/{currentEpoch,acceptedEpoch,memberState}
                touch /data/initialize
                break
            fi ;;
        esac
    done
    stop_placeholder
}

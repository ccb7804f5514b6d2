#!/usr/bin/env bash
# run.sh [manifests | quick | replay [plain|tls]... | operations [SCENARIO]...]: the Helm chart's lint, its manifests and their schemas, and its
# scripts with real processes on a model of a cluster. The model needs root. RELEASE_PROGRAM is the program for the
# pods of chart 1.4.0; by default they run the one under test.
# scenario: name=helm-manifests args=manifests needs=oxkeeper
# scenario: name=helm-quick args=quick needs=oxkeeper,nftables,openssl minutes=3 slow="runs a backup and a restore on a model of a cluster"
# scenario: needs=oxkeeper,nftables,openssl minutes=15 slow="replays rolls, resizes and restores with real servers"
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
begin helm 2400
cd "$ROOT" || exit 1
# shellcheck source=/dev/null
. scripts/tools.sh
CHART=docker/helm/oxkeeper
if ! HELM="$(helm_program)"; then
    skip helm "needs Helm, or micromamba to install it"
    exit
fi
VENV="$(kubernetes_validate)" || give_up "cannot install kubernetes-validate"

# check NAME COMMAND...
check() {
    if "${@:2}" >"$WORK/$1.log" 2>&1; then pass "helm/$1"; else fail "helm/$1" "$(tail -n 5 "$WORK/$1.log")"; fi
}
is_valid() {
    "$HELM" template zk $CHART "$@" >"$WORK/rendered.yaml" && "$VENV/bin/python" "$VENV/bin/kubernetes-validate" --strict "$WORK/rendered.yaml"
}
OPTIONS=tls.secretName=tls,tls.quorumSecretName=quorum,session.secretName=session,networkPolicy.enabled=true

mkdir "$WORK/released-chart" "$WORK/chart-1.4.0"
git archive 78f53708:$CHART | tar -x -C "$WORK/chart-1.4.0" || skip helm/1.4.0 "needs the Git history"
git archive 6d852738:$CHART | tar -x -C "$WORK/released-chart" || skip helm/released "needs the Git history"

check lint "$HELM" lint --strict $CHART --set $OPTIONS,serviceMonitor.enabled=true
verdicts helm "$VENV/bin/python" -B "$COMPAT/release/helm/rendered.py" "$HELM" "$WORK"
verdicts helm "$VENV/bin/python" -B "$COMPAT/release/helm/values.py" "$HELM" "$WORK" "${SERVER_CMD%% *}"
if [ $# = 0 ]; then
    check schemas is_valid
    check schemas-tls is_valid --set $OPTIONS,replicas=5,persistence.storageClass=fast,superUser.secretName=own
    check schemas-options is_valid --set backup.claimName=b,arbitraryUid=true,priorityClassName=p,serviceAccountName=s,podAnnotations.a=b \
        --set 'podSecurityContext.fsGroup=1000680000,extraVolumes[0].name=x,extraVolumeMounts[0].name=x,extraVolumeMounts[0].mountPath=/x'
    check schemas-restore is_valid --set backup.claimName=b,restore.backup=latest,restore.until=0x1f
fi

# hook_says yes|no LINES: whether the preStop hook lets a member stop, if both other voters answer like a server with
# these lines in its zoo.cfg.
hook_says() {
    local home port verdict=no
    home="$(mktemp -d "$WORK/voter.XXXXXX")" port="$(free_ports 1)"
    echo 1 >"$home/myid"
    printf 'dataDir=%s\nclientPort=%s\ninitLimit=10\nsyncLimit=5\nadmin.enableServer=false\n%s\n' "$home" "$port" "$2" >"$home/zoo.cfg"
    spawn "$home/log" "${SERVER_CMD%% *}" server "$home/zoo.cfg"
    until "${SERVER_CMD%% *}" 4lw 127.0.0.1 "$port" srvr >"$home/srvr" 2>&1 || grep -q 'not currently serving' "$home/srvr"; do
        running "$SPAWNED" || return 1
        sleep 0.1
    done

    PATH="$(dirname "$(realpath "${SERVER_CMD%% *}")"):$PATH" ENSEMBLE_PORT="$port" \
        bash -c ". $CHART/scripts/ensemble.sh; host() { echo 127.0.0.1; }; quorum_without 3 '1 2 3'" && verdict=yes
    end_process "$SPAWNED"
    echo "the hook says $verdict"
    [ "$verdict" = "$1" ]
}
PEERS="$(free_ports 4)"
check stop-beside-serving-voters hook_says yes ""
check no-stop-beside-looking-voters hook_says no "server.1=127.0.0.1:$PEERS:$((PEERS + 1))
server.2=127.0.0.1:$((PEERS + 2)):$((PEERS + 3))"
[ "${1:-}" != manifests ] || exit 0

if [ "$(id -u)" != 0 ] || ! unshare --mount --net --pid --fork true; then
    skip helm/replay "needs root and namespaces"
    exit
fi

# on_model SCRIPT ARGUMENT...
on_model() {
    mkdir "$WORK/$1" && ln -s ../released-chart ../chart-1.4.0 "$WORK/$1"
    verdicts helm unshare --mount --net --pid --fork --kill-child --mount-proc \
        "$VENV/bin/python" -B "$COMPAT/release/helm/$1.py" "$HELM" "$(realpath "${SERVER_CMD%% *}")" "$WORK/$1" "${@:2}"
}
case "${1:-}" in
    "") on_model replay; on_model operations ;;
    quick) on_model operations quick ;;
    *) on_model "$@" ;;
esac

#!/usr/bin/env bash
# The Helm chart: `helm lint`, the Kubernetes schemas, and a replay of its start, roll and scale orders with real
# processes. The replay needs root.
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
begin helm 1200
cd "$ROOT" || exit 1
# shellcheck source=/dev/null
. scripts/tools.sh
CHART=docker/helm/oxkeeper VENV="$CACHE/image-venv"
HELM="$(helm_program)" || give_up "there is no helm"
[ -x "$VENV/bin/kubernetes-validate" ] || { python3 -m venv "$VENV" && "$VENV/bin/pip" install -q kubernetes-validate==1.37.0; } ||
    give_up "cannot install kubernetes-validate"

# check NAME COMMAND...
check() {
    if "${@:2}" >"$WORK/$1.log" 2>&1; then pass "helm/$1"; else fail "helm/$1" "$(tail -n 5 "$WORK/$1.log")"; fi
}
is_valid() {
    "$HELM" template zk $CHART "$@" >"$WORK/rendered.yaml" && "$VENV/bin/python" "$VENV/bin/kubernetes-validate" --strict "$WORK/rendered.yaml"
}
is_refused() { "$HELM" template zk $CHART --set "$1" 2>&1 | grep 'specifications of the schema'; }

check lint "$HELM" lint --strict $CHART --set tls.secretName=tls,serviceMonitor.enabled=true
check schemas is_valid
check schemas-tls is_valid --set tls.secretName=tls,replicas=5,persistence.storageClass=fast,superUser.secretName=own
check schemas-options is_valid --set backup.claimName=b,arbitraryUid=true,priorityClassName=p,serviceAccountName=s,podAnnotations.a=b \
    --set 'podSecurityContext.fsGroup=1000680000,extraVolumes[0].name=x,extraVolumeMounts[0].name=x,extraVolumeMounts[0].mountPath=/x'
check two-replicas is_refused replicas=2
check no-memory-limit is_refused resources.limits=null
check own-data-dir is_refused config.dataDir=/tmp

if [ "$(id -u)" != 0 ] || ! unshare --mount --net --pid --fork true; then
    skip helm/replay "needs root and namespaces"
    exit
fi
verdicts helm unshare --mount --net --pid --fork --kill-child --mount-proc \
    "$VENV/bin/python" "$COMPAT/release/helm/replay.py" "$HELM" "$(realpath "${SERVER_CMD%% *}")" "$WORK" "$@"

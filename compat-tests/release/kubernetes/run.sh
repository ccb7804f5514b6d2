#!/usr/bin/env bash
# run.sh [zones] [SCENARIO]...: the Helm chart and the plain manifest on real Kubernetes controllers, in namespaces of their own.
# Scripts stand in for the kubelet and DNS, and inject faults. ../kubelet has the routine operations, on a real node.
# Each planned step prints its longest pause of writes. PAUSE_SECONDS_MAX is the limit; use 2 on an idle machine.
# `zones` runs no server, but the real scheduler on three nodes with zonal disks.
# scenario: needs=oxkeeper,root,ip,openssl minutes=25 slow="runs a Kubernetes control plane"
# scenario: name=kubernetes-zones args=zones needs=oxkeeper,root,ip,openssl minutes=6 slow="runs a Kubernetes control plane"
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
begin kubernetes 2400
cd "$ROOT" || exit 1
# shellcheck source=/dev/null
. scripts/tools.sh
if [ "$(id -u)" != 0 ] || ! unshare --mount --net --pid --fork true; then
    skip kubernetes "needs root and namespaces"
    exit
fi
if ! PROGRAMS="$(kubernetes_programs)"; then
    skip kubernetes "needs micromamba, and kubernetes-server, kubernetes-helm, etcd and prometheus from conda-forge"
    exit
fi
VENV="$(from_pypi kubernetes-client-2 kazoo==2.11.0 PyYAML==6.0.5)" || give_up "cannot install kazoo and PyYAML"

mkdir -m 755 "$WORK/image" "$WORK/released-chart" "$WORK/1.3.0"
install -m 755 "${SERVER_CMD%% *}" "$WORK/image/oxkeeper"
install -m 755 -t "$WORK/image" scripts/zk*.sh docker/*.sh
git archive 23a6941:docker/helm/oxkeeper | tar -x -C "$WORK/released-chart" || skip kubernetes/released "needs the Git history"
git archive e1d2d5df docker | tar -x -C "$WORK/1.3.0" || skip kubernetes/1.3.0 "needs the Git history"

# isolated SCRIPT ARGUMENT...
isolated() {
    env -i PATH="$PROGRAMS:$PATH" HOME="$WORK" PAUSE_SECONDS_MAX="${PAUSE_SECONDS_MAX:-10}" timeout -s KILL 2300 \
        unshare --mount --net --pid --fork --kill-child --mount-proc "$VENV/bin/python" -B "$COMPAT/release/kubernetes/$1" "$WORK" "${@:2}"
}
if [ "${1:-}" = zones ]; then
    PROGRAMS+=":$(kubernetes_node_programs)" || give_up "cannot install kubectl"
    verdicts kubernetes isolated placement.py "${@:2}"
    exit
fi
[ $# != 0 ] || verdicts kubernetes isolated alerts.py
verdicts kubernetes isolated scenarios.py "$@"

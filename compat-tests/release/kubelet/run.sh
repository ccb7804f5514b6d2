#!/usr/bin/env bash
# The Helm chart on a real kubelet, with containerd, kube-proxy, CoreDNS and the image of docker/Dockerfile.
#
#   run.sh [SCENARIO]...            starts a cluster, runs the scenarios (default: all), and stops it
#   run.sh --serve DIR              runs a cluster in the new directory DIR, until Ctrl-C or for four hours
#   run.sh --on DIR [SCENARIO]...   runs scenarios on that cluster, with the current chart and program
#   run.sh --in DIR COMMAND...      runs a command in its network, such as `kubectl get pods --all-namespaces`
#
#   RELEASE_PROGRAM   the program of the last release, for `upgrade` (default: compiled from Git)
# scenario: needs=oxkeeper,root,git,ip,openssl,qemu,image_base,release load=1 minutes=40 slow="emulates a Kubernetes node without KVM"
# shellcheck source=/dev/null
. "$(dirname "$0")/../../lib/common.sh"
. "$ROOT/scripts/tools.sh"
. "$COMPAT/release/image/base.sh"
HERE="$COMPAT/release/kubelet" GUEST="$CACHE/kubelet-guest" SECONDS_MAX=14400

# Nothing of the caller's environment applies, such as a proxy or the address of another cluster.
install_programs() {
    local control_plane node venv
    control_plane="$(kubernetes_programs)" && node="$(kubernetes_node_programs)" &&
        venv="$(from_pypi kubernetes-client-2 kazoo==2.11.0 PyYAML==6.0.5)" || return 1
    PYTHON=("$venv/bin/python" -B -u)
    CLEAN_ENVIRONMENT=(env -i "PATH=$control_plane:$node:$PATH" "HOME=$CLUSTER" "KUBECONFIG=$CLUSTER/kubeconfig" "PYTHONPATH=$COMPAT")
}

# unshare ignores SIGTERM, but takes the cluster with it when it is killed.
start_cluster() {
    "$HERE/bootstrap.sh" "$GUEST" >"$WORK/bootstrap.log" 2>&1 || give_up "$(tail -n 5 "$WORK/bootstrap.log")"
    mkdir -m 700 "$CLUSTER" || give_up "the cluster needs a new directory"
    spawn "$CLUSTER/cluster.log" setpriv --pdeathsig KILL unshare --mount --net --pid --fork --kill-child --mount-proc \
        "${CLEAN_ENVIRONMENT[@]}" "${PYTHON[@]}" "$HERE/cluster.py" "$CLUSTER" "$GUEST"
    UNSHARE=$SPAWNED
    echo "$UNSHARE" >"$CLUSTER/pid"
}

cleanup() { [ -z "${UNSHARE:-}" ] || end_process "$UNSHARE" KILL; }

await_cluster() {
    until [ -e "$CLUSTER/ready" ]; do
        running "$(<"$CLUSTER/pid")" || give_up "the cluster has stopped: $(tail -n 40 "$CLUSTER/cluster.log")"
        sleep 1
    done
}

# inside COMMAND...: replaces this shell with the command, in the cluster's network.
inside() {
    local process
    process="/proc/$(<"$CLUSTER/pid")"
    grep -qszxF "$CLUSTER" "$process/cmdline" || { note "no cluster runs in $CLUSTER"; return 1; }
    exec nsenter --net="$process/ns/net" setpriv --pdeathsig KILL "${CLEAN_ENVIRONMENT[@]}" "$@"
}

# build_image SOURCE PROGRAM: prints its tag.
build_image() { "$HERE/images.sh" "$CLUSTER" "$BASE" "$@" 2>"$WORK/image.log" || { tail -n 20 "$WORK/image.log" >&2; return 1; }; }

build_released_image() {
    local program
    program="$("$COMPAT/stress/partial/programs.sh" release)" && mkdir "$WORK/released" &&
        git -C "$ROOT" archive "$(tail -n 1 "$COMPAT/release/releases.txt" | cut -d ' ' -f 1)" | tar -xC "$WORK/released" &&
        build_image "$WORK/released" "${program% server}"
}

run_scenarios() {
    local tag released_tag=""
    { debian_tools buildah debootstrap && debian_base; } || give_up "$(cat "$WORK/why")"
    tag="$(build_image "$ROOT" "${SERVER_CMD%% *}")" || give_up "cannot build the image"
    if [[ $# = 0 || $* == *upgrade* ]]; then
        released_tag="$(build_released_image)" || give_up "cannot build the image of the last release"
    fi

    cp -R "$ROOT/docker/helm/oxkeeper" "$WORK/chart"
    await_cluster
    verdicts kubelet inside "${PYTHON[@]}" "$HERE/scenarios.py" "$WORK" "$tag" "$released_tag" "$@"
}

MODE=""
case "${1:-}" in
    --serve | --on | --in) MODE="$1" CLUSTER="$(realpath -m "${2:?$1 needs a directory}")" && shift 2 ;;
esac
if [ "$MODE" = --in ]; then
    install_programs && inside "$@"
    exit
fi

begin kubelet $SECONDS_MAX
: "${CLUSTER:=$WORK/cluster}"
[[ $(id -u) = 0 && $(uname -m) = x86_64 && -c /dev/net/tun ]] || { skip kubelet "needs root on x86_64, and /dev/net/tun"; exit; }
grep -qx ID=debian /etc/os-release || { skip kubelet "needs Debian, whose kernel and containerd the guest uses"; exit; }
install_programs || { skip kubelet "needs micromamba, and Kubernetes, Helm, etcd and CoreDNS from conda-forge"; exit; }

[ "$MODE" = --on ] || start_cluster
if [ "$MODE" = --serve ]; then
    await_cluster
    pass kubelet/cluster "ready after $(<"$CLUSTER/ready")"
    trap 'exit 0' INT TERM USR1
    wait "$UNSHARE" || give_up "$(tail -n 1 "$CLUSTER/cluster.log")"
else
    run_scenarios "$@"
fi

"""placement.py WORK [SCENARIO]...: what Helm, the scheduler and the controllers do with the chart and the manifest in three zones.

run.sh starts this, and reads the PASS and FAIL lines.
"""

import contextlib
import re
import subprocess
import sys
import traceback
from pathlib import Path

import argo
from control_plane import path, wait
from zones import NODE_SIZE, ZONES, Namespace, Zones

WORK = Path(sys.argv[1])
CHART, MANIFEST = "docker/helm/oxkeeper", Path("docker/kubernetes/oxkeeper.yaml")
RELEASED = WORK / "1.3.0"
UPGRADE = f"helm upgrade --install zk {CHART} --reuse-values --timeout=2m"
VALUES = "minReadySeconds=0,backup.claimName=backups"
RESTORE, START = "restore.backup=latest", "restore.backup=,restore.until="
# For a restore that is expected to fail.
IMPATIENT = "backup.restoreStartSeconds=6"
POD_0 = "zk-oxkeeper-0"


def install(space):
    """Returns the zone of pod 0, and another one."""
    space.run(f"{UPGRADE} --wait --set {VALUES}")
    home = space.zone_of(POD_0)
    return home, next(zone for zone in ZONES if zone != home)


def restores(space, values=VALUES, options=""):
    space.run(f"{UPGRADE} {options} --set {values},{RESTORE}")
    assert space.get("jobs", "zk-oxkeeper-restore")["status"]["succeeded"]
    space.run(f"{UPGRADE} {options} --wait --set {START}")


def stops_no_member(space):
    error = space.run(f"{UPGRADE} --set {RESTORE},{IMPATIENT}", succeeds=False)
    assert "zk-oxkeeper-restore-schedule" in error, error
    assert not space.zones.is_restoring(space.name), "the members were told to stop"


# ---- A restore into a running release


def unbound_backups(space):
    """The scheduler would prefer any other node."""
    home, _ = install(space)
    space.occupy(home, "56Gi")
    space.claim("backups")
    restores(space)


def backups_in_another_zone(space):
    _, other = install(space)
    space.claim("backups", other)
    stops_no_member(space)

    space.claim("copy")
    restores(space, "backup.claimName=copy")


def shared_backups(space):
    _, other = install(space)
    space.claim("backups", other, "ReadWriteMany")
    restores(space)


def full_node(space):
    home, _ = install(space)
    space.claim("backups", home, "ReadWriteMany")
    space.occupy(home, NODE_SIZE["memory"])
    stops_no_member(space)

    space.run(f"kubectl delete pod {POD_0}")
    wait("pod 0 is pending", lambda: space.get("pods", POD_0))
    stops_no_member(space)

    space.run("kubectl delete pod neighbour")
    wait("pod 0 has a node", lambda: space.zone_of(POD_0))
    restores(space)


def quotas(space):
    def limit(hard):
        space.api.apply(space.name, {"kind": "ResourceQuota", "metadata": {"name": "quota"}, "spec": {"hard": hard}})
        wait("the quota applies", lambda: space.get("resourcequotas", "quota")["status"].get("hard") == hard)

    install(space)
    space.claim("backups")
    limit({"requests.memory": "900Mi"})
    stops_no_member(space)

    # The jobs before the restore must not use up what it needs.
    limit({"requests.memory": "1Gi", "count/jobs.batch": "2"})
    restores(space)


# ---- A restore into a new release


def new_release(space):
    """The scheduler would put pod 0 into another zone."""
    space.claim("backups", "c")
    space.occupy("c", "56Gi")
    restores(space)
    assert space.zone_of(POD_0) == "c"

    claim = space.get("persistentvolumeclaims", f"data-{POD_0}")["metadata"]
    assert claim["labels"] == space.get("persistentvolumeclaims", "data-zk-oxkeeper-1")["metadata"]["labels"]
    restores(space)
    space.run("helm rollback zk 2")
    space.run("helm uninstall zk")
    kept = space.get("persistentvolumeclaims", f"data-{POD_0}")["metadata"]
    assert kept["uid"] == claim["uid"] and "deletionTimestamp" not in kept, "Helm has deleted the data of pod 0"


def new_release_with_unbound_backups(space):
    space.claim("backups")
    restores(space)


def new_release_with_shared_backups(space):
    space.claim("backups", "a", "ReadWriteMany")
    space.occupy("a", NODE_SIZE["memory"])
    restores(space)


def new_release_at_the_second_attempt(space):
    """Helm takes that attempt for an upgrade."""
    space.claim("backups", "b")
    space.occupy("b", NODE_SIZE["memory"])
    space.run(f"{UPGRADE} --set {VALUES},{RESTORE},{IMPATIENT}", succeeds=False)
    assert not space.get("statefulsets")["items"]

    space.run("kubectl delete pod neighbour")
    restores(space, f"{VALUES},backup.restoreStartSeconds=300")


# ---- Argo CD, Flux and kubectl scale


def argo_sync(space, values):
    rendered = space.run(f"helm {' '.join(argo.RENDER)} zk {CHART} --set {VALUES},superUser.secretName=own,{values}")
    return argo.sync(space.api, space.name, rendered)


def argo_restores(space):
    space.claim("shared", "a", "ReadWriteMany")
    assert not argo_sync(space, f"backup.claimName=shared,{RESTORE}") and space.zones.is_restoring(space.name)
    assert not argo_sync(space, START)

    home = space.zone_of(POD_0)
    space.claim("far", next(zone for zone in ZONES if zone != home))
    assert argo_sync(space, f"backup.claimName=far,{RESTORE},{IMPATIENT}") == "zk-oxkeeper-restore-schedule"
    assert not space.zones.is_restoring(space.name)

    space.occupy(home, "56Gi")
    space.claim("backups")
    assert not argo_sync(space, RESTORE) and not argo_sync(space, START)


def flux_restores(space):
    """Flux applies a Helm release under another manager's name."""
    install(space)
    space.claim("backups")
    owners = space.get("configmaps", "zk-oxkeeper")["metadata"]["managedFields"]
    space.api.patch(path(space.name, "configmaps", "zk-oxkeeper"), {"metadata": {"managedFields": [one | {"manager": "helm-controller"} for one in owners]}})

    assert "conflict" in space.run(f"{UPGRADE} --set {RESTORE}", succeeds=False)
    restores(space, options="--force-conflicts")


def upgrade_after_kubectl_scale(space):
    install(space)
    space.run("kubectl scale statefulset/zk-oxkeeper --replicas=4")
    assert "conflict" in space.run(f"{UPGRADE} --set replicas=5", succeeds=False)

    space.run(f"{UPGRADE} --wait --force-conflicts --set replicas=5")
    space.run(f"{UPGRADE} --wait --set replicas=3")


# ---- Upgrades from 1.3.0


def endpoints(space, service):
    """The pods that a client or DNS gets."""
    slices = [one for one in space.get("endpointslices")["items"] if one["metadata"]["labels"]["kubernetes.io/service-name"] == service]
    return {pod for one in slices for pod in ready_pods(one)}


def ready_pods(endpoint_slice):
    return {one["targetRef"]["name"] for one in endpoint_slice["endpoints"] or [] if one["conditions"]["ready"]}


def members(name):
    return {f"{name}-{ordinal}" for ordinal in range(3)}


@contextlib.contextmanager
def keeping_endpoints(space, name):
    """No version of either Service's endpoints may lack more than the member that restarts."""
    services, versions = (name, f"{name}-headless"), []
    wait("the Services have their pods", lambda: all(endpoints(space, service) >= members(name) for service in services))
    space.api.watch("endpointslices", versions.append)
    yield

    wait("the Services have only their own pods", lambda: all(endpoints(space, service) == members(name) for service in services), 30)
    for one in versions:
        service = one["metadata"]["labels"]["kubernetes.io/service-name"]
        if one["metadata"]["namespace"] == space.name and service in services:
            assert len(ready_pods(one) & members(name)) >= 2, f"{service} had only {ready_pods(one)}"


def apply_manifest(space, file):
    quick = WORK / "manifest.yaml"
    quick.write_text(file.read_text().replace("minReadySeconds: 35", "minReadySeconds: 1"))
    space.run(f"kubectl apply -f {quick}")
    space.run("kubectl rollout status statefulset/oxkeeper")


def upgrades_side_by_side(space):
    old_manifest = RELEASED / MANIFEST
    (label,) = re.findall(r"kubectl label pods .*", MANIFEST.read_text())
    assert label in Path("CHANGELOG.md").read_text()
    apply_manifest(space, old_manifest)
    space.run(f"helm install zk {RELEASED / CHART} --wait --set minReadySeconds=1,networkPolicy.enabled=true,replicaCount=5")
    wait("the old Service has both ensembles", lambda: len(endpoints(space, "oxkeeper")) == 6)

    with keeping_endpoints(space, "oxkeeper"), keeping_endpoints(space, "zk-oxkeeper"):
        space.run(label.replace("'", ""))
        apply_manifest(space, MANIFEST)
        assert "replicaCount is not a value" in space.run(f"{UPGRADE} --wait --set image.tag=next")

    for name in "oxkeeper", "zk-oxkeeper":
        wait("the budget counts its own pods", lambda name=name: space.get("poddisruptionbudgets", name)["status"]["currentHealthy"] == 3)
        assert space.api.call("POST", path(space.name, "pods", f"{name}-0/eviction"), {
            "apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": f"{name}-0"},
        })

    space.run("helm uninstall zk --wait")
    with keeping_endpoints(space, "oxkeeper"):
        apply_manifest(space, old_manifest)


def unknown_values(space):
    """Unlike Argo CD, Helm has the cluster's kinds and a connection."""
    assert "tls.enabled is not a value" in space.run(f"{UPGRADE} --set tls.enabled=true", succeeds=False)
    assert not space.get("statefulsets")["items"]


def main():
    scenarios = (unbound_backups, backups_in_another_zone, shared_backups, full_node, quotas, new_release, new_release_with_unbound_backups,
                 new_release_with_shared_backups, new_release_at_the_second_attempt, argo_restores, flux_restores,
                 upgrade_after_kubectl_scale, unknown_values, *([upgrades_side_by_side] if (RELEASED / MANIFEST).exists() else []))
    subprocess.run(["mount", "-t", "tmpfs", "run", "/run"], check=True)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    zones = Zones(WORK)

    for scenario in scenarios:
        if sys.argv[2:] and scenario.__name__ not in sys.argv[2:]:
            continue
        space = Namespace(zones, scenario.__name__.replace("_", "-"))
        try:
            scenario(space)
            print(f"PASS zones/{space.name}", flush=True)
        except (AssertionError, subprocess.TimeoutExpired) as error:
            print(f"{traceback.format_exc()}{space.run('kubectl events')}FAIL zones/{space.name} {error!r}", flush=True)
        space.vacate()


main()

"""Scenarios in which pods come and go: installation, upgrade, force deletion, a lost volume and resizing."""

import re
from pathlib import Path

from release.kubelet.installation import Installation, metrics, until
from release.kubelet.witness import Witness


def install(zk: Installation, witness: Witness) -> None:
    """The namespace enforces `restricted`, and the runtime applies what the chart asks for."""
    refusal = zk.kubectl("run", "unrestricted", "--image=none", "--dry-run=server", succeeds=False)
    assert 'violates PodSecurity "restricted' in refusal, refusal

    facts = zk.execute(f"{zk.name}-0", "cat /proc/1/status /proc/1/mounts /conf/zoo.cfg")
    for fact in r"Uid:\s1000\s", r"CapBnd:\s0+$", r"NoNewPrivs:\s1", r"Seccomp:\s2", r"\S+ / overlay ro,", r"\S+ /data ext4 rw,", "memoryBudgetInMb=1433":
        assert re.search(f"^{fact}", facts, re.MULTILINE), f"no {fact} in:\n{facts}"

    zk.execute(f"{zk.name}-0", "oxkeeper status --wait")
    zk.check(witness)
    check_no_restarts(zk)


def check_no_restarts(zk: Installation) -> None:
    """No container has crashed or failed a probe."""
    restarted = [name for name, pod in zk.pods().items() if pod["status"]["containerStatuses"][0]["restartCount"]]
    assert not restarted, f"the kubelet has restarted {restarted}"


def upgrade(zk: Installation, witness: Witness, chart: Path, image_tag: str) -> None:
    """From the chart and the image of the last release. Only the image's tag changes among the values."""
    before = zk.containers()
    zk.chart = chart
    zk.upgrade(f"image.tag={image_tag}", "--wait")
    zk.check(witness)

    assert not before.items() & zk.containers().items(), "a pod of the last release still runs"
    assert all(pod["spec"]["containers"][0]["image"].endswith(image_tag) for pod in zk.pods().values())
    check_no_restarts(zk)
    zk.execute(f"{zk.name}-0", "oxkeeper status --wait")
    zk.run_job()


def force_deletion(zk: Installation, witness: Witness) -> None:
    """The new pod may start while the old one still runs on the same volume."""
    leader = zk.leader()
    address = zk.addresses()[leader]
    zk.kubectl("delete", "pod", leader, "--force", "--grace-period=0")
    zk.check(witness)

    assert zk.addresses()[leader] != address, "the pod has kept its address"
    zk.execute(leader, "oxkeeper status --wait")


def lost_volume(zk: Installation, witness: Witness) -> None:
    """Pod 0 returns without further action, although the pods of a running schedule of backups name its claim."""
    pod = f"{zk.name}-0"
    claim = f"persistentvolumeclaim/data-{pod}"
    volume = zk.get(claim)["spec"]["volumeName"]

    def verified_at() -> float:
        found = re.search(r"^oxkeeper_backup_verified_timestamp_seconds (\S+)", metrics(zk.addresses()[pod]), re.MULTILINE)
        return float(found[1]) if found else 0

    def await_backup() -> None:
        earlier = verified_at()
        until("the metric shows a new backup", lambda: verified_at() > earlier)

    zk.upgrade("backup.schedule=* * * * *")
    await_backup()
    # The manual shortens the wait by deleting these.
    assert zk.get("jobs", "--selector", f"app.kubernetes.io/name=oxkeeper,app.kubernetes.io/instance={zk.release}")["items"]

    zk.kubectl("delete", claim, "--wait=false")
    zk.kubectl("delete", "pod", pod)
    zk.check(witness)
    assert zk.get(claim)["spec"]["volumeName"] != volume, "the pod has kept its volume"

    await_backup()
    zk.upgrade("backup.schedule=@yearly")
    zk.check(witness)


def resize(zk: Installation, witness: Witness) -> None:
    founders = zk.containers()
    for replicas in 5, 3:
        zk.upgrade(f"replicas={replicas}", "--wait")
        zk.check(witness, voters=replicas)
        assert founders.items() <= zk.containers().items(), "a resize has restarted a pod"

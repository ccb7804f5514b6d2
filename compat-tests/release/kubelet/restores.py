"""Scenarios that follow "Restore" in docs/reference/helm-chart.md. Afterwards every member must have exactly the chosen state."""

import json
import re
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

from release.kubelet.installation import Installation, is_ready, run, until
from release.kubelet.witness import Witness, Write

END_THE_RESTORE = "restore.backup=,restore.until="
# Long enough for a wrong election to show.
OBSERVE_SECONDS = 30


def back_up_a_mistake(zk: Installation, witness: Witness) -> tuple[Write, int]:
    """Sets a znode to `good` and to `mistake`, takes a backup, and sets it to `later`.

    Returns a write before the mistake, and the backup's last zxid.
    """
    config = witness.client.create(f"{witness.root}/config", b"good")
    before_the_mistake = witness.await_write()
    witness.await_write()
    witness.client.set(config, b"mistake")

    log = zk.run_job()
    last_zxid = re.search(r": (0x\w+) from snapshot", log)
    assert last_zxid, log

    witness.client.set(config, b"later")
    zk.check(witness)
    return before_the_mistake, int(last_zxid[1], 16)


def check_restored(zk: Installation, witness: Witness, last_zxid: int, config: bytes) -> None:
    """Also checks that the restored ensemble serves a new client."""
    zk.await_members(3)
    expected = {write.name for write in witness.writes if write.zxid <= last_zxid}
    assert 0 < len(expected) < len(witness.writes), "the restore has nothing to keep, or nothing to discard"

    for member in zk.members():
        member.sync("/")
        found = witness.written(member)
        assert found == expected, f"missing writes: {expected - found}; writes after the chosen point: {found - expected}"
        assert member.get(f"{witness.root}/config")[0] == config

    with zk.witness() as successor:
        zk.check(successor)


def damaged_backup(zk: Installation, witness: Witness) -> None:
    """No member stops, and the data stays as it is. Neither does a rollback to the failed revision change that."""
    back_up_a_mistake(zk, witness)
    zk.run_job("bash", "-ec", """
        backups=(/backup/*/backup-*)
        snapshot="$(find "${backups[-1]}" -name 'snapshot.*')"
        printf damage | dd of="$snapshot" bs=1 seek=40 conv=notrunc""")
    containers = zk.containers()

    zk.upgrade("restore.backup=latest", succeeds=False)
    reason = zk.kubectl("logs", f"job/{zk.name}-restore-check")
    assert "cannot be restored" in reason, reason
    zk.upgrade(END_THE_RESTORE, "--wait")

    zk.helm("rollback", zk.release, succeeds=False)
    history = json.loads(run("helm", "--namespace", zk.namespace, "history", zk.release, "--output=json"))
    (deployed,) = (entry["revision"] for entry in history if entry["status"] == "deployed")
    zk.helm("rollback", zk.release, str(deployed))
    zk.upgrade("backup.keep=23", "--wait")

    zk.check(witness)
    assert zk.containers() == containers, "a member has stopped"
    assert witness.client.get(f"{witness.root}/config")[0] == b"later"


def restore_latest(zk: Installation, witness: Witness) -> None:
    """Pod 0 starts last, so the other two could form a quorum with the old data."""
    _, last_zxid = back_up_a_mistake(zk, witness)
    zk.upgrade("restore.backup=latest")
    witness.stop()

    # This leaves room for Helm's hooks, but not for a third member.
    zk.create({"kind": "ResourceQuota", "metadata": {"name": "two-members"}, "spec": {"hard": {"requests.memory": "700Mi"}}})
    until("the quota applies", lambda: zk.get("resourcequota/two-members")["status"].get("used"))
    zk.kubectl("delete", "pod", f"{zk.name}-0")

    with ThreadPoolExecutor() as pool:
        helm = pool.submit(zk.upgrade, END_THE_RESTORE, "--wait")
        until("the others wait for pod 0", lambda: helm.done() or all("waiting for pod 0" in zk.kubectl("logs", pod) for pod in zk.pods()))
        time.sleep(OBSERVE_SECONDS)
        readiness = list(map(is_ready, zk.pods().values()))
        zk.kubectl("delete", "resourcequota/two-members")
    helm.result()

    assert readiness == [False, False], "pods have served without pod 0"
    check_restored(zk, witness, last_zxid, b"mistake")


def restore_to_a_time(zk: Installation, witness: Witness) -> None:
    point, _ = back_up_a_mistake(zk, witness)
    moment = datetime.fromtimestamp(point.leaders_time_ms / 1000, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    zk.upgrade(f"restore.backup=latest,restore.until={moment}")
    witness.stop()

    zk.upgrade(END_THE_RESTORE, "--wait")
    check_restored(zk, witness, point.zxid, b"good")


def restore_on_a_new_release(zk: Installation, witness: Witness) -> None:
    """The new release has another name and empty volumes."""
    _, last_zxid = back_up_a_mistake(zk, witness)
    witness.stop()
    backup = f"{zk.name}/latest"
    zk.helm("uninstall", zk.release, "--wait")

    zk.release += "-new"
    zk.install("--set", f"restore.backup={backup}")
    zk.upgrade(END_THE_RESTORE, "--wait")
    check_restored(zk, witness, last_zxid, b"mistake")

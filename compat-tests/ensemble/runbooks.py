"""Procedures with which operators of Apache ZooKeeper restore, reset, clone, move and resize their servers.

Each runs as ox-NAME and as java-NAME. Where Oxkeeper stops, the command from the table in docs/reference/recovery.md must
end the stop.
"""

import contextlib
import shutil
import struct
import tarfile
import time
import urllib.error
import urllib.request
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from harness.client import Client, mode, text, word
from harness.live_files import finished
from harness.load import Load, check_everything
from harness.scenarios import ONLY_JAVA, VARIANT, scenarios
from harness.server import wait_for
from lib.free_ports import free_ports

from .deployment import DATA, FIVE, OTHERS, THREE, Deployment, Procedure, rows, transfer
from .healing import flip_snapshots, newest_log

LOG_DIR = "dataLogDir={home}/logs"
RECONFIG = ("reconfigEnabled=true", "skipACL=yes")
FUZZY = Path(__file__).resolve().parents[2] / "compat-tests/golden/fuzzy.tar.gz"
# The beginnings of the rows in the manual.
TOO_FEW, DROPPED = "Start only a majority", "Drop or replace a majority"


def zxid_of(file: Path) -> int:
    return int(file.suffix[1:], 16)


def accept_tree(servers: Deployment) -> None:
    """For procedures that lose or add an unknown number of writes. All servers must still agree."""
    servers.leader()
    servers.acknowledged = [line.split()[0] for line in servers.trees().splitlines()]


def remove_by_reconfig(servers: Deployment, id: int) -> None:
    servers.stop(id)
    client, null = Client(servers.client(servers.leader()), wait=20), struct.pack(">i", -1)
    client.call(16, null + text(str(id)) + null + struct.pack(">q", -1))
    client.drop()
    servers.add()


# ---- restores and resets ----


def restore_files(servers: Deployment, ids: Sequence[int], removed: Sequence[str], restored: Sequence[str]) -> None:
    servers.deploy(ids)
    saved = servers.save(1)
    servers.restart()
    servers.add()
    servers.stop()
    servers.delete(ids, *removed)
    servers.put_back(ids, *restored)
    servers.acknowledged = saved
    servers.serve(*ids)


def restore_live_copy(servers: Deployment, ids: Sequence[int]) -> None:
    """The archiver reads the log first, and the small files after further writes."""
    servers.deploy(ids)
    saved = servers.save(1, *DATA)
    servers.add()
    servers.save(1, "[!ls]*")
    servers.stop()
    servers.wipe(*ids)
    servers.put_back(ids)
    servers.acknowledged = saved
    servers.serve(*ids)


def restore_on_one(servers: Deployment) -> None:
    servers.deploy()
    servers.save(1)
    servers.stop()
    servers.wipe(*THREE)
    servers.put_back([1], *DATA)
    servers.start_in_order(1, 2)
    servers.end_stop(TOO_FEW, "empty_voters", 1)
    servers.serve(3)


def restore_fuzzy_snapshot(servers: Deployment, ids: Sequence[int]) -> None:
    """The snapshot was written under load, and the logs that complete it are left out."""
    with tarfile.open(FUZZY) as archive:
        content = archive.extractfile("data/version-2/snapshot.1d99.gz")
        assert content
        servers.backup.mkdir()
        (servers.backup / "snapshot.1d99.gz").write_bytes(content.read())
    servers.configure(ids)
    servers.put_back(ids)
    servers.start_in_order(*ids)
    if not servers.is_java:
        wait_for(lambda: servers.has_guard(1, "damaged" if len(ids) > 1 else "exit"))
        servers.follow_manual("Restore a snapshot", 1)
    servers.leader()
    [count] = {word(servers.client(id), "srvr").split("Node count: ")[1].split()[0] for id in ids}
    assert int(count) > 1000, count


def restore_under_a_running_server(servers: Deployment) -> None:
    servers.deploy([1])
    saved = servers.save(1)
    servers.add()
    servers.wipe(1)
    servers.put_back([1])
    servers.stop()
    servers.start(1)
    if not servers.is_java:
        servers.check()
        servers.follow_manual("Replace the files of a running", 1)
    servers.acknowledged = saved


def admin_restore(servers: Deployment, ids: Sequence[int]) -> None:
    def call(id: int, command: str, body: bytes | None = None) -> bytes:
        headers = {"Authorization": "digest root:secret", "Content-Type": "application/octet-stream"}
        request = urllib.request.Request(f"http://127.0.0.1:{servers.admin_ports[id]}/commands/{command}", body, headers)
        return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=20).read()

    for id in ids:
        servers.settings[id] += f"admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={servers.admin_ports[id]}\n"
    servers.deploy(ids, "admin.snapshot.enabled=true", "admin.restore.enabled=true")
    servers.backup.write_bytes(call(1, "snapshot?streaming=true"))
    servers.stop()
    servers.wipe(*ids)
    servers.start(*ids)
    servers.leader()
    try:
        for id in ids:
            call(id, "restore", servers.backup.read_bytes())
    except urllib.error.HTTPError as error:
        assert len(ids) > 1 and b"oxkeeper restore" in error.read(), error
        servers.follow_manual("Send the admin command", 1)


def reset(servers: Deployment, ids: Sequence[int]) -> None:
    servers.deploy(ids)
    servers.stop()
    servers.delete(ids, *DATA)
    servers.acknowledged = []
    servers.serve(*ids)


# ---- deleted and moved files ----


def delete_epochs(servers: Deployment) -> None:
    servers.deploy()
    servers.stop()
    servers.delete(THREE, "*Epoch")
    servers.serve(*THREE)


def delete_newest_log(servers: Deployment) -> None:
    servers.deploy()
    kept = servers.acknowledged
    servers.restart()
    servers.add()
    servers.stop()
    for id in THREE:
        newest_log(servers.files(id)).unlink()
    servers.acknowledged = kept
    servers.start(*THREE)
    servers.end_stop("Delete the newest", "damaged", 1)


def delete_on_one(servers: Deployment) -> None:
    servers.deploy()
    for patterns in DATA, ["*Epoch"], ["log.*"], ["*"]:
        servers.stop(1)
        servers.add()
        servers.delete([1], *patterns)
        servers.serve(1)


def cron_by_age(servers: Deployment) -> None:
    servers.deploy(THREE, "snapCount=10")
    limit = time.time()
    for _ in range(4):
        servers.add(10)
    for id in THREE:
        for file in servers.files(id).glob("[!u]*"):
            # The member is running, so a temporary file can be renamed meanwhile.
            with contextlib.suppress(FileNotFoundError):
                if file.stat().st_mtime < limit:
                    file.unlink()
    servers.restart()


def cron_by_count(servers: Deployment) -> None:
    servers.deploy(THREE, "snapCount=10")
    for _ in range(4):
        servers.add(10)
    for id in THREE:
        for pattern in DATA:
            for file in sorted(finished(servers.files(id), pattern), key=zxid_of)[:-3]:
                file.unlink()
    servers.restart()


def late_log_volume(servers: Deployment) -> None:
    servers.deploy(THREE, LOG_DIR)
    servers.stop()
    volumes = [servers.config(id).with_name("logs") for id in (1, 2)]
    for volume in volumes:
        volume.rename(volume.with_name("unmounted"))
    servers.start_in_order(1, 2)
    time.sleep(2)
    servers.stop()
    for volume in volumes:
        shutil.rmtree(volume, ignore_errors=True)
        volume.with_name("unmounted").rename(volume)
    servers.serve(*THREE)


def wrong_log_dir(servers: Deployment) -> None:
    servers.deploy(THREE, LOG_DIR)
    servers.stop()
    servers.configure(THREE, LOG_DIR + "-misspelt")
    servers.start_in_order(*THREE)
    time.sleep(2)
    servers.stop()
    servers.configure(THREE, LOG_DIR)
    servers.serve(*THREE)


def move_logs(servers: Deployment, starts_too_early: bool) -> None:
    servers.deploy()
    for extra in [LOG_DIR], []:
        servers.stop()
        servers.configure(THREE, *extra)
        if extra and starts_too_early:
            servers.start(*THREE)
            wait_for(lambda: all(servers.has_guard(id, "exit") for id in THREE))
            servers.stop()
        for id in THREE:
            places = [servers.files(id), servers.config(id).with_name("logs") / "version-2"]
            transfer(*(places if extra else reversed(places)), "log.*", how=shutil.move)
        servers.serve(1, 2)
        servers.serve(3)
        servers.add()


def dead_and_wiped(servers: Deployment) -> None:
    servers.deploy()
    servers.stop()
    servers.wipe(2)
    servers.start_in_order(1, 2)
    servers.end_stop(TOO_FEW, "empty_voters", 1)


def killed_without_fsync(servers: Deployment) -> None:
    servers.deploy(THREE, "forceSync=no")
    load = Load(servers, "app/load")
    load.start()
    wait_for(lambda: len(load.acknowledged) > 100)
    for id in THREE:
        servers.kill(id)
    acknowledged = servers.acknowledged + load.finish()
    servers.start(*THREE)
    accept_tree(servers)
    check_everything(servers, acknowledged)


# ---- standalone runs ----


def three_one_three(servers: Deployment, others: str) -> None:
    servers.deploy()
    servers.stop()
    servers.configure([1])
    servers.serve(1)
    servers.add(20)
    servers.stop()
    servers.configure(THREE)
    if others != "kept":
        servers.wipe(2, 3)
    if others == "seeded":
        servers.save(1)
        servers.put_back([2, 3])
    servers.start_in_order(1, 2)
    if others != "kept":
        servers.end_stop(TOO_FEW, "empty_voters", 1)
    servers.check()
    servers.serve(3)


def try_standalone(servers: Deployment, id: int, writes: bool) -> None:
    servers.configure([id])
    servers.start(id)
    wait_for(lambda: mode(servers.client(id)) == "standalone")
    client = Client(servers.client(id))
    if writes:
        client.delete(client.create("/smoke-test"))
    client.end()
    servers.stop(id)
    servers.configure([id], voters=THREE)


def smoke_tested_replacement(servers: Deployment) -> None:
    servers.deploy()
    servers.stop(1)
    servers.wipe(1)
    try_standalone(servers, 1, writes=True)
    servers.serve(1)


def all_run_standalone(servers: Deployment, are_new: bool) -> None:
    if not are_new:
        servers.deploy()
        servers.stop()
    for id in THREE:
        try_standalone(servers, id, writes=False)
    servers.serve(*THREE)


def one_to_three(servers: Deployment) -> None:
    servers.deploy([1])
    servers.stop()
    servers.configure(THREE)
    servers.serve(1, 2)
    servers.serve(3)


# ---- clones and server lists ----


def change_addresses(servers: Deployment) -> None:
    for ports in servers.ports.values():
        ports[1:] = free_ports(2)


def clone(servers: Deployment, source: Sequence[int], target: Sequence[int], is_reconfigured: bool = False) -> None:
    servers.deploy(source, *RECONFIG * is_reconfigured)
    if is_reconfigured:
        remove_by_reconfig(servers, source[-1])
    servers.stop()
    change_addresses(servers)
    for id in target:
        transfer(servers.files(id).rename(servers.files(id).with_name("original")), servers.files(id))
    servers.configure(target)
    servers.start_in_order(*target)
    if is_reconfigured:
        servers.end_stop("Change the voters", "exit", *target)


def new_addresses(servers: Deployment) -> None:
    servers.deploy()
    servers.stop()
    change_addresses(servers)
    servers.configure(THREE)
    servers.serve(*THREE)


def move_to_new_hosts(servers: Deployment) -> None:
    """The new servers follow the old leader, which never lists them."""
    servers.deploy()
    for id in OTHERS:
        servers.configure([id], voters=[*THREE, id])
        servers.serve(id)
    servers.stop()
    servers.configure(OTHERS)
    servers.serve(*OTHERS)


def drop_majority(servers: Deployment, before: Sequence[int], after: Sequence[int]) -> None:
    servers.deploy(before)
    servers.stop()
    servers.configure(after, "standaloneEnabled=false")
    servers.start_in_order(*after)
    servers.end_stop(DROPPED, "earlier_voters", 1)


def promote_observers(servers: Deployment) -> None:
    servers.configure(THREE + OTHERS, voters=THREE, observers=OTHERS)
    servers.serve(*THREE, *OTHERS)
    servers.add()
    servers.stop()
    servers.configure(OTHERS)
    servers.start_in_order(*OTHERS)
    servers.end_stop(DROPPED, "earlier_voters", 4)


def roll(servers: Deployment, before: Sequence[int], after: Sequence[int], is_dead: bool = False, wipes: bool = False) -> None:
    """Starts the new members, restarts the remaining ones with the new list and the leader last, and then stops the others."""
    servers.deploy(before)
    leader = servers.leader()
    leaving = [id for id in before if id not in after]
    for id in leaving * is_dead:
        servers.stop(id)
    servers.configure(after)
    servers.serve(*(id for id in after if id not in before))
    for id in sorted((id for id in after if id in before), key=lambda id: id == leader):
        servers.stop(id)
        if wipes:
            servers.wipe(id)
        servers.start_in_order(id)
        if servers.is_java and (is_dead or not leaving):
            # If a new member is elected, a Java member with the earlier list does not serve until its own restart.
            wait_for(lambda id=id: mode(servers.client(id)))
        elif not leaving:
            # With a dead member Oxkeeper may wait: the earlier list has no majority until both survivors have restarted.
            servers.check()
    for id in leaving * (not is_dead):
        servers.stop(id)


def three_to_five(servers: Deployment) -> None:
    servers.deploy()
    servers.configure(FIVE)
    servers.serve(4, 5)
    for id in 3, 2, 1:
        servers.stop(id)
        servers.start_in_order(id)
        if id < 3:
            wait_for(lambda id=id: mode(servers.client(id)))


def seed_from_the_leader(servers: Deployment) -> None:
    servers.deploy()
    servers.stop(1)
    servers.save(servers.leader())
    servers.add()
    servers.wipe(1)
    servers.put_back([1, 4])
    servers.configure([4], voters=[*THREE, 4])
    servers.serve(1, 4)


# ---- the situations of Apache ZooKeeper's tests that change files or server lists ----


def all_logs_deleted(servers: Deployment) -> None:
    """QuorumZxidSyncTest.testLateLogs."""
    servers.deploy(FIVE)
    for _ in range(2):
        servers.add(1)
        servers.stop()
        servers.start(*FIVE)
        servers.leader()
    leader = servers.leader()
    servers.stop()
    servers.delete(FIVE, "log.*")
    if servers.is_java:
        # The last leader has the newest snapshot. If it misses the election, it cannot carry out its TRUNC sync and exits.
        servers.start_in_order(leader)
    servers.start(*(id for id in FIVE if id not in servers.processes))
    accept_tree(servers)


def ahead_of_the_leader(servers: Deployment) -> None:
    """QuorumZxidSyncTest.testBehindLeader."""
    servers.deploy(FIVE)
    servers.restart()
    servers.stop()
    servers.wipe(1, 2, 3, 4)
    servers.acknowledged = []
    servers.serve(1, 2, 3, 4)
    servers.start_in_order(5)
    time.sleep(3)
    assert not mode(servers.client(5))
    servers.stop(5)


def trusted_empty_snapshots(servers: Deployment) -> None:
    """EmptiedSnapshotRecoveryTest.testRestoreWithTrustedEmptySnapFilesWhenFollowing."""
    servers.deploy()
    leader = servers.leader()
    followers = [id for id in THREE if id != leader]
    servers.stop()
    servers.delete(followers, "snapshot.*")
    servers.configure(THREE, "snapshot.trust.empty=true")
    servers.start(leader)
    for id in followers:
        servers.serve(id)
        assert any(servers.files(id).glob("snapshot.*"))


def unfinished_epoch_update(servers: Deployment) -> None:
    """CurrentEpochWriteFailureTest."""
    servers.deploy()
    servers.restart()
    servers.stop()
    file = servers.files(1) / "currentEpoch"
    file.write_text(str(int(file.rename(file.with_suffix(".tmp")).read_text()) - 1))
    servers.serve(*THREE)


def damaged_snapshots(servers: Deployment) -> None:
    """ZkDatabaseCorruptionTest.testCorruption, in which the damaged member refuses to start. Oxkeeper repairs it."""
    servers.deploy()
    leader = servers.leader()
    servers.stop()
    flip_snapshots(servers.files(leader))
    servers.serve(*(id for id in THREE if id != leader or not servers.is_java))


def pending_reconfig(servers: Deployment, observers: Sequence[int], voters_after: Sequence[int], observers_after: Sequence[int]) -> None:
    """ReconfigRecoveryTest: the voters 1 and 2 restart with a proposed membership in which neither has a vote."""
    old = [1, 2, *observers]
    servers.configure(old, *RECONFIG, "dynamicConfigFile={home}/zoo.cfg.dynamic.100000000", voters=[])
    for id in old:
        servers.config(id).with_name("zoo.cfg.dynamic.100000000").write_text("\n".join(servers.server_lines([1, 2], observers)))
    servers.serve(*old)
    servers.add()
    servers.stop()
    proposed = [*servers.server_lines(voters_after, observers_after), "version=200000000"]
    for id in old:
        servers.config(id).with_name("zoo.cfg.dynamic.next").write_text("\n".join(proposed))
    servers.start_in_order(*old)
    for id in (id for id in voters_after if id not in old):
        servers.configure([id], *RECONFIG, voters=[1, 2, id], observers=observers)
        servers.start_in_order(id)
    wait_for(lambda: servers.leader() in voters_after)
    for id in {1, 2} - set(observers_after):
        servers.stop(id)


PROCEDURES: dict[str, Procedure] = {
    "restore-in-place": partial(restore_files, ids=THREE, removed=DATA, restored=DATA),
    "restore-in-place-standalone": partial(restore_files, ids=[1], removed=DATA, restored=DATA),
    "restore-into-empty": partial(restore_files, ids=THREE, removed=["*"], restored=DATA),
    "restore-whole-directory": partial(restore_files, ids=THREE, removed=["*"], restored=["*"]),
    "restore-live-copy": partial(restore_live_copy, ids=THREE),
    "restore-live-copy-standalone": partial(restore_live_copy, ids=[1]),
    "restore-on-one": restore_on_one,
    "restore-fuzzy-snapshot": partial(restore_fuzzy_snapshot, ids=THREE),
    "restore-fuzzy-snapshot-standalone": partial(restore_fuzzy_snapshot, ids=[1]),
    "restore-under-a-running-server": restore_under_a_running_server,
    "admin-restore": partial(admin_restore, ids=THREE),
    "admin-restore-standalone": partial(admin_restore, ids=[1]),
    "reset": partial(reset, ids=THREE),
    "reset-standalone": partial(reset, ids=[1]),
    "delete-epochs": delete_epochs,
    "delete-newest-log": delete_newest_log,
    "delete-on-one": delete_on_one,
    "cron-by-age": cron_by_age,
    "cron-by-count": cron_by_count,
    "late-log-volume": late_log_volume,
    "wrong-log-dir": wrong_log_dir,
    "move-logs": partial(move_logs, starts_too_early=False),
    "move-logs-after-refusal": partial(move_logs, starts_too_early=True),
    "dead-and-wiped": dead_and_wiped,
    "killed-without-fsync": killed_without_fsync,
    **{f"three-one-three-{others}": partial(three_one_three, others=others) for others in ("kept", "wiped", "seeded")},
    "smoke-tested-replacement": smoke_tested_replacement,
    "new-hosts-run-standalone": partial(all_run_standalone, are_new=True),
    "members-run-standalone": partial(all_run_standalone, are_new=False),
    "one-to-three": one_to_three,
    "clone": partial(clone, source=THREE, target=THREE),
    "clone-five-to-three": partial(clone, source=FIVE, target=THREE),
    "clone-to-standalone": partial(clone, source=THREE, target=[1]),
    "clone-after-reconfig": partial(clone, source=FIVE, target=THREE, is_reconfigured=True),
    "new-addresses": new_addresses,
    "move-to-new-hosts": move_to_new_hosts,
    "three-to-one-voter": partial(drop_majority, before=THREE, after=[1]),
    "drop-three-of-five": partial(drop_majority, before=FIVE, after=[1, 2]),
    "replace-two-of-three": partial(drop_majority, before=THREE, after=[1, 4, 5]),
    "promote-observers": promote_observers,
    "five-to-three": partial(roll, before=FIVE, after=THREE),
    "replace-one-of-three": partial(roll, before=THREE, after=[1, 2, 4], is_dead=True),
    "roll-with-empty-directories": partial(roll, before=THREE, after=THREE, wipes=True),
    "three-to-five": three_to_five,
    "seed-from-the-leader": seed_from_the_leader,
    "all-logs-deleted": all_logs_deleted,
    "ahead-of-the-leader": ahead_of_the_leader,
    "trusted-empty-snapshots": trusted_empty_snapshots,
    "unfinished-epoch-update": unfinished_epoch_update,
    "damaged-snapshots": damaged_snapshots,
    "voters-observe-next": partial(pending_reconfig, observers=[], voters_after=[3, 4, 5], observers_after=[1, 2]),
    "observer-votes-next": partial(pending_reconfig, observers=[3], voters_after=[3, 4], observers_after=[]),
    # ReconfigRollingRestartCompatibilityTest restarts each member with a new directory.
    "grow-with-empty-directories": partial(roll, before=THREE, after=[*THREE, 4], wipes=True),
    "replace-with-empty-directories": partial(roll, before=THREE, after=[1, 2, 4], is_dead=True, wipes=True),
}

# CI runs one procedure on Java too, which shows that the tools of these tests still work there.
ON_JAVA_IN_CI = {"reset-standalone"}
# For each of these, CI has a procedure that leaves the members with similar files.
VARIANTS = {
    "restore-into-empty", "restore-in-place-standalone", "restore-live-copy-standalone", "restore-fuzzy-snapshot-standalone",
    "admin-restore-standalone", "move-logs", "three-one-three-wiped", "three-one-three-seeded", "new-hosts-run-standalone",
    "clone-five-to-three", "clone-to-standalone", "three-to-one-voter", "drop-three-of-five", "five-to-three",
    "roll-with-empty-directories", "grow-with-empty-directories", "replace-with-empty-directories", "observer-votes-next",
    "restore-whole-directory", "restore-on-one", "reset-standalone", "delete-on-one", "cron-by-count", "wrong-log-dir", "all-logs-deleted",
    "members-run-standalone", "clone-after-reconfig", "move-to-new-hosts", "promote-observers", "seed-from-the-leader",
}
test = scenarios([
    *rows({name: one for name, one in PROCEDURES.items() if name not in VARIANTS}, "ox"),
    *rows({name: one for name, one in PROCEDURES.items() if name in VARIANTS}, "ox", VARIANT),
    *rows({name: one for name, one in PROCEDURES.items() if name in ON_JAVA_IN_CI}, "java"),
    *rows({name: one for name, one in PROCEDURES.items() if name not in ON_JAVA_IN_CI}, "java", ONLY_JAVA),
])

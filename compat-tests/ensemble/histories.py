"""Members with different histories, the operator's choice between them, and directories that change the implementation.

RELEASE_PROGRAM is the program of release 23a6941.
"""

import json
import shlex
import shutil
import subprocess
import zlib
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import pytest
from harness import programs
from harness.client import Client, mode
from harness.live_files import any_contains
from harness.scenarios import (
    MORE_JAVA,
    OLDER_RELEASE,
    VARIANT,
    Row,
    needs_of,
    scenarios,
)
from harness.server import wait_for

from .deployment import FIVE, OTHERS, THREE, Deployment, Procedure, rows
from .healing import flip, newest_log, remove
from .runbooks import LOG_DIR, RECONFIG, remove_by_reconfig, try_standalone

RECOVER, REJOIN = "oxkeeper recover --yes ZOO_CFG", "oxkeeper recover --rejoin --yes ZOO_CFG"


def printed_by(*arguments: object) -> str:
    words = [*programs.tool(), *map(str, arguments)]
    return subprocess.run(words, capture_output=True, text=True, timeout=60, check=False).stdout


def choose(servers: Deployment, id: int, writes: list[str], command: str = RECOVER) -> None:
    """One command on one member gives all three these writes, and a majority is enough to serve them."""
    servers.stop()
    servers.tool(id, command)
    servers.acknowledged = writes
    second, third = (other for other in THREE if other != id)
    servers.serve(id, second)
    servers.add()
    wait_for(lambda: not any(servers.files(id).glob("chosen-*")))
    assert not any(servers.files(id).glob("kept-*/choice.json")), servers.tail(id)
    servers.serve(third)


def has_kept(servers: Deployment, id: int, path: str) -> bool:
    """A purge reaches the subdirectories history-*, so they do not count."""
    return any_contains(servers.config(id).parent.glob("*/version-2/[!h]*/log.*"), path)


def rolled_back_member(servers: Deployment, is_noticed: bool) -> None:
    """Members 1 and 3 have the last writes, and 3 is rolled back. Member 2 notices that if it has seen 3 get further."""
    servers.deploy()
    if not is_noticed:
        servers.stop(2)
    servers.stop(3)
    servers.save(3)
    servers.serve(3)
    if is_noticed:
        servers.restart()
        servers.add()
        servers.stop(2)
    older = servers.acknowledged
    servers.add(100)
    servers.stop()
    servers.wipe(3)
    servers.put_back([3])
    servers.start_in_order(2, 3)
    if is_noticed:
        servers.expect_guard(3, "damaged")
        servers.serve(1)
        return
    committed, servers.acknowledged = servers.acknowledged, older
    servers.add()
    servers.start(1)
    servers.expect_guard(1, "foreign_history")
    choose(servers, 1, committed)


def foreign_directory(servers: Deployment) -> None:
    """Member 3 starts first, with the longer history of another ensemble in the same epoch."""
    servers.deploy(OTHERS)
    servers.add(40)
    servers.stop()
    servers.save(6, "snapshot.*", "log.*", "*Epoch")
    servers.acknowledged = []
    servers.deploy()
    servers.stop()
    servers.wipe(3)
    servers.put_back([3])
    servers.start_in_order(3, 1, 2)
    wait_for(lambda: mode(servers.client(1)) and mode(servers.client(2)))
    servers.stop(3)
    servers.add()
    servers.tool(3, REJOIN)
    servers.serve(3)


def unreadable_record(servers: Deployment, names: Sequence[str]) -> None:
    """The survivor of two lost disks cannot read its record. It must name the file, and keep its data."""
    servers.deploy()
    servers.add(100)
    servers.stop()
    committed, servers.acknowledged = servers.acknowledged, []
    servers.wipe(2, 3)
    servers.serve(2, 3)
    servers.add()
    paths = [f"-P{servers.files(1) / name}" for name in names]
    servers.wrappers[1] = ["strace", "-Dfo", f"{servers.folder}/trace", *paths, "-e", "inject=read,pread64:error=EIO"]
    servers.start(1)
    wait_for(lambda: servers.has_guard(1, "foreign_history") or servers.has_guard(1, "exit"), pause=0.5)
    assert "memberState" in servers.log(1) and servers.has_logged(1, committed[-1])
    servers.wrappers.clear()
    choose(servers, 1, committed)


def flipped_records(servers: Deployment) -> None:
    servers.deploy()
    servers.stop()
    for id in 1, 2:
        flip(servers.files(id) / "memberState", 20)
    servers.serve(1, 2)


def recover_beside(servers: Deployment, others: str, extra: Sequence[str] = ()) -> None:
    servers.deploy(THREE, *extra)
    servers.stop()
    if others == "empty":
        servers.wipe(2, 3)
    for id in (2, 3) if others == "damaged" else ():
        flip(newest_log(servers.files(id)), 100)
    choose(servers, 1, servers.acknowledged)


def recover_a_lagging_member(servers: Deployment) -> None:
    """A member that has all of the chosen data and more keeps it."""
    servers.deploy()
    servers.stop(1)
    servers.add()
    choose(servers, 1, servers.acknowledged)


def bring_back(servers: Deployment, writes: list[str]) -> None:
    """The choice of member 1 has lost. Each notice names the command, and those that `doctor` prints work."""
    wait_for(lambda: "does not serve the chosen data" in servers.log(1))
    for flags in [], ["--json"]:
        status = printed_by("status", "--server", f"127.0.0.1:{servers.client(1)}", *flags)
        assert "oxkeeper restore DATA_DIR/version-2/kept-" in status, status

    doctor = printed_by("doctor", servers.config(1))
    [finding] = doctor.split("chose this data")[1:]
    restore, undelete = finding.split("`")[1:4:2]
    servers.tool(1, f"{undelete.replace('PATH', writes[-1])} --to /copy --server 127.0.0.1:{servers.client(1)}")
    choose(servers, 1, writes, restore)


def recover_beside_a_refounded_ensemble(servers: Deployment, kind: str) -> None:
    """The others have a later epoch, and a tree with the same top-level znode. No lineage shows that it is unrelated."""
    servers.use(kind, 2, 3)
    servers.deploy(THREE, LOG_DIR, "snapCount=10")
    servers.add(30)
    servers.stop()
    real, servers.acknowledged = servers.acknowledged, []
    for id in 2, 3:
        for files in servers.config(id).parent.glob("*/version-2"):
            shutil.rmtree(files)
    servers.serve(2, 3)
    servers.restart()
    servers.add(100)
    servers.stop()
    for id in THREE:
        servers.tool(id, "oxkeeper purge ZOO_CFG -n 3")
    # Java leaves no records.
    for files in (files for id in THREE for files in servers.config(id).parent.glob("*/version-2")):
        remove(files, "memberState*")
        remove(files, "committedZxid")

    # The others serve while the chosen member is down, which cancels the choice.
    servers.tool(1, RECOVER)
    servers.start_in_order(1)
    servers.kill(1)
    servers.serve(2, 3, 1)
    servers.use("ox", 2, 3)
    bring_back(servers, real)


def recover_after_reconfig(servers: Deployment) -> None:
    servers.deploy(FIVE[:4], *RECONFIG)
    remove_by_reconfig(servers, 4)
    servers.stop()
    servers.wipe(2, 3)
    choose(servers, 1, servers.acknowledged)


def recover_empty(servers: Deployment) -> None:
    servers.deploy()
    choose(servers, 1, [], f"{RECOVER} --empty")


def restore_to_a_point(servers: Deployment, extra: Sequence[str] = ()) -> None:
    """The source is the member's own data. Another member's kept files then undo the restore."""
    servers.deploy(FIVE[:4] if extra == RECONFIG else THREE, *extra)
    client, before = Client(servers.client(1)), servers.acknowledged
    client.end()
    if extra == RECONFIG:
        remove_by_reconfig(servers, 4)
    servers.restart()
    servers.add()
    undone = servers.acknowledged
    choose(servers, 1, before, f"oxkeeper restore ZOO_CFG ZOO_CFG --replace --zxid {client.zxid}")
    assert all(has_kept(servers, id, undone[-1]) for id in THREE)
    choose(servers, 2, undone, f"{RECOVER} --superseded")


def restore_to_new_hosts(servers: Deployment) -> None:
    servers.deploy(OTHERS, *RECONFIG)
    remove_by_reconfig(servers, 6)
    servers.tool(4, "oxkeeper backup ZOO_CFG BACKUP")
    servers.configure(THREE, "db.autocreate=false")
    choose(servers, 1, servers.acknowledged, "oxkeeper restore BACKUP ZOO_CFG --replace")


def restore_beside_a_serving_quorum(servers: Deployment) -> None:
    """The others were not stopped, so they keep serving their data until the operator restores again."""
    servers.deploy()
    saved = servers.save(1)
    servers.stop(1)
    servers.add()
    servers.tool(1, "oxkeeper restore BACKUP ZOO_CFG --replace")
    servers.serve(1)
    assert "restore or recovery on this member is cancelled" in servers.log(1)
    servers.restart(2)
    bring_back(servers, saved)


def edit_record(servers: Deployment, id: int, change: Callable[[dict], None]) -> None:
    file = servers.files(id) / "memberState"
    record = json.loads(file.read_text().splitlines()[0])
    change(record["member"])
    text = json.dumps(record)
    file.write_text(f"{text}\n{zlib.crc32(text.encode()):08x}\n")


def restore_after_a_clock_error(servers: Deployment) -> None:
    """An earlier recovery is dated in the future."""
    servers.deploy()
    saved = servers.save(1)
    servers.add()
    servers.stop()
    for id in THREE:
        edit_record(servers, id, lambda member: member["lineage"].update(chosen_ms=2**50))
    choose(servers, 1, saved, "oxkeeper restore BACKUP ZOO_CFG --replace")


def restart_during_a_dispute(servers: Deployment) -> None:
    """All logs end with a wrong digest of member 3. The others had noticed that before they stopped."""
    servers.deploy()
    servers.stop()
    for id in THREE:
        file, start, end = Path(newest_log(servers.files(id))), 0, 15
        log = bytearray(file.read_bytes())
        while length := int.from_bytes(log[end + 9 : end + 13], "big"):
            start, end = end + 13, end + 13 + length
        log[end - 1] ^= 1
        log[start - 12 : start - 4] = zlib.adler32(log[start:end]).to_bytes(8, "big")
        file.write_bytes(log)
        zxid = int.from_bytes(log[start + 12 : start + 20], "big")
        if id != 3:
            edit_record(servers, id, partial(dict.update, disputed=[zxid, 3]))
    # Each start counts the planted mismatch. The members' trees are still compared.
    servers.check_digests = lambda: None
    servers.serve(*THREE)


def two_standalone_runs_without_writes(servers: Deployment) -> None:
    """The second start writes a snapshot, which hides what the first run's transactions were."""
    servers.deploy()
    servers.stop(1)
    for _ in range(2):
        try_standalone(servers, 1, writes=False)
    servers.serve(1)


def copy_of_a_standalone_run(servers: Deployment, goes_on: int, is_live: bool = False) -> None:
    """Member 2 gets a copy of member 1's standalone writes. One of the two takes more, and all members must serve them."""
    servers.deploy()
    servers.stop()
    servers.configure([1])
    servers.serve(1)
    servers.add()
    if not is_live:
        servers.stop()

    servers.delete([2], "*")
    servers.save(1)
    servers.put_back([2])
    if not is_live:
        servers.configure([goes_on])
        servers.serve(goes_on)
    servers.add()

    servers.stop()
    servers.configure(THREE)
    servers.serve(*THREE)


def set_aside_writes_are_visible(servers: Deployment) -> None:
    def notices() -> list[bool]:
        status = printed_by("status", "--server", f"127.0.0.1:{servers.client(1)}")
        return ["kept-1" in status, "kept-1" in servers.page(1, "/api/overview"), "set_aside_histories 1" in servers.page(1, "/metrics")]

    servers.deploy()
    servers.stop(1)
    try_standalone(servers, 1, writes=True)
    servers.add()
    servers.serve(1)
    assert all(notices()), notices()

    command = printed_by("doctor", servers.config(1)).split("To list its writes, run `oxkeeper ")[1].split("`")[0]
    listed = printed_by(*shlex.split(command)).splitlines()
    assert listed and all("/smoke-test" in line for line in listed), (command, listed)

    shutil.rmtree(servers.files(1) / "kept-1")
    wait_for(lambda: not any(notices()))


def restore_beside(servers: Deployment, kind: str) -> None:
    servers.use(kind, 2, 3)
    servers.deploy()
    saved = servers.save(1)
    servers.add()
    servers.stop()
    for id in 2, 3:
        servers.tool(id, REJOIN)
    choose(servers, 1, saved, "oxkeeper restore BACKUP ZOO_CFG --replace")


def go_back(servers: Deployment, kind: str) -> None:
    """After a recovery, all members go back one by one. They return together, and two are a quorum."""
    recover_beside(servers, "damaged")
    for id in THREE:
        servers.use(kind, id)
        servers.restart(id)
        servers.add()
    for id in THREE:
        servers.kill(id)
    servers.use("ox", *THREE)
    servers.serve(1, 2)
    servers.serve(3)


def change_during_recovery(servers: Deployment, before: str, after: str) -> None:
    """One implementation's tool prepares the members, and another one starts on them."""
    servers.use(before, *THREE)
    servers.deploy()
    servers.stop()
    for id in THREE:
        servers.tool(id, RECOVER if id == 1 else REJOIN)
    servers.use(after, *THREE)
    servers.serve(1, 2)
    servers.use("ox", *THREE)
    servers.serve(3)


PROCEDURES: dict[str, Procedure] = {
    "rollback-noticed": partial(rolled_back_member, is_noticed=True),
    "rollback-unnoticed": partial(rolled_back_member, is_noticed=False),
    "foreign-directory": foreign_directory,
    "flipped-records": flipped_records,
    **{f"recover-beside-{others}": partial(recover_beside, others=others) for others in ("intact", "empty", "damaged")},
    "recover-without-autocreate": partial(recover_beside, others="empty", extra=["db.autocreate=false"]),
    "recover-a-lagging-member": recover_a_lagging_member,
    "recover-beside-refounded": partial(recover_beside_a_refounded_ensemble, kind="ox"),
    "recover-after-reconfig": recover_after_reconfig,
    "recover-empty": recover_empty,
    "restore-to-a-point": partial(restore_to_a_point, extra=[LOG_DIR]),
    "restore-to-before-a-reconfig": partial(restore_to_a_point, extra=RECONFIG),
    "restore-to-new-hosts": restore_to_new_hosts,
    "restore-beside-a-serving-quorum": restore_beside_a_serving_quorum,
    "restore-after-a-clock-error": restore_after_a_clock_error,
    "restart-during-a-dispute": restart_during_a_dispute,
    "two-standalone-runs-without-writes": two_standalone_runs_without_writes,
    "standalone-run-goes-on-after-a-copy": partial(copy_of_a_standalone_run, goes_on=1, is_live=True),
    "standalone-run-restarts-after-a-copy": partial(copy_of_a_standalone_run, goes_on=1),
    "standalone-run-goes-on-in-its-copy": partial(copy_of_a_standalone_run, goes_on=2),
    "set-aside-writes-are-visible": set_aside_writes_are_visible,
}
# For each of these, CI has a procedure that leaves the members with similar files.
VARIANTS = {
    "rollback-unnoticed", "recover-without-autocreate", "recover-beside-empty", "restore-to-before-a-reconfig", "restore-to-new-hosts",
    "standalone-run-restarts-after-a-copy", "standalone-run-goes-on-in-its-copy",
}
UNDER_STRACE: dict[str, Procedure] = {
    "unreadable-record": partial(unreadable_record, names=["memberState"]),
    "unreadable-record-and-copy": partial(unreadable_record, names=["memberState", "memberState.copy"]),
}


def rows_beside(other: str, *marks: pytest.MarkDecorator) -> list[Row]:
    procedures: dict[str, Procedure] = {
        f"restore-beside-{other}": partial(restore_beside, kind=other),
        f"back-to-{other}": partial(go_back, kind=other),
        f"back-to-{other}-during-recovery": partial(change_during_recovery, before="ox", after=other),
    }
    if other != "java":
        procedures[f"from-{other}-during-recovery"] = partial(change_during_recovery, before=other, after="ox")
    return rows(procedures, "ox", *needs_of(other), *marks)


test = scenarios([
    *rows({name: one for name, one in PROCEDURES.items() if name not in VARIANTS}, "ox"),
    *rows({name: one for name, one in PROCEDURES.items() if name in VARIANTS}, "ox", VARIANT),
    *rows(UNDER_STRACE, "ox", pytest.mark.needs("strace")),
    *rows_beside("java", MORE_JAVA),
    *rows(
        {"recover-beside-refounded-java": partial(recover_beside_a_refounded_ensemble, kind="java")},
        "ox",
        *needs_of("java"),
        pytest.mark.slow(reason="starts eight JVMs", minutes=3),
    ),
    *rows_beside("release"),
    # The release with version 1 of the marker files.
    *rows_beside("release-23a6941", OLDER_RELEASE),
])

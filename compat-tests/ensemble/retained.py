"""A member keeps its history through a SNAP sync. Oxkeeper sends no DIFF across the gap, and names it before Java can."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest
from harness import programs
from harness.client import Client
from harness.ensemble import OX3, Ensemble
from harness.load import check_everything
from harness.scenarios import MORE_JAVA, OLDER_RELEASE, needs_of
from harness.server import wait_for

PLACES = ("before", "edge", "inside", "end")
# More than the transactions that a leader keeps in memory.
MISSED = 600


def write(ensemble: Ensemble, name: str, count: int = 3, size: int = 0) -> list[str]:
    client = Client(ensemble.client(3), timeout_ms=10000, wait=20)
    paths = [client.create(f"/{name}-{number}", bytes(size)) for number in range(count)]
    client.end()

    wait_for(lambda: all(ensemble.has_logged(n, paths[-1]) for n in ensemble.processes))
    return paths


def configure(ensemble: Ensemble, n: int, line: str) -> None:
    with ensemble.config(n).open("a") as file:
        file.write(line + "\n")


def save(ensemble: Ensemble, place: str, n: int = 2) -> None:
    shutil.copytree(ensemble.files(n), Path(ensemble.folder, place), ignore=shutil.ignore_patterns("*.tmp"))


def start_java_at(ensemble: Ensemble, n: int, place: str) -> None:
    """A Java follower serves whatever it is sent. Oxkeeper would notice a wrong DIFF, and hide it with a repair."""
    shutil.rmtree(ensemble.files(n))
    shutil.copytree(Path(ensemble.folder, place), ensemble.files(n))
    ensemble.kinds[n] = "java"
    ensemble.start(n)


def leave_a_gap(ensemble: Ensemble, changes_epoch: bool) -> list[str]:
    """Member 1 misses writes and takes a snapshot. Saves a directory for each of PLACES, and returns all paths."""
    configure(ensemble, 3, "snapshotSizeFactor=-1")
    ensemble.start_led_by_3()
    paths = write(ensemble, "before")
    save(ensemble, "before")

    paths += write(ensemble, "edge")
    ensemble.kill(1)
    save(ensemble, "edge", 1)
    old = {file.name for pattern in ("log.*", "snapshot.*") for file in ensemble.files(1).glob(pattern)}

    paths += write(ensemble, "inside")
    save(ensemble, "inside")
    # A leader sends a DIFF from its logs only if they are less than a third of its snapshot.
    paths += write(ensemble, "missed", MISSED, size=3000)
    save(ensemble, "end")
    if changes_epoch:
        ensemble.kill(3)
        ensemble.start(3)
        assert ensemble.leader() == 3

    ensemble.start(1)
    ensemble.leader()
    assert old <= {file.name for file in ensemble.files(1).iterdir()}
    assert all(file.is_file() for file in ensemble.files(1).iterdir())

    # The tools work before the member has logged anything.
    listed = subprocess.run([*programs.tool(), "history", "/", ensemble.files(1)], capture_output=True, text=True, check=False)
    assert "create /edge-2" in listed.stdout and "SNAP sync" in listed.stderr, listed
    return paths + write(ensemble, "after")


def lead_from_the_gap(ensemble: Ensemble, kind: str) -> None:
    ensemble.kinds[1] = kind
    ensemble.start(1)
    start_java_at(ensemble, 3, PLACES[0])
    assert ensemble.leader(90) == 1


@pytest.mark.java
@pytest.mark.parametrize("changes_epoch", [pytest.param(False, marks=MORE_JAVA), True], ids=["same-epoch", "next-epoch"])
@pytest.mark.parametrize(("source", "kind"), [
    ("ox", "ox"),
    ("java", "ox"),
    pytest.param("ox", "release", marks=needs_of("release")),
    # The last release that does not know history-*.
    pytest.param("ox", "release-487540e", marks=[*needs_of("release-487540e"), OLDER_RELEASE]),
])
def test_outdated_followers_get_the_right_tree(source: str, kind: str, changes_epoch: bool) -> None:
    with Ensemble({**OX3, 3: source}) as ensemble:
        paths = leave_a_gap(ensemble, changes_epoch)
        for n in OX3:
            ensemble.kill(n)
        logs = sorted(ensemble.files(1).glob("log.*"))

        lead_from_the_gap(ensemble, kind)
        for place in PLACES[1:]:
            start_java_at(ensemble, 2, place)
            assert ensemble.leader(90) == 1
            check_everything(ensemble, paths)
            ensemble.kill(2)
        assert all(file.exists() for file in logs)


def test_the_tools_tell_a_harmless_gap_from_one_that_java_could_span() -> None:
    def run(*arguments: object) -> subprocess.CompletedProcess[str]:
        return subprocess.run([*programs.tool(), *map(str, arguments)], capture_output=True, text=True, check=False)

    with Ensemble(OX3) as ensemble:
        leave_a_gap(ensemble, changes_epoch=False)
        ensemble.kill(1)
        verified = run("txnlog", "verify", ensemble.files(1))
        assert verified.returncode == 0 and "normal after a SNAP sync" in verified.stdout, verified

        # Java would replay the new log on the old snapshot, even without the old log.
        for pattern, has_gap in (("log.*", True), ("snapshot.*", False)):
            for file in sorted(ensemble.files(1).glob(pattern), key=lambda file: int(file.suffix[1:], 16))[:-1]:
                file.unlink()
            checked = run("check", "--for-java", "3.9", ensemble.config(1))
            assert ("could span a gap" in checked.stdout) == has_gap, checked


@pytest.mark.java
def test_the_check_names_the_gap_that_java_spans() -> None:
    with Ensemble(OX3) as ensemble:
        leave_a_gap(ensemble, changes_epoch=True)
        for n in OX3:
            ensemble.kill(n)
        command = [*programs.tool(), "check", "--for-java", "3.9", ensemble.config(1)]
        checked = subprocess.run(command, capture_output=True, text=True, check=False)
        assert "could span a gap" in checked.stdout + checked.stderr, checked

        lead_from_the_gap(ensemble, "java")
        tree = ensemble.tree(3)
        assert "/after-0 " in tree and "/missed-0 " not in tree


def test_a_new_leader_writes_a_snapshot() -> None:
    with Ensemble(OX3) as ensemble:
        ensemble.start_led_by_3()
        write(ensemble, "before")
        ensemble.kill(3)

        files = ensemble.files(ensemble.leader())
        wait_for(lambda: any(b"/before-2" in snapshot.read_bytes() for snapshot in files.glob("snapshot.*")))


def test_a_backup_holds_one_tree() -> None:
    with Ensemble({1: "ox"}, extra=["standaloneEnabled=false", "snapCount=2000"]) as ensemble:
        ensemble.start()
        ensemble.leader()
        with Client(ensemble.client(1), wait=30) as client:
            for number in range(3000):
                client.create(f"/{number}", bytes(100_000))
        pages = int(Path(f"/proc/{ensemble.processes[1].pid}/statm").read_text().split()[1])

        # The second run continues the backup.
        for _ in range(2):
            command = [*programs.tool(), "backup", str(ensemble.config(1)), f"{ensemble.folder}/backup"]
            _, status, usage = os.wait4(os.posix_spawnp(command[0], command, os.environ), 0)
            assert status == 0
            assert usage.ru_maxrss * 1024 <= 1.2 * pages * os.sysconf("SC_PAGESIZE")

"""A member keeps its history through a SNAP sync. Neither Oxkeeper nor Java sends a DIFF across the gap."""

import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

import pytest
from harness import programs
from harness.client import Client
from harness.ensemble import OX3, Ensemble
from harness.live_files import any_contains, copy_finished, finished
from harness.load import check_everything
from harness.scenarios import MORE_JAVA, OLDER_RELEASE, needs_of
from harness.server import wait_for

PLACES = ("before", "edge", "inside", "end")
# More than the transactions that a leader keeps in memory.
MISSED = 600
JAVA_FILES = """
. "$0/lib/common.sh"; NAME=retained; resolve zookeeper || exit
exec java "${JVM[@]}" -Dlogback.configurationFile="$LIB/conf/logback-server.xml" -cp "$(classpath zookeeper)" \\
    "$0/ensemble/JavaFiles.java" "$@"
"""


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
    copy_finished(ensemble.files(n), Path(ensemble.folder, place))


def start_java_at(ensemble: Ensemble, n: int, place: str) -> None:
    """A Java follower serves whatever it is sent. Oxkeeper would notice a wrong DIFF, and hide it with a repair."""
    shutil.rmtree(ensemble.files(n))
    shutil.copytree(Path(ensemble.folder, place), ensemble.files(n))
    ensemble.kinds[n] = "java"
    ensemble.start(n)


def leave_a_gap(ensemble: Ensemble, changes_epoch: bool, writes_after: bool = True) -> list[str]:
    """Member 1 misses writes and takes a snapshot. Saves a directory for each of PLACES, and returns all paths."""
    configure(ensemble, 3, "snapshotSizeFactor=-1")
    ensemble.start_led_by_3()
    paths = write(ensemble, "before")
    save(ensemble, "before")

    paths += write(ensemble, "edge")
    ensemble.kill(1)
    save(ensemble, "edge", 1)
    old = {file.name for pattern in ("log.*", "snapshot.*") for file in finished(ensemble.files(1), pattern)}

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
    assert not any(file.is_dir() for file in ensemble.files(1).iterdir())

    # The tools work before the member has logged anything.
    listed = subprocess.run([*programs.tool(), "history", "/", ensemble.files(1)], capture_output=True, text=True, check=False)
    assert "create /edge-2" in listed.stdout and "SNAP sync" in listed.stderr, listed
    return paths + (write(ensemble, "after") if writes_after else [])


def lead_from_the_gap(ensemble: Ensemble, kind: str) -> None:
    ensemble.kinds[1] = kind
    ensemble.start(1)
    start_java_at(ensemble, 3, PLACES[0])
    assert ensemble.leader(90) == 1


@pytest.mark.java
@pytest.mark.parametrize("changes_epoch", [pytest.param(False, marks=MORE_JAVA), True], ids=["same-epoch", "next-epoch"])
@pytest.mark.parametrize(("source", "kind"), [
    ("ox", "ox"),
    pytest.param("java", "ox", marks=MORE_JAVA),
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
            for file in sorted(finished(ensemble.files(1), pattern), key=lambda file: int(file.suffix[1:], 16))[:-1]:
                file.unlink()
            checked = run("check", "--for-java", "3.9", ensemble.config(1))
            assert ("could span a gap" in checked.stdout) == has_gap, checked


def check_for_java(ensemble: Ensemble, *flags: str) -> str:
    """Returns the findings about gaps in the files of member 1, and the verdict."""
    command = [*programs.tool(), "check", "--for-java", "3.9", *flags, str(ensemble.config(1))]
    printed = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    return "\n".join(re.findall(r"^.*could span a gap.*\n.*|^verdict.*", printed, re.MULTILINE))


def stop_all(ensemble: Ensemble, how: signal.Signals = signal.SIGTERM) -> None:
    for n in list(ensemble.processes):
        ensemble.kill(n, how)


def trim_logs(ensemble: Ensemble) -> None:
    """Leaves the closed logs of member 1 as release 1.3.0 does."""
    for log in ensemble.files(1).glob("log.*"):
        content, end = log.read_bytes(), 16
        while length := int.from_bytes(content[end + 8:end + 12]):
            end += length + 13
        os.truncate(log, end)


def restart_alone(ensemble: Ensemble) -> None:
    starts = ensemble.log(1).count("data loaded")
    ensemble.start(1)
    wait_for(lambda: ensemble.log(1).count("data loaded") > starts)
    ensemble.kill(1, signal.SIGTERM)


@pytest.mark.java
@pytest.mark.parametrize(("kind", "changes_epoch", "writes_after", "how"), [
    pytest.param("ox", True, True, signal.SIGKILL, id="crash"),
    pytest.param("ox", False, True, signal.SIGTERM, id="stop", marks=MORE_JAVA),
    pytest.param("ox", False, False, signal.SIGTERM, id="no-write", marks=MORE_JAVA),
    pytest.param("release-e1d2d5d", False, True, signal.SIGTERM, id="upgraded", marks=[*needs_of("release-e1d2d5d"), OLDER_RELEASE]),
])
def test_a_java_leader_sends_no_diff_across_the_gap(kind: str, changes_epoch: bool, writes_after: bool, how: signal.Signals) -> None:
    # The snapshot is so large that Java would span the gap in its own logs, with this preAllocSize.
    with Ensemble({**OX3, 1: kind}) as ensemble:
        paths = leave_a_gap(ensemble, changes_epoch, writes_after)
        stop_all(ensemble, how)
        if kind != "ox":
            ensemble.kinds[1] = "ox"
            restart_alone(ensemble)
        assert "verdict: ready" in check_for_java(ensemble)

        lead_from_the_gap(ensemble, "java")
        check_everything(ensemble, paths)

        start_java_at(ensemble, 2, "inside")
        assert ensemble.leader(90) == 1
        check_everything(ensemble, paths)


def test_the_check_refuses_trimmed_logs_until_a_start_has_padded_them() -> None:
    with Ensemble(OX3) as ensemble:
        leave_a_gap(ensemble, changes_epoch=True)
        stop_all(ensemble)
        trim_logs(ensemble)
        checked = check_for_java(ensemble)
        assert "Restart Oxkeeper" in checked and "verdict: Apache ZooKeeper could lose writes" in checked

        restart_alone(ensemble)
        assert "as the leader" not in check_for_java(ensemble)

        # Without a limit, no length keeps Java from a DIFF.
        checked = check_for_java(ensemble, "-Dzookeeper.snapshotSizeFactor=0")
        assert "snapshotSizeFactor=-1" in checked and "could lose writes" in checked


@pytest.mark.java
@MORE_JAVA
def test_java_spans_the_gap_that_the_check_refuses() -> None:
    with Ensemble(OX3) as ensemble:
        leave_a_gap(ensemble, changes_epoch=True)
        stop_all(ensemble)
        trim_logs(ensemble)
        assert "could lose writes" in check_for_java(ensemble)

        lead_from_the_gap(ensemble, "java")
        tree = ensemble.tree(3)
        assert "/after-0 " in tree and "/missed-0 " not in tree


@pytest.mark.java
@pytest.mark.parametrize(("line", "has_log_dir"), [
    ("snapshot.compression.method=gz", True),
    pytest.param("snapshot.compression.method=snappy", False, marks=MORE_JAVA),
    pytest.param("preAllocSize=65536", False, marks=MORE_JAVA),
    pytest.param("preAllocSize=0", True, marks=MORE_JAVA),
    pytest.param("snapshotSizeFactor=5", False, marks=MORE_JAVA),
])
def test_javas_classes_agree_on_sizes_names_and_times(line: str, has_log_dir: bool) -> None:
    with Ensemble(OX3) as ensemble:
        configure(ensemble, 1, line)
        paths = leave_a_gap(ensemble, changes_epoch=False)
        for name in ("second", "third", "fourth"):
            ensemble.kill(1)
            ensemble.start(1)
            ensemble.leader()
            paths += write(ensemble, name)
        stop_all(ensemble)

        snapshots = logs = ensemble.files(1)
        if has_log_dir:
            logs = Path(ensemble.folder, "logs", "version-2")
            shutil.copytree(snapshots, logs, ignore=shutil.ignore_patterns("snapshot.*"))
            for log in snapshots.glob("log.*"):
                log.unlink()

        # The newest file gets the oldest time.
        files = sorted({*snapshots.iterdir(), *logs.iterdir()}, key=lambda file: -file.stat().st_mtime_ns)
        for seconds, file in enumerate(files):
            os.utime(file, (seconds, seconds))

        command = ["bash", "-c", JAVA_FILES, str(programs.COMPAT), str(snapshots.parent), str(logs.parent)]
        environment = {**os.environ, "JAVA_TOOL_OPTIONS": f"-Dzookeeper.{line}"}
        printed = subprocess.run(command, capture_output=True, text=True, env=environment, timeout=120, check=True).stdout

        def named(pattern: str) -> str:
            return " ".join(sorted(file.name for file in files if re.fullmatch(pattern, file.name)))

        assert dict(re.findall(r"^fact (\S+)=(.*)$", printed, re.MULTILINE)) == {
            # Java also counts the root twice, and the three znodes of /zookeeper.
            "nodes": str(len(paths) + 5),
            "snapshots": named(r"snapshot\.[0-9a-f]+(\.gz|\.snappy)?"),
            "logs": named(r"log\.[0-9a-f]+"),
            "diff-across-gap": "false",
            "diff-in-last-log": "true",
            "truncated": "true",
            "purged": "true",
        }
        assert all(file.exists() for file in files if not file.name.startswith(("log.", "snapshot.")))


def test_a_new_leader_writes_a_snapshot() -> None:
    with Ensemble(OX3) as ensemble:
        ensemble.start_led_by_3()
        write(ensemble, "before")
        ensemble.kill(3)

        files = ensemble.files(ensemble.leader())
        wait_for(lambda: any_contains(finished(files, "snapshot.*"), "/before-2"))


@pytest.mark.slow(reason="writes 300 MB to measure the memory of a backup", minutes=1)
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

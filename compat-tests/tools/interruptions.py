#!/usr/bin/env python3
"""Kills each command that changes state at random system calls, runs it again, and checks that nothing is lost.

A first run under strace lists the calls. The seed chooses among them, and strace sends SIGKILL when the call begins.
"""

import argparse
import collections
import contextlib
import json
import random
import re
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
sys.path[:0] = [str(TESTS / "lib"), str(TESTS / "ensemble")]

import operations
import zk
from free_ports import free_ports

CALLS = "/^(rename|unlink|mkdir|rmdir|fsync|fdatasync|ftruncate|fchmod|p?write|send|recv)"
Word = str | Path


class Run:
    """One scenario, whose commands run in `work`."""

    def __init__(self, options: argparse.Namespace, name: str, home: Path) -> None:
        self.options, self.home, self.work = options, home, home / "work"
        self.random = random.Random(f"{options.seed} {name}")
        self.kills, self.point = 0, "before the first interruption"
        self.work.mkdir()

    def call(self, *words: Word, under: tuple[Word, ...] = ()) -> subprocess.CompletedProcess[str]:
        return subprocess.run([*under, self.options.program, *words], cwd=self.work, stdin=subprocess.DEVNULL,
                              capture_output=True, text=True, timeout=150, check=False)

    def ok(self, *words: Word, done: str | None = None) -> str:
        """`done` is the refusal of a command whose interrupted run had finished its work."""
        result = self.call(*words)
        assert result.returncode == 0 or (done and done in result.stderr), result
        return result.stdout

    def interrupted(self, prepare: Callable[[], object], *words: Word) -> Iterator[None]:
        """Yields after a whole run, and then after each killed one."""
        strace = ("strace", "-f", "-o", self.home / "trace", "-e", f"trace={CALLS}")
        prepare()
        result = self.call(*words, under=strace)
        assert result.returncode == 0, result
        counts = collections.Counter(re.findall(r"^(\d+) +(\w+)\(", (self.home / "trace").read_text(), re.MULTILINE))
        points = sorted({(call, n + 1) for (_, call), count in counts.items() for n in range(count)})
        yield
        self.random.shuffle(points)
        kills = 0
        for call, n in points:
            prepare()
            result = self.call(*words, under=(*strace, "-e", f"inject={call}:signal=KILL:when={n}"))
            # The number of network calls varies, so a run may end before the chosen one.
            assert result.returncode in (0, -signal.SIGKILL), result
            kills += result.returncode != 0
            self.point = f"{words} at {call} number {n}"
            yield
            if kills == self.options.points:
                break
        assert kills > 0, f"{words} was never interrupted"
        self.kills += kills

    def on_files(self, *words: Word) -> Iterator[None]:
        """Each run begins with the present files, which are also put back at the end."""
        saved = shutil.copytree(self.work, self.home / "saved")

        def reset() -> None:
            shutil.rmtree(self.work)
            shutil.copytree(saved, self.work)

        yield from self.interrupted(reset, *words)
        reset()
        shutil.rmtree(saved)

    def unpack(self, case: str, name: str = "data") -> None:
        """Adds a data directory that Apache ZooKeeper has written."""
        (self.work / name / "version-2").mkdir(parents=True)
        with tarfile.open(TESTS.parent / f"src/disk/testdata/golden/{case}.tar.gz") as archive:
            for member in archive:
                if "version-2/" in member.name and (file := archive.extractfile(member)):
                    (self.work / name / "version-2" / Path(member.name).name).write_bytes(file.read())

    def files(self) -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in self.work.rglob("*") if path.is_file()}

    def state(self, *source: Word) -> tuple[str, str]:
        """The zxid and the digest that the files lead to."""
        with tempfile.TemporaryDirectory(dir=self.home) as scratch:
            found = json.loads(self.ok("restore", source[0], scratch, *source[1:], "--json"))
        return found["zxid"], found["digest"]

    @contextlib.contextmanager
    def server(self, *lines: str, java: bool = False) -> Iterator[int | None]:
        """The port of a standalone server, or None if it refuses to start."""
        port, config = free_ports(1)[0], self.home / "zoo.cfg"
        config.write_text("\n".join([f"clientPort={port}", "clientPortAddress=127.0.0.1", "admin.enableServer=false",
                                     "preAllocSize=64", "maxClientCnxns=0", *lines]))
        command = [TESTS / "lib/java-server"] if java else [self.options.program, "server"]
        with open(self.home / "log", "wb") as log, subprocess.Popen([*command, config], stdout=log, stderr=log) as process:
            try:
                deadline = time.monotonic() + 120
                while process.poll() is None and not zk.mode(port):
                    assert time.monotonic() < deadline, "the server neither serves nor exits"
                    time.sleep(0.05)
                yield port if process.poll() is None else None
            finally:
                process.kill()


def backup(run: Run) -> None:
    run.unpack("small")
    expected = run.state("data")
    for is_continued in False, True:
        if is_continued:
            run.ok("backup", "data", "backup", "--zxid", "0x10")
        for _ in run.on_files("backup", "data", "backup"):
            if is_continued:
                run.ok("verify", "backup")
            run.ok("backup", "data", "backup")
            assert run.state("backup") == expected
    command = ["backup", "data", "series", "--keep", "1", "--metrics-file", "backup.prom"]
    run.ok(*command)
    for _ in run.on_files(*command):
        assert {run.state(one) for one in run.work.glob("series/backup-*")} == {expected}
        assert int((run.work / "backup.prom").read_text().split()[-1]) > 0
        run.ok(*command)
        assert [run.state(one) for one in run.work.glob("series/*")] == [expected]


def restore(run: Run) -> None:
    run.unpack("small")
    expected, command = run.state("data"), ["restore", "data", "new", "--log-dir", "logs", "--new-ensemble"]
    for _ in run.on_files(*command):
        # Before its first file is in place, a restore has not begun.
        if any(path.is_file() for name in ("new", "logs") for path in run.work.glob(f"{name}/version-2/*")):
            with run.server(f"dataDir={run.work}/new", f"dataLogDir={run.work}/logs", java=run.options.java) as port:
                if port:
                    assert int(zk.word(port, "srvr").split("Zxid: ")[1].split()[0], 16) >= int(expected[0], 16)
                else:
                    assert "unfinished-restore" in (log := (run.home / "log").read_text()) or "has not finished" in log, log
                    assert run.call("doctor", "new", "--log-dir", "logs").returncode == 2
        run.ok(*command, done="is not empty")
        assert run.state("new", "--from-log-dir", "logs", "--zxid", expected[0]) == expected


def replace(run: Run) -> None:
    """A server finds the old data or the restored data, or does not start."""
    run.unpack("small")
    (run.work / "zoo.cfg").write_text(f"dataDir={run.work}/data\nclientPort=1\n")
    old, expected, before = run.state("data"), run.state("data", "--zxid", "0x10"), collections.Counter(run.files().values())
    command = ["restore", "zoo.cfg", "zoo.cfg", "--replace", "--zxid", "0x10"]
    for _ in run.on_files(*command):
        with tempfile.TemporaryDirectory(dir=run.home) as copy:
            shutil.copytree(run.work / "data", copy, dirs_exist_ok=True)
            with run.server(f"dataDir={copy}", java=run.options.java) as port:
                assert not port or zk.word(port, "srvr").split("Zxid: ")[1].split()[0] in (old[0], expected[0])
        run.ok(*command)
        assert run.state("data") == expected and not before - collections.Counter(run.files().values())


def recover(run: Run) -> None:
    run.unpack("log-flip-body-mid", "a")
    run.unpack("log-flip-body-mid", "b")
    before, results = collections.Counter(run.files().values()), set()
    for _ in run.on_files("recover", "--yes", "a", "b"):
        run.ok("recover", "--yes", "a", "b")
        results.add(run.state("a", "--from-log-dir", "a"))
        assert len(results) == 1 and not before - collections.Counter(run.files().values())
        assert (run.work / "a/version-2/forceElection").exists() and not list(run.work.glob("b/version-2/snapshot.*"))
    for _ in run.on_files("recover", "--rejoin", "--yes", "b"):
        run.ok("recover", "--rejoin", "--yes", "b")
        assert not before - collections.Counter(run.files().values()) and not list(run.work.glob("b/version-2/log.*"))


def ends_with_the_same_files(run: Run, *command: str, done: str | None = None) -> None:
    before, expected = run.files(), None
    for _ in run.on_files(*command):
        expected = expected or run.files()
        run.ok(*command, done=done)
        assert run.files() == expected != before


def purge(run: Run) -> None:
    run.unpack("quorum-s3")
    ends_with_the_same_files(run, "purge", "data", "-n", "3")


def txnlog(run: Run) -> None:
    run.unpack("log-flip-crc")
    run.unpack("small", "intact")
    ends_with_the_same_files(run, "txnlog", "recover", "-y", "data/version-2/log.4c", done="already exists")
    ends_with_the_same_files(run, "txnlog", "chop", "-z", "0x50", "intact/version-2/log.4c", done="already exists")


def init(run: Run) -> None:
    run.unpack("small")
    ends_with_the_same_files(run, "init", "new", "--log-dir", "logs", "--myid", "3", done="new/version-2: the directory exists")
    ends_with_the_same_files(run, "init", "data", "--force", "--myid", "3")


def subtrees(run: Run) -> None:
    with run.server(f"dataDir={run.home}/data", java=run.options.java) as port:
        assert port
        client = zk.Client(port, timeout_ms=60000, wait=60)
        for path in "/app", "/app/queue", "/app/private", "/app/private/key":
            client.create(path, path.encode())
        for item in [client.create("/app/queue/i-", b"item", flags=2) for _ in range(400)][:-20]:
            client.delete(item)
        server = ["--server", f"127.0.0.1:{port}", "--auth", "digest:bob:secret"]
        cli = ["cli", "-q", *server]
        run.ok(*cli, "setAcl", "/app/queue", "auth::cdrwa")
        run.ok(*cli, "setAcl", "/app/private", "auth::dra")
        ends_with_the_same_files(run, *cli, "export", "-o", "app.json", "/app")
        run.ok(*cli, "export", "-o", "app.json", "/app")
        run.ok(*cli, "cp", "-r", "/app", "/deleted")
        run.ok(*cli, "deleteall", "/deleted")

        def clear() -> None:
            run.ok(*cli, "deleteall", "/copy", done="does not exist")

        for command in ([*cli, "import", "app.json", "/copy", "-skip"], [*cli, "cp", "-r", "-skip", "/app", "/copy"],
                        ["undelete", "/deleted", f"{run.home}/data", "--to", "/copy", *server]):
            for _ in run.interrupted(clear, *command):
                run.ok(*command)
                run.ok(*cli, "diff", "/app", "/copy")
                assert int(run.call(*cli, "create", "-s", "/copy/queue/i-").stderr.split("i-")[-1]) >= 400
        clear()
        for _ in run.interrupted(lambda: run.ok(*cli, "cp", "-r", "/app", "/copy"), *cli, "deleteall", "/copy", "-b", "1"):
            clear()
            assert run.ok(*cli, "ls", "/") == "[app, zookeeper]\n"
        run.ok(*cli, "diff", "-f", "app.json")
        run.ok("backup", run.home / "data", "backup", *server)


def members(run: Run) -> None:
    ensemble = operations.Ensemble(str(run.options.program), run.work)
    writer = operations.Writer(ensemble)
    server = ["--server", f"127.0.0.1:{ensemble.client[1]}", "--auth", operations.AUTH, *operations.PATIENT]
    add, remove = ["member", "add", *ensemble.joiner(4), *server], ["member", "remove", "4", "--if-exists", *server]

    def start_fourth() -> None:
        if 4 in ensemble.processes:
            run.ok(*remove)
            ensemble.stop(4)
        ensemble.wait()
        ensemble.prepare_again(4)
        ensemble.start(4)
        deadline = time.monotonic() + 120
        while not zk.word(ensemble.client[4], "srvr"):
            assert time.monotonic() < deadline, "server 4 does not start"
            time.sleep(0.05)

    def add_fourth() -> None:
        start_fourth()
        run.ok(*add)

    try:
        for n in 1, 2, 3:
            ensemble.start(n)
        writer.start()
        for prepare, command, voters in (start_fourth, add, [1, 2, 3, 4]), (add_fourth, remove, [1, 2, 3]):
            for _ in run.interrupted(prepare, *command):
                run.ok(*command)
                assert ensemble.voters() == voters
        writer.done.set()
        writer.join()
        for n in 1, 2, 3:
            client = zk.Client(ensemble.client[n], wait=60)
            client.sync()
            assert writer.acknowledged and set(writer.acknowledged) <= set(client.children("/"))
    finally:
        writer.done.set()
        for n in list(ensemble.processes):
            ensemble.stop(n, signal.SIGKILL)


def main() -> None:
    scenarios = {one.__name__: one for one in (backup, restore, replace, recover, purge, txnlog, init, subtrees, members)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=lambda name: Path(shutil.which(name) or name).resolve())
    parser.add_argument("--only", nargs="+", choices=scenarios, default=list(scenarios))
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--points", type=int, default=10, help="interruptions of each command; -1 for every call")
    parser.add_argument("--java", action="store_true", help="the standalone servers are Apache ZooKeeper")
    options = parser.parse_args()
    for name in options.only:
        with tempfile.TemporaryDirectory(prefix="oxkeeper-interruptions-") as home:
            run = Run(options, name, Path(home))
            try:
                scenarios[name](run)
            except Exception:
                print(f"FAILED {name}, seed {options.seed}: {run.point}", flush=True)
                raise
            print(f"ok {name}: {run.kills} interruptions", flush=True)


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""record_markers.py PROGRAM DIRECTORY: stores a member's version-2 in each state that its marker files can describe."""

import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))
from harness.programs import Program
from harness.server import SETTINGS, Server, enlist

PROGRAM, OUT = sys.argv[1], Path(sys.argv[2])


@contextmanager
def running(*servers: Server) -> Iterator[None]:
    with ExitStack() as stack:
        for server in reversed(servers):
            server.start()
            stack.callback(server.kill, signal.SIGTERM)

        time.sleep(3)
        yield


def run(*arguments: str | Path) -> None:
    subprocess.run([PROGRAM, *arguments], check=True, stdout=subprocess.DEVNULL)
    time.sleep(0.5)


def record(top: Path) -> None:
    members = {n: Server(Program((PROGRAM, "server")), top / str(n)) for n in (1, 2, 3)}
    first = members[1]
    standalone = SETTINGS | {"preAllocSize": 4}
    for member in members.values():
        member.configure(standalone | enlist(members))

    def store(name: str) -> None:
        shutil.copytree(data, OUT / name, ignore=shutil.ignore_patterns("before-recovery-*"))
        shutil.rmtree(data)
        shutil.copytree(OUT / "member", data)

    data, create = first.data / "version-2", ["cli", "-server", f"127.0.0.1:{first.port}", "create"]
    with running(first, members[2]):
        run(*create, "/first")
        shutil.copytree(data, OUT / "live-copy")
        run(*create, "/second")
        shutil.copytree(data, OUT / "live-copy", ignore=shutil.ignore_patterns("log.*"), dirs_exist_ok=True)
    store("member")
    (data / "currentEpoch").write_text("x")
    with running(first):
        pass
    store("data-lost")
    run("recover", "--yes", first.config)
    store("recovered")
    run("recover", "--rejoin", "--yes", first.config)
    store("rejoining")
    first.configure(standalone)
    with running(first):
        run(*create, "/standalone")
    store("standalone-run")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        record(Path(directory))

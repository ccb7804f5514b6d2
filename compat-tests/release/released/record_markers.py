#!/usr/bin/env python3
"""record_markers.py PROGRAM DIRECTORY: stores a member's version-2 in each state that its marker files can describe."""

import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

PROGRAM, OUT = sys.argv[1], Path(sys.argv[2])


@contextmanager
def running(*configs: Path) -> Iterator[None]:
    servers = [subprocess.Popen([PROGRAM, "server", config], stdout=subprocess.DEVNULL) for config in configs]
    try:
        time.sleep(3)
        yield
    finally:
        for server in servers:
            server.terminate()
            server.wait()


def run(*arguments: str | Path) -> None:
    subprocess.run([PROGRAM, *arguments], check=True, stdout=subprocess.DEVNULL)
    time.sleep(0.5)


def record(top: Path, ports: list[int]) -> None:
    def config(member: int, voters: int) -> Path:
        home = top / str(member)
        home.mkdir(exist_ok=True)
        (home / "myid").write_text(str(member))
        lines = [f"dataDir={home}", f"clientPort={ports[member]}", "clientPortAddress=127.0.0.1", "preAllocSize=4"]
        lines += ["admin.enableServer=false", "initLimit=10", "syncLimit=5"]
        lines += [f"server.{n}=127.0.0.1:{ports[n + 3]}:{ports[n + 6]}" for n in range(1, voters + 1)]
        (home / "zoo.cfg").write_text("\n".join(lines))
        return home / "zoo.cfg"

    def store(name: str) -> None:
        shutil.copytree(data, OUT / name, ignore=shutil.ignore_patterns("before-recovery-*"))
        shutil.rmtree(data)
        shutil.copytree(OUT / "member", data)

    data, create = top / "1/version-2", ["cli", "-server", f"127.0.0.1:{ports[1]}", "create"]
    with running(config(1, 3), config(2, 3)):
        run(*create, "/first")
        shutil.copytree(data, OUT / "live-copy")
        run(*create, "/second")
        shutil.copytree(data, OUT / "live-copy", ignore=shutil.ignore_patterns("log.*"), dirs_exist_ok=True)
    store("member")
    (data / "currentEpoch").write_text("x")
    with running(config(1, 3)):
        pass
    store("data-lost")
    run("recover", "--yes", config(1, 3))
    store("recovered")
    run("recover", "--rejoin", "--yes", config(1, 3))
    store("rejoining")
    with running(config(1, 0)):
        run(*create, "/standalone")
    store("standalone-run")


if __name__ == "__main__":
    held = [socket.create_server(("127.0.0.1", 0)) for _ in range(10)]
    free = [listener.getsockname()[1] for listener in held]
    for listener in held:
        listener.close()
    with tempfile.TemporaryDirectory() as directory:
        record(Path(directory), free)

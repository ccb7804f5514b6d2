"""An operator's view of some servers: edit their configuration, copy their files, and follow the manual after a stop."""

import re
import shlex
import shutil
import subprocess
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest
from harness import programs
from harness.client import NODE_EXISTS, Client, ZkError, word
from harness.scenarios import Row
from harness.server import wait_for

from .healing import Members, remove

MANUAL = Path(__file__).resolve().parents[2] / "docs/reference/recovery.md"
THREE, FIVE, OTHERS = (1, 2, 3), (1, 2, 3, 4, 5), (4, 5, 6)
DATA = ("snapshot.*", "log.*")


class Deployment(Members):
    """Six servers. All writes are below /app, and `acknowledged` is exactly what the servers must show."""

    def __init__(self, kind: str) -> None:
        super().__init__(dict.fromkeys(THREE + OTHERS, kind), ())
        self.is_java, self.outcome, self.writes = kind == "java", "works", 0
        self.settings = {id: re.sub(r"(?m)^server\..*\n", "", self.config(id).read_text()) for id in self.kinds}
        self.wrappers: dict[int, list[str]] = {}
        self.backup = Path(self.folder, "backup")

    def prefix(self, id: int) -> list[str]:
        return self.wrappers.get(id, [])

    def use(self, kind: str, *ids: int) -> None:
        """From their next start on, these servers are of this kind of `programs.named`."""
        self.kinds.update(dict.fromkeys(ids, kind))

    def server_lines(self, voters: Sequence[int], observers: Sequence[int] = ()) -> list[str]:
        roles = dict.fromkeys(voters, "participant") | dict.fromkeys(observers, "observer")
        return [f"server.{n}=127.0.0.1:{self.ports[n][1]}:{self.ports[n][2]}:{role}" for n, role in roles.items()]

    def configure(self, ids: Sequence[int], *extra: str, voters: Sequence[int] | None = None, observers: Sequence[int] = ()) -> None:
        """By default the servers list each other, so a single one is standalone. `{home}` is a server's directory."""
        lines = self.server_lines(ids if voters is None else voters, observers)
        for id in ids:
            self.config(id).write_text(self.settings[id] + "\n".join([*lines, *extra, ""]).format(home=self.config(id).parent))

    def deploy(self, ids: Sequence[int] = THREE, *extra: str) -> None:
        self.configure(ids, *extra)
        for id in ids:
            (self.files(id).parent / "initialize").touch()
        self.serve(*ids)
        self.add()

    def leader(self, timeout_s: float = 40) -> int:
        """Waits until all running servers serve. Returns the leader, or the standalone server."""
        found: list[int] = []

        def is_settled() -> bool:
            assert all(process.poll() is None for process in self.processes.values()), "a server has exited"
            modes = self.modes()
            found[:] = [id for id, role in modes.items() if role in ("leader", "standalone")]
            return all(modes.values()) and len(found) == 1

        wait_for(is_settled, timeout_s, pause=0.2)
        return found[0]

    def tree(self, id: int) -> str:
        client = Client(self.client(id), wait=20)
        client.sync()
        paths = [f"/app/{name}" for name in client.children("/app")] if client.exists("/app") else []
        lines = [f"{path} {node}" for path, node in zip(paths, client.describe(paths), strict=True)]
        client.end()
        return "\n".join(lines)

    def check(self) -> None:
        self.leader()
        found = {line.split()[0] for line in self.trees().splitlines()}
        expected = set(self.acknowledged)
        assert found == expected, f"lost {sorted(expected - found)[:5]}, unexpected {sorted(found - expected)[:5]}"

    def add(self, count: int = 5) -> None:
        """Creates znodes, and checks that all running servers have them."""
        client = Client(self.client(self.leader()), wait=20)
        try:
            client.create("/app")
        except ZkError as error:
            assert error.code == NODE_EXISTS, error
        self.acknowledged = self.acknowledged + [client.create(f"/app/{self.writes + n}", b"value") for n in range(count)]
        self.writes += count
        client.end()
        self.check()

    def start_in_order(self, *ids: int) -> None:
        """Starts each server when the one before it responds."""
        for id in ids:
            self.start(id)
            wait_for(lambda id=id: word(self.client(id), "srvr") or self.processes[id].poll() is not None)

    def serve(self, *ids: int) -> None:
        self.start_in_order(*ids)
        self.check()

    def stop(self, *ids: int) -> None:
        """Without ids, all stop and the leader last, so that no new epoch begins."""
        super().stop(*(ids or [id for id, _ in sorted(self.modes().items(), key=lambda item: item[1] == "leader")]))

    def restart(self, *ids: int) -> None:
        ids = ids or tuple(self.processes)
        self.stop(*ids)
        self.serve(*ids)

    def delete(self, ids: Iterable[int], *patterns: str) -> None:
        for id in ids:
            for pattern in patterns:
                remove(self.files(id), pattern)

    def save(self, id: int, *patterns: str) -> list[str]:
        """Copies files into `backup`. Returns the writes so far."""
        transfer(self.files(id), self.backup, *patterns)
        return self.acknowledged

    def put_back(self, ids: Iterable[int], *patterns: str) -> None:
        for id in ids:
            transfer(self.backup, self.files(id), *patterns)

    def tool(self, id: int, command: str) -> None:
        """Runs a command of the manual for this server."""
        program = programs.tool(self.kinds[id] if self.kinds[id].startswith("release") else "ox")
        for name, path in ("ZOO_CFG", self.config(id)), ("DATA_DIR", self.files(id).parent), ("BACKUP", self.backup):
            command = command.replace(name, shlex.quote(str(path)))
        first, *rest = shlex.split(command)
        words = [*(program if first == "oxkeeper" else [first]), *rest]
        done = subprocess.run(words, capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == 0, done.stdout + done.stderr

    def has_guard(self, id: int, reason: str) -> bool:
        if reason == "exit":
            return self.processes[id].poll() is not None
        return f'oxkeeper_guard{{reason="{reason}"}} 1' in self.page(id, "/metrics")

    def follow_manual(self, row: str, *on: int) -> None:
        """Stops all servers, runs the command in this row of the manual's table, and starts those servers first."""
        [cells] = [line.split(" | ") for line in MANUAL.read_text().splitlines() if line.startswith(f"| {row}")]
        command, others = cells[-1].split("`")[1], [id for id in self.processes if id not in on]
        self.stop()
        for id in on:
            self.tool(id, command)
        self.start_in_order(*on, *others)
        self.outcome = f"needs `{command}`"

    def end_stop(self, row: str, reason: str, *on: int) -> None:
        """Java serves by now. Oxkeeper must have stopped for this reason, and serves after the manual's command."""
        if not self.is_java:
            wait_for(lambda: any(self.has_guard(id, reason) for id in self.processes), pause=0.5)
            assert not any(self.modes().values()), self.modes()
            self.follow_manual(row, *on)
        self.check()


def transfer(source: Path, target: Path, *patterns: str, how: Callable[[Path, Path], object] = shutil.copy2) -> None:
    target.mkdir(parents=True, exist_ok=True)
    for file in [file for pattern in patterns or ["*"] for file in source.glob(pattern) if file.is_file()]:
        # A running server may have renamed a temporary file meanwhile.
        with suppress(FileNotFoundError):
            how(file, target / file.name)


Procedure = Callable[[Deployment], None]


def run(procedure: Procedure, kind: str) -> str:
    """After the procedure the servers must take a write, and still have everything after a restart."""
    with Deployment(kind) as servers:
        try:
            procedure(servers)
            servers.add(1)
            if not servers.is_java:
                servers.restart()
        except AssertionError as error:
            raise AssertionError("\n".join([f"{error} {servers.modes()}", *map(servers.tail, servers.processes)])) from error
        return servers.outcome


def rows(procedures: dict[str, Procedure], kind: str, *marks: pytest.MarkDecorator) -> list[Row]:
    return [(f"{kind}-{name}", partial(run, procedure), kind, *marks) for name, procedure in procedures.items()]

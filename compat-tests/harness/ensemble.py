"""Several servers with short timeouts, which a scenario starts, kills and compares."""

import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Self

from . import programs
from .client import Client, mode, word
from .live_files import any_contains
from .server import Server
from .site import EMPTY_SITE, Site
from .wire import NO_NODE, Address, ZkError

# Each member's program, by its name in `programs.named`.
Kinds = dict[int, str]

OX3 = {1: "ox", 2: "ox", 3: "ox"}
JAVA3 = {1: "java", 2: "java", 3: "java"}
JAVA_LEADS = {1: "ox", 2: "ox", 3: "java"}
OX_LEADS = {1: "java", 2: "java", 3: "ox"}

SETTINGS = {
    "clientPortAddress": None,
    "tickTime": 500,
    "initLimit": 20,
    "syncLimit": 6,
    "admin.enableServer": "false",
    "4lw.commands.whitelist": "*",
    "preAllocSize": 64,
}
# The timeout of a session that sends no pings while members restart. It needs a maxSessionTimeout that allows it.
IDLE_MS = 600000
# How long a check waits for a reply whose speed it does not test.
REPLY_SECONDS = 30


class Ensemble:
    """`hosts` are the addresses of all members or of each, and `extra` are lines of zoo.cfg.

    A change of `kinds` or `environment` applies from a member's next start. Leaving a `with` block calls `end`.
    """

    def __init__(
        self,
        kinds: Kinds,
        hosts: Sequence[str] | Mapping[int, Sequence[str]] = ("127.0.0.1",),
        extra: Sequence[str] = (),
        site: Site = EMPTY_SITE,
    ) -> None:
        assert not site.network, "only AsyncEnsemble can build the network of a site"
        self.kinds = dict(kinds)
        self.environment = site.environment()
        self.folder = tempfile.mkdtemp(prefix="ensemble-")
        self.members = {n: Server(programs.named(kind), Path(self.folder, str(n))) for n, kind in kinds.items()}
        self.ports = {n: member.ports for n, member in self.members.items()}
        # The members that should be running.
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

        hosts = hosts if isinstance(hosts, Mapping) else dict.fromkeys(kinds, hosts)
        lines = [f"server.{n}={'|'.join(map(member.peer_address, hosts[n]))}:participant" for n, member in self.members.items()]
        if max(map(len, hosts.values())) > 1:
            lines.append("multiAddress.enabled=true")
            # Java reads this key of zoo.cfg too late.
            self.environment["SERVER_JVMFLAGS"] = self.environment.get("SERVER_JVMFLAGS", "") + " -Dzookeeper.multiAddress.enabled=true"

        self._volumes = ExitStack()
        for n, member in self.members.items():
            site.equip(n, member, self._volumes)
            member.write_myid(n)
            member.configure({**SETTINGS, **site.settings()}, *lines, *extra)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.end()

    def client(self, n: int) -> int | Address:
        """Returns where a client finds the member."""
        return self.members[n].port

    def prefix(self, n: int) -> list[str]:
        """Returns the command under which the member runs."""
        return []

    def config(self, n: int) -> Path:
        return self.members[n].config

    def files(self, n: int) -> Path:
        return self.members[n].data / "version-2"

    def log(self, n: int) -> str:
        return self.members[n].output()

    def tail(self, n: int) -> str:
        return f"--- member {n} ({self.kinds[n]})\n{self.members[n].tail()}"

    def has_logged(self, n: int, path: str) -> bool:
        directory = self.members[n].data_log or self.members[n].data
        return any_contains(directory.glob("version-2/log.*"), path)

    def start(self, *numbers: int) -> None:
        for n in numbers or self.kinds:
            member = self.members[n]
            member.program = programs.named(self.kinds[n])
            member.prefix = self.prefix(n)
            member.environment = self.environment
            self.processes[n] = member.start()

    def start_led_by_3(self, timeout_s: float = 40) -> int:
        """Without data, the higher of the first two members leads. If all started at once, a JVM would come last."""
        self.start(3, 2)
        assert self.leader(timeout_s) == 3, self.modes()

        self.start(1)
        return self.leader(timeout_s)

    def kill(self, n: int, how: signal.Signals = signal.SIGKILL) -> None:
        del self.processes[n]
        self.members[n].kill(how)

    def end(self) -> None:
        """Kills all members, and removes their files unless ENSEMBLE_KEEP is set."""
        self.processes.clear()
        for member in self.members.values():
            member.kill()
        self._volumes.close()

        if not os.environ.get("ENSEMBLE_KEEP"):
            shutil.rmtree(self.folder, ignore_errors=True)

    def modes(self) -> dict[int, str]:
        return {n: mode(self.client(n)) for n in self.processes}

    def leader(self, timeout_s: float = 40) -> int:
        """Waits until one of the running members leads and the others follow."""
        deadline = time.monotonic() + timeout_s
        while time.monotonic() < deadline:
            modes = self.modes()
            if sorted(modes.values()) == ["follower"] * (len(modes) - 1) + ["leader"]:
                return next(n for n, role in modes.items() if role == "leader")

            for n, process in self.processes.items():
                assert process.poll() is None, f"member {n} has exited with {process.returncode}: {self.tail(n)}"
            time.sleep(0.1)
        raise AssertionError("\n".join([f"no leader: {self.modes()}", *map(self.tail, self.kinds)]))

    def tree(self, n: int) -> str:
        """Returns a line with the path, data and stat of each znode."""
        def visit(paths: list[str]) -> Iterator[str]:
            for path, (stat, data, children) in zip(paths, client.describe(paths), strict=True):
                yield f"{path} {data!r} {stat.hex()}"
                yield from visit([f"{path}/{name}" for name in children])

        client = Client(self.client(n), wait=REPLY_SECONDS)
        client.sync()
        tree = "\n".join(visit([f"/{name}" for name in client.children("/") if name != "zookeeper"]))
        client.end()
        return tree

    def trees(self) -> str:
        """Waits until all running members have the same tree, and returns it."""
        for _ in range(100):
            try:
                found = {n: self.tree(n) for n in self.processes}
            except ZkError as error:
                # A session may expire while its ephemeral znodes are being read.
                if error.code != NO_NODE:
                    raise
                found = {}

            if len(set(found.values())) == 1:
                self.check_digests()
                return next(iter(found.values()))
            time.sleep(0.1)
        raise AssertionError(f"the trees differ: {found}")

    def check_digests(self) -> None:
        """The last digest that all members have must be equal, and Oxkeeper must have counted no mismatch.

        Java counts a false mismatch if it is killed after a SNAP sync under load.
        """
        kept = {}
        for n in self.processes:
            lines = [line for line in word(self.client(n), "mntr", REPLY_SECONDS).splitlines() if "digest_mismatches" in line]
            assert lines == ["zk_digest_mismatches_count\t0"] or self.kinds[n] != "ox", f"member {n}: {lines}"
            kept[n] = dict(re.findall(r"^([0-9a-f]+): (-?\d+)$", word(self.client(n), "hash", REPLY_SECONDS), re.MULTILINE))

        common = set.intersection(*(set(digests) for digests in kept.values()))
        last = max(common, key=lambda zxid: int(zxid, 16), default=None)
        assert len({digests.get(last) for digests in kept.values()}) == 1, f"digests at {last}: {kept}"

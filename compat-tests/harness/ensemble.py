"""The launcher: a standalone server or an ensemble, in which each member runs any `Program`."""

import asyncio
import os
import re
import signal
import subprocess
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import closing
from pathlib import Path
from time import monotonic
from typing import Self, TypeVar

from lib.free_ports import free_ports

from .connection import Address, Connection, Op, four_letter_word
from .network import Network
from .programs import Program, installed

T = TypeVar("T")

SETTINGS = {
    "tickTime": 2000,
    "initLimit": 10,
    "syncLimit": 5,
    "maxClientCnxns": 0,
    "4lw.commands.whitelist": "*",
    "admin.enableServer": "false",
}
SYNC_LIMIT_S = 10
WAIT_S = 120


async def until(what: str, probe: Callable[[], Awaitable[T | None]], timeout_s: float = WAIT_S) -> T:
    """Returns the first true result of `probe`."""
    deadline = monotonic() + timeout_s
    while not (result := await probe()):
        if monotonic() > deadline:
            raise TimeoutError(f"waited {timeout_s:g} s for {what}")
        await asyncio.sleep(0.2)
    return result


class Member:
    """`program` may be replaced between a stop and a start."""

    def __init__(self, number: int, program: Program, directory: Path, host: str) -> None:
        client, quorum, election = free_ports(3)
        self.program = program
        self.address: Address = (host, client)
        self.peer_address = f"{host}:{quorum}:{election}"
        self.data = directory / "data" / str(number)
        self.config = directory / f"{number}.cfg"
        self.log = directory / f"{number}.log"
        self.disk_control = directory / "data" / f"{number}-disk-delay"
        self.prefix: list[str] = []
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        command = [*self.prefix, *self.program.command, str(self.config)]
        environment = {**os.environ, "JVMFLAGS": " ".join(self.program.jvm_flags)}
        with self.log.open("a") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment)

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def send(self, number: signal.Signals) -> None:
        if self.process:
            self.process.send_signal(number)

    async def stop(self, how: signal.Signals = signal.SIGKILL) -> None:
        self.send(how)
        if self.process:
            await asyncio.to_thread(self.process.wait, WAIT_S)

    async def mode(self) -> str:
        """Returns the role that `srvr` shows, which is empty if the member does not serve."""
        found = re.search(r"^Mode: (.+)", await four_letter_word(self.address, "srvr"), re.MULTILINE)
        return found[1] if found else ""

    async def answers(self) -> bool:
        if not self.is_running:
            raise ChildProcessError(f"a member has exited; {self.log} ends with:\n{self.log.read_text()[-2000:]}")
        return bool(await four_letter_word(self.address, "ruok"))

    async def serves(self) -> bool:
        """Whether it opens a session, which its mode does not prove."""
        try:
            async with asyncio.timeout(5):
                with closing(await Connection.open(self.address)) as connection:
                    await connection.call(Op.CLOSE_SESSION)
        except OSError:
            return False
        return True


class Ensemble:
    """Inside `async with`, all members have served, and the voter with the highest number leads at first.

    Without a `network`, the members run on loopback. `slow_disks` prepares them for `faults.slow_disk`. Only these two need root.
    """

    def __init__(
        self,
        directory: Path,
        programs: Mapping[int, Program],
        *,
        observers: Collection[int] = (),
        settings: Mapping[str, object] | None = None,
        network: Network | None = None,
        slow_disks: bool = False,
    ) -> None:
        self.members = {n: Member(n, program, directory, network.host(n) if network else "127.0.0.1") for n, program in programs.items()}
        self.voters = [n for n in programs if n not in observers]
        servers = {f"server.{n}": member.peer_address + (":observer" if n in observers else "") for n, member in self.members.items()}

        for n, member in self.members.items():
            lines = {**SETTINGS, "dataDir": member.data, "clientPortAddress": member.address[0], "clientPort": member.address[1]}
            if len(servers) > 1:
                lines.update(servers, peerType="observer" if n in observers else "participant")
            lines.update(settings or {})

            member.data.mkdir(parents=True)
            (member.data / "myid").write_text(f"{n}\n")
            member.config.write_text("".join(f"{key}={value}\n" for key, value in lines.items()))

            if network:
                member.prefix += network.prefix(n)
            if slow_disks:
                member.prefix += [*installed("slow_disk"), str(member.disk_control)]

    async def __aenter__(self) -> Self:
        try:
            await self._start()
        except BaseException:
            await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        for member in self.members.values():
            member.send(signal.SIGKILL)
        for member in self.members.values():
            await member.stop()

    async def _start(self) -> None:
        first = max(self.voters)
        for group in ([first], self.members.keys() - {first}):
            for n in group:
                self.members[n].start()
            for n in group:
                await until(f"member {n} to start", self.members[n].answers)

        # Among equal histories, the highest number wins the next election.
        for _ in range(5):
            leader = await self.settle()
            if leader == first:
                return
            await self.members[leader].stop()
            self.members[leader].start()
        raise TimeoutError(f"member {first} does not become the leader")

    def connect_string(self, *members: int) -> str:
        return ",".join("{}:{}".format(*self.members[n].address) for n in members or self.members)

    async def leader(self) -> int | None:
        """Returns the first voter to say that it leads, so a frozen follower causes no delay."""
        async def ask(n: int) -> int | None:
            return n if await self.members[n].mode() in ("leader", "standalone") else None

        for answer in asyncio.as_completed([ask(n) for n in self.voters]):
            if leader := await answer:
                return leader
        return None

    async def settle(self) -> int:
        """Waits until every member serves. Returns the leader."""
        for n, member in self.members.items():
            await until(f"member {n} to join", member.mode)
            await until(f"member {n} to serve", member.serves)
        return await until("a leader", self.leader)

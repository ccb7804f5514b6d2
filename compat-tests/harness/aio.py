"""The launcher for tests on asyncio, whose loop must keep running while they wait for a server."""

import asyncio
import os
import signal
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from time import monotonic
from typing import Self

from .connection import Connection, four_letter_word
from .network import Network
from .programs import Program, installed
from .server import SETTINGS, Server, enlist
from .site import EMPTY_SITE, Site
from .topology import Topology
from .wire import Op, read_mode

SYNC_LIMIT_S = 10
WAIT_S = 120


async def until[T](what: str, probe: Callable[[], Awaitable[T | None]], timeout_s: float = WAIT_S) -> T:
    """Returns the first true result of `probe`."""
    deadline = monotonic() + timeout_s
    while not (result := await probe()):
        if monotonic() > deadline:
            raise TimeoutError(f"waited {timeout_s:g} s for {what}")
        await asyncio.sleep(0.2)
    return result


class Member(Server):
    """The data of all members is below one directory, on which a test can mount a file system."""

    def __init__(self, number: int, program: Program, directory: Path, host: str) -> None:
        super().__init__(program, directory, host)
        self.environment = {"JVMFLAGS": ""}
        self.data = directory / "data" / str(number)
        self.config = directory / f"{number}.cfg"
        self.log = directory / f"{number}.log"
        self.disk_control = directory / "data" / f"{number}-disk-delay"
        self.is_in_container = False

    def send(self, number: signal.Signals) -> None:
        """The process that has started a container passes no signal on."""
        if self.is_in_container and self.is_running:
            for child in Path(f"/proc/{self.pid}/task/{self.pid}/children").read_text().split():
                with suppress(ProcessLookupError):
                    os.kill(int(child), number)
                return
        super().send(number)

    async def stop(self, how: signal.Signals = signal.SIGKILL) -> None:
        self.send(how)
        if self.process:
            await asyncio.to_thread(self.process.wait, WAIT_S)

    async def mode(self) -> str:
        """Returns the role that `srvr` shows, which is empty if the member does not serve."""
        return read_mode(await four_letter_word(self.address, "srvr"))

    async def answers(self) -> bool:
        if not self.is_running:
            raise ChildProcessError(f"a member has exited; {self.log} ends with:\n{self.tail()}")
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


class AsyncEnsemble:
    """Inside `async with`, all members have served, and the voter with the highest number leads at first.

    Without a `network`, the members run on loopback. `slow_disks` prepares them for `faults.slow_disk`, and `hanging_directories`
    also for `faults.hung_directory`. Only these and a site's disks need root.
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
        hanging_directories: bool = False,
        site: Site = EMPTY_SITE,
    ) -> None:
        assert network or not site.network, "the network of a site is built on a Network"
        self.topology = topology = Topology(site.network, network, programs, directory) if network else None
        self.members = {n: Member(n, program, directory, topology.address(n) if topology else "127.0.0.1") for n, program in programs.items()}
        self.voters = [n for n in programs if n not in observers]

        self._volumes = ExitStack()
        for n, member in self.members.items():
            site.equip(n, member, self._volumes)

        servers = enlist(self.members)
        for n, member in self.members.items():
            role = ":observer" if n in observers else ""
            # The commands could not guess the client ports.
            client_port = f";{member.port}" if site.network else ""
            servers[f"server.{n}"] = member.peer_address(topology.listed(n) if topology else "") + role + client_port

        for n, member in self.members.items():
            lines = dict(SETTINGS)
            if len(servers) > 1:
                lines.update(servers, peerType="observer" if n in observers else "participant")
            member.configure({**lines, **site.settings(), **(settings or {})})
            member.environment = {**member.environment, **site.environment()}

            if topology:
                member.prefix += topology.server_prefix(n)
                member.is_in_container = topology.has_containers
            if slow_disks or hanging_directories:
                member.prefix += [*installed("slow_disk"), *(["--directories"] if hanging_directories else []), str(member.disk_control)]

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
        self._volumes.close()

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

    async def settle(self, *members: int) -> int:
        """Waits until these members serve, by default all. Returns the leader."""
        for n in members or self.members:
            await until(f"member {n} to join", self.members[n].mode)
            await until(f"member {n} to serve", self.members[n].serves)
        return await until("a leader", self.leader)

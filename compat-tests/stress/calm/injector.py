"""Carries out one trouble of a plan, with the fault kit and with clients that cause load."""

import asyncio
import signal
from contextlib import AsyncExitStack, suppress
from random import Random
from time import monotonic

from harness import faults
from harness.aio import Ensemble, until
from harness.connection import Connection
from harness.network import Network

from .actor import Actor
from .outcome import Injection
from .plan import Client, Trouble

NARROW_BYTES_PER_S = 125_000
# The share of a narrow link that remains after TCP's headers and the other clients' writes.
PAYLOAD_SHARE = 0.93
BULK_BYTES = 20_000
# One value. Encoding a child list of this size for each reader would starve a Java member of CPU time.
LARGE_BYTES = 900_000
# A load that has not finished this long after its trouble is abandoned.
DRAIN_S = 20


async def sleep_until(at: float) -> None:
    await asyncio.sleep(at - monotonic())


class Injector:
    def __init__(self, ensemble: Ensemble, network: Network, trouble: Trouble) -> None:
        self.ensemble = ensemble
        self.network = network
        self.trouble = trouble
        self.actors: list[Actor] = []
        self.injections: list[Injection] = []
        self.path = f"/{trouble.kind}-{trouble.at_s}"

    async def prepare(self, admin: Connection) -> None:
        trouble = self.trouble
        count = {"behind": 1, "backlog": 1, "burst": 1, "slow-readers": round(trouble.amount)}.get(trouble.kind, 0)
        if count:
            await admin.create(self.path, bytes(LARGE_BYTES if trouble.kind == "slow-readers" else 0))

        member = trouble.members[0] if trouble.members and trouble.kind != "behind" else max(self.ensemble.voters)
        self.actors = [Actor(self.ensemble, Client(member, "java", "idle", 40), f"{self.path[1:]}-{n}") for n in range(count)]

    async def run(self, began: float) -> None:
        trouble = self.trouble
        for turn in range(trouble.times):
            await sleep_until(began + trouble.at_s + turn * trouble.every_s)
            leader = None
            with suppress(TimeoutError):
                async with asyncio.timeout(0.5 if trouble.members else 5):
                    leader = await until("a leader", self.ensemble.leader)
            members = list(trouble.members or [leader or max(self.ensemble.voters)])

            at = monotonic()
            async with AsyncExitStack() as stack:
                await self._break(stack, members)
                load = asyncio.create_task(self._load(at + trouble.seconds))
                await sleep_until(at + trouble.seconds)
            self.injections.append(Injection(trouble.kind, members, leader, at - began, monotonic() - at, trouble.amount))

            with suppress(TimeoutError):
                await asyncio.wait_for(load, DRAIN_S)

    async def _break(self, stack: AsyncExitStack, numbers: list[int]) -> None:
        network, kind, amount = self.network, self.trouble.kind, self.trouble.amount
        members = [self.ensemble.members[n] for n in numbers]

        match kind:
            case "pause":
                for member in members:
                    stack.enter_context(faults.paused(member))
            case "kill" | "stop":
                how = signal.SIGKILL if kind == "kill" else signal.SIGTERM
                await asyncio.gather(*(stack.enter_async_context(faults.stopped(member, how)) for member in members))
            case "slow-disk" | "hung-disk":
                for member in members:
                    stack.enter_context(faults.slow_disk(member, amount or faults.HUNG_S))
            case "stall":
                stack.enter_context(faults.stalled(network, network.links_of(numbers)))
            case "cut":
                stack.enter_context(faults.cut(network, network.links_of(numbers)))
            case "mute":
                stack.enter_context(faults.cut(network, network.links_from(numbers)))
            case "lag":
                stack.enter_context(faults.delayed(network, network.links_of(numbers), amount))
            case "behind":
                for n in numbers:
                    stack.enter_context(faults.narrowed(network, network.links_to([n]), NARROW_BYTES_PER_S))
            case "backlog":
                for n in self.ensemble.members:
                    stack.enter_context(faults.narrowed(network, network.links_from([n]), NARROW_BYTES_PER_S))

    async def _load(self, end: float) -> None:
        amount = self.trouble.amount
        write_s = BULK_BYTES / (NARROW_BYTES_PER_S * PAYLOAD_SHARE)

        match self.trouble.kind:
            case "behind":
                await self._keep_behind(write_s, end)
            case "backlog":
                depth = max(1, round(amount / write_s / (len(self.ensemble.members) - 1)))
                await asyncio.gather(*(self._write_until(end) for _ in range(depth)))
            case "burst":
                await asyncio.gather(*(self._write(100) for _ in range(round(amount))))
            case "slow-readers":
                await asyncio.gather(*map(self._read_slowly, self.actors))

    async def _write(self, size: int) -> None:
        """Overload may slow its cause, so the wait of this client is no harm."""
        actor = self.actors[0]
        await actor.finish(lambda: actor.session.set(self.path, bytes(size)), is_timed=False)

    async def _write_until(self, end: float) -> None:
        while monotonic() < end:
            await self._write(BULK_BYTES)

    async def _keep_behind(self, write_s: float, end: float) -> None:
        """Writes at the speed of the link, with a head start."""
        due = monotonic() - self.trouble.amount
        async with asyncio.TaskGroup() as writes:
            while (due := due + write_s) < end:
                await sleep_until(due)
                writes.create_task(self._write(BULK_BYTES))

    async def _read_slowly(self, actor: Actor) -> None:
        # Replies that all end at the same moment would delay the test's timers.
        seconds = self.trouble.seconds * Random(actor.name).uniform(0.8, 1)

        async def read() -> None:
            connection = await actor.session.connected()
            connection.read_bytes_per_s = LARGE_BYTES / seconds
            await connection.get(self.path)

        await actor.finish(read)

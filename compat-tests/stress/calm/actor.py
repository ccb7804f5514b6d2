"""A client of a plan: it holds a lock, does its work, and reports what it has suffered."""

import asyncio
import itertools
from collections.abc import Awaitable, Callable, Iterable, Iterator
from functools import partial
from random import Random
from time import monotonic

from harness.aio import AsyncEnsemble
from harness.session import LIBRARIES, Session
from harness.site import Site
from harness.wire import EPHEMERAL, NODE_EXISTS, ZkError

from .outcome import Harm
from .plan import Client

INTERVAL_S, BUSY_INTERVAL_S = 0.5, 0.02
WRITER_INTERVAL_S, WRITER_TIMEOUT_S = 2.0, 30
WRITER_LIBRARIES = ("java", "c", "kazoo", "go")
# Shorter waits are not recorded.
WAIT_MIN_S = 0.2


class Actor:
    def __init__(self, ensemble: AsyncEnsemble, client: Client, name: str = "", interval_s: float = INTERVAL_S) -> None:
        self.client = client
        self.name = name or client.name
        # The time at which each write was acknowledged, by its znode.
        self.written: dict[str, float] = {}
        # When it crashed or froze.
        self.died_at: float | None = None

        self._interval_s = BUSY_INTERVAL_S if client.activity == "busy" else interval_s
        self._random = Random(self.name)
        self._members = {member.address: n for n, member in ensemble.members.items()}
        self._waits: list[tuple[float, float]] = []
        self._errors: list[tuple[float, str]] = []

        others = [] if client.pinned else [n for n in ensemble.members if n != client.member]
        self._random.shuffle(others)
        addresses = [ensemble.members[n].address for n in (client.member, *others)]
        self.session = Session(addresses, client.timeout_s, LIBRARIES[client.library], self.name)

    async def lock(self) -> None:
        await self.session.create(f"/locks/{self.name}", flags=EPHEMERAL)

    def begin(self) -> None:
        """Sets the phase of the pings, so that it does not depend on how long the preparation took."""
        connection = self.session.connections[0]
        if connection.closed.done() or self._members[connection.address] != self.client.member:
            raise ConnectionError(f"{self.name} has left its member before the plan began")
        connection.ping()

    async def work(self) -> None:
        await asyncio.sleep(self._random.uniform(0, self._interval_s))
        if self.client.activity == "dead":
            await self.session.get("/")
            self.session.close()
            self.died_at = monotonic()
        elif self.client.activity != "idle":
            for count in itertools.count():
                await self.finish(partial(self._step, count))
                await asyncio.sleep(self._interval_s)

    async def freeze(self, requests: Iterable[tuple[int, bytes]]) -> None:
        await self.session.freeze(requests)
        self.died_at = monotonic()

    async def _step(self, count: int) -> None:
        if self.client.activity == "read":
            await self.session.get("/")
        else:
            name = f"{self.name}-{count}"
            await self.session.create(f"/writes/{name}")
            self.written[name] = monotonic()

    async def finish(self, request: Callable[[], Awaitable[object]], is_timed: bool = True) -> None:
        """Repeats a request until it succeeds."""
        began = monotonic()
        try:
            for attempt in itertools.count():
                try:
                    await request()
                    return
                except ConnectionError:
                    continue
                except ZkError as error:
                    if attempt and error.code == NODE_EXISTS:
                        return
                    self._errors.append((monotonic(), str(error)))
                    await asyncio.sleep(INTERVAL_S)
        finally:
            if is_timed and monotonic() - began > WAIT_MIN_S:
                self._waits.append((began, monotonic() - began))

    def harms(self, began: float, lock_freed_at: float | None) -> Iterator[Harm]:
        now, connections = monotonic(), self.session.connections
        first = connections[0]

        def harm(kind: str, at: float, seconds: float = 0, detail: str = "") -> Harm:
            used = next((each for each in reversed(connections) if each.opened_at <= at), first)
            return Harm(kind, self.name, round(at - began, 2), round(seconds, 2), self._members[used.address], used.state.timeout_s, detail)

        if self.died_at:
            yield harm("dead-lock", self.died_at, (lock_freed_at or now) - self.died_at, "" if lock_freed_at else "still held")
            return

        if lock_freed_at:
            for owner in connections:
                if owner.state is first.state and owner.closed_at > lock_freed_at:
                    since = max(lock_freed_at, owner.opened_at)
                    yield harm("shared-lock", since, min(now, owner.closed_at) - since)

        if lock_freed_at and (self.session.library.resumes or first.closed_at > lock_freed_at):
            yield harm("expired", lock_freed_at)
        else:
            yield from (harm("expired", at) for at in self.session.expired_at)

        yield from (harm("closed", each.closed_at, detail=each.closed.result()) for each in connections if each.closed.done())
        yield from (harm("failed", at, detail=error) for at, error in self._errors)
        yield from (harm("wait", at, seconds) for at, seconds in self._waits)


def writers(ensemble: AsyncEnsemble, site: Site, interval_s: float = WRITER_INTERVAL_S) -> list[Actor]:
    """Connects the writers of a site."""
    return [
        Actor(ensemble, Client(member, library, "write", WRITER_TIMEOUT_S), f"writer{n}-{library}@{member}", interval_s)
        for member in ensemble.members
        for n, library in zip(range(site.writers), itertools.cycle(WRITER_LIBRARIES))
    ]

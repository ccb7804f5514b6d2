"""The clients that feel an event: a writer, a reader and an idle session, which stay with one member."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from time import monotonic

from harness.session import Session
from harness.wire import SESSION_EXPIRED, Address, Op, ZkError

PATH = "/site"
TIMEOUT_S = 6
READ_PAUSE_S = 0.02
# A member can be away for a minute, and still miss fewer transactions than a leader keeps in memory.
WRITE_PAUSE_S = 0.25


class Clients:
    def __init__(self, address: Address) -> None:
        self._sessions = [Session([address], TIMEOUT_S, seed=role) for role in ("writer", "reader", "idle")]
        self._began = monotonic()
        self.longest_wait_s = 0.0

        writer, reader, _ = self._sessions
        self._tasks = [
            asyncio.create_task(self._repeat(lambda: writer.set(PATH, bytes(100)), WRITE_PAUSE_S)),
            asyncio.create_task(self._repeat(lambda: reader.get(PATH), READ_PAUSE_S)),
        ]

    def begin(self) -> None:
        """Forgets the harm so far."""
        self._began = monotonic()
        self.longest_wait_s = 0.0

    @property
    def closed(self) -> int:
        return sum(each.closed.done() and each.closed_at >= self._began for session in self._sessions for each in session.connections)

    @property
    def expired(self) -> int:
        return sum(at >= self._began for session in self._sessions for at in session.expired_at)

    async def served(self) -> None:
        """Waits until each session has got a new reply, and so all earlier ones."""
        await asyncio.gather(*(succeed(session.sync) for session in self._sessions))
        for task in self._tasks:
            if task.done():
                task.result()

    async def aclose(self) -> None:
        """Closes the sessions, so that they do not expire during the next event."""
        for task in self._tasks:
            task.cancel()

        for session in self._sessions:
            with suppress(OSError, ZkError):
                async with asyncio.timeout(1):
                    await session.call(Op.CLOSE_SESSION)
            session.close()

    async def _repeat(self, request: Callable[[], Awaitable[object]], pause_s: float) -> None:
        while True:
            sent = monotonic()
            await succeed(request)
            self.longest_wait_s = max(self.longest_wait_s, monotonic() - max(sent, self._began))
            await asyncio.sleep(pause_s)


async def succeed(request: Callable[[], Awaitable[object]]) -> None:
    """Sends the request again after the loss of a connection or a session."""
    while True:
        try:
            await request()
            return
        except ConnectionError:
            continue
        except ZkError as error:
            if error.code != SESSION_EXPIRED:
                raise

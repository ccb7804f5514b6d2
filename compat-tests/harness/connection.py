"""The raw client on asyncio: one connection. It has no timers; `session` adds them."""

import asyncio
import socket
import struct
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Iterable
from contextlib import closing
from dataclasses import dataclass
from time import monotonic

from . import wire
from .wire import EVENT_XID, PING_XID, SESSION_EXPIRED, Address, Op, ZkError, text

READ_BYTES = 32768


class Requests(ABC):
    """The operations of a connection and of a session. Concurrent calls are pipelined."""

    @abstractmethod
    async def call(self, op: int, body: bytes = b"") -> bytes:
        """Returns the body of the reply. Raises `ZkError` or `ConnectionError`."""

    async def create(self, path: str, data: bytes = b"", flags: int = 0) -> str:
        return wire.read_text(await self.call(Op.CREATE, wire.create(path, data, flags))).decode()

    async def get(self, path: str, watch: bool = False) -> bytes:
        return wire.read_text(await self.call(Op.GET_DATA, text(path) + bytes([watch])))

    async def set(self, path: str, data: bytes) -> None:
        await self.call(Op.SET_DATA, wire.set_data(path, data))

    async def sync(self) -> None:
        await self.call(Op.SYNC, text("/"))

    async def children(self, path: str) -> list[str]:
        return wire.read_names(await self.call(Op.GET_CHILDREN, text(path) + b"\0"))


@dataclass
class SessionState:
    """What a client carries to its next connection. The handshake replaces the requested timeout with the granted one."""

    timeout_s: float = 30
    id: int = 0
    password: bytes = wire.NO_PASSWORD
    zxid: int = 0


class Connection(asyncio.BufferedProtocol, Requests):
    """Replies must come in the order of their requests, except that the reply to a ping may overtake."""

    _transport: asyncio.Transport

    def __init__(self, address: Address, state: SessionState) -> None:
        self._loop = asyncio.get_running_loop()
        self._chunk = memoryview(bytearray(READ_BYTES))
        self._input = bytearray()
        self._xid = 0
        self._handshake: asyncio.Future[bytes] = self._loop.create_future()
        self._pending = deque([(0, self._handshake)])

        self.address = address
        self.state = state
        # A limit makes this a slow reader.
        self.read_bytes_per_s = 0.0
        # The type and path of each watch event.
        self.events: list[tuple[int, str]] = []
        # Its result is the reason.
        self.closed: asyncio.Future[str] = self._loop.create_future()
        self.closed_at = float("inf")
        self.opened_at = self.received_at = self.requested_at = self.pinged_at = monotonic()

    @staticmethod
    async def open(address: Address, state: SessionState | None = None) -> Connection:
        """Opens or resumes a session. Raises `OSError`, or `ZkError` if the session has expired."""
        _, connection = await asyncio.get_running_loop().create_connection(lambda: Connection(address, state or SessionState()), *address)
        try:
            await connection._shake_hands()
        except BaseException:
            connection.close()
            raise
        return connection

    async def _shake_hands(self) -> None:
        state = self.state
        self._transport.write(wire.hello(round(state.timeout_s * 1000), state.id, state.password, state.zxid))

        grant = wire.read_grant(await self._handshake)
        if grant.timeout_ms <= 0:
            raise ZkError(SESSION_EXPIRED)

        state.timeout_s = grant.timeout_ms / 1000
        state.id = grant.session
        state.password = grant.password
        self.opened_at = monotonic()

    @property
    def is_waiting(self) -> bool:
        return bool(self._pending)

    async def call(self, op: int, body: bytes = b"") -> bytes:
        if self.closed.done():
            raise ConnectionError(self.closed.result())

        self._xid += 1
        future: asyncio.Future[bytes] = self._loop.create_future()
        self._pending.append((self._xid, future))
        self._transport.write(wire.request(self._xid, op, body))
        self.requested_at = monotonic()

        reply = wire.read_reply(await future)
        if reply.error:
            raise ZkError(reply.error)
        return reply.body

    def ping(self) -> None:
        self._transport.write(wire.PING)
        self.pinged_at = monotonic()

    def set_receive_buffer(self, size: int) -> None:
        self._transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, size)

    def freeze(self, requests: Iterable[tuple[int, bytes]]) -> None:
        """Sends these operations and bodies, and never reads again. The socket stays open, as that of a stopped process does."""
        self._transport.pause_reading()
        self._transport.write(b"".join(wire.request(xid, *request) for xid, request in enumerate(requests, self._xid + 1)))

    def close(self, reason: str = "closed by the test") -> None:
        """Closes the socket. The session stays until it expires."""
        if self.closed.done():
            return

        self.closed.set_result(reason)
        self.closed_at = monotonic()
        self._transport.abort()
        for _, future in self._pending:
            if not future.done():
                future.set_exception(ConnectionError(reason))

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport

    def connection_lost(self, exc: Exception | None) -> None:
        self.close("closed by the server")

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._chunk

    def buffer_updated(self, nbytes: int) -> None:
        self._input += self._chunk[:nbytes]
        while len(self._input) >= (end := 4 + int.from_bytes(self._input[:4])):
            self._receive(bytes(self._input[4:end]))
            del self._input[:end]

        if self.read_bytes_per_s:
            self._transport.pause_reading()
            self._loop.call_later(nbytes / self.read_bytes_per_s, self._transport.resume_reading)

    def _receive(self, frame: bytes) -> None:
        self.received_at = monotonic()
        xid, zxid = struct.unpack_from(">iq", frame) if self._handshake.done() else (0, 0)

        if xid == EVENT_XID:
            self.events.append(wire.read_event(wire.read_reply(frame).body))
        elif self._pending and xid == self._pending[0][0]:
            self.state.zxid = max(self.state.zxid, zxid)
            _, future = self._pending.popleft()
            if not future.done():
                future.set_result(frame)
        elif xid != PING_XID:
            self.close(f"reply {xid} is out of order")


async def four_letter_word(address: Address, word: str, timeout_s: float = 2) -> str:
    """Returns the answer, which is empty if the server gives none."""
    try:
        async with asyncio.timeout(timeout_s):
            reader, writer = await asyncio.open_connection(*address)
            with closing(writer):
                writer.write(word.encode())
                return (await reader.read()).decode(errors="replace")
    except OSError:
        return ""

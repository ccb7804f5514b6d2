"""The raw client: one blocking connection, which never pings, reconnects or retries by itself."""

import socket
from collections.abc import Sequence
from typing import Self

from . import wire
from .wire import NO_NODE, NODE_EXISTS, OPEN_ACL, Address, Op, Reply, ZkError, text

__all__ = ["NODE_EXISTS", "NO_NODE", "OPEN_ACL", "Client", "ZkError", "mode", "opens_session", "text", "word"]

READ_BYTES = 65536
# One of loopback's segments of 64 KB never fits into a small window.
SMALL_SEGMENT_BYTES = 1400


def address(at: int | Address) -> Address:
    return at if isinstance(at, tuple) else ("127.0.0.1", at)


class Client:
    """Connects to an address or a loopback port, and opens or resumes a session. `seen` is the last zxid of that session.

    Each call waits for `wait` seconds at most. Without `handshake`, the test sends the first bytes itself.
    """

    def __init__(
        self,
        at: int | Address,
        timeout_ms: int = 10000,
        session: int = 0,
        password: bytes = wire.NO_PASSWORD,
        wait: float = 5,
        seen: int = 0,
        *,
        read_only: bool = False,
        handshake: bool = True,
        receive_buffer: int = 0,
    ) -> None:
        self.xid = 0
        # Of the last reply.
        self.zxid = seen
        # The type and path of each watch event.
        self.events: list[tuple[int, str]] = []

        self.socket = socket.socket()
        self.socket.settimeout(wait)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if receive_buffer:
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, SMALL_SEGMENT_BYTES)

        try:
            self.socket.connect(address(at))
            if handshake and self.shake_hands(wire.hello(timeout_ms, session, password, seen, read_only)).timeout_ms <= 0:
                raise ZkError(wire.SESSION_EXPIRED)
        except BaseException:
            self.drop()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.drop()

    def shake_hands(self, hello: bytes) -> wire.Grant:
        self.socket.sendall(hello)
        grant = wire.read_grant(self.frame())
        self.timeout_ms, self.session, self.password, self.read_only = grant
        return grant

    def exactly(self, count: int) -> bytes:
        parts = []
        while count:
            part = self.socket.recv(min(count, READ_BYTES))
            if not part:
                raise ConnectionError("closed")
            parts.append(part)
            count -= len(part)
        return b"".join(parts)

    def frame(self) -> bytes:
        return self.exactly(int.from_bytes(self.exactly(4)))

    def send(self, op: int, body: bytes = b"", xid: int | None = None) -> int:
        """Returns the xid, and does not wait for the reply."""
        if xid is None:
            self.xid += 1
            xid = self.xid

        self.socket.sendall(wire.request(xid, op, body))
        return xid

    def next_reply(self) -> Reply:
        while (reply := wire.read_reply(self.frame())).xid == wire.EVENT_XID:
            self.events.append(wire.read_event(reply.body))

        self.zxid = reply.zxid
        return reply

    def reply(self, xid: int) -> bytes:
        """Skips other replies. Returns the body of this one, or raises `ZkError`."""
        while (reply := self.next_reply()).xid != xid:
            pass

        if reply.error:
            raise ZkError(reply.error)
        return reply.body

    def call(self, op: int, body: bytes = b"", xid: int | None = None) -> bytes:
        return self.reply(self.send(op, body, xid))

    def attempt(self, op: int, body: bytes = b"") -> tuple[int, bytes]:
        """Returns the error code and the body. No other reply may come first."""
        xid = self.send(op, body)
        reply = self.next_reply()
        assert reply.xid == xid, f"reply {reply.xid} came instead of {xid}"
        return reply.error, reply.body

    def create(self, path: str, data: bytes = b"", flags: int = 0) -> str:
        return wire.read_text(self.call(Op.CREATE, wire.create(path, data, flags))).decode()

    def get(self, path: str) -> bytes:
        return wire.read_text(self.call(Op.GET_DATA, text(path) + b"\0"))

    def set(self, path: str, data: bytes) -> None:
        self.call(Op.SET_DATA, wire.set_data(path, data))

    def delete(self, path: str) -> None:
        self.call(Op.DELETE, text(path) + wire.integer(-1))

    def children(self, path: str) -> list[str]:
        return wire.read_names(self.call(Op.GET_CHILDREN, text(path) + b"\0"))

    def exists(self, path: str) -> bytes | None:
        """Returns the stat."""
        try:
            return self.call(Op.EXISTS, text(path) + b"\0")
        except ZkError as error:
            if error.code == NO_NODE:
                return None
            raise

    def describe(self, paths: Sequence[str], batch: int = 50) -> list[tuple[bytes, bytes, list[str]]]:
        """Returns the stat, data and children of each znode. The requests of a batch are pipelined."""
        replies = []
        for start in range(0, len(paths), batch):
            reads = [(op, text(path) + b"\0") for path in paths[start:start + batch] for op in (Op.EXISTS, Op.GET_DATA, Op.GET_CHILDREN)]
            requests = {xid: wire.request(xid, *read) for xid, read in enumerate(reads, self.xid + 1)}
            self.xid += len(requests)

            self.socket.sendall(b"".join(requests.values()))
            replies += [self.reply(xid) for xid in requests]
        return list(zip(replies[::3], map(wire.read_text, replies[1::3]), map(wire.read_names, replies[2::3]), strict=True))

    def sync(self, path: str = "/") -> None:
        self.call(Op.SYNC, text(path))

    def ping(self) -> None:
        self.call(Op.PING, b"", wire.PING_XID)

    def end(self) -> None:
        """Closes the session."""
        self.call(Op.CLOSE_SESSION, b"")
        self.drop()

    def drop(self) -> None:
        """Closes the socket. The session stays until it expires."""
        self.socket.close()


def opens_session(at: int | Address, wait: float = 5) -> bool:
    """Whether the server serves clients, which its mode does not prove. The session is closed again."""
    try:
        with Client(at, 4000, wait=wait) as client:
            client.attempt(Op.CLOSE_SESSION)
    except (OSError, ZkError):
        return False
    return True


def word(at: int | Address, command: str, wait: float = 2) -> str:
    """Returns the answer to a four-letter word, which is empty if the server gives none."""
    try:
        with socket.create_connection(address(at), timeout=wait) as connection, connection.makefile("rb") as answer:
            connection.sendall(command.encode())
            return answer.read().decode(errors="replace")
    except OSError:
        return ""


def mode(at: int | Address) -> str:
    return wire.read_mode(word(at, "srvr"))

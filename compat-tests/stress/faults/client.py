"""A session that writes down everything it did: what it asked, when, and what it was told."""

import contextlib
import struct
import time

from harness import wire
from harness.client import Client, ZkError, text
from watches import CHILD, DATA, EXIST, PERSISTENT, Watches

OK, REFUSED, UNKNOWN = "ok", "refused", "unknown"
CREATE2, DELETE, GET, SET, SYNC, MULTI = 15, 2, 4, 5, 9, 14
CREATE, EXISTS, CHILDREN2, CHECK, ADD_WATCH, SET_WATCHES2, CLOSE, SET_WATCHES_XID = 1, 3, 12, 13, 106, 105, -11, -8
NO_NODE, BAD_VERSION, NODE_EXISTS = -101, -103, -110
# What says nothing about the outcome: the server gave up on the request.
LOST = (-112, -118)


class Gone(Exception):
    """The connection ended; what was under way may have happened."""


class Record:
    """One operation. `value` is what a set wrote or a read returned, and `version` is what a get returned."""
    __slots__ = ("session", "kind", "path", "value", "invoked", "returned", "outcome", "error", "version", "server")

    def __init__(self, session, kind, path, value, server):
        self.session, self.kind, self.path, self.value, self.server = session, kind, path, value, server
        self.invoked, self.returned, self.outcome, self.error = time.monotonic(), None, UNKNOWN, 0
        self.version = None


class Session:
    """Goes from member to member with its id, its password and the last zxid it saw."""

    def __init__(self, members, pick, history, frames, wait, timeout_ms=6000):
        self.members, self.pick, self.history, self.wait, self.timeout_ms = members, pick, history, wait, timeout_ms
        self.frames = frames
        self.client, self.server, self.sessions = None, None, 0
        self.forget()

    def forget(self):
        self.id, self.password, self.last_zxid = 0, b"\0" * 16, 0
        self.xid = 0
        self.watches = Watches()

    def connect(self):
        self.drop()
        self.server = self.pick(self.members)
        try:
            self.client = Client(self.members[self.server], self.timeout_ms, self.id, self.password, self.wait, self.last_zxid)
        except (OSError, struct.error) as error:
            raise Gone(str(error)) from error
        except ZkError as error:
            # Expired: the next connection begins a session of its own.
            self.forget()
            raise Gone("expired") from error
        if self.id != self.client.session:
            self.sessions += 1
        self.id, self.password = self.client.session, self.client.password
        self.frames.connect(self.id, self.server)
        if self.watches.held:
            self.restore_watches()

    def restore_watches(self):
        """The missed events count only if the reply arrives too. Otherwise the next connection asks for them again."""
        held = self.watches
        with self.dropping_on_error():
            try:
                self.send([(SET_WATCHES_XID, SET_WATCHES2, held.request(self.last_zxid))])
                self.receive(SET_WATCHES_XID)
            except (OSError, Gone):
                self.watches = held
                raise

    def send(self, requests):
        packets = [wire.request(*request) for request in requests]
        for packet in packets:
            self.frames.send(self.id, packet[4:])
        self.client.socket.sendall(b"".join(packets))

    def receive(self, xid):
        """Returns the next reply, and takes the events before it."""
        while True:
            frame = self.client.frame()
            self.frames.receive(self.id, frame)
            reply = wire.read_reply(frame)
            if reply.xid != wire.EVENT_XID:
                break
            self.watches = self.watches.after(reply.body)
        if reply.xid != xid:
            raise Gone(f"reply {reply.xid} in the place of {xid}")
        if reply.error in LOST:
            raise Gone(f"error {reply.error}")
        self.last_zxid = max(self.last_zxid, reply.zxid)
        return reply

    def drop(self):
        if self.client is not None:
            self.client.drop()
            self.client = None

    def reply(self, record, xid, read):
        """Takes one reply and fills the record in."""
        _, _, error, body = self.receive(xid)
        record.returned = time.monotonic()
        record.outcome, record.error = (OK, 0) if error == 0 else (REFUSED, error)
        if error == 0:
            read(record, body)

    def many(self, group):
        """Sends requests without waiting, `(kind, op, path, value, body, read)` each, and reads the replies."""
        return self.begin(group)()

    def begin(self, group):
        """Sends the requests, and returns a function that reads the replies."""
        if self.client is None:
            self.connect()
        records = [Record(self.id, kind, path, value, self.server) for kind, _, path, value, _, _ in group]
        self.history.extend(records)
        xids = range(self.xid + 1, self.xid + 1 + len(group))
        self.xid = xids[-1]
        with self.dropping_on_error():
            self.send([(xid, op, body) for xid, (_, op, _, _, body, _) in zip(xids, group)])

        def finish():
            with self.dropping_on_error():
                for record, xid, (_, _, _, _, _, read) in zip(records, xids, group):
                    self.reply(record, xid, read)
            return records
        return finish

    @contextlib.contextmanager
    def dropping_on_error(self):
        try:
            yield
        except (OSError, struct.error, Gone) as error:
            self.drop()
            raise Gone(str(error)) from error

    def set(self, path, value, version=-1):
        return self.many([set_request(path, value, version)])[0]

    def get(self, path):
        return self.many([get_request(path)])[0]

    def sync(self, path):
        return self.many([sync_request(path)])[0]

    def create(self, path, value, flags=0):
        body = wire.create(path, value, flags)
        return self.many([("create", CREATE2, path, value, body, nothing)])[0]

    def delete(self, path):
        return self.many([("delete", DELETE, path, None, text(path) + struct.pack(">i", -1), nothing)])[0]

    def watch(self, kind, path):
        """A one-time watch comes with a read. An exists that finds its znode leaves a data watch."""
        if kind >= PERSISTENT:
            op, flag = ADD_WATCH, wire.integer(kind - PERSISTENT)
        else:
            op, flag = {DATA: GET, EXIST: EXISTS, CHILD: CHILDREN2}[kind], b"\1"
        [record] = self.many([("watch", op, path, None, text(path) + flag, nothing)])
        if record.outcome == OK:
            self.watches = self.watches.adding(DATA if kind == EXIST else kind, path)
        elif kind == EXIST:
            self.watches = self.watches.adding(EXIST, path)

    def children(self, path):
        return self.many([("children", CHILDREN2, path, None, text(path) + b"\0", read_children)])[0].value

    def end(self):
        with contextlib.suppress(Gone):
            if self.client is not None:
                self.many([("close", CLOSE, "", None, b"", nothing)])
        self.drop()
        self.forget()


def set_request(path, value, version=-1):
    return "set", SET, path, value, wire.set_data(path, value, version), nothing


def get_request(path):
    return "get", GET, path, None, text(path) + b"\0", read_get


def sync_request(path):
    return "sync", SYNC, path, None, text(path), nothing


def multi_request(operations):
    """`operations` has an opcode and a body for each."""
    body = b"".join(struct.pack(">ibi", op, 0, -1) + part for op, part in operations)
    return "multi", MULTI, "", None, body + struct.pack(">ibi", -1, 1, -1), nothing


def nothing(record, body):
    pass


def read_get(record, body):
    record.value = wire.read_text(body)
    record.version = struct.unpack_from(">32xi", body, 4 + len(record.value))[0]


def read_children(record, body):
    record.value = wire.read_names(body)

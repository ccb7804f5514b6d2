"""A session that writes down everything it did: what it asked, when, and what it was told."""

import contextlib
import struct
import time

from harness import wire
from harness.client import Client, ZkError, text

OK, REFUSED, UNKNOWN = "ok", "refused", "unknown"
CREATE2, DELETE, GET, SET, SYNC, MULTI = 15, 2, 4, 5, 9, 14
NO_NODE, BAD_VERSION, NODE_EXISTS = -101, -103, -110
# What says nothing about the outcome: the server gave up on the request.
LOST = (-4, -7, -112, -118)


class Gone(Exception):
    """The connection ended; what was under way may have happened."""


class Stat:
    __slots__ = ("czxid", "mzxid", "version")

    def __init__(self, data, at):
        self.czxid, self.mzxid, _, _, self.version = struct.unpack_from(">qqqqi", data, at)


class Record:
    """One operation. `zxid` is that of the reply; `mzxid`, `version` and `value` what the node had."""
    __slots__ = ("session", "kind", "path", "value", "invoked", "returned", "outcome", "error", "zxid", "mzxid", "version",
                 "server", "group")

    def __init__(self, session, kind, path, value, server, group=0):
        self.session, self.kind, self.path, self.value, self.server, self.group = session, kind, path, value, server, group
        self.invoked, self.returned, self.outcome, self.error = time.monotonic(), None, UNKNOWN, 0
        self.zxid = self.mzxid = self.version = None

    def __repr__(self):
        fields = [f"{name}={getattr(self, name)!r}" for name in self.__slots__ if getattr(self, name) is not None]
        for name in ("session", "zxid", "mzxid"):
            number = getattr(self, name)
            if number is not None:
                fields = [f"{name}={number:#x}" if one.startswith(name + "=") else one for one in fields]
        return f"<{' '.join(fields)}>"


class Session:
    """Goes from member to member with its id, its password and the last zxid it saw."""

    def __init__(self, members, pick, history, wait, timeout_ms=6000):
        self.members, self.pick, self.history, self.wait, self.timeout_ms = members, pick, history, wait, timeout_ms
        self.id, self.password, self.last_zxid = 0, b"\0" * 16, 0
        self.client, self.server, self.sessions = None, None, 0

    def connect(self):
        self.drop()
        self.server = self.pick(self.members)
        try:
            self.client = Client(self.members[self.server], self.timeout_ms, self.id, self.password, self.wait, self.last_zxid)
        except (OSError, struct.error) as error:
            raise Gone(str(error)) from error
        except ZkError as error:
            # Expired: the next connection begins a session of its own.
            self.id, self.password, self.last_zxid = 0, b"\0" * 16, 0
            raise Gone("expired") from error
        if self.id != self.client.session:
            self.sessions += 1
        self.id, self.password = self.client.session, self.client.password

    def drop(self):
        if self.client is not None:
            self.client.drop()
            self.client = None

    def reply(self, record, xid, read):
        """Takes one reply and fills the record in."""
        while True:
            got, zxid, error, body = self.client.next_reply()
            if got == xid:
                break
            if got >= 0:
                raise Gone(f"reply {got} in the place of {xid}")
        record.returned = time.monotonic()
        # A refusal carries the zxid of the server, or that of an error transaction.
        record.zxid = zxid
        if zxid > 0:
            self.last_zxid = max(self.last_zxid, zxid)
        if error in LOST:
            raise Gone(f"error {error}")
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
        batch = time.monotonic_ns() if len(group) > 1 else 0
        records = [Record(self.id, kind, path, value, self.server, batch) for kind, _, path, value, _, _ in group]
        self.history.extend(records)
        with self.dropping_on_error():
            xids = [self.client.send(op, body) for _, op, _, _, body, _ in group]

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
        return self.many([("create", CREATE2, path, value, body, read_create)])[0]

    def delete(self, path):
        return self.many([("delete", DELETE, path, None, text(path) + struct.pack(">i", -1), nothing)])[0]

    def set_both(self, paths, value):
        """One transaction that sets two nodes."""
        body = b""
        for path in paths:
            body += struct.pack(">ibi", SET, 0, -1) + text(path) + text(value) + struct.pack(">i", -1)
        body += struct.pack(">ibi", -1, 1, -1)
        return self.many([("multi", MULTI, "|".join(paths), value, body, read_multi)])[0]

    def end(self):
        try:
            if self.client is not None:
                self.client.end()
        except (OSError, ZkError):
            pass
        self.drop()


def set_request(path, value, version=-1):
    return "set", SET, path, value, wire.set_data(path, value, version), read_set


def get_request(path):
    return "get", GET, path, None, text(path) + b"\0", read_get


def sync_request(path):
    return "sync", SYNC, path, None, text(path), nothing


def nothing(record, body):
    pass


def read_set(record, body):
    stat = Stat(body, 0)
    record.mzxid, record.version = stat.mzxid, stat.version


def read_get(record, body):
    length = struct.unpack_from(">i", body)[0]
    stat = Stat(body, 4 + max(length, 0))
    record.value, record.mzxid, record.version = body[4:4 + max(length, 0)], stat.mzxid, stat.version


def read_create(record, body):
    length = struct.unpack_from(">i", body)[0]
    record.path = body[4:4 + length].decode()
    stat = Stat(body, 4 + length)
    record.mzxid, record.version = stat.czxid, stat.version


def read_multi(record, body):
    # Of each part a header and a stat; all have the zxid of the transaction.
    stats = [Stat(body, at) for at in (9, 9 + 68 + 9)]
    assert stats[0].mzxid == stats[1].mzxid, f"one transaction has two zxids: {record}"
    record.mzxid, record.version = stats[0].mzxid, tuple(stat.version for stat in stats)

"""The watches that a session holds, which it restores on each connection as a client library does."""

import struct
from dataclasses import dataclass

from harness import wire

# In the order of the lists of setWatches2.
DATA, EXIST, CHILD, PERSISTENT, RECURSIVE = KINDS = range(5)
# The one-time watches that each type of event ends: NodeCreated, NodeDeleted, NodeDataChanged, NodeChildrenChanged.
ENDED_BY = {1: (DATA, EXIST), 2: (DATA, EXIST, CHILD), 3: (DATA, EXIST), 4: (CHILD,)}


@dataclass(frozen=True)
class Watches:
    held: frozenset[tuple[int, str]] = frozenset()

    def adding(self, kind: int, path: str) -> Watches:
        return Watches(self.held | {(kind, path)})

    def after(self, event: bytes) -> Watches:
        event_type, path = wire.read_event(event)
        return Watches(self.held - {(kind, path) for kind in ENDED_BY[event_type]})

    def request(self, last_zxid: int) -> bytes:
        """The body of setWatches2."""
        body = struct.pack(">q", last_zxid)
        for kind in KINDS:
            paths = sorted(path for other, path in self.held if other == kind)
            body += wire.integer(len(paths)) + b"".join(map(wire.text, paths))
        return body

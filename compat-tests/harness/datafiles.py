"""Writes snapshots and transaction logs as Java's `FileSnap` and `FileTxnLog` do without digests."""

import struct
import zlib
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from .wire import OPEN_ACL, Op, integer, set_data, text

FORMAT_VERSION = 2
ACL_ID = 1
SESSION_ID = 1 << 56
HEADER = struct.Struct(">4siq")
# The ACL's id, and a StatPersisted.
NODE = struct.Struct(">q4q3i2q")
PADDING_BYTES = 1024


class Change(NamedTuple):
    """A setData transaction."""

    zxid: int
    time_ms: int
    path: str
    data: bytes
    version: int


def node(last: Change, children: int = 0) -> bytes:
    """Returns the record of a persistent znode, given its last change."""
    stat = NODE.pack(ACL_ID, 0, last.zxid, 0, last.time_ms, last.version, children, 0, 0, 0)
    return text(last.path) + text(last.data) + stat


def write_snapshot(directory: Path, zxid: int, nodes: Iterable[bytes]) -> None:
    """Parents must precede their children. The root's path is empty."""
    sessions = integer(0)
    acls = integer(1) + ACL_ID.to_bytes(8) + OPEN_ACL
    end = text("/")

    content = bytearray(HEADER.pack(b"ZKSN", FORMAT_VERSION, -1) + sessions + acls)
    for record in nodes:
        content += record
    content += end

    content += zlib.adler32(content).to_bytes(8) + end
    (directory / f"snapshot.{zxid:x}").write_bytes(content)


def write_log(directory: Path, changes: list[Change]) -> None:
    content = HEADER.pack(b"ZKLG", FORMAT_VERSION, 0)
    for change in changes:
        header = struct.pack(">qiqqi", SESSION_ID, change.version, change.zxid, change.time_ms, Op.SET_DATA)
        entry = header + set_data(change.path, change.data, change.version)
        content += zlib.adler32(entry).to_bytes(8) + text(entry) + b"B"

    (directory / f"log.{changes[0].zxid:x}").write_bytes(content + bytes(PADDING_BYTES))

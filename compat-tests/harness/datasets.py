"""Large trees and old data directories. Each is written into the cache once, and copied for each member.

The history consists of periods, each with one log and the snapshot at its end. Only the last snapshot has the large tree.
"""

import fcntl
import hashlib
import itertools
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

from . import datafiles
from .datafiles import Change, node, write_log, write_snapshot
from .programs import CACHE

LAST_PERIOD = 50_000
CHANGES_PER_PERIOD, PERIODS_PER_EPOCH = 4, 300
# One in so many periods has no files, as after a SNAP sync.
GAP_EVERY = 37
PERIOD_MS = 6 * 3600 * 1000
# The beginning of 2025.
LAST_TIME_MS = 1_735_689_600_000
# The znodes of one subtree, with its root.
SUBTREE_ZNODES = 500


def copy(target: Path, znodes: int, old_files: int) -> None:
    for source in (cached(write_tree, znodes), cached(write_history, old_files)):
        shutil.copytree(source, target, copy_function=shutil.copyfile, dirs_exist_ok=True)


def cached(write: Callable[[Path, int], None], size: int) -> Path:
    version = hashlib.sha256(Path(__file__).read_bytes() + Path(datafiles.__file__).read_bytes()).hexdigest()[:12]
    directory = CACHE / f"datasets-{version}" / f"{write.__name__.removeprefix('write_')}-{size}"
    directory.parent.mkdir(parents=True, exist_ok=True)

    with directory.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            unfinished = directory.with_suffix(".part")
            unfinished.mkdir(exist_ok=True)
            write(unfinished, size)
            unfinished.rename(directory)
    return directory


def write_tree(directory: Path, znodes: int) -> None:
    zxid = write_period(directory, LAST_PERIOD, znodes)
    for name in ("acceptedEpoch", "currentEpoch"):
        (directory / name).write_text(str(zxid >> 32))


def write_history(directory: Path, files: int) -> None:
    """The period before the last is a gap, in which the tree has grown."""
    periods = (LAST_PERIOD - age for age in range(1, LAST_PERIOD) if age % GAP_EVERY != 1)
    for period in itertools.islice(periods, files // 2):
        write_period(directory, period, 0)


def write_period(directory: Path, period: int, znodes: int) -> int:
    """Returns its last zxid."""
    epoch, index = divmod(period, PERIODS_PER_EPOCH)
    zxid = ((epoch + 1) << 32) + index * CHANGES_PER_PERIOD
    version = period * CHANGES_PER_PERIOD
    time_ms = LAST_TIME_MS - (LAST_PERIOD - period) * PERIOD_MS
    changes = [Change(zxid + n, time_ms + n, "/site", b"%d" % (version + n), version + n) for n in range(1, CHANGES_PER_PERIOD + 1)]

    write_log(directory, changes)
    write_snapshot(directory, changes[-1].zxid, tree(changes[-1], znodes))
    return changes[-1].zxid


def tree(last: Change, znodes: int) -> Iterator[bytes]:
    """The system's znodes, /site, and `znodes` below it."""
    def unchanged(path: str, children: int = 0, data: bytes = b"") -> bytes:
        return node(Change(0, 0, path, data, 0), children)

    yield unchanged("", 2)
    yield from map(unchanged, ("/zookeeper", "/zookeeper/config", "/zookeeper/quota"))

    firsts = range(0, znodes, SUBTREE_ZNODES)
    yield node(last, len(firsts))
    for first in firsts:
        leaves = range(first + 1, min(first + SUBTREE_ZNODES, znodes))
        yield unchanged(f"/site/service-{first}", len(leaves))
        for leaf in leaves:
            yield unchanged(f"/site/service-{first}/instance-{leaf}", data=b"%032x" % leaf)

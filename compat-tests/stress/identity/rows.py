"""The generated matrix and the single scenarios. A row's name is STORY-OWN_LINE-RECONFIG."""

import itertools
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial

from . import stories
from .lab import Lab, OwnLine, Reconfig, Setup
from .stories import Findings, Move


@dataclass(frozen=True)
class Row:
    title: str
    setup: Setup
    story: Callable[[Lab], Findings]

    @property
    def name(self) -> str:
        return f"{self.title}-{self.setup.own_line}-{self.setup.reconfig}"


def generated() -> Iterator[Row]:
    own_lines = OwnLine.NAME, OwnLine.ADDRESS, OwnLine.WILDCARD
    for own_line, reconfig, runs in itertools.product(own_lines, (Reconfig.DISABLED, Reconfig.DONE), (True, False)):
        setup = Setup(own_line, reconfig)
        original = "running" if runs else "stopped"

        yield Row(f"copy-{original}", setup, partial(stories.copy, original_runs=runs))
        yield Row(f"clone-{original}", setup, partial(stories.clone, original_runs=runs))
        yield Row(f"move-ip-{original}", setup, partial(stories.move, how=Move.ADDRESS, original_runs=runs))
        # A list of addresses has no name to move.
        if own_line is not OwnLine.ADDRESS:
            yield Row(f"move-dns-{original}", setup, partial(stories.move, how=Move.NAME, original_runs=runs))


def single() -> Iterator[Row]:
    for setup in Setup(OwnLine.NAME), Setup(OwnLine.WILDCARD):
        yield Row("restart", setup, stories.restart)
        yield Row("clone-leader", setup, partial(stories.clone_beside_member, server_id=3, leader=3))
        yield Row("clone-election", setup, partial(stories.clone_beside_member, kills_leader=True))
        # The peers must dial the lowest id back.
        yield Row("move-lowest", setup, partial(stories.move, how=Move.NAME, original_runs=True, server_id=1))

    yield Row("move-stale-running", Setup(OwnLine.NAME), partial(stories.move, how=Move.STALE_NAME, original_runs=True))
    yield Row("move-stale-stopped", Setup(OwnLine.NAME), partial(stories.move, how=Move.STALE_NAME, original_runs=False))

    loopback = Setup(OwnLine.LOOPBACK, Reconfig.DONE, ("quorumListenOnAllIPs=true",))
    yield Row("restart", loopback, stories.restart)
    yield Row("copy-running", loopback, partial(stories.copy, original_runs=True))
    yield Row("clone-running", loopback, stories.clone_beside_member)
    yield Row("one-loopback", Setup(OwnLine.NAME), stories.listen_on_loopback)

    secured = Setup(OwnLine.NAME, has_tls=True)
    yield Row("clone-tls", secured, stories.clone_beside_member)
    yield Row("clone-leader-tls", secured, partial(stories.clone_beside_member, server_id=3, leader=3))
    yield Row("clone-lowest", Setup(OwnLine.WILDCARD), partial(stories.clone_beside_member, server_id=1))

    spreading = Setup(OwnLine.WILDCARD, Reconfig.ENABLED)
    yield Row("spread-from-2", spreading, partial(stories.spread_wildcard, first=(1, 2)))
    yield Row("spread-from-3", spreading, partial(stories.spread_wildcard, first=(1, 2, 3)))
    yield Row("spread-into-files", spreading, partial(stories.spread_wildcard, first=(1, 2), keeps_files=True))

    yield Row("unbindable", Setup(OwnLine.ADDRESS, extra=("electionPortBindRetry=0",)), stories.unbindable_address)


ROWS = {row.name: row for row in [*generated(), *single()]}

# CI runs these, without Java.
QUICK = [
    "copy-running-wildcard-reconfigured",
    "clone-leader-tls-name-static",
    "clone-running-wildcard-static",
    "move-stale-running-name-static",
    "spread-from-2-wildcard-dynamic",
    "unbindable-address-static",
]

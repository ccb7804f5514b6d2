"""Faults that replace a leader without its knowledge, and then read through it.

The ordinary clients cannot do that. Each waits for one reply at a time, so it is blocked in a request that it sent
before the election, and it gives up the connection at about the time at which the other members elect. These faults
use idle sessions that send their reads only after the new leader has acknowledged a write.
"""

import contextlib
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

import load
from client import Gone, Session, get_request, sync_request

if TYPE_CHECKING:
    from faults import Campaign

READERS_PER_MEMBER = 3
ELECTION_PATIENCE_S = 20


def deposed_cut(campaign: Campaign) -> None:
    """The majority sees its connections reset and elects at once. The minority hears nothing and waits for syncLimit."""
    def cut(minority: list[int]) -> None:
        for n in campaign.members.keys() - minority:
            campaign.network.hang_up(n, minority)
    depose(campaign, cut, pauses=False)


def deposed_stop(campaign: Campaign) -> None:
    """The leader is stopped, and finds the reads in its sockets when it continues."""
    depose(campaign, lambda minority: campaign.members[minority[0]].pause(), pauses=True)


def depose(campaign: Campaign, isolate: Callable[[list[int]], None], pauses: bool) -> None:
    if not campaign.quiet() or (leader := campaign.leader()) is None:
        return
    others = [n for n in campaign.voters() if n != leader]
    # A Java leader does not confirm the syncs of its followers.
    keeps_followers = not pauses and campaign.members[leader].kind != "java"
    minority = [leader, *campaign.random.sample(others, (len(others) // 2 - 1) * keeps_followers)]
    path = load.register(campaign.current_base, campaign.random.randrange(load.KEYS))
    readers = [campaign.session(n) for n in minority for _ in range(READERS_PER_MEMBER)]
    # A sync that waits behind a write cannot be answered without a quorum, so an idle leader is the harder case.
    is_idle = campaign.random.random() < 0.7
    try:
        for worker in campaign.workers:
            worker.resting = is_idle
        for reader in readers:
            reader.get(path)
        time.sleep(0.5)
        isolate(minority)
        if overwrite(campaign, path, [n for n in others if n not in minority]):
            campaign.totals["reads sent to a deposed " + ("idle leader" if is_idle else "busy leader")] += len(readers)
            read(readers, path, campaign.members[leader].resume)
    except Gone:
        campaign.totals["leaders that changed before they could be deposed"] += 1
    finally:
        for worker in campaign.workers:
            worker.resting = False
        for reader in readers:
            reader.drop()
        campaign.members[leader].resume()
        campaign.network.heal()


def overwrite(campaign: Campaign, path: str, majority: list[int]) -> bool:
    end = time.monotonic() + ELECTION_PATIENCE_S
    while time.monotonic() < end:
        if any(campaign.members[n].mode() == "leader" and campaign.write_through(n, path) for n in majority):
            return True
        time.sleep(0.05)
    return False


def read(readers: list[Session], path: str, resume: Callable[[], None]) -> None:
    """The first reader omits the sync: it is the control, which may see the old value."""
    waiting = []
    for reader in readers:
        with contextlib.suppress(Gone):
            requests = [get_request(path)] if reader is readers[0] else [sync_request(path), get_request(path)]
            waiting.append(reader.begin(requests))
    resume()
    for finish in waiting:
        with contextlib.suppress(Gone):
            finish()


FAULTS = [deposed_cut, deposed_stop]

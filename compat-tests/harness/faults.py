"""The fault kit. Each fault is a context manager that heals it on exit. Faults of different kinds may overlap."""

import signal
from collections.abc import AsyncIterator, Collection, Iterator
from contextlib import AbstractContextManager, asynccontextmanager, contextmanager

from .ensemble import Member
from .network import Link, Network, Rule

HUNG_S = 10**6


@contextmanager
def paused(member: Member) -> Iterator[None]:
    member.send(signal.SIGSTOP)
    try:
        yield
    finally:
        member.send(signal.SIGCONT)


@asynccontextmanager
async def stopped(member: Member, how: signal.Signals = signal.SIGKILL) -> AsyncIterator[None]:
    """The member starts again, unless the block raises."""
    await member.stop(how)
    yield
    member.start()


@contextmanager
def slow_disk(member: Member, delay_s: float = HUNG_S) -> Iterator[None]:
    """Delays each fsync and O_DSYNC write."""
    assert str(member.disk_control) in member.prefix, "the ensemble needs slow_disks=True"
    member.disk_control.write_text(str(round(delay_s * 1000)))
    try:
        yield
    finally:
        member.disk_control.unlink(missing_ok=True)


def delayed(network: Network, links: Collection[Link], one_way_s: float) -> AbstractContextManager[None]:
    return network.apply(Rule(links, delay_s=one_way_s))


def narrowed(network: Network, links: Collection[Link], bytes_per_s: float) -> AbstractContextManager[None]:
    return network.apply(Rule(links, bytes_per_s=bytes_per_s))


def stalled(network: Network, links: Collection[Link]) -> AbstractContextManager[None]:
    """The packets arrive when the stall ends."""
    return network.apply(Rule(links, holds=True))


def cut(network: Network, links: Collection[Link]) -> AbstractContextManager[None]:
    """The packets are lost. With TCP's backoff, the silence can last twice as long as the cut."""
    return network.apply(Rule(links, drops=True))

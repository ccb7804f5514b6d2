"""No change of the members disturbs a client that Apache ZooKeeper leaves alone."""

import asyncio
from contextlib import suppress
from typing import NamedTuple

import pytest
from harness.aio import SYNC_LIMIT_S, WAIT_S, until
from harness.client import mode
from harness.scenarios import MORE_JAVA, ONLY_JAVA, scenarios
from harness.session import Session
from harness.wire import EPHEMERAL, ZkError
from lib.free_ports import free_ports

from .reconfig import Dynamic

LEADER, OBSERVER, ABSENT = 3, 4, 5
EVERYBODY = (1, 2, LEADER, OBSERVER)
CLIENT_PORT, QUORUM_PORT, ELECTION_PORT = range(3)
INTERVAL_S = 0.2


class Change(NamedTuple):
    member: int
    # None removes the member.
    role: str | None
    new_ports: tuple[int, ...] = ()
    # The members whose clients Apache ZooKeeper disconnects.
    disturbs: tuple[int, ...] = ()


WHILE_THE_OBSERVER_STAYS = [
    Change(ABSENT, "observer"),
    Change(ABSENT, "participant"),
    Change(ABSENT, None),
    Change(1, "participant"),
    Change(1, None),
    Change(1, "participant"),
    Change(1, "participant", (QUORUM_PORT, ELECTION_PORT)),
    Change(1, "participant", (CLIENT_PORT,)),
    Change(OBSERVER, "observer", (CLIENT_PORT, QUORUM_PORT, ELECTION_PORT)),
    Change(LEADER, "participant", (CLIENT_PORT, ELECTION_PORT)),
    Change(2, "observer", disturbs=(2,)),
    Change(2, "participant", disturbs=(2,)),
]
ALL_CHANGES = [
    *WHILE_THE_OBSERVER_STAYS,
    Change(OBSERVER, None, disturbs=(OBSERVER,)),
    Change(OBSERVER, "observer", disturbs=(OBSERVER,)),
    Change(OBSERVER, "participant", disturbs=(OBSERVER,)),
    Change(LEADER, None, disturbs=EVERYBODY),
]


class Bystander:
    """A client that knows only one member. An owner of a lock is idle, a reader reads, and a writer writes."""

    def __init__(self, ensemble, member, activity, timeout_s):
        self.ensemble = ensemble
        self.member = member
        self.activity = activity
        self.session = Session([("127.0.0.1", ensemble.client(member))], timeout_s)
        self.errors = []

    async def begin(self):
        self.connection = await self.session.connected()
        if self.activity == "owner":
            self.lock = await self.connection.create(f"/lock-{self.session.state.id:x}", flags=EPHEMERAL)
        self.task = asyncio.create_task(self.work())

    async def work(self):
        while self.activity != "owner" and not self.connection.closed.done():
            await (self.read() if self.activity == "reader" else self.write())
            await asyncio.sleep(INTERVAL_S)

    async def attempt(self, request):
        try:
            await request
        except (ConnectionError, ZkError) as error:
            self.errors.append(str(error))

    async def write(self):
        await self.attempt(self.connection.set("/", b""))

    async def read(self):
        await self.attempt(self.connection.get("/"))

    async def leave(self):
        """An owner that has lost its connection must keep its lock, if its member is still at the same port."""
        _, port = self.connection.address
        while self.activity == "owner" and port == self.ensemble.client(self.member):
            with suppress(ConnectionError):
                await self.session.get(self.lock)
                assert not self.session.expired_at, f"a session of member {self.member} has expired"
                break

        self.session.close()


async def carry_out(ensemble, change):
    """Returns when the member has its new role and ports."""
    ports = ensemble.ports[change.member] if change.member != ABSENT else free_ports(3)
    ports = [free_ports(1)[0] if index in change.new_ports else port for index, port in enumerate(ports)]
    request = {"joining": ensemble.line(change.member, change.role, ports)} if change.role else {"leaving": str(change.member)}
    await asyncio.to_thread(ensemble.reconfig, LEADER, **request)

    if change.member != ABSENT:
        ensemble.ports[change.member][:] = ports
        # A removed member goes on as a follower without a vote.
        modes = {"observer": ["observer"], "participant": ["follower", "leader"], None: ["follower"]}[change.role]
        await asyncio.to_thread(ensemble.wait, change.member, *modes)

    for member in EVERYBODY:
        await until(f"member {member} to serve", lambda member=member: asyncio.to_thread(mode, ensemble.client(member)))


async def observe(ensemble, changes, timeout_s, aftermath_s):
    """Returns the members whose clients each change has disturbed. Clients stay for all later changes, unless they are disturbed."""
    clients, disturbed = [], []
    for change in changes:
        async with asyncio.timeout(WAIT_S):
            newcomers = [Bystander(ensemble, n, activity, timeout_s) for n in EVERYBODY for activity in ("owner", "reader", "writer")]
            await asyncio.gather(*(client.begin() for client in newcomers))

            await carry_out(ensemble, change)
            await asyncio.sleep(aftermath_s)
            for client in newcomers:
                client.task.cancel()

            clients += newcomers
            await asyncio.gather(*(client.write() for client in clients))
            victims = [client for client in clients if client.errors]
            await asyncio.gather(*(client.leave() for client in victims))
            clients = [client for client in clients if client not in victims]

        disturbed.append({client.member for client in victims})
    return disturbed


def run(kinds, changes, lines=(), masters=(), timeout_s=40, aftermath_s=0):
    with Dynamic(kinds, lines) as ensemble:
        listed = [ensemble.line(n, "observer" if n == OBSERVER else "participant") for n in kinds]
        master_port = f"observerMasterPort={free_ports(1)[0]}"
        for n in kinds:
            ensemble.write(n, listed, [master_port] if n in masters else [])
        ensemble.start_led_by_3()
        ensemble.start(OBSERVER)
        ensemble.wait(OBSERVER, "observer")

        for change, members in zip(changes, asyncio.run(observe(ensemble, changes, timeout_s, aftermath_s)), strict=True):
            assert members <= set(change.disturbs), f"{change} has disturbed the clients of {members}"
            assert members == set(change.disturbs) or set(kinds.values()) != {"java"}, f"Java is gentler than {change} says"
    return f"{len(changes)} changes"


def global_sessions(kinds):
    return run(kinds, ALL_CHANGES)


def local_sessions_and_a_master(kinds):
    """Member 1 is the observer's master. Only the owners' sessions become global."""
    lines = ["localSessionsEnabled=true", "localSessionsUpgradingEnabled=true"]
    return run(kinds, WHILE_THE_OBSERVER_STAYS, lines, masters=(1, OBSERVER))


def short_sessions(kinds):
    """Each configuration lasts for longer than a lease, and than syncLimit."""
    return run(kinds, ALL_CHANGES, timeout_s=10, aftermath_s=SYNC_LIMIT_S + 2)


OX, JAVA = dict.fromkeys(EVERYBODY, "ox"), dict.fromkeys(EVERYBODY, "java")

test = scenarios([
    ("ox-bystanders", global_sessions, OX),
    ("ox-bystanders-local", local_sessions_and_a_master, OX),
    ("ox-bystanders-short", short_sessions, OX, pytest.mark.slow(reason="waits for syncLimit after each of 16 changes", minutes=4)),
    ("java-bystanders", global_sessions, JAVA, ONLY_JAVA),
    ("java-bystanders-local", local_sessions_and_a_master, JAVA, ONLY_JAVA),
    ("mixed-bystanders-java-leads", global_sessions, {**OX, LEADER: "java"}, MORE_JAVA),
    ("mixed-bystanders-ox-leads", global_sessions, {**JAVA, LEADER: "ox"}, MORE_JAVA),
])

"""Kafka and a Curator lock on three members with a million znodes, beside 60 writers, through a killed leader."""

import asyncio
import json
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from time import monotonic

import pytest
from harness import faults, programs
from harness.aio import WAIT_S, AsyncEnsemble, Member, until
from harness.client import Client
from harness.connection import Connection, four_letter_word
from harness.ensemble import REPLY_SECONDS
from harness.scenarios import scenarios
from harness.site import Site
from harness.wire import Op
from stress.calm.actor import Actor, writers
from systems.flow import Flow

START_S = 400
# The work goes on for this long before the kill, after it, and after the member's return. That outlasts every session.
PHASE_S = 35
WRITE_INTERVAL_S = 0.25
KAFKA_SESSION_MS, CURATOR_SESSION_MS = 18000, 15000


async def children(member: Member, path: str) -> set[str]:
    with closing(await Connection.open(member.address)) as connection:
        await connection.sync()
        names = await connection.children(path)
        await connection.call(Op.CLOSE_SESSION)
    return set(names)


async def sessions_on(member: Member, timeout_ms: int) -> int:
    return (await four_letter_word(member.address, "cons", REPLY_SECONDS)).count(f",to={timeout_ms},")


async def kill_leader(ensemble: AsyncEnsemble) -> str:
    await asyncio.sleep(PHASE_S)
    leader = ensemble.members[await ensemble.settle()]
    moved = await sessions_on(leader, KAFKA_SESSION_MS) + await sessions_on(leader, CURATOR_SESSION_MS)

    async with faults.stopped(leader):
        await asyncio.sleep(PHASE_S)
    await ensemble.settle()
    await asyncio.sleep(PHASE_S)
    return f"the leader had {moved} of the systems' connections"


async def check_writers(ensemble: AsyncEnsemble, site: Site, actors: Sequence[Actor], began: float) -> str:
    stuck = [actor.name for actor in actors if max(actor.written.values(), default=began) < monotonic() - PHASE_S]
    assert not stuck, f"these writers are no longer served: {stuck}"

    written = {name for actor in actors for name in actor.written}
    for n, member in ensemble.members.items():
        assert await children(member, "/locks") == {actor.name for actor in actors}, f"member {n} has lost a writer's session"
        lost = written - await children(member, "/writes")
        assert not lost, f"member {n} lacks {len(lost)} acknowledged writes, such as {min(lost)}"

        srvr = await four_letter_word(member.address, "srvr", REPLY_SECONDS)
        assert int(srvr.partition("Node count: ")[2].split()[0]) > site.znodes + len(written), srvr

    longest_s = max((harm.seconds for actor in actors for harm in actor.harms(began, None)), default=0)
    return f"{len(written)} writes, which waited for up to {longest_s:.1f} s"


async def check_kafka(kafka: Flow) -> str:
    """The flow itself checks the messages and the brokers' sessions."""
    passed, log = await kafka.finish()
    assert passed, log[-2000:]
    return log.rpartition("ok: ")[2].splitlines()[0]


async def check_curator(curator: Flow) -> str:
    passed, log = await curator.finish()
    assert passed, log[-2000:]

    report = json.loads(log[log.rindex("{"):])
    assert report["lost"] == 0, f"Curator has lost a session: {report}"
    assert report["counter"] == report["increments"] > 0, f"the lock did not protect the counter: {report}"
    return f"{report['increments']} increments under the lock"


async def run(directory: Path, site: Site, stack: ExitStack, ensemble: AsyncEnsemble) -> str:
    # A client picks an address at random, so most of them begin on the leader.
    hosts = ensemble.connect_string(*ensemble.members, *[await ensemble.settle()] * 3)
    kafka = Flow(stack, directory / "kafka", [*programs.installed("kafka")], ZK_CONNECT=hosts, SESSION_MS=str(KAFKA_SESSION_MS))
    await until("Kafka", kafka.is_ready, START_S)
    curator = Flow(stack, directory / "curator", [*programs.installed("curator-load"), "CuratorRecipes", hosts, str(CURATOR_SESSION_MS)])
    await until("Curator", curator.is_ready, START_S)

    with Client(ensemble.members[1].address, wait=REPLY_SECONDS) as admin:
        admin.create("/locks")
        admin.create("/writes")
    actors = writers(ensemble, site, WRITE_INTERVAL_S)
    for actor in actors:
        stack.callback(actor.session.close)
    await asyncio.wait_for(asyncio.gather(*(actor.lock() for actor in actors)), WAIT_S)

    began = monotonic()
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(actor.work()) for actor in actors]
        killed = await kill_leader(ensemble)
        for task in tasks:
            task.cancel()

    written = await asyncio.wait_for(check_writers(ensemble, site, actors, began), WAIT_S)
    return "; ".join([killed, written, await check_kafka(kafka), await check_curator(curator)])


def survives_a_killed_leader(site: Site) -> str:
    async def main(directory: Path) -> str:
        async with AsyncEnsemble(directory, dict.fromkeys((1, 2, 3), programs.under_test()), site=site) as ensemble:
            with ExitStack() as stack:
                # pytest shows this after a failure.
                stack.callback(lambda: print(*(member.tail(60) for member in ensemble.members.values()), sep="\n"))
                return await run(directory, site, stack, ensemble)

    with tempfile.TemporaryDirectory(prefix="oxkeeper-large-site-") as directory:
        return asyncio.run(main(Path(directory)))


pytestmark = [pytest.mark.java("curator", "kafka"), pytest.mark.slow(reason="loads a million znodes beside Kafka and 60 writers", minutes=6)]
test = scenarios([("large-site", survives_a_killed_leader, Site(znodes=1_000_000, writers=20))])

"""The routine events. Each begins and ends with three members that serve."""

import asyncio
import shutil
from contextlib import closing
from dataclasses import replace
from http import HTTPStatus
from signal import SIGKILL, SIGTERM

from harness import admin, faults
from harness.connection import Connection
from harness.wire import Op

from .clients import PATH
from .turn import ADMIN_PORT, Turn

# Longer than Oxkeeper's followers wait for a leader, and under a quarter of the session timeout.
STALL_S = 1.4
STALL_ATTEMPTS = 3
# A leader keeps 500 transactions in memory.
MISSED_WRITES = 600


async def stall(turn: Turn) -> None:
    """On a slow machine, Oxkeeper may keep its leader. Such an attempt gets its own row, because it would flatter the ratios."""
    for _ in range(STALL_ATTEMPTS):
        leader = await turn.settle()
        async with turn.measure("stall", leader, keeps_running=True):
            with faults.stalled(turn.network, turn.network.links_of([leader])):
                await asyncio.sleep(STALL_S)

        if turn.outcomes[-1].elections or not turn.is_oxkeeper:
            return
        turn.outcomes[-1] = replace(turn.outcomes[-1], event="stall: no election")


async def move_leader(turn: Turn) -> None:
    leader = await turn.settle()
    successor = await follower(turn)
    async with turn.measure("move-leader", leader, keeps_running=True):
        status = await asyncio.to_thread(admin.move_leader, (turn.members[leader].host, ADMIN_PORT), successor)
        if status != HTTPStatus.OK:
            raise ChildProcessError(f"move-leader has failed with HTTP status {status}")


async def kill(turn: Turn) -> None:
    leader = await turn.settle()
    async with turn.measure("kill", leader):
        await turn.stop(leader, SIGKILL)

    async with turn.measure("kill: return", leader):
        turn.start(leader)


async def restart(turn: Turn) -> None:
    member = await follower(turn)
    await turn.stop(member, SIGTERM)

    async with turn.measure("restart", member):
        turn.start(member)


async def restart_with_snap(turn: Turn) -> None:
    member = await follower(turn)
    await turn.stop(member, SIGTERM)

    with closing(await Connection.open(turn.members[await turn.settle()].address)) as writer:
        await asyncio.gather(*(writer.set(PATH, b"missed") for _ in range(MISSED_WRITES)))
        await writer.call(Op.CLOSE_SESSION)

    async with turn.measure("restart-snap", member):
        turn.start(member)


async def new_member(turn: Turn) -> None:
    member = await follower(turn)
    await turn.stop(member, SIGKILL)

    await asyncio.to_thread(shutil.rmtree, turn.members[member].data)
    turn.members[member].write_myid(member)

    async with turn.measure("new-member", member):
        turn.start(member)


async def follower(turn: Turn) -> int:
    """Returns the one with the most files, in case an earlier event has removed some."""
    return max(turn.running - {await turn.settle()}, key=turn.files)


EVENTS = {
    "stall": stall,
    "move-leader": move_leader,
    "kill": kill,
    "restart": restart,
    "restart-snap": restart_with_snap,
    "new-member": new_member,
}

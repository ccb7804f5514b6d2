"""pauses.py DIRECTORY PAUSES CLICKHOUSE_SERVER CURATOR_COMMAND...: short pauses of the leader cost real systems nothing but time.

Prints a line PASS or FAIL for each check. Each system is connected to the first leader, and one replica to its likely successor.
"""

import asyncio
import json
import re
import signal
import sys
from contextlib import ExitStack
from pathlib import Path

from harness import faults, programs
from harness.aio import AsyncEnsemble, until
from harness.connection import four_letter_word
from lib.free_ports import free_ports
from systems.clickhouse.replica import Replica, eventually
from systems.flow import Flow

PAUSE_S, BETWEEN_S = 2, 6
START_S = 400
KAFKA_SESSION_MS, CURATOR_SESSION_MS, CLICKHOUSE_SESSION_MS = 18000, 15000, 30000
# Two brokers, two Curator clients and two replicas.
SESSIONS = 6


def verdict(name: str, passed: bool, text: str) -> None:
    print("PASS" if passed else "FAIL", name, " ".join(text.split()))


def start_clickhouse(stack: ExitStack, directory: Path, program: str, ensemble: AsyncEnsemble) -> list[Replica]:
    port = free_ports(6)[0]
    replicas = [Replica(n, str(directory), program, port, [ensemble.connect_string(3 - n)], CLICKHOUSE_SESSION_MS) for n in (0, 1)]
    for replica in replicas:
        stack.callback(replica.kill)
        replica.start()
        error = replica("CREATE TABLE t (id UInt64) ENGINE = ReplicatedMergeTree('/clickhouse/t', '{replica}') ORDER BY id")
        assert not error, error

    eventually(lambda: replicas[1]("SELECT is_readonly, active_replicas FROM system.replicas"), "0\t2")
    return replicas


async def insert(replica: Replica, ending: asyncio.Event) -> list[str]:
    """Returns the answer to each insert, which is empty after a success."""
    answers: list[str] = []
    while not ending.is_set():
        answers.append(await asyncio.to_thread(replica, f"INSERT INTO t VALUES ({2 * len(answers) + replica.number})"))
        await asyncio.sleep(0.3)
    return answers


async def connections(ensemble: AsyncEnsemble) -> set[tuple[int, str, str]]:
    """The member, the client's address and the session timeout of each connection of the systems."""
    pattern = rf"/(\S+?)\[.*,to=({KAFKA_SESSION_MS}|{CURATOR_SESSION_MS}|{CLICKHOUSE_SESSION_MS}),"
    lists = {n: await four_letter_word(member.address, "cons", 10) for n, member in ensemble.members.items()}
    return {(n, address, timeout) for n, text in lists.items() for address, timeout in re.findall(pattern, text)}


async def pause_leaders(ensemble: AsyncEnsemble, pauses: int) -> None:
    before = await connections(ensemble)
    assert len(before) >= SESSIONS, f"not all systems are connected: {before}"

    leaders = []
    for _ in range(pauses):
        leaders.append(await ensemble.settle())
        with faults.paused(ensemble.members[leaders[-1]]):
            await asyncio.sleep(PAUSE_S)
        await asyncio.sleep(BETWEEN_S)

    await ensemble.settle()
    closed = before - await connections(ensemble)
    verdict("connections", not closed, f"{len(closed)} of {len(before)} closed in pauses of the members {leaders} {sorted(closed) or ''}")


def check_clickhouse(replicas: list[Replica], answers: list[str], pauses: int) -> None:
    errors = [answer for answer in answers if answer]
    verdict("inserts", not errors and len(answers) > pauses, f"{len(errors)} of {len(answers)} failed {''.join(errors[:1])[:200]}")

    if not errors:
        eventually(lambda: " ".join(replica("SELECT count() FROM t") for replica in replicas), f"{len(answers)} {len(answers)}")
        verdict("replicas", True, f"both have {len(answers)} rows")


async def check_flows(kafka: Flow, curator: Flow, pauses: int) -> None:
    passed, log = await kafka.finish()
    verdict("kafka", passed, log.rpartition("ok: ")[2].splitlines()[0] if passed else log[-500:])

    passed, log = await curator.finish()
    assert passed, log[-2000:]
    report = json.loads(log[log.rindex("{"):])
    is_undisturbed = report["suspended"] == 0 and report["leaderships"] == 1
    verdict("curator", is_undisturbed and report["counter"] == report["increments"] > pauses, str(report))


async def main(directory: Path, pauses: int, clickhouse: str, curator_command: list[str]) -> None:
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, lambda: sys.exit(143))
    async with AsyncEnsemble(directory, dict.fromkeys((1, 2, 3), programs.under_test())) as ensemble:
        with ExitStack() as stack:
            leader = ensemble.connect_string(3)
            kafka = Flow(stack, directory / "kafka", [*programs.installed("kafka")], ZK_CONNECT=leader, SESSION_MS=str(KAFKA_SESSION_MS))
            await until("Kafka", kafka.is_ready, START_S)
            replicas = start_clickhouse(stack, directory, clickhouse, ensemble)
            curator = Flow(stack, directory / "curator", [*curator_command, leader, str(CURATOR_SESSION_MS)])
            await until("Curator", curator.is_ready, START_S)

            ending = asyncio.Event()
            inserts = asyncio.gather(*(insert(replica, ending) for replica in replicas))
            await pause_leaders(ensemble, pauses)
            ending.set()

            check_clickhouse(replicas, [answer for answers in await inserts for answer in answers], pauses)
            await check_flows(kafka, curator, pauses)


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1]), int(sys.argv[2]), sys.argv[3], sys.argv[4:]))

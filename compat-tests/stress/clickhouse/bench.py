#!/usr/bin/env python3
"""ClickHouse's requests on three members: scripts/bench clickhouse [insert] [recursive]

insert:    a MODEL of inserts into ReplicatedMergeTree; no ClickHouse runs. The requests follow ClickHouse's
           ReplicatedMergeTreeSink.cpp and EphemeralLockInZooKeeper.cpp: one multi checks for a duplicate and takes a block number,
           and another commits the log entry, the block and the part. As in ClickHouse, the check is a create and a delete
           unless the server offers checkNotExists. Prints the CPU time of all members for each insert, on Java and on Oxkeeper.
recursive: the longest wait of other clients on every member, while one client lists or removes the largest subtree allowed.
"""

import argparse
import hashlib
import itertools
import os
import selectors
import shlex
import socket
import statistics
import struct
import subprocess
import sys
import time
from collections import deque
from collections.abc import Generator, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[2]))
from harness.client import OPEN_ACL, Client, text
from harness.programs import ROOT
from stress.benchmarking.report import note
from stress.benchmarking.target import MeasuredServer, Target, java_command

CREATE, DELETE, EXISTS, SET_DATA, MULTI, CHECK_NOT_EXISTS, REMOVE_RECURSIVE, LIST_RECURSIVE = 1, 2, 3, 5, 14, 501, 503, 507
SEQUENTIAL, EPHEMERAL_SEQUENTIAL = 2, 3
ANY = struct.pack(">i", -1)
MULTI_END = struct.pack(">i?i", -1, True, -1)

Request = tuple[int, bytes]
# Yields requests, and is sent the record of each reply.
Task = Generator[Request, bytes]


def create(path: str, size: int = 0, flags: int = 0) -> Request:
    return CREATE, text(path) + text(bytes(size)) + OPEN_ACL + struct.pack(">i", flags)


def delete(path: str) -> Request:
    return DELETE, text(path) + ANY


def multi(parts: Iterable[Request]) -> Request:
    return MULTI, b"".join(struct.pack(">i?i", op, False, -1) + record for op, record in parts) + MULTI_END


def connect(member: Any) -> Any:
    client = Client(member.port, timeout_ms=40_000, wait=60)
    client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if member.kind == "oxkeeper":
        client.get("/keeper/feature_flags")
    client.sync()
    return client


def run(work: list[tuple[Any, list[Task]]]) -> None:
    """Runs the tasks of each member side by side on one connection, as ClickHouse does with its threads."""
    def advance(client: Any, waiting: deque[tuple[int, Task]], task: Task, reply: Any) -> None:
        try:
            op, record = task.send(reply)
        except StopIteration:
            return
        client.xid += 1
        client.socket.sendall(text(struct.pack(">ii", client.xid, op) + record))
        waiting.append((op, task))

    clients = [connect(member) for member, _ in work]
    with selectors.DefaultSelector() as selector:
        for client, (_, tasks) in zip(clients, work):
            key = selector.register(client.socket, selectors.EVENT_READ, (client, deque(), bytearray()))
            for task in tasks:
                advance(client, key.data[1], task, None)
        while any(key.data[1] for key in selector.get_map().values()):
            if not (ready := selector.select(60)):
                raise SystemExit("no reply for 60 seconds")
            for client, waiting, received in (key.data for key, _ in ready):
                if not (more := client.socket.recv(1 << 18)):
                    raise SystemExit("a server has closed its connection")
                received += more
                while len(received) >= (end := 4 + int.from_bytes(received[:4], "big")):
                    (op, task), (error,), reply = waiting.popleft(), struct.unpack_from(">i", received, 16), received[20:end]
                    del received[:end]
                    if error or op == MULTI and reply.startswith(ANY):
                        raise SystemExit(f"a request of type {op} has failed: {error} {reply[:60].hex()}")
                    advance(client, waiting, task, reply)
    for client in clients:
        client.end()


def inserts(table: str, numbers: Iterator[int], has_flags: bool) -> Task:
    names = ["", "/blocks", "/block_numbers", "/block_numbers/all", "/log", "/replicas", "/replicas/r1", "/replicas/r1/parts"]
    yield multi(create(table + name) for name in names)
    for number in numbers:
        block, lock = f"{table}/blocks/all_{hashlib.sha256(b'%d' % number).hexdigest()[:40]}", f"{table}/block_numbers/all/block-"
        check = [(CHECK_NOT_EXISTS, text(block) + ANY)] if has_flags else [create(block), delete(block)]
        reply = yield multi([*check, create(lock, 8, EPHEMERAL_SEQUENTIAL)])
        digits = reply[:-len(MULTI_END)][-10:].decode()
        part = f"{table}/replicas/r1/parts/all_{int(digits)}_{int(digits)}_0"
        yield multi([create(f"{table}/log/log-", 170, SEQUENTIAL), delete(lock + digits), create(block, 14), create(part, 100)])


def cpu_seconds(members: list[Any]) -> float:
    fields = [Path(f"/proc/{member.pid}/stat").read_text().rsplit(")", 1)[1].split() for member in members]
    return sum(int(of[11]) + int(of[12]) for of in fields) / os.sysconf("SC_CLK_TCK")


def insert_costs(members: list[Any], options: argparse.Namespace) -> Iterator[float]:
    """Yields the cost of each round, in microseconds."""
    kind, tables = members[0].kind, (f"/clickhouse-tables-{n:036}" for n in itertools.count())
    for _ in range(options.warmup + 3):
        numbers, cpu, start = iter(range(options.inserts)), cpu_seconds(members), time.monotonic()
        run([(member, [inserts(next(tables), numbers, kind == "oxkeeper") for _ in range(options.depth)]) for member in members])
        cost = (cpu_seconds(members) - cpu) / options.inserts * 1e6
        note(f"{kind}: {cost:.0f} us of CPU for each insert, {options.inserts / (time.monotonic() - start):.0f} inserts/s")
        yield cost


def fill(top: str, count: int, path_bytes: int) -> Task:
    yield create(top)
    for start in range(0, count, 1000):
        yield multi(create(f"{top}/{n:0{path_bytes - len(top) - 1}}") for n in range(start, start + 1000))


def longest_wait_ms(members: list[Any], at: Any, request: Request) -> float:
    """Each member has a reader and a writer. They go on after the reply, while other members apply the transaction."""
    waits, end = [], float("inf")

    def heavy() -> Task:
        nonlocal end
        yield request
        end = time.monotonic() + 0.05

    def ordinary(repeated: Request) -> Task:
        while (start := time.monotonic()) < end:
            yield repeated
            waits.append(time.monotonic() - start)

    probes = [(EXISTS, text("/") + b"\0"), (SET_DATA, text("/") + text("") + ANY)]
    run([(member, [ordinary(probe)]) for member in members for probe in probes] + [(at, [heavy()])])
    return max(waits) * 1000


def recursive_delays(members: list[Any]) -> None:
    # With these path lengths, the limits on znodes and on bytes are both reached.
    run([(members[0], [fill("/list", 50_000, 79)])])
    rows = {"exists, for comparison": (EXISTS, text("/") + b"\0"), "listRecursive, 50,000 znodes": (LIST_RECURSIVE, text("/list") + ANY),
            "removeRecursive, 2,000 znodes": (REMOVE_RECURSIVE, text("/remove") + ANY)}
    for name, request in rows.items():
        waits = []
        for member in members * 5:
            if request[0] == REMOVE_RECURSIVE:
                run([(member, [fill("/remove", 2000, 119)])])
            waits.append(longest_wait_ms(members, member, request))
        print(f"{name}: longest wait of another client {statistics.median(waits):.1f} ms (median of {len(waits)}), {max(waits):.1f} ms at most")


@contextmanager
def three_members(kind: str, options: argparse.Namespace) -> Iterator[list[Any]]:
    command = java_command() if kind == "java" else shlex.split(options.oxkeeper)
    environment = {"SERVER_JVMFLAGS": "-Dzookeeper.keeperExtensions.enabled=true"}
    members = [MeasuredServer(kind, command, options.dir, environment) for _ in range(3)]
    with Target(members) as target:
        target.start()
        yield members


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", default=["insert", "recursive"], metavar="PART")
    parser.add_argument("--inserts", type=int, default=20_000, help="inserts in each round (20,000)")
    parser.add_argument("--warmup", type=int, default=4, help="rounds before the three that count (4)")
    parser.add_argument("--depth", type=int, default=16, help="concurrent inserts on each of the three connections (16)")
    parser.add_argument("--oxkeeper", help="the command that takes a zoo.cfg; default: the build of scripts/compile")
    parser.add_argument("--dir", default=ROOT / "target/bench-data", help="where the data directories are made")
    options = parser.parse_args()
    if set(options.parts) - {"insert", "recursive"} or min(options.inserts, options.depth, options.warmup + 1) < 1:
        parser.error("the parts are insert and recursive, and the counts must be positive")
    options.oxkeeper = options.oxkeeper or shlex.join([subprocess.check_output([ROOT / "scripts/compile"], text=True).strip(), "server"])
    os.makedirs(options.dir, exist_ok=True)
    if "insert" in options.parts:
        with three_members("oxkeeper", options) as ours, three_members("java", options) as theirs:
            # The two take turns. The first rounds warm up the JVM.
            rounds = list(zip(insert_costs(ours, options), insert_costs(theirs, options)))[options.warmup:]
        oxkeeper, java = (statistics.median(costs) for costs in zip(*rounds))
        print(f"model of a replicated insert, CPU of three members: Java {java:.0f} us, Oxkeeper {oxkeeper:.0f} us ({oxkeeper / java:.0%})")
    if "recursive" in options.parts:
        with three_members("oxkeeper", options) as ours:
            recursive_delays(ours)


if __name__ == "__main__":
    main()

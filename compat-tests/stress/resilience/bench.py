#!/usr/bin/env python3
"""Measures what self-healing and fail-over cost, each beside the same server without it, in alternating rounds.

repair        a follower restarts with a flipped byte in its log, or with an empty directory: the time until it follows, and its
              peak memory divided by its memory after an ordinary restart
scrub         the p99 of paced reads and writes on a standalone server that scrubs all the time, and on one that never does
held          the memory that a follower gains while it holds many connections, each with a write waiting
linearizable  the p50 of a linearizable read and of a write, for one client of a follower

Use an optimized program and an otherwise idle machine.
"""

import argparse
import functools
import re
import runpy
import shlex
import shutil
import signal
import statistics
import struct
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[3]
sys.path.insert(0, str(ROOT / "compat-tests"))

from harness import client as zk

members = argparse.Namespace(**runpy.run_path(str(ROOT / "scripts" / "bench-members")))
bench = members.bench

Figures = Iterator[tuple[str, float]]
HELD_TIMEOUT_MS = 600_000


def memory_mb(server: Any, name: str) -> float:
    found = re.search(rf"{name}:\s*(\d+)", Path(f"/proc/{server.process.pid}/status").read_text())
    assert found, f"the server has no {name}"
    return int(found[1]) * 1024 / 1e6


@contextmanager
def ensemble(meter: Any, settings: dict[str, object]) -> Iterator[Any]:
    servers = bench.Ensemble([meter.server("oxkeeper") for _ in range(3)])
    for server in servers.members:
        server.configure = functools.partial(server.configure, **settings)
    try:
        servers.start()
        yield servers
    finally:
        servers.remove()


def damage_log(directory: Path) -> None:
    log = max(directory.glob("log.*"), key=lambda path: int(path.suffix[1:], 16))
    with log.open("r+b") as file:
        byte = file.read(100)[-1]
        file.seek(99)
        file.write(bytes([byte ^ 1]))


def repair(meter: Any, options: argparse.Namespace) -> Figures:
    with ensemble(meter, {}) as servers:
        members.fill(meter, servers, options.nodes)
        leader, (follower, _) = members.leader(servers.members)

        def restart(change: Any) -> float:
            meter.load(servers, "set -c 3 -d 16 --ops 1000")
            follower.process.kill()
            follower.process.wait()
            change(Path(follower.data, "version-2"))
            zxid, began = members.zxid_of(leader), members.again(follower)
            members.until(lambda: members.caught_up(follower, zxid), "the member does not follow")
            return time.monotonic() - began

        restart(lambda _: None)
        usual_mb = memory_mb(follower, "VmRSS")
        for _ in range(options.rounds):
            for name, change in (("SNAP sync of an empty member", shutil.rmtree), ("repair of a damaged log", damage_log)):
                yield f"{name}, s", restart(change)
                yield f"{name}, peak memory / usual", memory_mb(follower, "VmHWM") / usual_mb
                assert ("damaged" in Path(follower.folder, "server.log").read_text()) == (change is damage_log), name
                Path(follower.folder, "server.log").write_text("")


def scrub(meter: Any, options: argparse.Namespace) -> Figures:
    servers = {"scrubbing": meter.server("oxkeeper"), "no scrubbing": meter.server("oxkeeper")}
    try:
        for server, interval in zip(servers.values(), (1, 0), strict=True):
            server.start()
            members.fill(meter, server, options.nodes)
            server.stop()
            server.start(**{"scrub.interval": interval, "snapCount": 10_000_000})
            # The snapshot of the start.
            time.sleep(5)
            server.process.send_signal(signal.SIGSTOP)
        for turn in range(3 * options.rounds):
            for name, server in list(servers.items())[::-1 if turn % 2 else 1]:
                server.process.send_signal(signal.SIGCONT)
                for load in ("get", "set"):
                    report = meter.load(server, f"{load} -c 16 -d 4 --rate 2000 --warmup 0.3 --duration 2")
                    yield f"p99 of {load}, {name}, µs", report["latency_us"]["p99"]
                server.process.send_signal(signal.SIGSTOP)
    finally:
        for server in servers.values():
            if server.process:
                server.process.send_signal(signal.SIGCONT)
            server.remove()


def held(meter: Any, options: argparse.Namespace) -> Figures:
    bench.raise_file_limit(options.connections + 500)
    write = struct.pack(">ii", 1, 5) + zk.text("/") + zk.text(bytes(100)) + struct.pack(">i", -1)
    with ensemble(meter, {"maxSessionTimeout": HELD_TIMEOUT_MS}) as servers:
        leader, (follower, other) = members.leader(servers.members)
        clients = [zk.Client(follower.port, HELD_TIMEOUT_MS, wait=60) for _ in range(options.connections)]
        Path(f"/proc/{follower.process.pid}/clear_refs").write_text("5")
        before_mb = memory_mb(follower, "VmRSS")
        for server in (other, leader):
            server.process.kill()
            server.process.wait()
        members.until(lambda: not zk.mode(follower.port), "the member still follows")
        for client in clients:
            client.socket.sendall(zk.text(write))
        time.sleep(2)
        members.again(other)
        for client in clients:
            xid, _, error = struct.unpack_from(">iqi", client.frame())
            assert (xid, error) == (1, 0), "a held write has failed"
        yield f"peak growth with {options.connections:,} held connections, MB", memory_mb(follower, "VmHWM") - before_mb
        for client in clients:
            client.drop()


def linearizable(meter: Any, options: argparse.Namespace) -> Figures:
    with ensemble(meter, {"linearizableReads.prefixes": "/oxkeeper-bench"}) as servers:
        _, (follower, _) = members.leader(servers.members)
        for _ in range(3 * options.rounds):
            for name, load in (("linearizable read", "get"), ("write", "set")):
                yield f"p50 of a {name}, µs", meter.load(follower, f"{load} -c 1 -d 1 --warmup 0.3 --duration 1")["latency_us"]["p50"]


PARTS = {part.__name__: part for part in (repair, scrub, held, linearizable)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART")
    parser.add_argument("--oxkeeper", default="target/release/oxkeeper", help="the program (default: %(default)s)")
    parser.add_argument("--nodes", type=int, default=1_000_000)
    parser.add_argument("--connections", type=int, default=10_000)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    if set(options.parts) - set(PARTS):
        parser.error(f"the parts are {', '.join(PARTS)}")
    server, generator = (shlex.join([options.oxkeeper, command]) for command in ("server", "bench"))
    print("| Measurement | Median | Minimum | Maximum |\n|---|--:|--:|--:|")
    with tempfile.TemporaryDirectory(prefix="oxkeeper-resilience-") as directory:
        meter = bench.Bench(argparse.Namespace(servers=["oxkeeper"], oxkeeper=server, generator=generator), directory)
        for part in options.parts or PARTS:
            figures: dict[str, list[float]] = {}
            for name, value in PARTS[part](meter, options):
                figures.setdefault(name, []).append(value)
            for name, values in figures.items():
                cells = (bench.show(summary(values)) for summary in (statistics.median, min, max))
                print(f"| {name} | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()

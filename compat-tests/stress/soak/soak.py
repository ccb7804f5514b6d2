#!/usr/bin/env python3
"""Runs an ensemble at half of its highest throughput, and fails if its memory, file descriptors or latency grow.

Each turn has 50 seconds of reads and writes, followed by sessions, ephemeral znodes and watches that come and go. The first quarter
of the turns warms up; the second is compared with the last. Use an optimized program and an otherwise idle machine.
"""

import argparse
import os
import statistics
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))
from stress.benchmarking.report import note, show
from stress.benchmarking.target import MeasuredServer, Target

LOAD = "mixed -c 15 -d 16"
CHURN = ("connect -c 4 --ops 200", "ephemeral -c 15 -d 4 --ops 2000", "watch -c 15 -d 4 --warmup 0 --duration 1")
# The growth that counts as noise.
TOLERANCES = {"memory, MB": 0.10, "file descriptors": 0.05, "p50, µs": 0.25, "p99, µs": 0.50}


def turn(generator: list[str], servers: Target, rate: float) -> list[float]:
    """Returns a figure for each of TOLERANCES."""
    report = servers.load(generator, f"{LOAD} --rate {rate} --warmup 1 --duration 49")
    for words in CHURN:
        servers.load(generator, words)
    descriptors = sum(len(os.listdir(f"/proc/{pid}/fd")) for pid in servers.pids)
    return [report["server_process"]["rss_bytes"] / 1e6, descriptors, report["latency_us"]["p50"], report["latency_us"]["p99"]]


def soak(options: argparse.Namespace, directory: str) -> list[list[float]]:
    generator = [options.oxkeeper]
    with Target([MeasuredServer("oxkeeper", [options.oxkeeper, "server"], directory) for _ in range(3)]) as servers:
        servers.start(**{"autopurge.purgeInterval": "5m"})
        servers.load(generator, f"fill --nodes {options.nodes}")
        rate = servers.load(generator, f"{LOAD} --duration 10")["ops_per_s"] / 2
        note(f"half load is {rate:,.0f} requests a second")
        end, turns = time.monotonic() + 60 * options.minutes, []
        while time.monotonic() < end or len(turns) < 4:
            turns.append(turn(generator, servers, rate))
            note("; ".join(f"{name}: {show(value)}" for name, value in zip(TOLERANCES, turns[-1], strict=True)))
        return turns


def main() -> int:
    parser = argparse.ArgumentParser("scripts/bench soak", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--oxkeeper", default="target/release/oxkeeper", help="the program (default: %(default)s)")
    parser.add_argument("--minutes", type=float, default=120)
    parser.add_argument("--nodes", type=int, default=100_000)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="oxkeeper-soak-") as directory:
        turns = soak(options, directory)
    quarter, failed = len(turns) // 4, False
    for (name, tolerance), values in zip(TOLERANCES.items(), zip(*turns, strict=True), strict=True):
        early, late = statistics.median(values[quarter:2 * quarter]), statistics.median(values[-quarter:])
        grew = late > early * (1 + tolerance)
        failed |= grew
        print(f"{'FAIL' if grew else 'PASS'} {name}: {show(early)} in the second quarter, {show(late)} in the last")
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())

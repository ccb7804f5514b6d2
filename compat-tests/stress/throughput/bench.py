#!/usr/bin/env python3
"""Writes per second of three members, for two Oxkeeper programs and optionally Java, in alternating rounds.

Each turn starts a new ensemble, and --oxkeeper generates the load of all. The table shows medians and ranges.
In the rows wan-*, which need root, this script delays the packets between members. It then takes CPU time, so compare only within a row.
"""

import argparse
import asyncio
import json
import statistics
import subprocess
import sys
import tempfile
from contextlib import nullcontext
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))
from harness import faults, network, programs, sandbox
from harness.aio import AsyncEnsemble

MEMBERS = (1, 2, 3)
LOADS = {"small": "--size 100 --sessions 15 --depth 256", "large": "--size 100000 --keys 30 --sessions 6 --depth 16"}
ROWS = [f"{place}-{load}" for place in ("loopback", "wan") for load in LOADS]
# The compiler, the collector and the heap of a plain installation.
JVM_FLAGS = ("-XX:TieredStopAtLevel=4", "-XX:-UseSerialGC", "-XX:+UseG1GC", "-Xmx1000m")


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("scripts/bench throughput", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", default=ROWS, metavar="ROW", help=f"{', '.join(ROWS)} (default: all)")
    parser.add_argument("--oxkeeper", type=programs.executable, required=True, metavar="BINARY")
    parser.add_argument("--baseline", type=programs.executable, required=True, metavar="BINARY", help="a build of the same profile")
    parser.add_argument("--java", action="store_true", help="also Apache ZooKeeper, which needs a --warmup of 30 s or more")
    parser.add_argument("--rounds", type=int, default=3, help="turns of each server in each row (3)")
    parser.add_argument("--seconds", type=float, default=4, help="measured time of a turn (4)")
    parser.add_argument("--warmup", type=float, default=2, help="seconds of load before that (2)")
    parser.add_argument("--round-trip-ms", type=float, default=80, help="between members, in the rows wan-* (80)")
    parser.add_argument("--dir", type=Path, default=programs.ROOT / "target/bench-data", help="parent of the data directories")

    options = parser.parse_args()
    if unknown := set(options.rows) - set(ROWS):
        parser.error(f"unknown row: {', '.join(sorted(unknown))}")
    if min(options.rounds, options.seconds, options.round_trip_ms) <= 0:
        parser.error("--rounds, --seconds and --round-trip-ms must be positive")
    return options


async def measure(options: argparse.Namespace, program: programs.Program, load: str, wan: network.Network | None) -> float:
    """Returns the writes per second, or 0 if a request has failed or a connection has closed."""
    delay = faults.delayed(wan, wan.links, options.round_trip_ms / 2000) if wan else nullcontext()
    with tempfile.TemporaryDirectory(prefix="throughput-", dir=options.dir.resolve()) as directory, delay:
        async with AsyncEnsemble(Path(directory), dict.fromkeys(MEMBERS, program), settings={"reactorThreads": None}, network=wan) as ensemble:
            command = f"bench set {load} -s {ensemble.connect_string()} -t {options.seconds} --warmup {options.warmup} --keep --json --quiet"
            done = await asyncio.to_thread(subprocess.run, [options.oxkeeper, *command.split()], capture_output=True, text=True, check=False)

    report = {} if done.returncode else json.loads(done.stdout)
    if not report.get("ops") or report["errors"] or report["connections_lost"]:
        print(f"FAILED on {program.command[0]}: {done.stdout}{done.stderr}", file=sys.stderr)
        return 0
    return float(report["ops_per_s"])


def median(rates: list[float]) -> float:
    return statistics.median([rate for rate in rates if rate] or [float("nan")])


def cell(rates: list[float]) -> str:
    failures = f", {rates.count(0)} failed" if 0 in rates else ""
    return f"{median(rates):,.0f} ({min(rates):,.0f} to {max(rates):,.0f}{failures})"


async def compare(options: argparse.Namespace, servers: dict[str, programs.Program]) -> int:
    """Returns the number of failed turns."""
    failures = 0
    lines = [f"| writes/s | {' | '.join(servers)} | oxkeeper / baseline |", f"|---|{'--:|' * (len(servers) + 1)}"]
    for row in options.rows:
        place, load = row.split("-")
        rates: dict[str, list[float]] = {server: [] for server in servers}
        for turn in range(options.rounds):
            for server in reversed(servers) if turn % 2 else servers:
                # New hosts, because TCP remembers the state of earlier connections.
                wan = network.Network(MEMBERS, mtu=32000) if place == "wan" else None
                rates[server].append(await measure(options, servers[server], LOADS[load], wan))
                print(f"{row}, {server}: {rates[server][-1]:,.0f}", file=sys.stderr)

        failures += sum(each.count(0) for each in rates.values())
        ratio = median(rates["oxkeeper"]) / median(rates["baseline"])
        lines.append(f"| {row} | {' | '.join(map(cell, rates.values()))} | {ratio:.2f} |")

    print("\n".join(lines))
    return failures


def main() -> None:
    options = arguments()
    options.dir.mkdir(parents=True, exist_ok=True)
    servers = {"oxkeeper": programs.oxkeeper(options.oxkeeper), "baseline": programs.oxkeeper(options.baseline)}
    if options.java:
        servers["java"] = programs.java(*JVM_FLAGS)

    if any(row.startswith("wan") for row in options.rows):
        if reason := network.obstacle():
            sys.exit(reason)
        sandbox.enter()
    sys.exit(1 if asyncio.run(compare(options, servers)) else 0)


if __name__ == "__main__":
    main()

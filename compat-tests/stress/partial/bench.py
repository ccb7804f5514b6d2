#!/usr/bin/env python3
"""What clients observe while one of three members is sick, on Oxkeeper, Apache ZooKeeper 3.9.7 and etcd. Needs root.

Each measurement starts a new ensemble with tickTime=2000 and syncLimit=5. The servers take turns, and the tables show medians,
except that "two owners" shows the worst round. 29 "own" sessions start on the sick member, and 9 "others" on the healthy ones.
Their timeouts are 6 to 30 s, and they reconnect like the Java client. etcd's writers stay on their member.

two owners   the longest time for which an owner counted as connected after a rival had seen its ephemeral znode gone
read age     the greatest age of an acknowledged write that a read missed
write pause  the longest time without an acknowledgement, for writers that write every 0.1 s; at most the time of the failure
write p50    the median latency of the slowest writer; inf if none of its writes succeeded
closed       connections that either side closed

The row "idle" has no failure. It shows each member's CPU time with sessions that ping every 10 s, beside the server "release":
RELEASE_PROGRAM, or the last release built from Git with the profile quick. Compare programs of the same profile.
"""

import argparse
import json
import os
import shlex
import statistics
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))
from harness import programs, sandbox
from stress.partial.failures import FAILURES

ROWS = [*FAILURES, "idle"]
SERVERS = ["oxkeeper", "java", "etcd", "release"]
IDLE_S = 60
Results = dict[tuple[str, str], list[dict[str, float]]]


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("scripts/bench partial", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"{', '.join(ROWS)} (default: all)")
    parser.add_argument("--servers", type=lambda text: text.split(","), default=[], help=f"some of {','.join(SERVERS)}")
    parser.add_argument("--oxkeeper", default=os.environ.get("SERVER_CMD"),
                        help="the command that takes a zoo.cfg (default: SERVER_CMD, or this package with the profile quick)")
    parser.add_argument("--rounds", type=int, default=3, help="measurements of each row on each server (3)")
    parser.add_argument("--jobs", type=int, default=1, help="measurements at the same time (1)")
    parser.add_argument("--seconds", type=float, help="measured time (30; 60 for slow-link and idle)")
    parser.add_argument("--sessions", type=int, default=10_000, help="sessions of idle (10,000)")
    options = parser.parse_args()
    if unknown := (set(options.rows) - set(ROWS)) | (set(options.servers) - set(SERVERS)):
        parser.error(f"unknown row or server: {', '.join(sorted(unknown))}")
    return options


def servers_of(row: str, chosen: list[str]) -> list[str]:
    servers = chosen or (["oxkeeper", "release"] if row == "idle" else ["oxkeeper", "java", "etcd"])
    return [server for server in servers if server != "etcd" or (row in FAILURES and FAILURES[row].etcd)]


def build() -> str:
    subprocess.run(["cargo", "build", "--locked", "--profile=quick", "--bin=oxkeeper", "--target-dir=target"], cwd=programs.ROOT, check=True)
    return shlex.join([str(programs.ROOT / "target/quick/oxkeeper"), "server"])


def show(column: str, rounds: list[dict[str, float]]) -> str:
    values = [figures[column] for figures in rounds if column in figures]
    if not values:
        return "–"
    value = max(values) if column.startswith("two owners") else statistics.median(values)
    return f"{round(value, 2 if '%' in column else 1):g}"


def print_table(results: Results) -> None:
    columns = list(max((figures for rounds in results.values() for figures in rounds), key=len, default={}))
    if columns:
        print(f"\n| row | server | {' | '.join(columns)} |\n|---|---|{'--:|' * len(columns)}")
        for (row, server), rounds in results.items():
            print(f"| {row} | {server} | {' | '.join(show(column, rounds) for column in columns)} |")


def main() -> int:
    options = arguments()
    if reason := sandbox.obstacle():
        sys.exit(reason)
    results: Results = {(row, server): [] for row in options.rows or ROWS for server in servers_of(row, options.servers)}
    commands = {server: (options.oxkeeper or build()) if server == "oxkeeper" else shlex.join(programs.installed(server))
                for server in {server for _, server in results}}
    if "etcd" in commands:
        commands["etcd"] += " --config-file"

    def measure(key: tuple[str, str]) -> bool:
        row, server = key
        seconds = options.seconds or (IDLE_S if row == "idle" else FAILURES[row].seconds)
        command = [sys.executable, "-m", "stress.partial.measure", server, row, str(seconds), str(options.sessions)]
        environment = {**os.environ, "PYTHONPATH": str(programs.COMPAT), "SERVER_CMD": commands[server]}
        done = subprocess.run(command, stdout=subprocess.PIPE, env=environment, check=False)
        if done.returncode:
            print(f"FAILED {row}, {server}", file=sys.stderr)
            return False
        figures = json.loads(done.stdout)
        results[key].append(figures)
        print(f"{row}, {server}: " + "; ".join(f"{name} {show(name, [figures])}" for name in figures), file=sys.stderr)
        return True

    with ThreadPoolExecutor(options.jobs) as pool:
        succeeded = list(pool.map(measure, list(results) * options.rounds))
    print_table({key: rounds for key, rounds in results.items() if key[0] != "idle"})
    print_table({key: rounds for key, rounds in results.items() if key[0] == "idle"})
    return 0 if all(succeeded) else 1


if __name__ == "__main__":
    sys.exit(main())

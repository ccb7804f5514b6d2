#!/usr/bin/env python3
"""The main figures in one run of about half an hour. Use an otherwise idle machine.

The servers take turns at each load, with fsync on. Values have 100 bytes unless a row states their size.
"s" is sessions, and "d" is outstanding requests per session.
CPU time is the sum over all members, without Java's JIT compiler. docs/contributing/performance.md has the method.
The group wan needs root, and runs only if it is named.

oxkeeper   the build under test
baseline   another build of Oxkeeper
java       Apache ZooKeeper 3.9.7; needs java and mvn
etcd       the etcd in PATH, or else Debian's; needs go, as does the row ensemble-read
floor      a program that does only the socket and log I/O; needs cc

    scripts/bench summary
    scripts/bench summary ensemble --oxkeeper NEW --baseline OLD --seconds 1
    scripts/bench summary ensemble-set-d1 --servers oxkeeper,floor --counts
    scripts/bench summary ensemble --disk cloud --file-system xfs
    scripts/bench summary ensemble --round-trip-ms 20
    scripts/bench summary cores --cores 2,64
    scripts/bench summary wan --oxkeeper NEW --baseline OLD
"""

import argparse
import math
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))
import counts
from groups import WAN_ROUND_TRIP_MS, Run
from harness.measured import Servers, install, program
from harness.programs import ROOT
from results import Results
from rows import CLIENT_LOADS, ROWS, Row
from stress.benchmarking import delay, disks
from stress.benchmarking.report import machine, note

KINDS = ["oxkeeper", "baseline", "java", "etcd", "floor"]
DEFAULTS = {"rounds": 3, "seconds": 2, "nodes": 1_000_000, "warm": 1}
QUICK = DEFAULTS | {"rounds": 1, "seconds": 0.5, "nodes": 20_000, "warm": 0.02}


def executable(path: str) -> str:
    if not shutil.which(path):
        raise argparse.ArgumentTypeError(f"{path} is not an executable file")
    return path


def core_counts(text: str) -> list[int]:
    values = sorted(set(map(int, text.split(","))))
    if values[0] < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return values


def arguments() -> tuple[argparse.Namespace, list[Row]]:
    listing = "\n".join(f"  {row.group:<11} {row.name:<17} {row.text.format(**DEFAULTS)}" for row in ROWS)
    parser = argparse.ArgumentParser("scripts/bench summary", description=__doc__, epilog=f"groups and rows:\n{listing}",
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help="rows or groups (default: all but wan)")
    parser.add_argument("--oxkeeper", type=executable, metavar="BINARY", help="default: built by scripts/compile")
    parser.add_argument("--baseline", type=executable, metavar="BINARY", help="a second build of Oxkeeper")
    parser.add_argument("--generator", type=executable, metavar="BINARY", help="the build that generates the load (default: --oxkeeper)")
    parser.add_argument("--servers", help="default: oxkeeper,java,etcd,floor; with --baseline: oxkeeper,baseline")
    parser.add_argument("--counts", action="store_true", help="also count each member's system calls and context switches")
    parser.add_argument("--rounds", type=int, help="turns of each server in each row (3)")
    parser.add_argument("--seconds", type=float, help="length of a turn (2); twice that for wan, and seven times for large-open")
    parser.add_argument("--nodes", type=int, help="znodes of the group 'large' (1,000,000)")
    parser.add_argument("--cores", type=core_counts, default="2,16,64", metavar="N,...", help="apparent cores of the group 'cores' (2,16,64)")
    parser.add_argument("--warm", type=float, metavar="FACTOR", help="multiplies the time limits of Java's warm-up (1)")
    parser.add_argument("--quick", action="store_true", help="one short round with small sizes and a cold JVM, to test the benchmark")
    parser.add_argument("--json", type=Path, metavar="FILE", default=ROOT / "target/bench-summary.json",
                        help="written after each turn (target/bench-summary.json)")
    parser.add_argument("--dir", type=Path, default=ROOT / "target/bench-data", help="parent of the data directories (target/bench-data)")
    parser.add_argument("--follower-commit", action="store_true", help="give Oxkeeper followerCommit.enabled=true")
    disks.add_arguments(parser)
    delay.add_arguments(parser, f"{WAN_ROUND_TRIP_MS} in the group 'wan', and no delay elsewhere")
    parser.set_defaults(**(QUICK if parser.parse_intermixed_args().quick else DEFAULTS))
    options = parser.parse_intermixed_args()
    for name in DEFAULTS:
        if not 0 < getattr(options, name) < math.inf:
            parser.error(f"--{name.replace('_', '-')} must be a positive number")
    kinds = (options.servers or ("oxkeeper,baseline" if options.baseline else "oxkeeper,java,etcd,floor")).split(",")
    if set(kinds) - set(KINDS):
        parser.error(f"--servers accepts {', '.join(KINDS)}")
    if options.round_trip_ms and "floor" in kinds:
        if options.servers:
            parser.error("the floor runs only on loopback, without --round-trip-ms")
        kinds.remove("floor")
    if ("baseline" in kinds) != bool(options.baseline):
        parser.error("--baseline and the server 'baseline' need each other")
    if unknown := set(options.rows) - {name for row in ROWS for name in (row.name, row.group)}:
        parser.error(f"no row or group is called {', '.join(sorted(unknown))}; --help lists them")
    names = options.rows or {row.group for row in ROWS} - {"wan"}
    rows = [row for row in ROWS if row.name in names or row.group in names]
    options.servers = [kind for kind in KINDS if kind in kinds and any(row.applies_to(kind) for row in rows)]
    if not options.servers:
        parser.error("none of these rows applies to these servers")
    return options, rows


def main() -> int:
    options, rows = arguments()
    site = disks.site(options)
    load_average = os.getloadavg()[0]
    options.oxkeeper = options.oxkeeper or subprocess.check_output([ROOT / "scripts/compile"], text=True).strip()
    options.generator = options.generator or options.oxkeeper
    if any(row.applies_to(kind) and row.load_for(kind).startswith(CLIENT_LOADS) for row in rows for kind in options.servers):
        program("bench-client")
    commands = install(options)

    if options.round_trip_ms or any(row.group == "wan" for row in rows):
        delay.enter_sandbox()

    for parent in (options.dir, options.json.parent):
        parent.mkdir(parents=True, exist_ok=True)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with tempfile.TemporaryDirectory(prefix="summary-", dir=options.dir.resolve()) as directory:
        settings = {"followerCommit.enabled": "true"} if options.follower_commit else {}
        servers = Servers(commands, directory, site, options.round_trip_ms, settings)
        results = Results(options.json, options.nodes, {
            "machine": machine(), "versions": servers.versions(), "load_average_before": load_average,
            **{name: getattr(options, name) for name in (*DEFAULTS, "quick", "disk", "file_system", "round_trip_ms")}})
        if load_average > 0.5:
            results.note(f"The load average was {load_average:.1f} at the start.")
        if options.round_trip_ms:
            results.note(f"The round trip between members is {options.round_trip_ms:g} ms.")
        if options.counts and counts.obstacle():
            results.note(f"SKIP system calls: {counts.obstacle()}")
        run, began = Run(options, servers, results), time.monotonic()
        try:
            run.measure(rows)
        except KeyboardInterrupt:
            results.note("The run was interrupted.")
            return 130
        finally:
            results.print()
            note(f"measured for {time.monotonic() - began:.0f} s; all rounds are in {options.json}")
    return int(run.failed)


if __name__ == "__main__":
    sys.exit(main())

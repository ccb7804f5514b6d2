#!/usr/bin/env python3
"""Measures and prints the tables of docs/guarantees/benchmarks.md. Use an otherwise idle machine. Needs root, java, mvn, cargo, cc, go and openssl.

Each part runs one of the benchmarks summary, fleet, failover and routine, which saves every sample at once. The others go on if one fails.
The tables show all saved results, so a part can be repeated by its name. A figure that was not measured is printed as TBD.

    scripts/bench manual
    scripts/bench manual ensemble standalone --oxkeeper NEW --baseline OLD
    scripts/bench manual --print
"""

import argparse
import hashlib
import json
import math
import os
import shutil
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))
from harness.programs import ROOT, executable
from stress.benchmarking.report import machine, note
from stress.manual.parts import PARTS, QUICK, Part
from stress.manual.saved import Saved
from stress.manual.tables import page

BENCH = ROOT / "scripts/bench"
STOP_MAX_S = 15


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("scripts/bench manual", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("parts", nargs="*", metavar="PART", default=list(PARTS), help=f"default: {' '.join(PARTS)}")
    add("--oxkeeper", type=executable, metavar="BINARY", help="default: built by `scripts/release program`")
    add("--baseline", type=executable, metavar="BINARY", help="a second build for writes, ensemble and standalone, which gets a table of its own")
    add("--fleet-generator", type=executable, metavar="BINARY", help="the load generator of sizing (default: built with cargo)")

    add("--minutes", type=float, default=math.inf, help="stop measuring after this time; no part may take over half of it")
    add("--quick", action="store_true", help="one short round with small sizes and a cold JVM, to test the benchmark")
    add("--print", action="store_true", help="only print the saved results")
    add("--results", type=Path, metavar="DIRECTORY", help="default: target/bench-manual, or target/bench-manual-quick")

    options = parser.parse_intermixed_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"no part is called {', '.join(sorted(unknown))}; --help lists them")
    if not options.minutes > 0:
        parser.error("--minutes must be a positive number")
    options.results = options.results or ROOT / "target" / ("bench-manual-quick" if options.quick else "bench-manual")
    return options


def packaged_program() -> Path:
    if subprocess.run([ROOT / "scripts/release", "program"], stdout=sys.stderr, check=False).returncode:
        sys.exit("cannot build the packaged program: see the error above, or pass --oxkeeper")
    return ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "dist/oxkeeper"


def describe(program: Path) -> str:
    version = subprocess.check_output([program, "--version"], text=True).splitlines()[0]
    digest = hashlib.sha256(program.read_bytes()).hexdigest()[:12]
    host = machine()
    return (f"- **Program:** {version} (SHA-256 `{digest}...`)\n"
            f"- **Machine:** {host['cores']} cores of {host['cpu']}, Linux {host['kernel']}\n"
            f"- **JVM:** {host['java']}")


def command(part: Part, run: str, options: argparse.Namespace) -> list[str]:
    words = [str(BENCH), part.benchmark, *part.runs[run].split(), "--oxkeeper", str(options.oxkeeper)]
    words += QUICK[part.benchmark].split() if options.quick else ["--rounds", str(part.rounds)]
    if part.benchmark == "fleet" and options.fleet_generator:
        words += ["--generator", str(options.fleet_generator)]

    if part.takes_baseline and options.baseline:
        return [*words, "--servers", f"{part.servers},baseline", "--baseline", str(options.baseline)]
    return [*words, "--servers", part.servers]


def execute(words: list[str], report: Path, deadline: float) -> bool:
    """Returns whether the benchmark has succeeded before the deadline."""
    if time.monotonic() >= deadline:
        return False

    with report.open("w") as output, subprocess.Popen(words, stdout=output, start_new_session=True) as process:
        try:
            return process.wait(deadline - time.monotonic()) == 0
        except subprocess.TimeoutExpired:
            note("The time limit is reached.")
            return False
        finally:
            # A server that stayed behind would disturb the next part.
            for how in (signal.SIGTERM, signal.SIGKILL):
                with suppress(ProcessLookupError, subprocess.TimeoutExpired):
                    os.killpg(process.pid, how)
                    process.wait(STOP_MAX_S)


def measure(name: str, options: argparse.Namespace, deadline: float) -> bool:
    part = PARTS[name]
    directory = options.results / name
    if directory.exists():
        shutil.move(directory, options.results / f"{name}-before-{time.time_ns()}")
    directory.mkdir(parents=True)

    state = {"setup": describe(options.oxkeeper), "passed": False}
    (directory / "part.json").write_text(json.dumps(state))

    passed = True
    for run in part.runs:
        words = [*command(part, run, options), "--json", str(directory / part.file(run))]
        passed &= execute(words, directory / f"{run}.txt", deadline)

    (directory / "part.json").write_text(json.dumps(state | {"passed": passed}))
    return passed


def measure_all(options: argparse.Namespace) -> bool:
    limit_s = 60 * options.minutes
    deadline = time.monotonic() + limit_s
    note(f"The load average is {os.getloadavg()[0]:.1f}. The results go to {options.results}.")

    passed = True
    for name in options.parts:
        began = time.monotonic()
        if began >= deadline:
            note(f"No time is left for the part {name}.")
            return False

        passed &= measure(name, options, min(deadline, began + limit_s / 2))
        note(f"The part {name} took {time.monotonic() - began:.0f} s.")
    return passed


def main() -> int:
    options = arguments()
    if not options.print:
        options.oxkeeper = options.oxkeeper or packaged_program()

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        return 0 if options.print or measure_all(options) else 1
    except KeyboardInterrupt:
        return 130
    finally:
        print(page(Saved(options.results)))


if __name__ == "__main__":
    sys.exit(main())

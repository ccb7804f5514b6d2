"""Copies, clones and moves members of Oxkeeper (SERVER_CMD) and of Apache ZooKeeper, in network namespaces. Needs root.

A row fails if Oxkeeper breaks a promise, or does more harm than Java in one of the row's checks.
"""

import argparse
import re
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import hosts, programs, sandbox

from . import outcome
from .rows import QUICK, ROWS

TRIAL_S = 400


class TrialError(Exception):
    """A row did not reach its end."""


def run_trial(name: str, kind: str, results: Path, *, reuses: bool = False) -> outcome.Outcome:
    directory = results.resolve() / kind / name
    result, log = directory / "outcome.json", directory / "trial.log"
    if reuses and result.exists():
        return outcome.load(result)

    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    command = [sys.executable, "-m", f"{__package__}.trial", name, kind, str(directory)]
    try:
        with log.open("w") as output:
            subprocess.run(command, stdout=output, stderr=output, check=True, timeout=TRIAL_S)
    except subprocess.SubprocessError as error:
        raise TrialError(f"the run on {kind} did not finish; see {log}") from error
    return outcome.load(result)


def run_row(name: str, options: argparse.Namespace) -> tuple[bool, str]:
    """Returns whether the row passes, and the text beside its verdict."""
    try:
        java = {} if options.only == "oxkeeper" else run_trial(name, "java", options.results, reuses=options.reuse_java)
        if options.only == "java":
            return True, f"recorded on Java: {outcome.describe(java)}"
        oxkeeper = run_trial(name, "ox", options.results)
    except TrialError as error:
        return False, str(error)

    if faults := outcome.faults(oxkeeper, java):
        return False, outcome.describe(faults) + (f"\n    on Java: {outcome.describe(java)}" if java else "")
    return True, outcome.describe(oxkeeper)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="compat-tests/stress/identity/run", description=__doc__)
    parser.add_argument("pattern", nargs="?", default="", type=re.compile, help="run the rows whose names contain this regular expression")
    parser.add_argument("--list", action="store_true", help="print the names of the rows")
    parser.add_argument("--quick", action="store_true", help="run the rows of CI")
    parser.add_argument("--only", choices=("oxkeeper", "java"), help="check only the promises, or only record Java's outcomes")
    parser.add_argument("--results", type=Path, default=programs.ROOT / "target/identity", help="the directory for outcomes, logs and disks")
    parser.add_argument("--reuse-java", action="store_true", help="run Java only for rows that have no outcome in that directory")
    parser.add_argument("--jobs", type=int, default=2, help="how many rows run at a time (default: 2)")
    options = parser.parse_args()

    options.names = [name for name in (QUICK if options.quick else ROWS) if options.pattern.search(name)]
    if not options.names:
        parser.error("no row matches; --list prints their names")
    return options


def main() -> int:
    options = parse_options()
    if options.list:
        print(*options.names, sep="\n")
        return 0
    if reason := sandbox.obstacle() or hosts.obstacle():
        print(f"SKIP identity: {reason}\n0 passed, 0 failed, 1 skipped")
        return 0

    def report(name: str) -> bool:
        passes, detail = run_row(name, options)
        print(f"{'PASS' if passes else 'FAIL'} {name} {detail}\n", end="", flush=True)
        return passes

    with ThreadPoolExecutor(options.jobs) as pool:
        verdicts = list(pool.map(report, options.names))
    print(f"{verdicts.count(True)} passed, {verdicts.count(False)} failed, 0 skipped")
    return 0 if all(verdicts) else 1


if __name__ == "__main__":
    sys.exit(main())

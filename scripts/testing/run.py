"""The test command. Without arguments it runs the Rust tests, the interface check and real ensembles on one debug build,
and needs neither root nor Java. Each step installs the packages that it needs. The steps run side by side, until one fails.
The last line is 'N passed, N failed, N skipped'. The logs of the steps are in target/test-logs.
"""

import argparse
import os
import re
import signal
import sys
import tempfile
import time

from job import LOGS, Counts, Job, skips, total
from plan import (
    ALL,
    DEFAULT,
    PREPARATION,
    REST,
    SLOW,
    Step,
    next_step,
    with_preparation,
)

ENVIRONMENT = """environment:
  SERVER_CMD              tests `$SERVER_CMD zoo.cfg` instead of a new build; compat-tests/lib/java-server is Apache's server
  OXKEEPER_TEST_PROFILE   Cargo profile of the server under test (default dev; quick with --full)
  OXKEEPER_TEST_FEATURES  its Cargo features (default none; vendored-openssl with --full)
  OXKEEPER_CACHE          where jars and packages are kept (default target/compat-cache)
  STEP_SECONDS            a step that runs longer fails (default 3600; a day with --full, and for the steps that it adds)
  TEST_CORES              the cores that the steps share (default all); 0 runs the steps with servers one at a time
  ENSEMBLE_JOBS           ensemble scenarios that run at the same time (default 2)
"""
TAIL_LINES = 60


def number_from_environment(name: str, default: float) -> float:
    value = os.environ.get(name)
    if value and not re.fullmatch(r"\d+(\.\d+)?", value):
        sys.exit(f"{name} is {value!r}: set it to a number")
    return float(value or default)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser("scripts/test", description=__doc__, epilog=ENVIRONMENT,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("steps", nargs="*", metavar="STEP", help=f"the steps to run (default: {' '.join(step.name for step in DEFAULT)})")
    parser.add_argument("--rest", action="store_true", help="run the steps that CI runs after the default ones")
    parser.add_argument("--full", action="store_true", help="run all steps, on an optimized server; takes hours")
    parser.add_argument("--list", action="store_true", help="print the names of the steps")
    parser.add_argument("--keep-going", action="store_true", help="continue after a failure")
    parser.add_argument("--verbose", action="store_true", help="print the log of each step when it ends")
    options = parser.parse_intermixed_args()
    names = [step.name for step in ALL]
    if options.list:
        print(*names, sep="\n")
        sys.exit()
    for name in options.steps:
        if name not in names:
            parser.error(f"no step is called {name}; scripts/test --list names them")

    if options.rest:
        options.steps += [step.name for step in REST]
    options.steps = names if options.full else options.steps or [step.name for step in DEFAULT]
    return options


def report(job: Job, counts: Counts, verbose: bool) -> None:
    lines = job.output().splitlines()
    if counts.failed:
        print(f"=== {job.step.name} FAILED after {job.seconds:.0f} s; from {job.log}:")
        failures = [line for line in lines[:-TAIL_LINES] if re.search(r"^FAIL|^error|FAILED$|panicked at", line)]
        excerpt = failures[:TAIL_LINES] + lines[-TAIL_LINES:]
    else:
        print(f"=== {job.step.name} passed in {job.seconds:.0f} s")
        excerpt = []
    for line in lines if verbose else excerpt:
        print(f"    {line}")
    sys.stdout.flush()


def run(steps: list[Step], options: argparse.Namespace) -> dict[Job, Counts]:
    cores = number_from_environment("TEST_CORES", len(os.sched_getaffinity(0)))
    waiting = list(steps)
    running: list[Job] = []
    results: dict[Job, Counts] = {}
    try:
        while options.keep_going or not any(counts.failed for counts in results.values()):
            passed = {job.step.name for job, counts in results.items() if not counts.failed}
            while step := next_step(waiting, [job.demand() for job in running], passed, cores):
                waiting.remove(step)
                limit = number_from_environment("STEP_SECONDS", 86400 if options.full or step in SLOW else 3600)
                running.append(Job(step, ["scripts/testing/steps.sh", step.name, *options.steps], limit))
            if not running:
                break
            time.sleep(0.1)
            for job in list(running):
                if (counts := job.poll()) is not None:
                    running.remove(job)
                    results[job] = Counts(failed=counts.failed) if job.step in PREPARATION else counts
                    report(job, counts, options.verbose)
    finally:
        for job in running:
            job.stop()
    return results


def print_summary(steps: list[Step], results: dict[Job, Counts], started: float) -> None:
    for job in results:
        for line in skips(job.output()):
            print(line)
    print(f"\n{'step':<18}{'start s':>9}{'elapsed s':>11}{'CPU s':>8}{'tests':>8}")
    for job in sorted(results, key=lambda job: -job.cpu_seconds):
        print(f"{job.step.name:<18}{job.started - started:>9.0f}{job.seconds:>11.0f}{job.cpu_seconds:>8.0f}{sum(results[job]):>8}"
              + ("  FAILED" if results[job].failed else ""))
    print(f"{'total':<27}{time.monotonic() - started:>11.0f}{sum(job.cpu_seconds for job in results):>8.0f}\n")
    ended = {job.step for job in results}
    if unfinished := [step.name for step in steps if step not in ended]:
        print("not finished because of the failure:", *unfinished)


def main() -> int:
    options = parse_arguments()
    if options.full:
        os.environ.setdefault("OXKEEPER_TEST_PROFILE", "quick")
        os.environ.setdefault("OXKEEPER_TEST_FEATURES", "vendored-openssl")
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, lambda *_: sys.exit(130))
    LOGS.mkdir(parents=True, exist_ok=True)
    steps, started = with_preparation(options.steps), time.monotonic()
    with tempfile.NamedTemporaryFile(prefix="oxkeeper-ports.") as ports:
        os.environ.update(TEST_PORTS_FILE=ports.name, KEEP_GOING=str(int(options.keep_going)))
        results = run(steps, options)
    print_summary(steps, results, started)
    counts = total(list(results.values()))
    print(counts)
    return 1 if counts.failed else 0


if __name__ == "__main__":
    sys.exit(main())

"""Runs the chosen steps side by side, and reports their results. choice.py has the command line."""

import argparse
import functools
import os
import re
import signal
import sys
import tempfile
import time

import seeds
from catalog import collect, minutes
from choice import choose, needs_of_rest, parse_arguments, print_list
from job import LOGS, Counts, Job, skips, total
from plan import PREPARATION, RUST_TESTS, Step, next_step, with_preparation

TAIL_LINES = 60
# A slow step may take this many times its estimate, on top of the limit of every step.
SLOW_MARGIN = 3


def number_from_environment(name: str, default: float) -> float:
    value = os.environ.get(name)
    if value and not re.fullmatch(r"\d+(\.\d+)?", value):
        sys.exit(f"{name} is {value!r}: set it to a number")
    return float(value or default)


def report(job: Job, counts: Counts, verbose: bool) -> None:
    lines = job.output().splitlines()
    if counts.failed:
        print(f"=== {job.step.name} FAILED after {job.seconds:.0f} s; from {job.log}:")
        failures = [line for line in lines[:-TAIL_LINES] if re.search(r"^FAIL|^error|FAILED$|panicked at", line)]
        excerpt = failures[:TAIL_LINES] + lines[-TAIL_LINES:]
    else:
        is_skipped = counts.skipped and not counts.passed
        print(f"=== {job.step.name} {'skipped' if is_skipped else 'passed'} in {job.seconds:.0f} s")
        excerpt = []
    for line in lines if verbose else excerpt:
        print(f"    {line}")
    sys.stdout.flush()


def is_preparation(step: Step) -> bool:
    return any(step.name == one.name for one in PREPARATION)


def start(step: Step) -> Job:
    arguments = ["scenarios", *(scenario.id for scenario in step.scenarios)] if step.scenarios else [step.name]
    limit = number_from_environment("STEP_SECONDS", 3600 + SLOW_MARGIN * 60 * minutes(list(step.scenarios)))
    return Job(step, ["scripts/testing/steps.sh", *arguments], limit)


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
                running.append(start(step))
            if not running:
                break
            time.sleep(0.1)
            for job in list(running):
                if (counts := job.poll()) is not None:
                    running.remove(job)
                    results[job] = Counts(failed=counts.failed) if is_preparation(job.step) else counts
                    report(job, counts, options.verbose)
    finally:
        for job in running:
            job.stop()
    return results


def print_summary(steps: list[Step], results: dict[Job, Counts], started: float) -> None:
    for job in results:
        for line in skips(job.output()):
            print(line)
    print(f"\n{'step':<40}{'start s':>9}{'elapsed s':>11}{'CPU s':>8}{'tests':>8}")
    for job in sorted(results, key=lambda job: -job.cpu_seconds):
        print(f"{job.step.name:<40}{job.started - started:>9.0f}{job.seconds:>11.0f}{job.cpu_seconds:>8.0f}{sum(results[job]):>8}"
              + ("  FAILED" if results[job].failed else ""))
    print(f"{'total':<49}{time.monotonic() - started:>11.0f}{sum(job.cpu_seconds for job in results):>8.0f}\n")
    ended = {job.step for job in results}
    if unfinished := [step.name for step in steps if step not in ended]:
        print("not finished because of the failure:", *unfinished)


def set_environment(options: argparse.Namespace) -> None:
    """Tells steps.sh and the scenarios what the command line has chosen."""
    is_optimized = options.full or options.slow or options.release
    os.environ.setdefault("OXKEEPER_TEST_PROFILE", "quick" if is_optimized else "dev")
    os.environ.setdefault("OXKEEPER_TEST_FEATURES", "vendored-openssl" if is_optimized else "")


def main() -> int:
    options = parse_arguments()
    set_environment(options)
    LOGS.mkdir(parents=True, exist_ok=True)
    if options.list or options.list_slow or options.parts:
        print_list(options, collect())
        return 0

    started = time.monotonic()
    scenarios = functools.cache(collect)
    chosen = choose(options, scenarios, has_server=bool(os.environ.get("SERVER_CMD")))
    steps = with_preparation(chosen, needs_of_rest(scenarios()) if options.prepare_rest else ())

    if options.fresh_seeds or options.release:
        print("to repeat this run, set", seeds.draw(), flush=True)

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, lambda *_: sys.exit(130))
    with tempfile.NamedTemporaryFile(prefix="oxkeeper-ports.") as ports:
        os.environ.update(TEST_PORTS_FILE=ports.name, BUILDS_TESTS="1" if RUST_TESTS in steps else "")
        results = run(steps, options)

    print_summary(steps, results, started)
    counts = total(list(results.values()))
    print(counts)
    return 1 if counts.failed else 0


if __name__ == "__main__":
    sys.exit(main())

#!/usr/bin/env python3
"""Runs ensemble scenarios several at a time, each in its own process and with its own range of ports.

  parallel.py OXKEEPER JAVA_SERVER scenario:ox-members,java-leads peers ...

Each argument after the two server commands names a file of this directory and, after a colon, some of its scenarios
(default: all). Scenarios start in the order given. The output of a scenario is printed in one piece when it ends.
The last line is 'N passed, N failed, N skipped'. ENSEMBLE_JOBS is the number of scenarios at a time (default 2).
"""

import os
import queue
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent / "lib"))
from free_ports import LANES

SUMMARY = re.compile(r"^(\d+) passed, (\d+) failed, (\d+) skipped\n", re.MULTILINE)
Counts = tuple[int, int, int]


def commands(servers: list[str], selection: str) -> list[list[str]]:
    """Returns one command for each scenario of FILE or FILE:NAME,NAME."""
    file, _, names = selection.partition(":")
    program = [str(HERE / f"{file}.py"), *servers]
    chosen = names.split(",") if names else subprocess.check_output([*program, "--list"], text=True).split()
    return [[*program, name] for name in chosen]


def run(command: list[str], lanes: queue.Queue[int]) -> tuple[str, Counts]:
    lane = lanes.get()
    try:
        done = subprocess.run(command, env={**os.environ, "TEST_PORT_LANE": str(lane)}, check=False,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
    finally:
        lanes.put(lane)
    output, summary = SUMMARY.sub("", done.stdout), SUMMARY.search(done.stdout)
    if summary is None or (done.returncode and summary[2] == "0"):
        return f"{output}FAILED  {command[-1]}: ended with exit code {done.returncode}\n", (0, 1, 0)
    return output, (int(summary[1]), int(summary[2]), int(summary[3]))


def main() -> int:
    servers, selections = sys.argv[1:3], sys.argv[3:]
    jobs = os.environ.get("ENSEMBLE_JOBS", "2")
    if not selections:
        sys.exit(__doc__)
    if not jobs.isdecimal() or not 0 < int(jobs) < LANES:
        sys.exit(f"ENSEMBLE_JOBS is {jobs!r}: set it to a number from 1 to {LANES - 1}")
    scenarios = [command for selection in selections for command in commands(servers, selection)]
    # Lane 0 belongs to the steps that scripts/test runs in the background.
    lanes: queue.Queue[int] = queue.Queue()
    for lane in range(1, LANES):
        lanes.put(lane)
    results = []
    pool = ThreadPoolExecutor(int(jobs))
    try:
        for future in as_completed([pool.submit(run, command, lanes) for command in scenarios]):
            output, counts = future.result()
            print(output, end="", flush=True)
            results.append(counts)
    finally:
        pool.shutdown(cancel_futures=True)
    passed, failed, skipped = map(sum, zip(*results, strict=True))
    print(f"{passed} passed, {failed} failed, {skipped} skipped")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())

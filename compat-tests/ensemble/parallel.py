#!/usr/bin/env python3
"""Runs ensemble scenarios several at a time, each in its own process and with its own ports.

  parallel.py OXKEEPER JAVA_SERVER scenario:ox-members,java-leads peers ...

Each argument after the two server commands names a file of this directory and, after a colon, some of its scenarios
(default: all). Scenarios start in the order given. The output of a scenario is printed in one piece when it ends.
The last line is 'N passed, N failed, N skipped'. ENSEMBLE_JOBS is the number of scenarios at a time (default 2).
"""

import os
import re
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path

HERE = Path(__file__).resolve().parent
SUMMARY = re.compile(r"^(\d+) passed, (\d+) failed, (\d+) skipped\n", re.MULTILINE)
Counts = tuple[int, int, int]


def commands(servers: list[str], selection: str) -> list[list[str]]:
    """Returns one command for each scenario of FILE or FILE:NAME,NAME."""
    file, _, names = selection.partition(":")
    program = [str(HERE / f"{file}.py"), *servers]
    chosen = names.split(",") if names else subprocess.check_output([*program, "--list"], text=True).split()
    return [[*program, name] for name in chosen]


def run(command: list[str]) -> tuple[str, Counts]:
    done = subprocess.run(command, check=False, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
    output, summary = SUMMARY.sub("", done.stdout), SUMMARY.search(done.stdout)
    if summary is None or (done.returncode and summary[2] == "0"):
        return f"{output}FAILED  {command[-1]}: ended with exit code {done.returncode}\n", (0, 1, 0)
    return output, (int(summary[1]), int(summary[2]), int(summary[3]))


def main() -> int:
    servers, selections = sys.argv[1:3], sys.argv[3:]
    jobs = os.environ.get("ENSEMBLE_JOBS", "2")
    if not selections:
        sys.exit(__doc__)
    if not jobs.isdecimal() or int(jobs) == 0:
        sys.exit(f"ENSEMBLE_JOBS is {jobs!r}: set it to a positive number")
    scenarios = [command for selection in selections for command in commands(servers, selection)]
    results = []
    pool = ThreadPoolExecutor(int(jobs))
    try:
        for future in as_completed([pool.submit(run, command) for command in scenarios]):
            output, counts = future.result()
            print(output, end="", flush=True)
            results.append(counts)
    finally:
        pool.shutdown(cancel_futures=True)
    passed, failed, skipped = map(sum, zip(*results, strict=True))
    print(f"{passed} passed, {failed} failed, {skipped} skipped")
    return 1 if failed else 0


if __name__ == "__main__":
    with tempfile.NamedTemporaryFile(prefix="oxkeeper-ports.") as ports:
        os.environ.setdefault("TEST_PORTS_FILE", ports.name)
        sys.exit(main())

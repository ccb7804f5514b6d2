"""Keeps the results of each run of scripts/test in a file, for evidence.py. A failure to record never fails a test.

The first line of a file describes the run. Each further line is a Result. A test gets an empty one when it starts, so a test that
was stopped has no outcome. compat-tests/discovery/results.py writes the lines of the scenarios.
"""

import json
import os
import subprocess
import sys
import time
from dataclasses import asdict, dataclass, field
from pathlib import Path

from seeds import Seeds

PAGE = "docs/guarantees/testing.md"
KEPT = "compat-tests/release/results.jsonl"


@dataclass(frozen=True)
class Result:
    # The name of a step without scenarios, or the id of a scenario.
    test: str
    passed: int = 0
    failed: int = 0
    skipped: int = 0
    seconds: float = 0
    # Such as {"seeds": 10000}.
    figures: dict[str, int] = field(default_factory=dict)


def directory() -> Path:
    return Path(os.environ.get("TEST_RESULTS") or "target/test-results").absolute()


def git(*arguments: str) -> str:
    return subprocess.check_output(["git", "--no-optional-locks", *arguments], stderr=subprocess.PIPE, text=True, errors="replace").strip()


def obstacle() -> str:
    """Returns the reason why this run says nothing about the current commit, if there is one."""
    if os.environ.get("SERVER_CMD"):
        return "SERVER_CMD is set"
    if git("status", "--porcelain", "--untracked-files=no", "--", ".", f":!{PAGE}", f":!{KEPT}"):
        return "there are uncommitted changes"
    return ""


def begin(seeds: Seeds, is_long: bool) -> None:
    """Creates the file of this run, and names it in TEST_RESULTS_FILE. The names of the files sort by time."""
    os.environ["TEST_RESULTS_FILE"] = ""
    try:
        reason = obstacle()
        run = {
            "commit": git("rev-parse", "HEAD"),
            "tree": git("rev-parse", "HEAD^{tree}"),
            "obstacle": reason,
            "arguments": sys.argv[1:],
            "seeds": asdict(seeds),
        }

        path = directory() / f"{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}-{os.getpid()}.jsonl"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"{json.dumps(run)}\n")
        os.environ["TEST_RESULTS_FILE"] = str(path)
    except (OSError, subprocess.CalledProcessError) as error:
        reason = str(error)

    if reason and is_long:
        print(f"this run will not count for {PAGE}: {reason}", file=sys.stderr)


def add(result: Result) -> None:
    if not (path := os.environ.get("TEST_RESULTS_FILE")):
        return

    try:
        with open(path, "a") as file:
            print(json.dumps(asdict(result)), file=file)
    except OSError as error:
        print(f"cannot record the result of {result.test}: {error}", file=sys.stderr)

"""A running step: its process group, its log, its times and the tests that it reports."""

import contextlib
import ctypes
import os
import re
import signal
import subprocess
import time
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from plan import Step

LOGS = Path("target/test-logs")
PR_SET_CHILD_SUBREAPER = 36
# How long a step may take to stop its servers.
GRACE_SECONDS = 15
SUMMARY = re.compile(r"^(?:test result: \w+\. )?(\d+) passed[,;] (\d+) failed[,;] (\d+) (?:skipped$|ignored)", re.MULTILINE)
# A Rust test cannot be ignored once it runs. It prints "skipped: REASON" as its first line, and passes.
RUST_SKIP = re.compile(r"^---- (\S+) stdout ----\nskipped: (.*)", re.MULTILINE)


class Counts(NamedTuple):
    passed: int = 0
    failed: int = 0
    skipped: int = 0

    def __str__(self) -> str:
        return f"{self.passed} passed, {self.failed} failed, {self.skipped} skipped"


def total(counts: list[Counts]) -> Counts:
    return Counts(*(sum(column) for column in zip(*counts, strict=True)))


def skips(output: str) -> list[str]:
    """Returns a line with the name and the reason of each skipped test."""
    lines = re.findall(r"^SKIP.*|^test .* \.\.\. ignored.*", output, re.MULTILINE)
    return lines + [f"SKIP {name} {reason}" for name, reason in RUST_SKIP.findall(output)]


def count_tests(output: str, exit_code: int) -> Counts:
    """Adds up the summary lines. A step without one is one test, and a step that exits with an error has a failed test."""
    summaries = [Counts(*map(int, numbers)) for numbers in SUMMARY.findall(output)]
    rust_skips = len(RUST_SKIP.findall(output))
    counts = total([*summaries, Counts(passed=-rust_skips, skipped=rust_skips)])

    if exit_code != 0:
        return counts._replace(failed=max(counts.failed, 1))
    return counts if summaries else Counts(passed=1)


def process_tree(root: int) -> dict[int, str]:
    """Returns the command lines of a process and its descendants."""
    children: dict[int, list[int]] = {}
    commands = {}
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            parent = int((process / "stat").read_bytes().rpartition(b")")[2].split()[1])
            commands[int(process.name)] = (process / "cmdline").read_text(errors="replace").replace("\0", " ")
            children.setdefault(parent, []).append(int(process.name))
    tree, unvisited = {}, [root]
    while unvisited:
        pid = unvisited.pop()
        tree[pid] = commands.get(pid, "")
        unvisited += children.get(pid, [])
    return tree


def is_alive(pid: int) -> bool:
    try:
        return "\nState:\tZ" not in Path(f"/proc/{pid}/status").read_text(errors="replace")
    except OSError:
        return False


def send(pids: list[int], number: signal.Signals) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError, PermissionError):
            os.kill(pid, number)


class Job:
    def __init__(self, step: Step, command: list[str], limit_seconds: float) -> None:
        self.step = step
        self.log = LOGS / f"{step.name.replace('/', '-')}.log"
        self.started = time.monotonic()
        self.seconds = self.cpu_seconds = 0.0
        self._limit_seconds = limit_seconds
        self.log.write_text("")
        with self.log.open("a") as log:
            self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                             env={**os.environ, "NEEDS": " ".join(step.needs)},
                                             preexec_fn=self._set_up_child)  # noqa: PLW1509 (the runner has no threads)

    def _set_up_child(self) -> None:
        # Not a session of its own: Linux compares priorities only within a session.
        os.setpgid(0, 0)
        if self.step.load == 0:
            os.nice(19)
            # With this policy, a server that wakes up preempts the step at once. Some sandboxes lack it.
            with contextlib.suppress(OSError):
                os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
        # The step's shell adopts detached servers, so that their CPU time counts and `stop` finds them.
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def demand(self) -> Step:
        """Returns what the step still needs. Cargo unlocks its directory when it begins to run the tests."""
        has_compiled = self.step.name == "rust" and " Running " in self.output()
        return replace(self.step, uses_cargo=False) if has_compiled else self.step

    def poll(self) -> Counts | None:
        """Returns the result if the step has ended. Stops a step that has exceeded its time limit."""
        self.seconds = time.monotonic() - self.started
        timed_out = self.seconds > self._limit_seconds and is_alive(self._process.pid)
        if timed_out:
            processes = [f"{pid} {command[:200]}" for pid, command in process_tree(self._process.pid).items()]
            self.stop()
            with self.log.open("a") as log:
                print(*processes, f"FAIL these processes still ran after {self._limit_seconds:g} s (STEP_SECONDS)", sep="\n", file=log)
        pid, status, usage = os.wait4(self._process.pid, 0 if timed_out else os.WNOHANG)
        if pid == 0:
            return None
        send([-pid], signal.SIGKILL)
        self._process.returncode = 1 if timed_out else os.waitstatus_to_exitcode(status)
        self.cpu_seconds = usage.ru_utime + usage.ru_stime
        return count_tests(self.output(), self._process.returncode)

    def stop(self) -> None:
        """Asks the step's processes to end, and kills those that do not."""
        pids = list(process_tree(self._process.pid))
        send(pids, signal.SIGTERM)
        deadline = time.monotonic() + GRACE_SECONDS
        while (pids := list(filter(is_alive, pids))) and time.monotonic() < deadline:
            time.sleep(0.1)
        send([-self._process.pid, *pids], signal.SIGKILL)

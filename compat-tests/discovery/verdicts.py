"""Prints a line PASS, FAIL or SKIP for each test, and then the totals, as the shell scenarios do."""

import re
from collections import Counter

import pytest

OUTCOMES = ("passed", "failed", "skipped")
SUMMARY = re.compile(r"(\d+) passed, (\d+) failed, (\d+) skipped")
REASON_CHARACTERS_MAX = 200


def detail(report: pytest.TestReport) -> str:
    if report.skipped and hasattr(report, "wasxfail"):
        return f"expected failure: {report.wasxfail}"
    if isinstance(report.longrepr, tuple):
        return report.longrepr[2].removeprefix("Skipped: ")
    if crash := getattr(report.longrepr, "reprcrash", None):
        # pytest prints the traceback only at the end, which a stopped run does not reach.
        first_line: str = crash.message.partition("\n")[0]
        return f"({report.duration:.0f} s) {first_line[:REASON_CHARACTERS_MAX]}"
    return f"({report.duration:.0f} s) {dict(report.user_properties).get('summary') or ''}"


def count(report: pytest.TestReport) -> Counter[str]:
    """A program's own totals replace its one verdict, but they cannot hide its failure."""
    counts: Counter[str] = Counter()
    for name, totals in report.user_properties:
        if name == "totals" and isinstance(totals, tuple | list):
            counts.update(dict(zip(OUTCOMES, totals, strict=True)))

    if not counts.total() or (report.failed and not counts["failed"]):
        counts[report.outcome] += 1
    return counts


class Verdicts:
    def __init__(self, terminal: pytest.TerminalReporter) -> None:
        self.terminal = terminal
        self.counts: dict[str, Counter[str]] = {}

    def pytest_report_teststatus(self, report: pytest.TestReport) -> tuple[str, str, str] | None:
        """Leaves out the progress dots."""
        return (report.outcome, "", report.outcome.upper()) if report.when == "call" or not report.passed else None

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.passed and report.when != "call":
            return
        if not self.counts.get(report.nodeid, Counter())["failed"]:
            self.counts[report.nodeid] = count(report)

        verdict = {"passed": "PASS", "failed": "FAIL", "skipped": "SKIP"}[report.outcome]
        self.terminal.write_line(f"{verdict} {report.nodeid} {detail(report)}".rstrip())
        self.terminal.flush()

    def pytest_unconfigure(self) -> None:
        if self.counts:
            counts = sum(self.counts.values(), Counter[str]())
            self.terminal.write_line(", ".join(f"{counts[outcome]} {outcome}" for outcome in OUTCOMES))

"""Gives the scenarios their environment, and prints their verdicts as the shell scenarios do, for scripts/test."""

import os
import shlex
import tempfile
from collections import Counter

import pytest
from harness import programs

# Programs with their own command line.
collect_ignore_glob = ["ensemble/kazoo_*.py", "ensemble/reconfig", "ensemble/sequences.py", "stress/faults"]

REASON_CHARACTERS_MAX = 200


class Verdicts:
    def __init__(self, terminal: pytest.TerminalReporter) -> None:
        self.terminal = terminal
        self.outcomes: dict[str, str] = {}

    def pytest_report_teststatus(self, report: pytest.TestReport) -> tuple[str, str, str] | None:
        """Leaves out the progress dots."""
        return (report.outcome, "", report.outcome.upper()) if report.when == "call" or not report.passed else None

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.passed and report.when != "call":
            return
        if self.outcomes.get(report.nodeid) != "failed":
            self.outcomes[report.nodeid] = report.outcome

        if isinstance(report.longrepr, tuple):
            detail = report.longrepr[2].removeprefix("Skipped: ")
        elif crash := getattr(report.longrepr, "reprcrash", None):
            # pytest prints the traceback only at the end, which a stopped run does not reach.
            detail = f"({report.duration:.0f} s) " + crash.message.partition("\n")[0][:REASON_CHARACTERS_MAX]
        else:
            detail = f"({report.duration:.0f} s) {dict(report.user_properties).get('summary') or ''}"
        verdict = {"passed": "PASS", "failed": "FAIL", "skipped": "SKIP"}[report.outcome]
        self.terminal.write_line(f"{verdict} {report.nodeid} {detail}".rstrip())
        self.terminal.flush()

    def pytest_unconfigure(self) -> None:
        if counts := Counter(self.outcomes.values()):
            self.terminal.write_line(f"{counts['passed']} passed, {counts['failed']} failed, {counts['skipped']} skipped")


@pytest.hookimpl(trylast=True)
def pytest_configure(config: pytest.Config) -> None:
    # The workers of pytest-xdist inherit the environment, and report to this process.
    if hasattr(config, "workerinput"):
        return

    os.environ["PYTHONPATH"] = str(programs.COMPAT)
    if not os.environ.get("SERVER_CMD"):
        os.environ["SERVER_CMD"] = shlex.join(programs.oxkeeper(programs.ROOT / "target/debug/oxkeeper").command)

    descriptor, ports = tempfile.mkstemp(prefix="oxkeeper-ports.")
    os.close(descriptor)
    config.add_cleanup(lambda: os.remove(ports))
    os.environ.setdefault("TEST_PORTS_FILE", ports)

    if terminal := config.pluginmanager.get_plugin("terminalreporter"):
        config.pluginmanager.register(Verdicts(terminal))

"""Appends each test's result to the file of a run of scripts/test. scripts/testing/records.py describes that file."""

import json
import re
import sys
from collections import Counter

import pytest

from .verdicts import count

# As in "10,000 seeds", "600 + 70 states" or "rounds=200".
FIGURE = re.compile(r"(?<![\w.,-])(\d[\d,]*(?: \+ \d[\d,]*)*) (seeds|plans|states|mutants|requests)\b|\b(rounds)=(\d+)")


def figures(report: pytest.TestReport) -> Counter[str]:
    """Adds up the figures in a test's summary, or in the lines PASS of a program."""
    text = "\n".join(str(value) for name, value in report.user_properties if name in ("summary", "verdict"))

    totals: Counter[str] = Counter()
    for numbers, unit, key, value in FIGURE.findall(text):
        totals[unit or key] += sum(map(int, (numbers or value).replace(",", "").split("+")))
    return totals


class Results:
    def __init__(self, path: str) -> None:
        self.path = path

    def pytest_runtest_logstart(self, nodeid: str) -> None:
        self._append({"test": nodeid})

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "call" or not report.passed:
            self._append({"test": report.nodeid, **count(report), "seconds": round(report.duration, 1), "figures": figures(report)})

    def _append(self, result: dict[str, object]) -> None:
        try:
            with open(self.path, "a") as file:
                print(json.dumps(result), file=file)
        except OSError as error:
            print(f"cannot record the result of {result['test']}: {error}", file=sys.stderr)

"""Tests that are programs: every run.sh, and every other file that has a line `# scenario: KEY=VALUE...`.

Each such line is one test. compat-tests/README.md describes the keys.
"""

import os
import re
import shlex
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from harness import programs

from .verdicts import SUMMARY

DECLARATION = re.compile(r"^# scenario:(.*)", re.MULTILINE)
KEYS = ("name", "args", "needs", "load", "slow", "minutes", "smoke")
# These needs have markers of their own.
MARKED_NEEDS = ("java", "root", "oxkeeper")


def is_script(path: Path) -> bool:
    with path.open("rb") as file:
        return path.suffix == ".sh" or file.read(2) == b"#!"


def parse(line: str) -> dict[str, str]:
    settings = {}
    for word in shlex.split(line):
        key, _, value = word.partition("=")
        if key not in KEYS:
            raise ValueError(f"{key} is not a key; use {', '.join(KEYS)}")
        settings[key] = value
    return settings


def markers(settings: dict[str, str]) -> Iterator[pytest.MarkDecorator]:
    for need in filter(None, settings.get("needs", "").split(",")):
        name, *arguments = need.split(":")
        yield getattr(pytest.mark, name)(*arguments) if name in MARKED_NEEDS else pytest.mark.needs(need)

    if "load" in settings:
        yield pytest.mark.load(settings["load"])
    if "smoke" in settings:
        yield pytest.mark.smoke
    if "slow" in settings or "minutes" in settings:
        yield pytest.mark.slow(reason=settings.get("slow"), minutes=float(settings.get("minutes", 0)))


class Script(pytest.File):
    def collect(self) -> Iterator[pytest.Item]:
        lines = DECLARATION.findall(self.path.read_text(errors="replace"))
        if not lines and self.path.name == "run.sh":
            lines = [""]

        for line in lines:
            try:
                settings = parse(line)
                marks = list(markers(settings))
            except ValueError as error:
                raise self.CollectError(f"{self.path}: in the line '# scenario:{line}': {error}") from error

            default_name = self.path.parent.name if self.path.stem == "run" else self.path.stem
            run = Run.from_parent(self, name=settings.get("name", default_name), arguments=settings.get("args", ""))
            for mark in marks:
                run.add_marker(mark)
            yield run


class Run(pytest.Item):
    """Passes if the program exits with 0, and reports no failure. The totals that the program prints count in place of this one test."""

    def __init__(self, arguments: str, **node: Any) -> None:
        super().__init__(**node)
        self.arguments = arguments
        # Each program has its own time limit.
        self.add_marker(pytest.mark.timeout(0))

    def runtest(self) -> None:
        words = [word.replace("$OXKEEPER", programs.tool()[0]) for word in shlex.split(self.arguments)]
        if not os.access(self.path, os.X_OK):
            pytest.fail(f"{self.path} is not executable")

        with subprocess.Popen([self.path, *words], cwd=programs.ROOT, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, errors="replace") as process:
            assert process.stdout
            first_failure = ""
            for line in process.stdout:
                self.relay(line)
                if line.startswith("FAIL ") and not first_failure:
                    first_failure = line.removeprefix("FAIL ").strip()

        if first_failure or process.returncode:
            pytest.fail(first_failure or f"the program has exited with {process.returncode}")

        totals = [value for name, value in self.user_properties if name == "totals" and isinstance(value, tuple)]
        if any(failed for _, failed, _ in totals):
            pytest.fail("the program's totals have a failure")
        if totals and not any(map(any, totals)):
            pytest.fail("the program has run no test")

    def relay(self, line: str) -> None:
        """Prints at once, so that the log of a stopped run shows how far it came."""
        if totals := SUMMARY.fullmatch(line.rstrip()):
            self.user_properties.append(("totals", tuple(map(int, totals.groups()))))
            return

        capture = self.config.pluginmanager.getplugin("capturemanager")
        assert capture
        with capture.global_and_fixture_disabled():
            print(line, end="", flush=True)

    def repr_failure(self, excinfo: pytest.ExceptionInfo[BaseException], style: object = None) -> str:
        return excinfo.exconly()

    def reportinfo(self) -> tuple[Path, int, str]:
        return self.path, 0, self.name

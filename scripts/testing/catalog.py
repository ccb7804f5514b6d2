"""The scenarios that pytest finds in compat-tests, and how the command line chooses among them."""

import json
import re
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

# With the optimized build before it, a part stays below an hour.
PART_MINUTES = 40


@dataclass(frozen=True)
class Scenario:
    """compat-tests/discovery/catalog.py describes the fields."""

    id: str
    needs: tuple[str, ...] = ()
    load: float = 0.5
    is_smoke: bool = False
    slow_reason: str = ""
    minutes: float = 0

    @property
    def file(self) -> str:
        """The path below compat-tests, without the parts that only say that it is a test."""
        path = PurePosixPath(self.id.partition("::")[0]).with_suffix("")
        return str(path.parent) if path.name == "run" else str(path).removesuffix("_test")

    @property
    def name(self) -> str:
        """The name of a row of a table, of a program's scenario, or of a test function."""
        return re.sub(r"^test\[(.*)\]$", r"\1", self.id.rpartition("::")[2])

    def is_called(self, name: str) -> bool:
        """A name is a directory, a file, a path, or the first words of the scenario's own name."""
        if name == "smoke":
            return self.is_smoke

        part = f"/{name.removeprefix('compat-tests/').strip('/')}/"
        is_in_path = part in f"/{self.file}/" or part in f"/{self.id.partition('::')[0]}/"
        return is_in_path or f"{self.name}-".startswith(f"{name}-")


def called(name: str, scenarios: list[Scenario]) -> list[Scenario]:
    """A scenario's whole name or id wins, so that `image` does not also choose the slow test in the same directory."""
    exact = [scenario for scenario in scenarios if name in (scenario.name, scenario.id)]
    return exact or [scenario for scenario in scenarios if scenario.is_called(name)]


def collect() -> list[Scenario]:
    with tempfile.TemporaryDirectory(prefix="oxkeeper-catalog.") as directory:
        path = Path(directory, "catalog.json")
        done = subprocess.run(["scripts/testing/steps.sh", "collect", path], stdout=subprocess.PIPE, text=True, check=False)
        if done.returncode:
            errors = [line for line in done.stdout.splitlines() if not re.match(r"\S+::", line)]
            sys.exit("\n".join([*errors, "pytest cannot collect the scenarios in compat-tests"]))
        return [Scenario(**{**entry, "needs": tuple(entry["needs"])}) for entry in json.loads(path.read_text())]


def slow_parts(scenarios: list[Scenario]) -> list[list[Scenario]]:
    """Puts each slow scenario into the first part that has room for it."""
    parts: list[list[Scenario]] = []
    for scenario in scenarios:
        if not scenario.slow_reason:
            continue
        for part in parts:
            if minutes(part) + scenario.minutes <= PART_MINUTES:
                part.append(scenario)
                break
        else:
            parts.append([scenario])
    return parts


def minutes(scenarios: list[Scenario]) -> float:
    return sum(scenario.minutes for scenario in scenarios)

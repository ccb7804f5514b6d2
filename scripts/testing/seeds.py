"""The seeds of the slow tests that draw their input: how a run chooses them, and how its results name them."""

import os
import secrets
from collections.abc import Iterable
from dataclasses import dataclass
from fnmatch import fnmatch

# The variable that has the first seed, and the tests that read it.
VARIABLES = {
    "SIMULATION_FROM": "stress/simulation/long_test.py::*_seeds*",
    "CALM_FROM": "stress/calm/campaign_test.py::*-[0-9]*",
    "FAULTS_FROM": "stress/faults/plans_test.py::test_plans*",
    "SEQUENCES_FROM": "ensemble/sequences.py::sequences-long",
    "INTERRUPTION_SEED": "tools/interruptions.py::*",
}


@dataclass(frozen=True)
class Seeds:
    # The variables that were set, with their values.
    values: dict[str, str]
    # Whether this run drew them, so that no fix can have been fitted to them.
    are_fresh: bool

    def of_test(self, test: str) -> str:
        """Returns what the page says about the seeds of this test, if it draws its input."""
        for variable, pattern in VARIABLES.items():
            if not fnmatch(test, pattern):
                continue
            if variable not in self.values:
                return "default seeds"
            return f"{'fresh' if self.are_fresh else 'chosen'} seeds `{variable}={self.values[variable]}`"
        return ""


def summary(of_tests: Iterable[str]) -> list[str]:
    """Merges the texts of `Seeds.of_test` that differ only in their value, as in "fresh seeds `CALM_FROM=7`, `12`"."""
    values: dict[str, list[str]] = {}
    for text in sorted(set(of_tests) - {""}):
        start, _, value = text.partition("=")
        values.setdefault(start, []).append(value)
    return [f"{start}={', `'.join(rest)}".removesuffix("=") for start, rest in values.items()]


def choose(are_fresh: bool) -> Seeds:
    """Returns the seeds of this run. Fresh ones are put into the environment."""
    if are_fresh:
        os.environ.update(dict.fromkeys(VARIABLES, str(secrets.randbelow(10**9))))
    return Seeds({name: os.environ[name] for name in VARIABLES if os.environ.get(name)}, are_fresh)

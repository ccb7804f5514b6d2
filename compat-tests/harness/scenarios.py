"""Turns a table of scenarios into a test for pytest."""

from collections.abc import Callable, Sequence
from typing import Any

import pytest

# A name, a function, its argument, and any number of markers.
Row = tuple[str, Callable[[Any], str | None], Any, *tuple[pytest.MarkDecorator, ...]]

# The common reasons to leave a scenario out of CI.
ONLY_JAVA = pytest.mark.slow(reason="has only Java members: it shows that the scenario is right, and runs no Oxkeeper", minutes=0.3)
MORE_JAVA = pytest.mark.slow(reason="its JVMs do not fit into the time of CI, which runs similar scenarios with Java", minutes=0.4)
OTHER_JAVA = pytest.mark.slow(reason="repeats a scenario of CI with another release of Java", minutes=0.3)
VARIANT = pytest.mark.slow(reason="is a variant of a scenario of CI", minutes=0.3)
LAST_RELEASE = pytest.mark.slow(reason="compiles the last release", minutes=0.5)
OLDER_RELEASE = pytest.mark.slow(reason="compiles a release before the last one", minutes=13)


def needs_of(kind: str) -> list[pytest.MarkDecorator]:
    """Returns the markers for a kind of member of `programs.named`."""
    if kind == "java":
        return [pytest.mark.java]
    if kind.startswith("java3"):
        return [pytest.mark.java(f"zookeeper-3.{kind.removeprefix('java3')}")]
    if kind == "release":
        return [pytest.mark.needs(kind), LAST_RELEASE]
    if kind.startswith("release"):
        return [pytest.mark.needs(kind.replace("-", ":"))]
    return []


def scenarios(rows: Sequence[Row]) -> Callable[..., None]:
    """What a row's function returns is printed beside its verdict.

    If the argument is a kind of member, or the kinds of an ensemble, the row gets the markers that those need.
    """
    parameters = []
    for name, function, argument, *marks in rows:
        kinds = argument.values() if isinstance(argument, dict) else [argument]
        marks += [mark for kind in kinds if isinstance(kind, str) for mark in needs_of(kind)]
        parameters.append(pytest.param(function, argument, id=name, marks=marks))

    def run_row(run: Callable[[Any], str | None], argument: object, record_property: Callable[[str, object], None]) -> None:
        record_property("summary", run(argument))

    parametrized: Callable[..., None] = pytest.mark.parametrize(("run", "argument"), parameters)(run_row)
    return parametrized

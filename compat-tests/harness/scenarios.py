"""Turns a table of scenarios into a test for pytest."""

from collections.abc import Callable, Sequence
from typing import TypeVar

import pytest

T = TypeVar("T")


def scenarios(rows: Sequence[tuple[str, Callable[[T], str | None], T]]) -> Callable[..., None]:
    """A row has a name, a function and its argument. What the function returns is printed beside its verdict."""

    @pytest.mark.parametrize(("run", "argument"), [pytest.param(run, argument, id=name) for name, run, argument in rows])
    def test(run: Callable[[T], str | None], argument: T, record_property: Callable[[str, object], None]) -> None:
        record_property("summary", run(argument))

    return test

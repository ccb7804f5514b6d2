"""Collects the outcomes of events, and prints them as Markdown tables."""

import json
from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass
from operator import attrgetter
from statistics import median
from typing import NamedTuple, TextIO

from .clients import Clients
from .meter import Usage

USAGE = list(asdict(Usage()))


@dataclass(frozen=True)
class Cost:
    """Of a group of members. `idle` is what they use in the same time without an event."""

    used: Usage
    idle: Usage
    wait_ms: float
    closed: int
    expired: int

    @staticmethod
    def of(used: Usage, idle: Usage, clients: list[Clients]) -> Cost:
        wait_ms = 1000 * max((each.longest_wait_s for each in clients), default=0)
        return Cost(used, idle, wait_ms, sum(each.closed for each in clients), sum(each.expired for each in clients))

    @property
    def extra(self) -> Usage:
        return self.used - self.idle


@dataclass(frozen=True)
class Outcome:
    event: str
    seconds: float
    elections: int
    # The most expensive kind that any member got.
    sync: str
    # The logs and snapshots that the affected member had before.
    files: int
    costs: dict[str, Cost]


class Case(NamedTuple):
    event: str
    server: str
    znodes: int
    old_files: int


class Report:
    def __init__(self, file: TextIO) -> None:
        self.file = file
        self.rounds: dict[Case, list[Outcome]] = {}

    def add(self, case: Case, outcome: Outcome) -> None:
        self.rounds.setdefault(case, []).append(outcome)
        print(json.dumps(case._asdict() | asdict(outcome)), file=self.file, flush=True)

    def print(self, sizes: list[int], old_files: list[int]) -> None:
        table(
            "Event | Server | Znodes | Old files | Elections | Sync | Window, s | Members | Longest wait, ms | Closed | Expired"
            " | CPU, ms (idle) | Read, MB (idle) | Fsyncs (idle)",
            self._lines(),
        )
        table(
            f"Running members: {sizes[-1]:,} / {sizes[0]:,} znodes | Server | Longest wait | CPU | CPU above idle, ms",
            (self._growth_with_tree(*pair) for pair in self._pairs((sizes[0], old_files[0]), (sizes[-1], old_files[0]))),
        )
        table(
            f"{old_files[-1]:,} minus {old_files[0]:,} old files, above idle | Server | Members | CPU, ms | Read, MB | Fsyncs",
            (line for pair in self._pairs((sizes[0], old_files[0]), (sizes[0], old_files[-1])) for line in self._growth_with_files(*pair)),
        )

    def _cases(self) -> list[Case]:
        events = [case.event for case in self.rounds]
        return sorted(self.rounds, key=lambda case: (events.index(case.event), case))

    def _pairs(self, least: tuple[int, int], most: tuple[int, int]) -> Iterator[tuple[Case, Case]]:
        """The arguments are numbers of znodes and of old files."""
        for small in self._cases():
            large = Case(small.event, small.server, *most)
            if (small.znodes, small.old_files) == least != most and large in self.rounds:
                yield small, large

    def _figure(self, case: Case, group: str, name: str) -> float:
        """A median could hide the one round that harmed a client."""
        values: list[float] = [attrgetter(name)(outcome.costs[group]) for outcome in self.rounds[case]]
        return max(values) if name in ("closed", "expired") else median(values)

    def _lines(self) -> Iterator[list[str]]:
        for case in self._cases():
            rounds = self.rounds[case]
            files = min(each.files for each in rounds)
            old_files = f"{case.old_files:,}" + (f" (has {files:,})" if files < case.old_files else "")

            head = [
                case.event, case.server, f"{case.znodes:,}", old_files,
                distinct(each.elections for each in rounds), distinct(each.sync for each in rounds),
                f"{median(each.seconds for each in rounds):.1f}",
            ]
            for group in rounds[0].costs:
                yield [*head, group, *self._cells(case, group)]
                head = [""] * len(head)

    def _cells(self, case: Case, group: str) -> list[str]:
        def show(name: str) -> str:
            return f"{self._figure(case, group, name):,.0f}"

        # A member that was stopped has neither clients nor an idle window.
        if group == "returning":
            return ["", "", "", *(show(f"used.{name}") for name in USAGE)]
        return [*map(show, ("wait_ms", "closed", "expired")), *(f"{show(f'used.{name}')} ({show(f'idle.{name}')})" for name in USAGE)]

    def _growth_with_tree(self, small: Case, large: Case) -> list[str]:
        ratios = [self._figure(large, "running", name) / self._figure(small, "running", name) for name in ("wait_ms", "used.cpu_ms")]
        # The smaller figure can be zero or negative, so these have no ratio.
        extra = " / ".join(f"{self._figure(case, 'running', 'extra.cpu_ms'):z,.0f}" for case in (large, small))
        return [small.event, small.server, *(f"{ratio:.2f}" for ratio in ratios), extra]

    def _growth_with_files(self, few: Case, many: Case) -> Iterator[list[str]]:
        for group in self.rounds[few][0].costs:
            growth = [self._figure(many, group, f"extra.{name}") - self._figure(few, group, f"extra.{name}") for name in USAGE]
            yield [few.event, few.server, group, *(f"{each:+z,.0f}" for each in growth)]


def distinct(values: Iterable[object]) -> str:
    return ", ".join(sorted(set(map(str, values))))


def table(header: str, lines: Iterable[list[str]]) -> None:
    if rows := [f"| {' | '.join(cells)} |" for cells in lines]:
        print(f"| {header} |", "|---|---|" + "--:|" * (header.count("|") - 1), *rows, "", sep="\n")

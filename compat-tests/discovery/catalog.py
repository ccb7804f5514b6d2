"""What the markers say about each test. scripts/testing/catalog.py reads the result."""

import dataclasses
import json
import os
import re
from dataclasses import dataclass
from pathlib import Path

import pytest
from harness import programs

DEFAULT_LOAD = 0.5
# scripts/test groups the slow tests into parts, and one test must fit into a part.
SLOW_MINUTES_MAX = 40


@dataclass(frozen=True)
class Entry:
    # The argument with which pytest runs the test.
    id: str
    # Each is NAME or NAME:ARGUMENT:..., for the function need_NAME of scripts/testing/install.sh.
    needs: list[str]
    load: float
    is_smoke: bool
    slow_reason: str
    minutes: float


def obstacle(item: pytest.Item) -> str:
    """Returns the reason why the test is skipped, if there is one."""
    if item.get_closest_marker("root") and os.geteuid() != 0:
        return "needs root"
    if item.get_closest_marker("oxkeeper") and programs.is_java_under_test():
        return "SERVER_CMD is not Oxkeeper"
    return ""


def needs(item: pytest.Item) -> list[str]:
    for pom in (pom for marker in item.iter_markers("java") for pom in marker.args):
        if not (programs.COMPAT / f"lib/poms/{pom}.xml").exists():
            raise pytest.UsageError(f"{item.nodeid} needs the jars of {pom}, but lib/poms has no {pom}.xml")

    names = {":".join(["java", *marker.args]) for marker in item.iter_markers("java")}
    names.update(name for marker in item.iter_markers("needs") for name in marker.args)
    return sorted(names)


def load(item: pytest.Item) -> float:
    marker = item.get_closest_marker("load")
    if marker is None:
        return DEFAULT_LOAD

    cores = str(marker.args[0])
    if not re.fullmatch(r"all|\d+(\.\d+)?", cores):
        raise pytest.UsageError(f"{item.nodeid} has the load {cores}: give a number of cores, or all")
    return float("inf" if cores == "all" else cores)


def describe(item: pytest.Item) -> Entry:
    slow = item.get_closest_marker("slow")
    reason = slow.kwargs.get("reason") if slow else ""
    minutes = slow.kwargs.get("minutes", 0) if slow else 0
    if slow and not (reason and 0 < minutes <= SLOW_MINUTES_MAX):
        raise pytest.UsageError(f"{item.nodeid} is slow: give a reason, and its minutes, which must be at most {SLOW_MINUTES_MAX}")

    is_smoke = item.get_closest_marker("smoke") is not None
    if is_smoke and (slow or needs(item) or item.get_closest_marker("root")):
        raise pytest.UsageError(f"{item.nodeid} is a smoke test, so it must not be slow or need anything")

    # Nothing is installed for a test that will be skipped.
    return Entry(item.nodeid, [] if obstacle(item) else needs(item), load(item), is_smoke, reason or "", minutes)


def write(entries: list[Entry], path: Path) -> None:
    path.write_text(json.dumps([dataclasses.asdict(entry) for entry in entries]))

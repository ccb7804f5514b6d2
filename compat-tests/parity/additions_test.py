"""Runs the same steps on Apache ZooKeeper and on Oxkeeper, for the table of additions in docs/contributing/differences.md."""

import asyncio
import re
import subprocess
from collections.abc import Callable, Coroutine
from functools import partial
from pathlib import Path

import pytest
from harness import programs

from . import members, standalone

Steps = Callable[[programs.Program, Path], str | Coroutine[None, None, str]]

# The name, the steps, and their outcomes on Java and on Oxkeeper. Two values are for a short and a long session timeout.
ROWS: list[tuple[str, Steps, str, str]] = [
    ("killed-leader", members.leader_is_killed, "reconnected, reconnected", "connected, connected"),
    ("paused-leader", members.leader_pauses, "same leader; connected, connected", "new leader; connected, connected"),
    ("lease", members.reads_without_a_leader, "answered, answered", "waits, answered"),
    ("distant-member", members.distant_member, "as requested, as requested", "longer, as requested"),
    ("silent-watcher", members.silent_watcher, "sent, sent", "withheld, sent"),
    ("sync", members.sync_without_a_quorum, "answered", "waits"),
    ("ping", members.ping_behind_a_write, "waits", "answered"),
    ("backlog-short", partial(standalone.slow_reader_without_pings, timeout_s=4), "expired", "connected"),
    ("backlog-long", partial(standalone.slow_reader_without_pings, timeout_s=90), "connected", "connected"),
    ("missed-events", standalone.missed_events, "lost", "sent"),
    ("set-watches", standalone.large_set_watches, "closed", "ok"),
    ("set-acl", standalone.write_behind_set_acl, "NoAuth", "NoAuth"),
    ("quota", standalone.multi_above_quota, "5 children", "0 children"),
    ("sequence", standalone.last_sequence_number, "/a/2147483647", "BadArguments"),
    ("long-acl", standalone.long_acl, "ok, ok", "ok, InvalidACL"),
    ("identities", standalone.many_identities, "200 of 200", "99 of 200"),
    ("damaged-record", standalone.damaged_record, "serves 1 znodes", "exits"),
    ("shortened-log", standalone.shortened_log, "serves 2 znodes", "exits"),
    ("scrubbing", standalone.damage_while_running, "exits", "serves 3 znodes"),
    ("removed-files", standalone.files_removed_while_running, "serves 0 znodes", "serves 3 znodes"),
    ("second-server", standalone.second_server, "serves 3 znodes", "exits"),
    ("large-reply", standalone.large_reply, "ok", "BadArguments"),
    ("lost-acl", standalone.lost_acl, "MarshallingError", "NoAuth"),
    ("hidden-password", standalone.hidden_password, "shown", "hidden"),
    ("foreign-host", standalone.foreign_host, "HTTP 200", "HTTP 403"),
    ("named-identity", standalone.made_up_user, "HTTP 200", "HTTP 403"),
]
NAMES = [f"parity-{name}" for name, *_ in ROWS]
# These rows have one server, and wait for most of their time.
WAITING = {"backlog-short", "backlog-long", "scrubbing", "removed-files"}


def marker(name: str, steps: Steps) -> pytest.MarkDecorator:
    if name in WAITING or steps.__module__ == members.__name__:
        return pytest.mark.slow(reason="waits for timeouts or for an ensemble, once on Java and once on Oxkeeper", minutes=0.5)
    return pytest.mark.load(0.8)


def outcome(steps: Steps, kind: str, home: Path) -> str:
    result = steps(programs.named(kind), home / kind)
    return result if isinstance(result, str) else asyncio.run(result)


@pytest.mark.java
@pytest.mark.oxkeeper
@pytest.mark.parametrize(("steps", "on_java", "on_oxkeeper"), [pytest.param(*row[1:], marks=marker(*row[:2])) for row in ROWS], ids=NAMES)
def test(steps: Steps, on_java: str, on_oxkeeper: str, tmp_path: Path) -> None:
    assert (outcome(steps, "java", tmp_path), outcome(steps, "ox", tmp_path)) == (on_java, on_oxkeeper)


def test_the_table_of_additions_names_existing_scenarios() -> None:
    page = (programs.ROOT / "docs/contributing/differences.md").read_text()
    section = page.partition("\n## Additions\n")[2].partition("\n## ")[0]
    last_cells = re.findall(r"\| ([^|]*) \|$", section, re.MULTILINE)
    named = {name for cell in last_cells for name in re.findall(r"`(.*?)`", cell)}

    listing = subprocess.check_output([programs.ROOT / "scripts/test", "--list", "--verbose"], text=True)
    existing = {line.split()[0] for line in listing.splitlines() if line.strip()}
    assert named - existing == set()
    assert set(NAMES) - named == set()

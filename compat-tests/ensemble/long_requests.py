"""A request that occupies every member for longer than the leader timeout causes no election."""

import struct
import time
from pathlib import Path

import pytest
from harness.client import OPEN_ACL, Client, text
from harness.ensemble import OX3, Ensemble
from harness.scenarios import scenarios

EPHEMERALS, BATCH = 300_000, 2_000
SESSION_MS = 120_000
CREATE, MULTI, EPHEMERAL = 1, 14, 1


def create_ephemerals(client: Client, numbers: range) -> None:
    head = struct.pack(">i?i", CREATE, False, -1)
    tail = text(b"") + OPEN_ACL + struct.pack(">i", EPHEMERAL)
    client.call(MULTI, b"".join(head + text(f"/e/{number}") + tail for number in numbers) + struct.pack(">i?i", -1, True, -1))


def large_session_ends(kinds: dict[int, str]) -> str:
    """The short leader timeout stands in for a starved CPU."""
    ensemble = Ensemble(kinds, extra=["syncLimit=120", "failover.leaderTimeoutMs=300", f"maxSessionTimeout={SESSION_MS}"])
    try:
        ensemble.start()
        leader = ensemble.leader()
        owner = Client(ensemble.client(leader), SESSION_MS, wait=60)
        owner.create("/e")
        for first in range(0, EPHEMERALS, BATCH):
            create_ephemerals(owner, range(first, first + BATCH))
        assert owner.exists(f"/e/{EPHEMERALS - 1}")

        epoch = Path(ensemble.folder, str(leader), "data/version-2/acceptedEpoch")
        before = epoch.read_text()
        bystanders = [Client(ensemble.client(n), SESSION_MS, wait=60) for n in kinds]
        began = time.monotonic()
        owner.end()

        for client in bystanders:
            client.sync()
            assert client.children("/e") == []
        assert epoch.read_text() == before, f"an election: {ensemble.tail(leader)}"
        return f"{EPHEMERALS} ephemeral znodes deleted in {time.monotonic() - began:.1f} s, no election"
    finally:
        ensemble.end()


LARGE = pytest.mark.slow(reason="creates 300,000 znodes, which takes a minute on a debug build", minutes=1)
test = scenarios([("ox-large-session-ends", large_session_ends, OX3, LARGE)])

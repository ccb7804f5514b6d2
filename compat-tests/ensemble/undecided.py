"""A running leader loses its quorum with a proposal that only it has logged (D15). The other members are Java or Oxkeeper."""

import pytest
from harness import wire
from harness.client import Client
from harness.ensemble import Ensemble
from harness.faults import freeze, paused
from harness.scenarios import MORE_JAVA
from harness.server import wait_for

# After a session's expiry, a Java leader would send a snapshot instead of TRUNC.
TIMEOUT_MS = 300_000
OTHERS = ["ox", pytest.param("java", marks=[pytest.mark.java, MORE_JAVA])]


def propose_alone(ensemble: Ensemble) -> None:
    ensemble.start_led_by_3()
    client = Client(ensemble.client(3), timeout_ms=TIMEOUT_MS)
    client.create("/committed")
    wait_for(lambda: all(ensemble.has_logged(n, "/committed") for n in (1, 2)))

    for n in (1, 2):
        freeze(ensemble.processes[n])
    client.send(wire.Op.CREATE, wire.create("/undecided"))
    wait_for(lambda: ensemble.has_logged(3, "/undecided"))

    for n in (1, 2):
        ensemble.kill(n)
    # If the member still held the client, it would submit the write again under the next leader.
    wait_for(lambda: "disconnecting the clients that waited for a leader" in ensemble.log(3))
    client.drop()


def tree_after_a_write(ensemble: Ensemble) -> str:
    ensemble.leader()
    Client(ensemble.client(3)).create("/after")
    ensemble.check_digests()
    assert ensemble.log(3).count("data loaded") == 1
    return ensemble.trees()


@pytest.mark.parametrize("others", OTHERS)
def test_a_trunc_keeps_the_tree(others: str) -> None:
    with Ensemble({1: others, 2: others, 3: "ox"}, extra=[f"maxSessionTimeout={TIMEOUT_MS}"]) as ensemble:
        propose_alone(ensemble)
        with paused(ensemble.members[3]):
            ensemble.start(1, 2)
            wait_for(lambda: "leader" in ensemble.modes().values(), 60)

        tree = tree_after_a_write(ensemble)
        assert "TRUNC sync: truncating" in ensemble.log(3)
        assert "/committed" in tree and "/undecided" not in tree

        ensemble.kill(3)
        ensemble.kinds[3] = others
        ensemble.start(3)
        ensemble.leader()
        assert ensemble.trees() == tree


@pytest.mark.parametrize("others", OTHERS)
def test_the_same_leader_commits_the_proposal_in_its_next_epoch(others: str) -> None:
    with Ensemble({1: others, 2: others, 3: "ox"}, extra=[f"maxSessionTimeout={TIMEOUT_MS}"]) as ensemble:
        propose_alone(ensemble)
        ensemble.start(1)
        assert ensemble.leader() == 3

        ensemble.start(2)
        assert "/undecided" in tree_after_a_write(ensemble)

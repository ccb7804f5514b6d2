"""Sessions that are resumed with a longer timeout. Only an Oxkeeper leader logs it, and every kind of member follows and replays that."""

import time

from harness.client import Client
from harness.ensemble import IDLE_MS, REPLY_SECONDS, Ensemble
from harness.scenarios import MORE_JAVA, OLDER_RELEASE, scenarios

FIRST_MS = 4000
EPHEMERAL = 1
# The leaders that log a longer timeout. Release 1.3.0 does not.
LOGGING = ("ox", "release")
RELEASE_1_3_0 = "release-e1d2d5d"


def resume_with_longer_timeout(ensemble, n):
    """Takes a lock on member `n`. Returns the new connection, and the number of transactions that the reconnection has caused."""
    first = Client(ensemble.client(n), FIRST_MS, wait=REPLY_SECONDS)
    first.create(f"/lock-{n}", flags=EPHEMERAL)
    first.drop()

    resumed = Client(ensemble.client(n), IDLE_MS, first.session, first.password, REPLY_SECONDS)
    assert resumed.timeout_ms == IDLE_MS
    resumed.set(f"/lock-{n}", b"resumed")
    return resumed, resumed.zxid - first.zxid - 1


def outlasts_all_members(kinds, successors):
    """The members restart as `successors`, which can learn the timeouts only from the files."""
    with Ensemble(kinds, extra=[f"maxSessionTimeout={IDLE_MS}"]) as ensemble:
        leader = ensemble.start_led_by_3()
        owners = {}
        for n in kinds:
            owners[n], transactions = resume_with_longer_timeout(ensemble, n)
            assert transactions == (kinds[leader] in LOGGING), f"member {n}: {transactions}"

        # The last step of an upgrade or a migration. The new leader logs the timeouts of the held connections.
        if kinds[leader] not in LOGGING:
            owners.pop(leader).end()
            ensemble.kill(leader)
            ensemble.leader()
            for owner in owners.values():
                owner.ping()
        ensemble.trees()

        for n in list(ensemble.processes):
            ensemble.kill(n)
        ensemble.kinds = successors
        ensemble.start()
        ensemble.leader()

        time.sleep(FIRST_MS / 1000 + 1.5)
        tree = ensemble.trees()
        assert [n for n in kinds if f"/lock-{n}" in tree] == list(owners), tree
        return f"{len(owners)} sessions"


def row(name, kinds, successors, *marks):
    return name, lambda kinds: outlasts_all_members(kinds, dict(enumerate(successors, 1))), dict(enumerate(kinds, 1)), *marks


test = scenarios([
    row("mixed-longer-timeout", ["java", "release", "ox"], ["release", "java", "java"]),
    row("upgrade-longer-timeout", ["ox", "ox", RELEASE_1_3_0], [RELEASE_1_3_0] * 3, OLDER_RELEASE),
    row("java-leads-longer-timeout", ["ox", "ox", "java"], ["java"] * 3, MORE_JAVA),
])

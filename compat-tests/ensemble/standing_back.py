"""A voter that wins every election but cannot listen on its quorum port stands back (H8), also for Java and the last release."""

import socket

from harness.client import Client
from harness.ensemble import OX_LEADS, Ensemble, Kinds
from harness.load import check_everything
from harness.scenarios import MORE_JAVA, scenarios
from harness.server import wait_for

# A session that expired during the test could give one voter a longer log.
TIMEOUT_MS = 300_000


def healthy_voters_lead(kinds: Kinds) -> str:
    with Ensemble(kinds, extra=["initLimit=10", f"maxSessionTimeout={TIMEOUT_MS}"]) as ensemble:
        ensemble.start(1, 2)
        leader = ensemble.leader()
        with socket.create_server(("127.0.0.1", ensemble.ports[3][1])):
            ensemble.start(3)
            ensemble.leader()
            client = Client(ensemble.client(leader), timeout_ms=TIMEOUT_MS)
            path = client.create("/before")
            wait_for(lambda: all(ensemble.has_logged(n, path) for n in kinds))

            ensemble.kill(leader)
            client.drop()
            wait_for(lambda: "LEADING - LEADER ELECTION TOOK" in ensemble.log(3))
            ensemble.start(leader)

            assert ensemble.leader(timeout_s=90) != 3
            assert "standing back in this election" in ensemble.log(3), ensemble.tail(3)
            check_everything(ensemble, [path])
            return f"server.{ensemble.leader()} leads"


test = scenarios(
    [
        ("mixed-winner-stands-back", healthy_voters_lead, OX_LEADS, MORE_JAVA),
        ("release-winner-stands-back", healthy_voters_lead, {1: "release", 2: "release", 3: "ox"}),
    ]
)

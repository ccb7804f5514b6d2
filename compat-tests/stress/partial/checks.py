"""Kafka and Curator through partial failures, a rolling upgrade, and saturating load. Needs root.

  FAILURE_SECONDS     the time of each failure (default 30; 60 for slow-link)
  RELEASE_PROGRAM     the program for upgrade-from-release (default: the last release, built from Git)
  SATURATION_MINUTES  the time of the saturating load (default 20)
  COMPILER            a shell command that is repeated beside that load (default: a clean build of this package; empty: none)
"""

import itertools
import json
import os
import signal
import subprocess
import sys
import time
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

import pytest
from harness import programs, sandbox
from harness.admin import SUPER_USER_LINES, move_leader
from harness.client import Client, mode, word
from harness.ensemble import OX3, Kinds
from harness.load import check_everything
from harness.scenarios import OLDER_RELEASE, needs_of, scenarios
from harness.server import wait_for
from systems.flow import Flow

from .cluster import RECOVERY_S, Cluster
from .failures import FAILURES, Failure, frozen
from .probes import Creator, Probe, Writer

ADMIN_PORT = 8080
ADMIN = ("admin.enableServer=true", f"admin.serverPort={ADMIN_PORT}", *SUPER_USER_LINES)
KAFKA_SESSION_MS = 18000
CLEAN_BUILD = "cargo clean -q && cargo build -q --locked --offline"
LOADS = ["set -c 48 -d 64", "mixed -c 48 -d 64", "create-delete -c 48 -d 64", "get -c 48 -d 256"]
LOAD_S = 30


def endure(cluster: Cluster, failure: Failure, sick: int) -> None:
    """One failure and the recovery from it. The writer makes sure that the disks are in use."""
    with closing(Writer(cluster, cluster.others(sick)[0], 30)), failure.inject(cluster, sick):
        time.sleep(float(os.environ.get("FAILURE_SECONDS", failure.seconds)))
    cluster.settle()


def curator(failure: Failure, kinds: Kinds) -> str:
    with Cluster(kinds, failure.disk) as cluster:
        leader = cluster.leader()
        follower, healthy = cluster.others(leader)
        sick = leader if failure.on_leader else follower
        hosts = [cluster.connect_string(sick), cluster.connect_string(healthy), cluster.connect_string()]
        log = Path(cluster.folder, "curator")
        with log.open("w") as file:
            clients = subprocess.Popen([*programs.installed("curator"), *hosts], stdin=subprocess.PIPE, stdout=file, stderr=file)
        wait_for(lambda: "ready\n" in log.read_text() or clients.poll() is not None, 300)
        endure(cluster, failure, sick)
        clients.communicate(timeout=RECOVERY_S)
        assert clients.returncode == 0, log.read_text()[-1500:]
        return "never two owners; " + log.read_text().rpartition("ok: ")[2].splitlines()[0]


def kafka(kinds: Kinds) -> str:
    """The same brokers go through all failures. Each failure hits a member to which a broker is connected."""
    with Cluster(kinds, slow_disks=True, extra=ADMIN) as cluster, ExitStack() as stack:
        environment = {"ZK_CONNECT": cluster.connect_string(), "SESSION_MS": str(KAFKA_SESSION_MS)}
        flow = Flow(stack, Path(cluster.folder, "kafka"), [*programs.installed("kafka")], **environment)
        flow.wait_until_ready()

        def with_broker() -> list[int]:
            return [n for n in kinds if f"to={KAFKA_SESSION_MS}," in word(cluster.client(n), "cons")]

        for failure in FAILURES.values():
            flow.check_running("during a failure")
            wait_for(with_broker)
            sick = with_broker()[0]
            make_leader(cluster, [sick] if failure.on_leader else cluster.others(sick))
            endure(cluster, failure, sick)
        result = flow.result()
        check_everything(cluster, [])
        return f"no session expired; {result}"


def make_leader(cluster: Cluster, candidates: list[int]) -> int:
    """Returns the candidate that leads. A hand-over to a member that has just recovered can be refused, so it is repeated."""
    deadline = time.monotonic() + RECOVERY_S
    while (leader := cluster.settle()) not in candidates:
        status = move_leader((cluster.network.address(leader), ADMIN_PORT), candidates[0])
        assert time.monotonic() < deadline, f"move_leader answers {status}: {cluster.tail(leader)}"
        time.sleep(1)
    return leader


def await_writes(writers: list[Creator]) -> None:
    goals = {writer: len(writer.created) + 20 for writer in writers}
    wait_for(lambda: all(len(writer.created) >= goal for writer, goal in goals.items()), RECOVERY_S)


def freeze_until_replaced(cluster: Cluster, leader: int) -> None:
    with frozen(cluster, leader):
        wait_for(lambda: any(mode(cluster.client(n)) == "leader" for n in cluster.others(leader)))
        time.sleep(1)
    cluster.settle()


def rolling_upgrade(release: str, kinds: Kinds) -> str:
    """From the release and back. In each of the four mixed states, a member of each kind leads and is then frozen."""
    with Cluster(dict.fromkeys(kinds, release), extra=ADMIN) as cluster:
        writers = [Creator(cluster, n) for n in kinds]
        sessions = [*writers, *(Probe(cluster, n, 30) for n in kinds)]
        for kind, n in itertools.product(("ox", release), kinds):
            cluster.kill(n, signal.SIGTERM)
            cluster.kinds[n] = kind
            cluster.start(n)
            present = sorted(set(cluster.kinds.values()))
            for leading in present:
                leader = make_leader(cluster, [m for m in kinds if cluster.kinds[m] == leading])
                await_writes(writers)
                if len(present) > 1:
                    freeze_until_replaced(cluster, leader)
                    await_writes(writers)
                assert not any(s.expired for s in sessions), f"a session has expired: {cluster.kinds}, led by {leader}"
        assert {s.path[1:] for s in sessions} <= set(Client(cluster.client(1)).children("/")), "an ephemeral znode is lost"
        for session in sessions:
            session.close()
        created = [path for writer in writers for path in writer.created]
        assert len(set(created)) == len(created), "a sequence number was acknowledged twice"
        check_everything(cluster, created)
        return f"{len(created)} writes and all sessions kept, {sum(s.closes for s in sessions)} reconnects"


def saturation(kinds: Kinds) -> str:
    """Saturating load beside a compiler causes no election and closes no connection, even of the shortest sessions."""
    seconds = 60 * float(os.environ.get("SATURATION_MINUTES", "20"))
    program, build = programs.tool()[0], os.environ.get("COMPILER", CLEAN_BUILD)
    with Cluster(kinds) as cluster:
        data = [Path(cluster.folder, str(n), "data") for n in kinds]

        def epochs() -> list[str]:
            return [(directory / "version-2/acceptedEpoch").read_text() for directory in data]

        sessions = [Probe(cluster, n, timeout_s) for n in kinds for timeout_s in (4, 6, 18)]
        compiler = subprocess.Popen(["sh", "-c", f"while {build or 'sleep 60'}; do :; done"], cwd=programs.ROOT, start_new_session=True,
                                    env={**os.environ, "CARGO_TARGET_DIR": f"{cluster.folder}/target"})
        first, operations = epochs(), 0
        loads = LOADS * max(1, round(seconds / LOAD_S / len(LOADS)))
        try:
            for number, load in enumerate(loads, 1):
                command = f"bench {load} -s {cluster.connect_string()} -t {seconds / len(loads)} --warmup 0 --threads 2 --json --quiet"
                done = subprocess.run([program, *command.split()], capture_output=True, text=True, timeout=10 * LOAD_S, check=False)
                when = f"in load {number} of {len(loads)} ({load})\n" + "".join(map(cluster.tail, kinds))
                assert epochs() == first, f"an election {when}"
                closed = [(s.home, s.timeout_s) for s in sessions if s.closes]
                assert not closed, f"connections closed (member, timeout): {closed} {when}"
                assert done.returncode == 0, f"{done.stdout}{done.stderr} {when}"
                report = json.loads(done.stdout)
                assert not report["connections_lost"], f"{report} {when}"
                assert compiler.poll() is None, "the compiler has failed"
                operations += report["ops"]
                # Autopurge runs once an hour at most, and the logs would fill the disk before.
                for directory in data:
                    subprocess.run([program, "purge", directory, "-n", "3"], stdout=subprocess.DEVNULL, check=True)
        finally:
            if compiler.poll() is None:
                os.killpg(compiler.pid, signal.SIGKILL)
        return f"{operations} operations in {seconds:g} s, no election, no connection closed"


def slow(minutes: float) -> pytest.MarkDecorator:
    return pytest.mark.slow(reason="each failure or load lasts 30 s or more, and other tests would disturb its timeouts", minutes=minutes)


# The first release is left out, as its members cannot hand over the leadership.
OLDER = [f"release-{commit}" for commit in programs.releases()[1:-1]]
# Each scenario, the program that must be installed before its sandbox cuts off the network, and its markers.
CHECKS = {
    "kafka": (kafka, "kafka", [pytest.mark.java("kafka"), slow(10)]),
    "upgrade-from-release": (partial(rolling_upgrade, "release"), "release", needs_of("release")),
    **{f"upgrade-from-{kind}": (partial(rolling_upgrade, kind), kind, [*needs_of(kind), OLDER_RELEASE]) for kind in OLDER},
    **{f"curator-{name}": (partial(curator, one), "curator", [pytest.mark.java("curator"), slow(1.5)]) for name, one in FAILURES.items()},
    "saturation": (saturation, "ox", [pytest.mark.needs("rust"), slow(22)]),
}


def in_sandbox(name: str) -> str:
    if reason := sandbox.obstacle():
        pytest.skip(reason)

    programs.named(CHECKS[name][1])
    return subprocess.check_output([sys.executable, "-m", __name__, name], text=True).strip()


# The variables set the duration.
pytestmark = [pytest.mark.timeout(0), pytest.mark.root, pytest.mark.needs("nftables", "cc")]
test = scenarios([(name, in_sandbox, name, *marks) for name, (_, _, marks) in CHECKS.items()])

if __name__ == "__main__":
    sandbox.enter()
    print(CHECKS[sys.argv[1]][0](OX3))

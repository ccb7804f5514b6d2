"""A server whose budget is 70 % of a limit stays inside that limit, and each shortage ends with its cause.

No limit is enforced here. `release/guest` runs the same workload in a cgroup.
"""

import contextlib
import os
import random
import signal
import time
from collections.abc import Iterator

import pytest
from harness import faults, leaks, wire
from harness.client import Client
from harness.ensemble import OX3, Ensemble
from harness.programs import installed
from harness.scenarios import MORE_JAVA, VARIANT
from harness.wire import Op

pytestmark = pytest.mark.oxkeeper

SEEDS = [int(seed) for seed in os.environ.get("MEMORY_SEEDS", "").split()] or list(range(100, 130))


def stays_inside_the_limit(seed: int) -> None:
    members = 3 if seed % 3 == 0 else 1
    reactors = 1 if seed % 4 == 0 else 4
    limit_mb = 160 if seed % 5 == 0 else 128

    budget_mb = limit_mb * 7 // 10
    settings = {**leaks.SETTINGS, "memoryBudgetInMb": budget_mb, "reactorThreads": reactors}
    with Ensemble(dict.fromkeys(range(1, members + 1), "ox"), extra=[f"{key}={value}" for key, value in settings.items()]) as ensemble:
        ensemble.start()
        servers = ensemble.members.values()
        for server in servers:
            server.wait_for_mode()

        leaks.run(seed, budget_mb, [server.port for server in servers])
        peak = max(server.memory("VmHWM") for server in servers) / (limit_mb * leaks.MB)

    print(f"seed {seed}, {members} members, {reactors} reactors: the peak is {peak:.3f} of {limit_mb} MB")
    assert peak <= 1


# With four reactors and with one. Their large values make them quick.
@pytest.mark.parametrize("seed", [1126, pytest.param(568, marks=VARIANT)])
def test_one_server(seed: int) -> None:
    stays_inside_the_limit(seed)


@pytest.mark.slow(reason="each workload writes several hundred MB", minutes=15)
def test_many_workloads() -> None:
    for seed in SEEDS:
        stays_inside_the_limit(seed)


LAGS = ["paused", "hung-log", "hung-leader", "restart"]
LIMIT_MB = 160
# Long enough that no member is dropped, or replaced as the leader, on a busy machine.
PATIENT = ["syncLimit=120", "initLimit=120", "failover.leaderTimeoutMs=60000", f"maxSessionTimeout={leaks.TIMEOUT_MS}"]


@contextlib.contextmanager
def lagging(ensemble: Ensemble, lag: str) -> Iterator[None]:
    """Member 3 leads, and member 1 lags unless the leader's disk does."""
    if lag == "restart":
        ensemble.kill(1, signal.SIGTERM)
        yield
        ensemble.start(1)
    else:
        member = ensemble.members[3 if lag == "hung-leader" else 1]
        with faults.paused(member) if lag.startswith("paused") else faults.slow_disk(member, 3):
            yield


def overwrite(client: Client, megabytes: int, size: int) -> None:
    """The budget may refuse writes."""
    values = ((Op.SET_DATA, wire.set_data(f"/n{number % 10}", bytes(size))) for number in range(megabytes * leaks.MB // size))
    leaks.in_multis(client, values)


def stays_inside_the_limit_beside(lag: str, seed: int) -> None:
    draw, budget_mb = random.Random(f"{lag} {seed}"), LIMIT_MB * 7 // 10
    size, share = draw.choice([3_000, 40_000, 200_000, 900_000]), draw.uniform(0.3, 0.6)
    kinds = {**OX3, 1: "java"} if lag == "paused-java" else OX3

    with Ensemble(kinds, extra=[*PATIENT, f"memoryBudgetInMb={budget_mb}"]) as ensemble:
        if lag.startswith("hung"):
            ensemble.prefix = lambda n: [*installed("slow_disk"), str(ensemble.members[n].disk_control)]
        ensemble.start_led_by_3()
        client = Client(ensemble.client(2), leaks.TIMEOUT_MS, wait=leaks.REPLY_SECONDS)
        leaks.in_multis(client, ((Op.CREATE, wire.create(f"/n{n}", bytes(50_000))) for n in range(int(budget_mb * share * 20))))

        with lagging(ensemble, lag):
            overwrite(client, LIMIT_MB, size)

        # The member catches up while the writes go on.
        deadline, ours = time.monotonic() + leaks.REPLY_SECONDS, [n for n, kind in kinds.items() if kind == "ox"]
        while ensemble.modes()[1] != "follower":
            overwrite(client, 2, size)
            assert time.monotonic() < deadline, ensemble.tail(1)
        client.create("/last")
        with Client(ensemble.client(1), leaks.TIMEOUT_MS, wait=leaks.REPLY_SECONDS) as reader:
            reader.sync()
            assert reader.exists("/last")

        ensemble.check_digests()
        assert all("disconnected from the leader" not in ensemble.log(n) for n in ours)
        assert ensemble.log(3).count("DIFF sync: sending the latest") == (3 if lag == "restart" else 2), ensemble.tail(3)
        peak = max(ensemble.members[n].memory("VmHWM") for n in ours) / (LIMIT_MB * leaks.MB)

    print(f"{lag}, seed {seed}, values of {size} bytes, {share:.0%} of the budget: the peak is {peak:.3f} of {LIMIT_MB} MB")
    assert peak <= 1


@pytest.mark.parametrize("lag", ["paused", pytest.param("restart", marks=VARIANT), pytest.param("paused-java", marks=[pytest.mark.java, MORE_JAVA])])
def test_a_member_that_lags(lag: str) -> None:
    stays_inside_the_limit_beside(lag, 0)


@pytest.mark.slow(reason="each workload writes several hundred MB", minutes=10)
def test_many_lags() -> None:
    for seed in SEEDS:
        stays_inside_the_limit_beside(LAGS[seed % len(LAGS)], seed)

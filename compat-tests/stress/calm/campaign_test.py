"""Runs the campaign beside Java on the stored plans, on two plans that show trades, and on CALM_PLANS seeds from CALM_FROM.

It also runs CALM_LATENT_PLANS plans with latent troubles and CALM_ZONE_PLANS plans with zones, in whole batches.
"""

import os
import re
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from harness import network, programs, volumes

# On two cores, the campaign runs all plans of a batch at the same time.
BATCH_PLANS = 7
STORED_PLANS = Path(__file__).with_name("plans")
TRADE_PLANS = Path(__file__).with_name("trade-plans")

pytestmark = [pytest.mark.java, pytest.mark.root, pytest.mark.oxkeeper, pytest.mark.needs("nftables", "cc", "file_systems"), pytest.mark.load("all")]


def batch(name: str, plans: int, *arguments: str) -> object:
    slow = pytest.mark.slow(reason="runs each plan on Oxkeeper and on Java in real time, and needs a quiet machine", minutes=3 + plans)
    return pytest.param(plans, arguments, id=name, marks=slow)


def seed_batch(name: str, seeds: list[int]) -> object:
    """The name does not depend on the seeds, so that the release check can choose a batch."""
    return batch(name, len(seeds), "--seed", str(seeds[0]), "--plans", str(len(seeds)))


def batches() -> Iterator[object]:
    for name, directory in (("stored", STORED_PLANS), ("stored-zones", STORED_PLANS / "zones"), ("trades", TRADE_PLANS)):
        yield batch(name, len(list(directory.glob("*.toml"))), "--plan", str(directory))

    first = int(os.environ.get("CALM_FROM") or 0)
    count = int(os.environ.get("CALM_PLANS") or 26)
    seeds = list(range(first, first + count))
    for start in range(0, count, BATCH_PLANS):
        yield seed_batch(f"drawn-{start // BATCH_PLANS}", seeds[start:start + BATCH_PLANS])

    for kind, variable in (("latent", "CALM_LATENT_PLANS"), ("zones", "CALM_ZONE_PLANS")):
        for start in range(0, int(os.environ.get(variable) or 14), BATCH_PLANS):
            yield batch(f"{kind}-{start // BATCH_PLANS}", BATCH_PLANS, f"--{kind}", "--seed", str(first + start), "--plans", str(BATCH_PLANS))


@pytest.mark.parametrize(("plans", "arguments"), list(batches()))
def test_no_worse_than_java(plans: int, arguments: tuple[str, ...], record_property: Callable[[str, object], None]) -> None:
    if reason := network.obstacle() or volumes.obstacle():
        pytest.skip(reason)

    campaign = subprocess.run([programs.ROOT / "scripts/campaign", "calm", *arguments], stdout=subprocess.PIPE, text=True, check=False)
    print(campaign.stdout)

    failures = re.findall(r"^FAIL (.*)", campaign.stdout, re.MULTILINE)
    assert campaign.returncode == 0, "; ".join(failures) or "the campaign did not finish"
    record_property("summary", f"{plans} plans")

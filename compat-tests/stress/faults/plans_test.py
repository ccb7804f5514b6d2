"""Runs plans of the ensemble campaign. FAULTS_FROM is the first seed of the slow ones."""

import os
import subprocess

import pytest
from harness.programs import ROOT

from .plans import draw

FIRST_SEED = int(os.environ.get("FAULTS_FROM") or 0)
PLANS_PER_TEST = 8


def real_ensemble(test):
    for mark in (pytest.mark.root, pytest.mark.needs("rust", "go", "openssl", "nftables", "cc")):
        test = mark(test)
    return test


def campaign(*options):
    command = [ROOT / "scripts/campaign", "faults", *map(str, options)]
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    assert done.returncode == 0, done.stdout

    if skips := [line for line in done.stdout.splitlines() if line.startswith("SKIP faults")]:
        pytest.skip(skips[0])


def test_half_of_any_run_has_java_members():
    has_java = ["java" in plan.mix + plan.observers for plan in map(draw, range(100))]
    for count in range(2, 40):
        assert all(2 * sum(has_java[first:first + count]) >= count for first in range(50))


@real_ensemble
@pytest.mark.java
@pytest.mark.slow(reason="compiles the optimized simulator, whose model judges the plan", minutes=9)
def test_a_member_that_misses_commits_of_a_java_leader():
    campaign("--seed", 0, "--plans", 1, "--round", 12, "--faults", "missed_commits")


@real_ensemble
@pytest.mark.java
@pytest.mark.slow(reason="each plan starts an ensemble and runs it under faults for 20 s", minutes=8)
@pytest.mark.parametrize("part", range(2))
def test_plans(part, record_property):
    campaign("--seed", FIRST_SEED + part * PLANS_PER_TEST, "--plans", PLANS_PER_TEST)
    record_property("summary", f"{PLANS_PER_TEST} plans")


@real_ensemble
@pytest.mark.slow(reason="one ensemble goes through all faults in turn", minutes=5)
def test_all_faults():
    campaign("--minutes", 4, "--linearizable-reads")

"""The long runs of the simulator. SIMULATION_FROM is the first seed."""

import os
import re
import subprocess

import pytest
from harness.programs import ROOT

FIRST_SEED = int(os.environ.get("SIMULATION_FROM") or 0)
SEEDS_PER_TEST = 5_000

pytestmark = pytest.mark.needs("rust")


def simulate(*options):
    subprocess.run([ROOT / "scripts/simulate", *map(str, options), "--threads", str(len(os.sched_getaffinity(0)))], check=True)


@pytest.mark.slow(reason="compiles the simulator, and runs 5,000 seeds", minutes=18)
@pytest.mark.parametrize("part", range(10))
def test_strict_and_disaster_seeds(part, record_property):
    simulate("--model", "--seeds", SEEDS_PER_TEST, "--from", FIRST_SEED + part * SEEDS_PER_TEST)
    record_property("summary", f"{SEEDS_PER_TEST:,} seeds")


@pytest.mark.slow(reason="compiles the simulator, and runs 5,000 seeds", minutes=12)
@pytest.mark.parametrize("part", range(2))
def test_mild_seeds(part, record_property):
    simulate("--mode", "mild", "--model", "--seeds", SEEDS_PER_TEST, "--from", FIRST_SEED + part * SEEDS_PER_TEST)
    record_property("summary", f"{SEEDS_PER_TEST:,} seeds")


@pytest.mark.slow(reason="some mutants need thousands of seeds", minutes=40)
def test_all_mutants_are_found(record_property, capfd):
    simulate("--mutants")

    found = re.findall(r"^found ", capfd.readouterr().out, re.MULTILINE)
    record_property("summary", f"{len(found)} mutants")


@pytest.mark.parametrize("bound", [
    pytest.param(2, marks=pytest.mark.slow(reason="compiles the optimized simulator", minutes=10)),
    pytest.param(3, marks=pytest.mark.slow(reason="checks every sequence of three accidents and commands", minutes=40)),
])
def test_sequences(bound, record_property, capfd):
    simulate("--sequences", bound)

    states = re.findall(r"^\d+ states", capfd.readouterr().out, re.MULTILINE)
    record_property("summary", " ".join(states))

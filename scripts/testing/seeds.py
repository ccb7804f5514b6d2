"""The first seeds of the slow tests that draw their input."""

import os
import secrets

VARIABLES = ("SIMULATION_FROM", "CALM_FROM", "FAULTS_FROM", "SEQUENCES_FROM", "INTERRUPTION_SEED")


def draw() -> str:
    """Gives a new seed to each variable that is not set. Returns the assignments that repeat the run."""
    seed = str(secrets.randbelow(10**9))
    os.environ.update({name: os.environ.get(name) or seed for name in VARIABLES})
    return " ".join(f"{name}={os.environ[name]}" for name in VARIABLES)

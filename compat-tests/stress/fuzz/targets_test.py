"""Runs each fuzz target for a minute."""

import subprocess

import pytest
from harness.programs import ROOT


@pytest.mark.needs("rust")
@pytest.mark.slow(reason="compiles the targets with a sanitizer, and runs each for a minute", minutes=35)
def test_no_target_crashes():
    subprocess.run([ROOT / "scripts/fuzz"], check=True)

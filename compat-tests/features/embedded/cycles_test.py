"""The Rust tests of embedded servers, with enough starts and stops to show a small leak."""

import os
import subprocess

import pytest
from harness.programs import ROOT


@pytest.mark.needs("rust")
@pytest.mark.slow(reason="starts and stops each embedded server 100 times", minutes=15)
def test_100_cycles_leave_nothing():
    build = ["--profile", os.environ.get("OXKEEPER_TEST_PROFILE", "dev"), "--features", os.environ.get("OXKEEPER_TEST_FEATURES", "")]
    command = ["cargo", "test", "--locked", *build, "--test", "integration", "embedded::"]
    subprocess.run(command, cwd=ROOT, env={**os.environ, "EMBEDDED_CYCLES": "100"}, check=True)

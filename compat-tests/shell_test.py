"""The shell scenarios of clients, systems, features and tools, each as one test."""

import re
import subprocess

import pytest
from harness.programs import COMPAT
from harness.scenarios import scenarios

GROUPS = ("clients", "systems", "features", "tools")
# Each scenario has its own time limit.
pytestmark = pytest.mark.timeout(0)


def run(name: str) -> str:
    done = subprocess.run([COMPAT / "run", name], stdout=subprocess.PIPE, text=True, errors="replace", check=False)
    print(done.stdout)
    if done.returncode:
        pytest.fail(f"{name} has exited with {done.returncode}")

    totals = done.stdout.splitlines()[-1]
    skips = re.findall(r"^SKIP.*", done.stdout, re.MULTILINE)
    if totals.startswith("0 passed"):
        pytest.skip("; ".join(skips))
    return "\n".join([totals, *skips])


test = scenarios([(script.parent.name, run, script.parent.name) for group in GROUPS for script in sorted(COMPAT.glob(f"{group}/*/run.sh"))])

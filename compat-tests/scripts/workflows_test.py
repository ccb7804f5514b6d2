"""GitHub's workflows cannot run here, so actionlint checks them."""

import os
import subprocess

import pytest


def tool(project, function):
    return subprocess.run(["bash", "-c", f". scripts/tools.sh && {function}"], cwd=project, capture_output=True, text=True, check=False)


@pytest.mark.needs("linters")
def test_actionlint_accepts_every_workflow(project):
    actionlint = tool(project, "actionlint_program")
    if actionlint.returncode and os.environ.get("CI") != "true":
        pytest.skip("actionlint needs micromamba, or Go 1.21 or later")
    assert actionlint.returncode == 0, actionlint.stderr

    linters = tool(project, "linters")
    assert linters.returncode == 0, linters.stderr

    workflows = sorted(project.glob(".github/workflows/*"))
    command = [actionlint.stdout.strip(), "-shellcheck", f"{linters.stdout.strip()}/shellcheck", *workflows]
    done = subprocess.run(command, cwd=project, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr

"""pytest finds a new test without its name in any list, and refuses a test whose markers are incomplete."""

import json
import os
import shutil
import subprocess
import sys

import pytest
from harness.programs import COMPAT


@pytest.fixture
def project(tmp_path):
    """A copy of what finds the tests, without any test."""
    compat = tmp_path / "compat-tests"
    for name in "discovery", "harness", "lib":
        shutil.copytree(COMPAT / name, compat / name, ignore=shutil.ignore_patterns("*_test.py", "__pycache__"))
    for name in "conftest.py", "pytest.ini":
        shutil.copy(COMPAT / name, compat)
    return compat


def add(project, name, text):
    path = project / "new" / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o755)


def run(project, *arguments, server="/bin/true server", **variables):
    environment = {**os.environ, "SERVER_CMD": server, "PYTHONPATH": "", **variables}
    done = subprocess.run([sys.executable, "-m", "pytest", project, *arguments], env=environment, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


def test_new_files_of_every_kind_run(project):
    add(project, "anything.py", "def test_it(): pass")
    add(project, "table.py", "from harness.scenarios import scenarios\ntest = scenarios([('row', str, 1)])")
    add(project, "shell/run.sh", "#!/bin/sh\necho '3 passed, 0 failed, 1 skipped'")
    add(project, "tool.py", f"#!{sys.executable}\n# scenario: args=$OXKEEPER\nimport sys\nsys.exit(sys.argv[1:] != ['/bin/true'])")
    add(project, "program.py", "raise SystemExit('a file without a test must not be imported')")

    code, output = run(project)
    assert (code, output.splitlines()[-1]) == (0, "6 passed, 0 failed, 1 skipped"), output


def test_a_program_that_fails_is_a_failure_whatever_it_prints(project):
    add(project, "run.sh", "#!/bin/sh\necho '3 passed, 0 failed, 0 skipped'; exit 1")

    code, output = run(project)
    assert (code, output.splitlines()[-1]) == (1, "3 passed, 1 failed, 0 skipped"), output


def test_a_program_that_prints_a_failure_fails_whatever_its_exit_code(project):
    add(project, "run.sh", "#!/bin/sh\necho 'FAIL one is broken'")

    code, output = run(project)
    assert (code, output.splitlines()[-1]) == (1, "0 passed, 1 failed, 0 skipped"), output


def test_results_are_recorded_with_their_figures(project, tmp_path):
    add(project, "a.py", "def test_it(record_property): record_property('summary', '1,200 + 34 states')")
    add(project, "b/run.sh", "#!/bin/sh\necho 'PASS ext4 rounds=5'; echo 'PASS xfs rounds=6'; echo '2 passed, 0 failed, 0 skipped'")
    add(project, "c/run.sh", "#!/bin/sh\necho '0 passed, 0 failed, 1 skipped'")

    assert run(project, TEST_RESULTS_FILE=f"{tmp_path}/missing/results")[0] == 0
    assert run(project, TEST_RESULTS_FILE=f"{tmp_path}/results")[0] == 0

    results = [json.loads(line) for line in (tmp_path / "results").read_text().splitlines()]
    assert results[::2] == [{"test": test} for test in ("new/a.py::test_it", "new/b/run.sh::b", "new/c/run.sh::c")]
    assert [(one["passed"], one["figures"]) for one in results[1::2]] == [(1, {"states": 1234}), (2, {"rounds": 11}), (0, {})]


def test_the_catalog_has_the_needs(project, tmp_path):
    add(project, "run.sh", '#!/bin/sh\n# scenario: needs=java:kafka,go load=all\n# scenario: name=long minutes=2 slow="it is long"')
    add(project, "table.py", "from harness.scenarios import scenarios\ntest = scenarios([('row', str, {1: 'release', 2: 'java38'})])")

    assert run(project, "--collect-only", f"--catalog={tmp_path}/catalog")[0] == 0
    entries = [(one["needs"], one["load"], one["slow_reason"]) for one in json.loads((tmp_path / "catalog").read_text())]
    assert entries == [(["go", "java:kafka"], float("inf"), ""), ([], 0.5, "it is long"), (["java:zookeeper-3.8", "release"], 0.5, "")]


@pytest.mark.parametrize(("line", "message"), [
    ("minutes=5", "give a reason"),
    ("slow=long minutes=90", "must be at most"),
    ("smoke needs=java", "must not be slow or need anything"),
    ("load=lots", "give a number of cores"),
    ("needs=java:curater", "has no curater.xml"),
    ("need=java", "need is not a key"),
])
def test_wrong_markers_are_refused(project, line, message):
    add(project, "run.sh", f"#!/bin/sh\n# scenario: {line}")

    code, output = run(project)
    assert code != 0 and message in output


def test_java_must_be_declared(project):
    add(project, "run.sh", f"#!/bin/bash\n. {project}/lib/common.sh\nresolve zookeeper")

    code, output = run(project)
    assert code == 1 and "pytest.mark.java" in output


def test_only_java_skips_the_tests_of_oxkeeper(project):
    add(project, "run.sh", '#!/bin/sh\n# scenario: needs=oxkeeper\necho "on $SERVER_CMD"')

    assert "on /opt/zk-static server\n" in run(project, server="/opt/zk-static")[1]
    assert "SERVER_CMD is not Oxkeeper" in run(project, server=f"{project}/lib/java-server")[1]

"""pytest finds a new test without its name in any list, and refuses a test that would not run or whose markers are incomplete."""

import json
import os
import re
import shutil
import subprocess
import sys

import pytest
from harness.programs import COMPAT

STARTS_PYTEST = pytest.mark.slow(reason="starts another pytest, and checks only how tests are found", minutes=0.05)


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


@STARTS_PYTEST
def test_the_totals_of_a_program_can_fail_it(project):
    add(project, "failed/run.sh", "#!/bin/sh\necho '3 passed, 1 failed, 0 skipped'")
    add(project, "empty/run.sh", "#!/bin/sh\necho '0 passed, 0 failed, 0 skipped'")

    code, output = run(project)
    assert (code, output.splitlines()[-1]) == (1, "3 passed, 2 failed, 0 skipped"), output


@pytest.mark.parametrize(("middle", "passes"), [
    (":", True),
    ("false", True),
    ("skip second 'needs more'; exit", True),
    ("verdicts part printf 'PASS one'", True),
    ("exit 3", False),
    ("cd /does/not/exist || exit", False),
    ('echo "$UNSET"', False),
    ("if then", False),
    ("kill -USR1 $$", False),
    ("kill -ALRM $$", False),
    ("verdicts part sh -c 'echo PASS one; exit 1'", False),
    ("verdicts part printf 'PASS one\\nFAIL two'", False),
    ("verdicts part true", False),
])
def test_a_shell_scenario_that_dies_fails(tmp_path, middle, passes):
    script = tmp_path / "run.sh"
    script.write_text(f". {COMPAT}/lib/common.sh\nbegin example 10\npass first\n{middle}\npass last\n")

    environment = {**os.environ, "SERVER_CMD": "/bin/true server", "TMPDIR": str(tmp_path)}
    done = subprocess.run(["bash", script], env=environment, capture_output=True, text=True, check=False)
    assert (done.returncode == 0) == passes, done


@STARTS_PYTEST
def test_a_test_that_would_not_run_is_an_error(project):
    table = "from harness.scenarios import scenarios\n"
    rows = "scenarios([('row', str, 1)])\n"
    omitted = {
        "prefixed.py": f"{table}test_rows = {rows}",
        "renamed.py": f"{table}def test_it(): pass\nrows = {rows}",
        "replaced.py": f"{table}test = {rows}test = {rows}",
        "no_rows.py": f"{table}test = scenarios([])",
        "empty_test.py": "def check_it(): pass",
        "nested.py": "def main():\n    def test_it(): pass",
        "plain_class.py": "def test_it(): pass\nclass Checks:\n    def test_more(self): pass",
        "constructor.py": "class TestIt:\n    def __init__(self): pass\n    def test_it(self): pass",
        "both.py": "# scenario: load=1\ndef test_it(): pass",
        "undeclared.sh": "#!/bin/bash\n. lib/common.sh\n" + "begin example 60",
        "misspelt": "#!/bin/sh\n#Scenario: load=1",
        "shell_test.sh": "true",
    }
    for name, text in omitted.items():
        add(project, name, text)
    add(project, "library.sh", "helper() { :; }")

    code, output = run(project, "--collect-only")
    assert code != 0
    assert set(re.findall(r"ERROR collecting new/([\w.]+)", output)) == set(omitted), output


@STARTS_PYTEST
def test_a_rust_test_that_no_module_includes_is_an_error(project):
    test = "#[test]\nfn works() {}\n"
    files = {
        "Cargo.toml": '[lib]\npath = "src/lib.rs"\n[[test]]\npath = "compat-tests/integration.rs"',
        "src/lib.rs": "pub(crate) mod tree;\n// mod disabled;",
        "src/tree.rs": "#[cfg(test)]\nmod tests;",
        "src/tree/tests.rs": test,
        "src/tree/more_tests.rs": test,
        "src/disabled.rs": test,
        "compat-tests/integration.rs": '#[path = "new/listed.rs"]\nmod listed;',
        "compat-tests/new/listed.rs": test,
        "compat-tests/new/unlisted.rs": "#[tokio::test]\nasync fn works() {}",
        "compat-tests/new/program.rs": "fn main() {}",
    }
    for name, text in files.items():
        (project.parent / name).parent.mkdir(parents=True, exist_ok=True)
        (project.parent / name).write_text(text)

    code, output = run(project, "--collect-only")
    assert code != 0 and "does not run compat-tests/new/unlisted.rs, src/disabled.rs, src/tree/more_tests.rs:" in output, output


@STARTS_PYTEST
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
@STARTS_PYTEST
def test_wrong_markers_are_refused(project, line, message):
    add(project, "run.sh", f"#!/bin/sh\n# scenario: {line}")

    code, output = run(project)
    assert code != 0 and message in output


@STARTS_PYTEST
def test_java_must_be_declared(project):
    add(project, "run.sh", f"#!/bin/bash\n. {project}/lib/common.sh\nresolve zookeeper")

    code, output = run(project)
    assert code == 1 and "pytest.mark.java" in output


@STARTS_PYTEST
def test_only_java_skips_the_tests_of_oxkeeper(project):
    add(project, "run.sh", '#!/bin/sh\n# scenario: needs=oxkeeper\necho "on $SERVER_CMD"')

    assert "on /opt/zk-static server\n" in run(project, server="/opt/zk-static")[1]
    assert "SERVER_CMD is not Oxkeeper" in run(project, server=f"{project}/lib/java-server")[1]

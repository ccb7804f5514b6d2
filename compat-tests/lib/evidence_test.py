"""The results of separate runs add up on the page about the tests, and a test that did not run never counts."""

import json
import os
import subprocess
import sys
from unittest import mock

import pytest
from harness.programs import ROOT

sys.path.append(str(ROOT / "scripts/testing"))
import records
import seeds
from catalog import Scenario
from choice import choose, parse_arguments
from evidence import NOT_RUN, commands, fill, keep, newest_outcomes, read_kept
from outdated import changed_since, is_outdated

FIRST = "stress/long_test.py::test_seeds[0]"
SECOND = "stress/long_test.py::test_seeds[1]"
SCENARIOS = [Scenario(test, slow_reason="it is long", minutes=15) for test in (FIRST, SECOND)]
COMMITS = {"tree-a": "aaa", "tree-b": "bbb"}
ROW = "| Many seeds | `scripts/test stress/long` | "


def save(directory, *results, tree="tree-a", obstacle="", tail="", first_seeds=None, are_fresh=False):
    lines = [{"tree": tree, "obstacle": obstacle, "seeds": {"values": first_seeds or {}, "are_fresh": are_fresh}}, *results]
    path = directory / f"{len(list(directory.iterdir()))}.jsonl"
    path.write_text("".join(f"{json.dumps(line)}\n" for line in lines) + tail)


def passed(test):
    return {"test": test, "passed": 1, "seconds": 90, "figures": {"seeds": 1000, "requests": 7}}


def cell(directory, outdated=()):
    row = fill(f"{ROW}an older result |", SCENARIOS, newest_outcomes(directory, COMMITS), outdated)
    return row.removeprefix(ROW).removesuffix(" |")


def test_an_interrupted_part_and_its_rest_add_up(tmp_path):
    save(tmp_path, {"test": FIRST}, passed(FIRST), {"test": SECOND}, tail='{"test": "str')
    assert cell(tmp_path) == "**1 of 2 scenarios not run**, 1 passed, 1,000 seeds; 2 min; on `aaa`"

    save(tmp_path, passed(SECOND), tree="tree-b")
    assert cell(tmp_path) == "2 passed, 2,000 seeds; 3 min; on `aaa`, `bbb`"


def test_only_what_ran_on_this_release_counts(tmp_path):
    save(tmp_path, passed(FIRST), tree="of-an-earlier-release")
    save(tmp_path, passed(FIRST), obstacle="SERVER_CMD is set")
    save(tmp_path, {"test": SECOND, "skipped": 1})

    assert cell(tmp_path) == NOT_RUN


def test_the_newest_result_counts_and_a_repetition_shows(tmp_path):
    save(tmp_path, passed(FIRST), passed(SECOND))
    save(tmp_path, {"test": FIRST, "failed": 1, "figures": {"seeds": 5}})
    assert cell(tmp_path).startswith("**1 failed**, 1 passed, 1,000 seeds;")

    save(tmp_path, passed(FIRST))
    assert cell(tmp_path).startswith("2 passed, 1 only when repeated, 2,000 seeds;")


def test_kept_results_outlast_their_records_but_not_their_release(tmp_path):
    here, there, kept = tmp_path / "here", tmp_path / "there", tmp_path / "kept"
    for directory in (here, there):
        directory.mkdir()
    save(here, {"test": FIRST, "failed": 1})
    save(here, passed(FIRST))
    keep(kept, list(newest_outcomes(here, COMMITS).values()))

    # This failure is older than the result that was kept.
    save(there, {"test": FIRST, "failed": 1}, passed(SECOND), tree="tree-b")
    outcomes = newest_outcomes(there, COMMITS, read_kept(kept, COMMITS))
    assert "| 2 passed, 1 only when repeated, 2,000 seeds; 3 min; on `bbb`, `aaa` |" in fill(f"{ROW}|", SCENARIOS, outcomes)
    assert not list(read_kept(kept, {"tree-of-the-next-release": "ccc"}))


def test_the_page_counts_outdated_results(tmp_path):
    save(tmp_path, passed(FIRST), passed(SECOND))
    assert cell(tmp_path, outdated={FIRST}).startswith("2 passed, **1 of them outdated**, 2,000 seeds;")


def test_a_change_outdates_the_tests_that_exercise_it(tmp_path, monkeypatch):
    tests = {"model": "model/model_test.py::test", "simulator": "stress/simulation/long_test.py::test_mild_seeds",
             "kafka": "systems/kafka/run.sh::kafka", "tools": "tools/operations.py::test[backup]", "rust": "rust"}
    monkeypatch.chdir(tmp_path)
    records.git("init")

    def outdated_by(path):
        before = records.git("write-tree")
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text(path)
        records.git("add", path)
        records.git("-c", "user.name=test", "-c", "user.email=test@localhost", "-c", "commit.gpgsign=false", "commit", "-m", path)
        return {name for name, test in tests.items() if is_outdated(test, changed_since(before))}

    assert outdated_by("docs/guarantees/testing.md") == outdated_by("src/ARCHITECTURE.md") == set()
    assert outdated_by("src/member/tests/roles/mod.rs") == {"rust"}
    assert outdated_by("src/simulation/mod.rs") == {"simulator", "rust"}
    assert outdated_by("src/commands/mod.rs") == {"tools", "rust"}
    assert outdated_by("src/server/mod.rs") == {"kafka", "tools", "rust"}
    assert outdated_by("src/new_module/mod.rs") == {"simulator", "kafka", "tools", "rust"}


def test_the_page_names_the_seeds_and_whether_they_were_fresh(tmp_path, monkeypatch):
    monkeypatch.setitem(seeds.VARIABLES, "LONG_FROM", "stress/long_test.py::*")
    save(tmp_path, passed(FIRST), passed(SECOND))
    assert "; default seeds; 3 min" in cell(tmp_path)

    save(tmp_path, passed(FIRST), passed(SECOND), first_seeds={"LONG_FROM": "7"}, are_fresh=True)
    assert "; fresh seeds `LONG_FROM=7`; 3 min" in cell(tmp_path)

    save(tmp_path, passed(FIRST), tree="tree-b", first_seeds={"LONG_FROM": "7"})
    assert "; chosen seeds `LONG_FROM=7`; fresh seeds `LONG_FROM=7`; 3 min" in cell(tmp_path)

    save(tmp_path, passed(FIRST), tree="tree-b", first_seeds={"LONG_FROM": "8"}, are_fresh=True)
    assert "; fresh seeds `LONG_FROM=7`, `8`; 3 min" in cell(tmp_path)


def test_a_damaged_file_of_kept_results_is_named(tmp_path):
    (tmp_path / "kept").write_text("<<<<<<< HEAD\n")
    with pytest.raises(SystemExit, match="kept:1 is not a result"):
        list(read_kept(tmp_path / "kept", COMMITS))


def test_the_commands_run_what_is_missing():
    assert list(commands(["rust", FIRST, SECOND], SCENARIOS)) == ["scripts/test --keep-going rust", "scripts/test --keep-going --slow --part 1"]
    assert list(commands([SECOND], SCENARIOS)) == [f"scripts/test --keep-going --slow --part 1 '{SECOND}'"]

    [step] = choose(parse_arguments(["--slow", "--part", "1", SECOND]), lambda: SCENARIOS, has_server=False)
    assert step.scenarios == (SCENARIOS[1],)


@pytest.mark.parametrize("git", [mock.Mock(return_value=""), mock.Mock(side_effect=subprocess.CalledProcessError(128, "git"))])
def test_a_failure_to_record_is_harmless(git, tmp_path, capsys):
    (tmp_path / "file").touch()
    with mock.patch.dict(os.environ, TEST_RESULTS=str(tmp_path / "file/results")), mock.patch("records.git", git):
        records.begin(seeds.Seeds({}, are_fresh=False), is_long=True)
        records.add(records.Result("rust", passed=1))

    assert "will not count" in capsys.readouterr().err

"""Tests of the runner in scripts/testing, and of the port reservations on which its overlapping steps rely."""

import os
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path
from unittest import mock

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parents[1] / "scripts/testing"))
import seeds
from catalog import PART_MINUTES, Scenario, minutes, slow_parts
from choice import choose, needs_of_rest, parse_arguments
from job import Job, count_tests, is_alive, skips
from plan import ALONE, Step, next_step, with_preparation

SCENARIOS = [
    Scenario("ensemble/basic.py::test[ox-members]", is_smoke=True),
    Scenario("ensemble/basic.py::test[ox-leader-dies]"),
    Scenario("ensemble/basic.py::test[java-leads]", needs=("java",)),
    Scenario("ensemble/basic.py::test[java-only]", needs=("java",), slow_reason="no Oxkeeper", minutes=15),
    Scenario("ensemble/back_test.py::test_going_back", needs=("release",), load=1),
    Scenario("tools/shell/run.sh::shell", load=ALONE),
    Scenario("stress/kill/run.sh::kill-long", needs=("examples",), slow_reason="many rounds", minutes=30),
    Scenario("stress/kill/run.sh::shell-hard", needs=("examples",), slow_reason="many rounds", minutes=20),
]

RELEASE = {"crashes": {"stress/kill": "^kill"}, "java": {"ensemble/basic": "", "stress/kill": "shell"}}


def steps(*arguments, has_server=False):
    with mock.patch("sys.argv", ["test", *arguments]), mock.patch("release.PARTS", RELEASE):
        return choose(parse_arguments(), lambda: SCENARIOS, has_server)


def chosen(*arguments):
    return [name for step in steps(*arguments) for name in [scenario.name for scenario in step.scenarios] or [step.name]]


def run(script, stop_after_output=False):
    with tempfile.TemporaryDirectory() as logs, mock.patch("job.LOGS", Path(logs)):
        job = Job(Step("test", load=1), ["bash", "-c", script], 0 if stop_after_output else 600)
        while stop_after_output and not job.output():
            time.sleep(0.01)
        while (counts := job.poll()) is None:
            time.sleep(0.01)
        return counts, job.output()


class Runner(unittest.TestCase):
    def test_summaries_add_up(self):
        script = "echo '3 passed, 1 failed, 2 skipped'; echo 'test result: ok. 5 passed; 0 failed; 1 ignored; 0 measured'"
        self.assertEqual(run(script)[0], (8, 1, 3))

    def test_a_scenario_ends_its_own_process_and_spares_another_that_has_a_recorded_id(self):
        with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as other:
            script = f'. "{HERE}/common.sh"; begin test 600; spawn "$WORK/log" sleep 600; echo $SPAWNED; PIDS+=({other.pid}); pass test'
            output = run(script)[1]
            self.assertIsNone(other.poll())
        self.assertFalse(is_alive(int(output.split()[0])))

    def test_a_rust_test_that_prints_a_reason_counts_as_skipped(self) -> None:
        output = "---- disk::full stdout ----\nskipped: needs root\n\ntest result: ok. 5 passed; 0 failed; 1 ignored; 0 measured"
        self.assertEqual(count_tests(output, 0), (4, 0, 2))
        self.assertEqual(skips(output), ["SKIP disk::full needs root"])

    def test_the_default_run_has_the_rust_tests_and_the_smoke_tests(self):
        self.assertEqual(chosen(), ["rust", "ox-members"])

    def test_ci_and_the_slow_parts_together_run_each_test_once(self):
        parts = chosen("--slow", "--part", "1") + chosen("--slow", "--part", "2")
        self.assertCountEqual(parts, ["java-only", "kill-long", "shell-hard"])
        self.assertCountEqual(chosen() + chosen("--rest") + parts, chosen("--full"))
        self.assertLessEqual({scenario.name for scenario in SCENARIOS}, set(chosen("--full")))
        self.assertTrue(all(minutes(part) <= PART_MINUTES for part in slow_parts(SCENARIOS)))

    def test_the_release_check_runs_slow_tests_part_by_part(self):
        self.assertEqual([step.name for step in steps("--release")], ["crashes/stress/kill", "java/ensemble/basic", "java/stress/kill"])
        self.assertEqual(chosen("--release"), ["kill-long", "java-only", "shell-hard"])
        self.assertEqual(chosen("--release", "--part", "java", "--part", "crashes"), chosen("--release"))
        self.assertEqual(chosen("--release", "--part", "java"), ["java-only", "shell-hard"])
        self.assertEqual(chosen("--release", "--part", "java", "stress/kill"), ["shell-hard"])

    def test_the_release_check_names_an_entry_that_has_lost_its_test(self):
        with mock.patch.dict(RELEASE, gone={"ensemble/basic": "ox-members"}), self.assertRaisesRegex(SystemExit, "ox-members"):
            chosen("--release")

    def test_fresh_seeds_differ_and_leave_a_chosen_one(self):
        def draw():
            with mock.patch.dict(os.environ, {"CALM_FROM": "7"}, clear=True):
                return seeds.draw().split(), os.environ["FAULTS_FROM"]

        (printed, seed), (_, other_seed) = draw(), draw()
        self.assertLessEqual({"CALM_FROM=7", f"FAULTS_FROM={seed}"}, set(printed))
        self.assertNotEqual(seed, other_seed)

    def test_the_first_run_of_ci_installs_for_the_second(self):
        [install] = [step for step in with_preparation(steps(), needs_of_rest(SCENARIOS)) if step.name == "install"]
        self.assertLessEqual({"java", "linters"}, set(install.needs))
        self.assertNotIn("examples", install.needs)

    def test_names_narrow_the_choice(self):
        self.assertCountEqual(chosen("fmt", "--verbose", "shell"), ["fmt", "shell"])
        self.assertCountEqual(chosen("java"), ["java-leads", "java-only"])
        self.assertEqual(chosen("--rest", "java"), ["java-leads"])
        self.assertEqual(chosen("shell"), ["shell"])
        self.assertEqual(chosen("smoke"), ["ox-members"])
        for name in "back", "ensemble/back", "compat-tests/ensemble/back_test.py", "test_going_back":
            self.assertEqual(chosen(name), ["test_going_back"])

    def test_a_choice_of_nothing_is_an_error(self):
        for arguments in ["she"], ["--rest", "kill"], ["--slow", "--part", "3"], ["--slow", "--part", "0"], ["--release", "--part", "1"], ["--release", "fmt"]:
            with self.assertRaises(SystemExit) as raised:
                chosen(*arguments)
            self.assertIsInstance(raised.exception.code, str)

    def test_only_what_is_needed_is_built(self):
        def builds(*arguments, has_server):
            return [step.name for step in with_preparation(steps(*arguments, has_server=has_server)) if "build" in step.name]

        self.assertEqual(builds("shell", has_server=False), ["build"])
        self.assertEqual(builds("shell", has_server=True), [])
        self.assertEqual(builds("kill", has_server=True), ["build"])
        self.assertEqual(builds("back", has_server=False), ["build", "build-release"])

    def test_the_exit_status_counts(self):
        self.assertEqual(run("true")[0], (1, 0, 0))
        self.assertEqual(run("kill -9 $$")[0], (0, 1, 0))
        self.assertEqual(run("echo '3 passed, 0 failed, 0 skipped'; exit 1")[0], (3, 1, 0))

    def test_a_timeout_fails_the_step_and_ends_its_detached_server(self):
        script = "trap 'exit 0' TERM; sleep 600 & echo $(setsid sleep 600 >&2 & echo $!); wait"
        counts, output = run(script, stop_after_output=True)
        self.assertEqual(counts, (0, 1, 0))
        self.assertFalse(is_alive(int(output.split()[0])))

    def test_every_step_runs_within_the_limits(self):
        for cores in (0, 1, 2, 64):
            waiting, running, passed = with_preparation(steps("--full")), [], set()
            while waiting:
                while step := next_step(waiting, running, passed, cores):
                    self.assertLessEqual(set(step.after), passed)
                    waiting.remove(step)
                    running.append(step)
                loads = [step.load for step in running if step.load]
                self.assertTrue(len(loads) == 1 or sum(loads) < cores + 0.01, running)
                self.assertTrue(ALONE not in loads or len(running) == 1, running)
                self.assertLessEqual(sum(step.uses_cargo for step in running), 1)
                passed.add(running.pop(0).name)

    def test_processes_get_different_ports(self):
        command = [sys.executable, "-Bc", "import random, free_ports; random.seed(1); print(*free_ports.free_ports(5))"]
        with tempfile.NamedTemporaryFile() as file:
            environment = {**os.environ, "TEST_PORTS_FILE": file.name}
            ports = {port for _ in range(2) for port in subprocess.check_output(command, cwd=HERE, env=environment).split()}
        self.assertEqual(len(ports), 10)

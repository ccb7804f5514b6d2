"""scripts/testing/install.sh on a machine that lacks the packages. Stand-ins for apt-get, sudo and rustup record their calls."""

import shutil
import subprocess

import pytest
from harness.programs import ROOT

REAL_PROGRAMS = ("bash", "env", "flock", "mkdir", "ps", "sort", "tail", "tee", "true")


class Machine:
    def __init__(self, directory):
        self.directory = directory
        for name in REAL_PROGRAMS:
            (directory / name).symlink_to(shutil.which(name))
        self.calls = directory / "calls"
        self.calls.touch()
        self.add("id", "echo 0")
        for name in "apt-get", "rustup":
            self.add(name, f'echo "{name} $*" >>{self.calls}')

    def add(self, name, body):
        (self.directory / name).write_text(f"#!/bin/sh\n{body}\n")
        (self.directory / name).chmod(0o755)

    def run(self, command, **environment):
        """Returns whether it has succeeded, its last line, and the calls of the stand-ins."""
        done = subprocess.run(["bash", "-c", f". {ROOT}/scripts/testing/install.sh; {command}"], cwd=self.directory, check=False, text=True,
                              env={"PATH": str(self.directory), **environment}, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        return done.returncode == 0, done.stdout.rstrip().rpartition("\n")[2], self.calls.read_text().splitlines()


@pytest.fixture
def machine(tmp_path):
    return Machine(tmp_path)


INSTALL_GO = ["apt-get update -q", "apt-get install -y -q --no-install-recommends golang-go"]


@pytest.mark.parametrize("environment", [{}, {"CI": "false"}])
def test_nothing_is_installed_unasked_and_one_line_names_all_that_is_required(machine, environment):
    passed, line, calls = machine.run("install_all go java:kafka chromium git rust_linters", **environment)
    assert not passed and not calls
    assert "--install" in line and line.endswith("apt-get install git golang-go maven openjdk-25-jdk-headless")


def test_a_missing_optional_package_is_no_failure(machine):
    passed, _, calls = machine.run("install_all chromium")
    assert passed and not calls


@pytest.mark.parametrize("environment", [{"CI": "true"}, {"OXKEEPER_INSTALL": "1"}])
def test_packages_are_installed_on_request(machine, environment):
    passed, _, calls = machine.run("need go && need rust_linters", **environment)
    assert passed and calls == [*INSTALL_GO, "rustup component add rustfmt clippy"]


def test_another_user_installs_with_sudo(machine):
    machine.add("id", "echo 1000")
    machine.add("sudo", '[ "$1" = -n ] && shift && exec "$@"')
    passed, _, calls = machine.run("need go", CI="true")
    assert passed and calls == INSTALL_GO


def test_a_sudo_that_wants_a_password_leaves_the_command_to_the_user(machine):
    machine.add("id", "echo 1000")
    machine.add("sudo", "exit 1")
    passed, line, calls = machine.run("need go", CI="true")
    assert not passed and not calls and line.endswith("run as root: apt-get install golang-go")


def test_a_failure_of_apt_is_shown(machine):
    machine.add("apt-get", "echo 'E: no such package'; exit 100")
    assert machine.run("need go", CI="true")[:2] == (False, "E: no such package")

"""build.rs and the revision of src/main.rs in a small package, which prints what the server shows in `srvr`."""

import re

import pytest

pytestmark = pytest.mark.needs("rust", "git")


@pytest.fixture
def package(machine, project):
    machine.copy("build.rs", "Cargo.lock")
    manifest = '[package]\nname = "revision"\nversion = "1.0.0"\nedition = "2024"\n[dependencies]\ngit-version = "0.3"\n[workspace]\n'
    machine.write("Cargo.toml", manifest)

    constants = re.findall(r"#\[cfg.*\nconst REVISION.*\n", (project / "src/main.rs").read_text())
    machine.write("src/lib.rs", 'pub const REVISION: &str = env!("OXKEEPER_REVISION");')
    machine.write("src/main.rs", "".join(constants) + 'fn main() { println!("{REVISION}"); }')
    machine.write(".gitignore", "/target\n")
    machine.environment["CARGO_PROFILE_DEV_DEBUG"] = "false"
    return machine


def assert_follows(package, command):
    assert package.output(f"{command} && cargo run -q --offline") == package.output("git rev-parse HEAD"), command


def assert_keeps_library(package, command):
    assert "src/lib.rs" not in package.output(f"{command} && cargo build --offline --verbose 2>&1"), command
    assert_follows(package, "true")


@pytest.mark.slow(reason="runs Cargo after each of many Git commands, and tests only build.rs", minutes=1)
def test_the_program_follows_the_checkout_and_the_library_is_not_compiled_for_that(package):
    # An unpacked crate must not report the repository around it.
    package.output("cd .. && git init -q && git commit -q --allow-empty -m unrelated")
    assert package.output("cargo run -q --offline") == "unknown"
    assert package.output("cargo run -q --offline", OXKEEPER_REVISION="given") == "given"

    assert_follows(package, "git init -q -b main && git add . && git commit -q -m first && git branch other")
    assert_keeps_library(package, "git commit -q --allow-empty -m second && git tag -a -m release v1")
    assert_keeps_library(package, "git checkout -q --detach other")
    assert_keeps_library(package, "git checkout -q main && git pack-refs --all")
    assert_keeps_library(package, "git reset -q --soft other")

    package.environment["CARGO_TARGET_DIR"] = str(package.checkout / "target")
    package.output("git worktree add -q ../linked")
    package.checkout = package.directory / "linked"
    assert_follows(package, "git commit -q --allow-empty -m third")
    assert_keeps_library(package, "git commit -q --allow-empty -m fourth")

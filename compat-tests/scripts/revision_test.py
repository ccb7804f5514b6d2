"""build.rs in a small package, which prints the revision that the server shows in `srvr`."""

import pytest

pytestmark = pytest.mark.needs("rust", "git")


@pytest.fixture
def package(machine):
    machine.copy("build.rs")
    machine.write("Cargo.toml", '[package]\nname = "revision"\nversion = "1.0.0"\nedition = "2024"\n[workspace]\n')
    machine.write("src/lib.rs", 'pub const REVISION: &str = env!("OXKEEPER_REVISION");')
    machine.write("src/main.rs", 'fn main() { println!("{}", revision::REVISION); }')
    machine.write(".gitignore", "/target\n")
    machine.environment["CARGO_PROFILE_DEV_DEBUG"] = "false"
    return machine


def assert_follows(package, command):
    assert package.output(f"{command} && cargo run -q --offline") == package.output("git rev-parse HEAD"), command


def assert_compiles_nothing(package, command):
    assert "Compiling" not in package.output(f"{command} && cargo build --offline 2>&1"), command


def test_the_revision_follows_commits_checkouts_and_packed_refs(package):
    assert_follows(package, "git init -q -b main && git add . && git commit -q -m first")
    assert_compiles_nothing(package, "git status && git branch other && git tag v1 && cargo test -q --offline --lib --no-run")
    assert_follows(package, "git commit -q --allow-empty -m second")
    assert_follows(package, "git checkout -q --detach other")

    assert_follows(package, "git checkout -q main && git pack-refs --all")
    assert_compiles_nothing(package, "git branch third")
    assert_follows(package, "git commit -q --allow-empty -m third && git pack-refs --all && rm -r .git/logs")
    assert_compiles_nothing(package, "true")
    assert_follows(package, "git reset -q --hard other")


@pytest.mark.parametrize("ref_format", ["files", "reftable"])
def test_the_revision_follows_a_linked_worktree(package, ref_format):
    package.output("git init -q -b main && git add . && git commit -q -m first", GIT_DEFAULT_REF_FORMAT=ref_format)
    if ref_format == "reftable" and not (package.checkout / ".git/reftable").exists():
        pytest.skip("reftable needs Git 2.45")
    package.output("git worktree add -q ../linked")
    package.checkout = package.directory / "linked"

    assert_follows(package, "git commit -q --allow-empty -m second")
    assert_compiles_nothing(package, "git status")
    assert_follows(package, "git commit -q --allow-empty -m third")
    assert_follows(package, "git checkout -q --detach main")


def test_an_unpacked_crate_does_not_report_the_repository_around_it(package):
    package.output("cd .. && git init -q && git commit -q --allow-empty -m unrelated")

    assert package.output("cargo run -q --offline") == "unknown"
    assert_compiles_nothing(package, "true")
    assert package.output("cargo run -q --offline", OXKEEPER_REVISION="given") == "given"

"""The scripts on machines that lack a tool, or have another architecture. Fakes record what they would install."""

import pytest

ASKED = [{"OXKEEPER_INSTALL": "1"}, {"CI": "true"}]
INSTALLERS = ("apt-get", "rustup", "sudo")
# Each needs a part of Rust that the fakes lack, and the call that installs it.
RUST_PARTS = {
    ". scripts/tools.sh && llvm_profdata": "rustup component add llvm-tools",
    "scripts/release static": "rustup target add x86_64-unknown-linux-musl",
    ". scripts/tools.sh && rust_target aarch64-apple-darwin": "rustup target add aarch64-apple-darwin",
}


@pytest.fixture
def bare(machine):
    """Root on x86_64, with a Rust that has no further component or target."""
    for name in (*INSTALLERS, "musl-gcc"):
        machine.fake(name)
    machine.fake("id", "echo 0")
    machine.fake("uname", "echo x86_64")
    machine.fake("cargo", "exit 1")
    machine.fake("rustc", 'if [ "$1" = -vV ]; then echo "LLVM version: 999.1.0"; else echo "$PWD/missing/lib"; fi')

    machine.copy("Cargo.toml")
    return machine


def installations(machine):
    return [call for call in machine.calls() if call.startswith(INSTALLERS)]


@pytest.mark.parametrize("command", RUST_PARTS)
def test_a_part_of_rust_is_named_but_not_installed_unasked(bare, command):
    done = bare.run(command)

    assert done.returncode != 0
    assert RUST_PARTS[command] in done.stderr
    assert installations(bare) == []


@pytest.mark.parametrize("variables", ASKED)
@pytest.mark.parametrize("command", RUST_PARTS)
def test_a_part_of_rust_is_installed_if_asked(bare, command, variables):
    bare.run(command, **variables)

    assert installations(bare) == [RUST_PARTS[command]]


def test_llvm_profdata_comes_from_debian_without_rustup(bare):
    bare.fake("rustup", "exit 127")
    bare.fake("apt-get", '[[ $* != *install* ]] || cp "$0" "${0%/*}/llvm-profdata-999"')

    assert bare.output(". scripts/tools.sh && llvm_profdata", CI="true").endswith("/llvm-profdata-999")
    assert bare.calls()[-1].endswith(" llvm-999")


def test_a_package_is_named_but_not_installed_unasked(bare):
    done = bare.run("scripts/install-packages example")

    assert done.returncode != 0
    assert "apt-get install example" in done.stderr
    assert installations(bare) == []


def test_the_static_program_is_refused_on_another_architecture(bare):
    bare.fake("uname", "echo aarch64")

    assert "only on x86_64" in bare.run("scripts/release static", CI="true").stderr
    assert installations(bare) == []


@pytest.mark.parametrize("function", ["helm_program", "kubernetes_programs", "use_glibc x86_64 2.28"])
def test_a_missing_micromamba_is_named(machine, function):
    machine.hide("micromamba", "helm")
    done = machine.run(f". scripts/tools.sh && {function}")

    assert (done.returncode, done.stdout) == (1, "")
    assert "install micromamba" in done.stderr


def test_actionlint_is_built_by_go_without_micromamba(machine):
    machine.fake("go", 'install -D "$0" "$GOBIN/actionlint"')
    machine.hide("micromamba")

    machine.output('. scripts/tools.sh && test -x "$(actionlint_program)" && actionlint_program')
    assert [call.split()[:2] for call in machine.calls()] == [["go", "install"]]


@pytest.mark.parametrize(("repositories", "mirror"), [("http://mirror.invalid/debian/", "http://mirror.invalid/debian/"), ("mirror+file:/list/", "")])
def test_the_base_system_comes_from_a_mirror_that_debootstrap_can_use(machine, repositories, mirror):
    machine.copy("compat-tests/release/image/base.sh")
    machine.fake("apt-get", f"echo {repositories}")
    machine.fake("debootstrap", 'mkdir "$3"')

    base = machine.output('note() { :; }; . compat-tests/release/image/base.sh && debian_base && echo "$BASE"', CACHE=".", WORK=".")
    assert machine.calls()[-1].endswith(f"{base} {mirror}".strip())

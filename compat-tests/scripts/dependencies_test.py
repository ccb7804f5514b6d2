"""scripts/dependencies and deny.toml, on a package with one dependency. The registry and the database of advisories are local."""

import functools
import hashlib
import json
import subprocess
import threading
from http.server import HTTPServer, SimpleHTTPRequestHandler

import pytest

pytestmark = [
    pytest.mark.needs("rust", "git", "cargo_deny"),
    pytest.mark.slow(reason="tests a script for developers, which the step `deny` runs in CI", minutes=0.1),
]

MANIFEST = '[package]\nname = "{}"\nversion = "1.0.0"\nedition = "2024"\nlicense = "MIT"\n'
ADVISORY = """```toml
[advisory]
id = "RUSTSEC-2020-9999"
package = "{}"
date = "2020-01-01"

[versions]
patched = [">= 2.0.0"]
```

# An example

It has no content.
"""


@pytest.fixture(scope="module")
def cache(project):
    """The project's own, so that cargo-deny is installed only once."""
    command = ["bash", "-c", '. scripts/tools.sh && cargo_deny >/dev/null && dirname "$TOOLS"']
    return subprocess.check_output(command, cwd=project, text=True).strip()


@pytest.fixture
def package(machine, cache):
    handler = functools.partial(SimpleHTTPRequestHandler, directory=machine.directory / "registry")
    with HTTPServer(("127.0.0.1", 0), handler) as registry:
        threading.Thread(target=registry.serve_forever, args=(0.02,), daemon=True).start()
        create_package(machine, f"http://127.0.0.1:{registry.server_port}")
        machine.environment["OXKEEPER_CACHE"] = cache
        yield machine
        registry.shutdown()


def create_package(machine, registry):
    machine.write("../used-1.0.0/Cargo.toml", MANIFEST.format("used"))
    machine.write("../used-1.0.0/src/lib.rs", "")
    machine.write("../registry/config.json", json.dumps({"dl": registry + "/{crate}.crate"}))
    machine.output("cd .. && tar -czf registry/used.crate used-1.0.0")
    publish(machine, yanked=False)

    machine.environment["CARGO_HOME"] = str(machine.directory / "cargo")
    machine.write(".cargo/config.toml", f'source.crates-io.replace-with = "local"\nsource.local.registry = "sparse+{registry}/"\n')
    machine.write("Cargo.toml", MANIFEST.format("example") + '[dependencies]\nused = "1"\n[features]\nvendored-openssl = []\n[workspace]\n')
    machine.write("src/lib.rs", "")
    machine.copy("deny.toml")
    machine.output("cargo generate-lockfile && scripts/notices")

    database = machine.directory / "database"
    machine.write("../gitconfig", f'[url "file://{database}"]\ninsteadOf = https://github.com/RustSec/advisory-db\n')
    machine.environment["GIT_CONFIG_GLOBAL"] = str(machine.directory / "gitconfig")


def publish(machine, yanked):
    checksum = hashlib.sha256((machine.directory / "registry/used.crate").read_bytes()).hexdigest()
    entry = {"name": "used", "vers": "1.0.0", "deps": [], "features": {}, "cksum": checksum, "yanked": yanked}
    machine.write("../registry/us/ed/used", json.dumps(entry))


def advise_against(machine, crate):
    machine.write(f"../database/crates/{crate}/RUSTSEC-2020-9999.md", ADVISORY.format(crate))
    machine.output("cd ../database && git init -q -b main && git add . && git commit -q -m advisory")


def check(machine):
    """Starts with Cargo's caches empty, as on a new machine."""
    done = machine.run('rm -r "$CARGO_HOME" && scripts/dependencies 2>&1')
    return done.returncode, done.stdout.splitlines()[-1], done.stdout


def test_an_advisory_for_another_crate_passes(package):
    advise_against(package, "unused")

    code, totals, output = check(package)
    assert (code, totals) == (0, "5 passed, 0 failed, 0 skipped"), output


def test_an_advisory_for_a_dependency_fails(package):
    advise_against(package, "used")

    code, totals, output = check(package)
    assert (code, totals) == (1, "4 passed, 1 failed, 0 skipped"), output
    assert "RUSTSEC-2020-9999" in output


def test_a_yanked_dependency_fails(package):
    advise_against(package, "unused")
    publish(package, yanked=True)

    code, totals, output = check(package)
    assert (code, totals) == (1, "4 passed, 1 failed, 0 skipped"), output
    assert "yanked" in output


def test_an_unreachable_database_is_a_skip_with_its_reason(package):
    code, totals, output = check(package)
    assert (code, totals) == (0, "4 passed, 0 failed, 1 skipped"), output
    assert "SKIP advisories: their database cannot be fetched: " in output
    assert "does not appear to be a git repository" in output


def test_another_error_of_the_fetch_is_no_skip(package):
    advise_against(package, "unused")
    package.output("""sed -i 's|^\\[advisories\\]|&\\ndb-path = "Cargo.toml/database"|' deny.toml""")

    code, totals, output = check(package)
    assert (code, totals) == (1, "4 passed, 1 failed, 0 skipped"), output

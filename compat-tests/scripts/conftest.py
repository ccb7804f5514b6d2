"""A stand-in for another machine: a copy of the scripts, an empty cache, and a PATH whose programs a test can replace or hide."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
INHERITED = ("HOME", "RUSTUP_HOME", "RUSTUP_TOOLCHAIN", "CARGO_HOME")
GIT = {
    "GIT_CONFIG_GLOBAL": os.devnull,
    "GIT_CONFIG_NOSYSTEM": "1",
    "GIT_ALLOW_PROTOCOL": "file",
    "GIT_AUTHOR_NAME": "test",
    "GIT_AUTHOR_EMAIL": "test@example.invalid",
    "GIT_COMMITTER_NAME": "test",
    "GIT_COMMITTER_EMAIL": "test@example.invalid",
}


class Machine:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.checkout = directory / "checkout"
        shutil.copytree(ROOT / "scripts", self.checkout / "scripts")

        self._fakes = directory / "fakes"
        self._fakes.mkdir()
        self._calls = directory / "calls"
        self._calls.touch()

        self.environment = {name: os.environ[name] for name in INHERITED if name in os.environ}
        self.environment |= GIT | {"PATH": f"{self._fakes}:{os.environ['PATH']}", "TMPDIR": str(directory)}

    def copy(self, *paths: str) -> None:
        """Copies files of the project into the checkout."""
        for path in paths:
            (self.checkout / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / path, self.checkout / path)

    def write(self, path: str | Path, text: str) -> None:
        (self.checkout / path).parent.mkdir(parents=True, exist_ok=True)
        (self.checkout / path).write_text(text)

    def fake(self, name: str, script: str = "") -> None:
        """Replaces a program with a shell script, and records its calls."""
        program = self._fakes / name
        program.unlink(missing_ok=True)
        program.write_text(f'#!/bin/bash\necho "{name} $*" >>"{self._calls}"\n{script}\n')
        program.chmod(0o755)

    def hide(self, *prefixes: str) -> None:
        """Leaves on the PATH only the fakes, and the programs of /usr/bin whose names have none of these prefixes."""
        for program in Path("/usr/bin").iterdir():
            link = self._fakes / program.name
            if not program.name.startswith(prefixes) and not link.exists():
                link.symlink_to(program)
        self.environment["PATH"] = str(self._fakes)

    def calls(self) -> list[str]:
        return self._calls.read_text().splitlines()

    def run(self, script: str, **variables: str) -> subprocess.CompletedProcess[str]:
        environment = self.environment | variables
        command = ["/bin/bash", "-c", script]
        return subprocess.run(command, cwd=self.checkout, env=environment, capture_output=True, text=True, timeout=300, check=False)

    def output(self, script: str, **variables: str) -> str:
        done = self.run(script, **variables)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.strip()


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path)


@pytest.fixture(scope="session")
def project() -> Path:
    return ROOT

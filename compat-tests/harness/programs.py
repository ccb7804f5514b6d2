"""The servers that a member can run, and the other programs that tests need."""

import functools
import os
import shlex
import subprocess
from dataclasses import dataclass
from pathlib import Path

COMPAT = Path(__file__).resolve().parents[1]
ROOT = COMPAT.parent
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
CACHE = Path(os.environ.get("OXKEEPER_CACHE") or ROOT / "target/compat-cache").resolve()


@dataclass(frozen=True)
class Program:
    """A command that takes a zoo.cfg."""

    command: tuple[str, ...]
    jvm_flags: tuple[str, ...] = ()


@functools.cache
def installed(name: str) -> tuple[str, ...]:
    """Returns a command of programs.sh. The first call may download it, so it must precede `sandbox.enter`."""
    return tuple(shlex.split(subprocess.check_output([COMPAT / "stress/partial/programs.sh", name], text=True)))


def oxkeeper(binary: str | Path) -> Program:
    return Program((str(Path(binary).resolve()), "server"))


def java(*jvm_flags: str) -> Program:
    """Apache ZooKeeper, by default with the C1 compiler, the serial collector and a small heap."""
    return Program(installed("java"), jvm_flags)


def releases() -> list[str]:
    """The abbreviated commits of all releases, oldest first."""
    return [line[:7] for line in (COMPAT / "release/releases.txt").read_text().splitlines()]


def under_test() -> Program:
    """SERVER_CMD, or the debug build without it. lib/common.sh has the same rules."""
    words = shlex.split(os.environ.get("SERVER_CMD", ""))
    if not words:
        return oxkeeper(TARGET / "debug/oxkeeper")

    if "/" in words[0]:
        words[0] = os.path.abspath(words[0])
    if len(words) == 1 and not is_java_under_test():
        words.append("server")
    return Program(tuple(words))


def is_java_under_test() -> bool:
    return os.environ.get("SERVER_CMD", "").rstrip("'").endswith("/java-server")


def named(kind: str) -> Program:
    """`ox` is the server under test. The others are `java`, `java38`, `java310`, the last `release`, and `release-COMMIT`."""
    return under_test() if kind == "ox" else Program(installed(kind))


def tool(kind: str = "ox") -> list[str]:
    """The command of an Oxkeeper program, to which a subcommand is appended."""
    command = named(kind).command
    return list(command[:-1] or command)


def executable(text: str) -> Path:
    """An argument type for argparse."""
    path = Path(text).resolve()
    if not path.is_file() or not os.access(path, os.X_OK):
        raise ValueError(f"{text} is not an executable file")
    return path

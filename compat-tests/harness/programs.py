"""The servers that a member can run, and the other programs that tests need."""

import functools
import os
import shlex
import subprocess
from dataclasses import dataclass
from pathlib import Path

COMPAT = Path(__file__).resolve().parents[1]
ROOT = COMPAT.parent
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


def release() -> Program:
    """RELEASE_PROGRAM, or an earlier release that is built from Git."""
    return Program(installed("release"))


def under_test() -> Program:
    """SERVER_CMD, or Apache ZooKeeper without it."""
    command = os.environ.get("SERVER_CMD")
    return Program(tuple(shlex.split(command))) if command else java()


def named(kind: str) -> Program:
    """`ox` is the server under test. The others are `java`, `java38`, `java310` and `release`."""
    return under_test() if kind == "ox" else Program(installed(kind))


def tool(kind: str = "ox") -> list[str]:
    """The command of an Oxkeeper program, to which a subcommand is appended."""
    first, *rest = named(kind).command[:-1]
    return [os.path.abspath(first) if "/" in first else first, *rest]


def executable(text: str) -> Path:
    """An argument type for argparse."""
    path = Path(text).resolve()
    if not path.is_file() or not os.access(path, os.X_OK):
        raise ValueError(f"{text} is not an executable file")
    return path

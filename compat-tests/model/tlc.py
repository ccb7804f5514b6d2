"""Runs TLC on a model of this directory, and reads its verdict."""

import functools
import re
import shutil
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

MODELS = Path(__file__).resolve().parent
# TLC's exit codes for a finished search and for a broken invariant.
VERDICTS = (0, 12)
# A short run ends before the JVM's optimizing compiler pays off.
SHORT_RUN = ("-XX:TieredStopAtLevel=1", "-Xmx256m")
LONG_RUN = ("-Xmx1g",)

# A frozenset holds model values, which are interchangeable. A set holds strings.
Constant = bool | int | set[str] | frozenset[str]


@dataclass(frozen=True)
class Result:
    # The invariant that TLC found broken, if any.
    broken: str | None
    states: int
    # The situations that Coverage.tla has listed, and those that occurred.
    goals: set[str]
    reached: set[str]
    output: str


@functools.cache
def classpath() -> str:
    script = '. "$1" && resolve tlc && compile tlc "$2" && printf "%s:%s" "$(classpath tlc)" "$CACHE/classes-model"'
    return subprocess.check_output(["bash", "-c", script, "bash", MODELS.parent / "lib/common.sh", MODELS], text=True)


def literal(value: Constant) -> str:
    if isinstance(value, bool | int):
        return str(value).upper()

    quote = "" if isinstance(value, frozenset) else '"'
    return "{" + ", ".join(f"{quote}{item}{quote}" for item in sorted(value)) + "}"


def configuration(constants: Mapping[str, Constant], invariants: Sequence[str]) -> str:
    lines = ["INIT Init", "NEXT Next", "CONSTRAINT Bounds", "CHECK_DEADLOCK FALSE"]
    lines += [f"CONSTANT {name} = {literal(value)}" for name, value in constants.items()]
    lines += [f"INVARIANT {name}" for name in invariants]

    if any(isinstance(value, frozenset) for value in constants.values()):
        lines.append("SYMMETRY Symmetry")
    return "\n".join(lines)


def check(model: str, constants: Mapping[str, Constant], invariants: Sequence[str], is_long: bool = False) -> Result:
    """Searches breadth first with one worker, so the result and the counterexample are always the same."""
    with tempfile.TemporaryDirectory(prefix="oxkeeper-model.") as scratch:
        # TLC looks for the configuration only beside the model.
        for module in MODELS.glob("*.tla"):
            shutil.copy(module, scratch)
        Path(scratch, f"{model}.cfg").write_text(configuration(constants, invariants))

        # A file in the user's home directory could make TLC send usage statistics.
        directories = [f"-Djava.io.tmpdir={scratch}", f"-Duser.home={scratch}"]
        jvm = ["java", "-XX:+UseSerialGC", *(LONG_RUN if is_long else SHORT_RUN), *directories, "-cp", classpath()]
        options = ["-workers", "1", "-fp", "0", "-checkpoint", "0", "-difftrace"]
        command = [*jvm, "LoopbackTlc", *options, model]
        run = subprocess.run(command, cwd=scratch, capture_output=True, text=True, timeout=2400 if is_long else 600, check=False)

    output = run.stdout + run.stderr
    states = re.search(r"^\d+ states generated, (\d+) distinct states found", output, re.MULTILINE)
    broken = re.search(r"^Error: Invariant (\w+) is violated", output, re.MULTILINE)
    if run.returncode not in VERDICTS or not states or bool(broken) != bool(run.returncode):
        raise RuntimeError(f"TLC could not check {model}.tla (exit code {run.returncode}):\n{output}")

    def printed(word: str) -> set[str]:
        return set(re.findall(rf'<<"{word}", "(\w+)">>', output))

    return Result(broken[1] if broken else None, int(states[1]), printed("goal"), printed("reached"), output)

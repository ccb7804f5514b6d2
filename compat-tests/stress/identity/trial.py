"""trial ROW KIND DIRECTORY: runs one row on `ox` or `java` in a sandbox, and writes DIRECTORY/outcome.json."""

import sys
from pathlib import Path

from harness import programs, sandbox

from . import outcome
from .lab import Lab
from .rows import ROWS

# By default a JVM caches a name for 30 s, which would be all that a move measures.
JVM_FLAGS = ("-Xmx64m", "-Dsun.net.inetaddr.ttl=0")


def main() -> None:
    name, kind, directory = sys.argv[1:]
    program = programs.java(*JVM_FLAGS) if kind == "java" else programs.under_test()
    sandbox.enter()

    row = ROWS[name]
    lab = Lab(program, row.setup, Path(directory), is_oxkeeper=kind == "ox")
    findings = {}
    for check, finding in row.story(lab):
        print(outcome.describe({check: finding}), flush=True)
        findings[check] = finding
    outcome.save(findings, Path(directory, "outcome.json"))


if __name__ == "__main__":
    main()

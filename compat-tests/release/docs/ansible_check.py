"""ansible_check.py OXKEEPER JARS NAME...: runs journeys that need the real Ansible and SSH. ansible.sh installs these."""

import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

import adoption
import applications
import logins
import playbooks
from check import report, skip, verdicts
from controller import OPENSSH, VENV
from lab import BootError, Lab, why_unavailable
from reader import Failure, Reader

JOURNEYS: dict[str, Callable[[Reader], None]] = playbooks.JOURNEYS | adoption.JOURNEYS | logins.JOURNEYS


def run(name: str, oxkeeper: Path, jars: Path) -> None:
    started, reader = time.monotonic(), Reader(Lab(oxkeeper, jars, software=[*applications.software(), VENV, OPENSSH]))
    try:
        JOURNEYS[name](reader)
        problems = reader.differences
    except (Failure, BootError, subprocess.SubprocessError) as failure:
        problems = [*reader.differences, str(failure), reader.lab.journals()]
    finally:
        reader.lab.close()
    report(f"ansible/{name}", problems, f" ({time.monotonic() - started:.0f} s)")


def main() -> int:
    names = sys.argv[3:]
    if not names or not set(names) <= set(JOURNEYS):
        print(__doc__, "Names:", *JOURNEYS, file=sys.stderr)
        return 2

    for name in names:
        if reason := why_unavailable():
            skip(f"ansible/{name}", reason)
        else:
            run(name, Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve())
    print(f"{verdicts['PASS']} passed, {verdicts['FAIL']} failed, {verdicts['SKIP']} skipped")
    return 1 if verdicts["FAIL"] else 0


if __name__ == "__main__":
    sys.exit(main())

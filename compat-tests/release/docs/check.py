#!/usr/bin/env python3
"""check.py OXKEEPER JARS [NAME...]: checks the manual. JARS is the directory with the jars of Apache ZooKeeper.

NAME is "pages" (links and length) or a procedure of procedures.py. Without names, all of these run, and one journey from bare hosts.
"journeys" runs all of journeys.py, and "package/NAME" or "source/NAME" one of them.
"secured" runs the procedures on an ensemble with its own TLS and SASL files, and "secured/NAME" one of them.
"bundles" runs the procedures for emergencies and restarts after `oxkeeper setup`, and "bundles/NAME" one of them.
"setup" runs all of setup_journeys.py, and "setup/NAME" one of them.
"applications/NAME" runs one of applications.py, after applications.sh has fetched its software.
"""

import io
import subprocess
import sys
import time
import unittest
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import applications
import self_test
import setup_journeys
import with_setup
from applications import APPLICATIONS
from journeys import JOURNEYS
from lab import REPOSITORY, BootError, Lab, why_unavailable
from links import broken_links, broken_outside_links, markdown_files, unpackaged
from pages import SHELL_LANGUAGES, Page
from procedures import PAGES, PROCEDURES
from reader import Failure, PlainReader, Reader
from secured import BundleReader, SecuredReader

README_LINES_MAX = 150
# A job should take about 600 words. Its rules and rare cases belong in the reference.
JOB_WORDS_MAX = 750
PROCEDURES_AT_ONCE = 3
# The quick start has no configuration file, and the output of `confine` names its own logins.
SECURED = [f"secured/{name}" for name in PROCEDURES if name not in ("quick-start", "confine")]
BUNDLES_IN_CI = ["bundles/lost-hosts", "bundles/lost-quorum"]
BUNDLES = [f"bundles/{name}" for name in ("upgrade-and-replace", "restore-backup", "restore-point-in-time", "restore-subtree", "damaged-member")]
BUNDLES += BUNDLES_IN_CI
READERS: dict[str, type[Reader]] = {"": PlainReader, "secured": SecuredReader, "bundles": BundleReader}
SETUP = setup_journeys.SLOW | setup_journeys.IN_CI
GROUPS = {"secured": SECURED, "bundles": BUNDLES, "journeys": [*JOURNEYS], "setup": [*SETUP]}
JOURNEY_IN_CI = "source/deploy-and-replace"

verdicts: Counter[str] = Counter()


def report(name: str, problems: list[str], remark: str = "") -> None:
    verdict = "FAIL" if problems else "PASS"
    verdicts[verdict] += 1
    print(f"{verdict} docs/{name}{remark}", *problems, sep="\n", flush=True)


def skip(name: str, reason: str) -> None:
    verdicts["SKIP"] += 1
    print(f"SKIP docs/{name} {reason}", flush=True)


def unlinked_alerts() -> list[str]:
    """Every alert rule must be on the monitoring page, and name its runbook."""
    rules = (REPOSITORY / "conf/prometheus-alerts.yml").read_text(encoding="utf-8").split("- alert: ")[1:]
    monitoring = (REPOSITORY / "docs/reference/metrics.md").read_text(encoding="utf-8")

    problems = []
    for rule in rules:
        name = rule.split()[0]
        if f"`{name}`" not in monitoring:
            problems.append(f"{name} is not in docs/reference/metrics.md")
        if 'runbook: "docs/' not in rule:
            problems.append(f"{name} has no runbook in the manual")
    return problems


def long_jobs() -> list[str]:
    pages = [path for part in ("start", "deploy", "applications", "routine", "emergency") for path in sorted(REPOSITORY.glob(f"docs/{part}/*.md"))]
    words = {path.relative_to(REPOSITORY): len(path.read_text(encoding="utf-8").split()) for path in pages if path.name != "README.md"}
    return [f"{path}: {count} words, the limit is {JOB_WORDS_MAX}" for path, count in words.items() if count > JOB_WORDS_MAX]


def check_pages() -> None:
    log = io.StringIO()
    passed = unittest.TextTestRunner(log).run(unittest.defaultTestLoader.loadTestsFromModule(self_test)).wasSuccessful()
    report("self-test", [] if passed else [log.getvalue()])
    for path in markdown_files(REPOSITORY):
        report(f"links/{path.relative_to(REPOSITORY)}", broken_links(path))
    report("outside-links", broken_outside_links(REPOSITORY))
    report("packaged", unpackaged(REPOSITORY))
    report("alerts", unlinked_alerts())
    report("job-length", long_jobs())
    lines = len((REPOSITORY / "README.md").read_text(encoding="utf-8").splitlines())
    report("readme-length", [f"{lines} lines, the limit is {README_LINES_MAX}"] if lines > README_LINES_MAX else [])


def run_procedure(name: str, oxkeeper: Path, jars: Path) -> tuple[Reader, list[str], float]:
    journeys = JOURNEYS | {key: (Reader, *journey) for key, journey in SETUP.items()}
    journeys |= {key: (Reader, None, procedure) for key, procedure in APPLICATIONS.items()}
    group, _, procedure_name = name.rpartition("/")
    kind, installation, procedure = journeys.get(name) or (READERS[group], None, PROCEDURES[procedure_name])
    software = applications.software() if name in APPLICATIONS else []
    started, reader = time.monotonic(), kind(Lab(oxkeeper, jars, installation is not None, software), installation)
    try:
        procedure(reader)
        problems = reader.differences
    except (Failure, BootError, subprocess.SubprocessError) as failure:
        problems = [*reader.differences, str(failure), reader.lab.journals()]
    finally:
        reader.lab.close()
    return reader, problems, time.monotonic() - started


def check_procedures(names: list[str], oxkeeper: Path, jars: Path) -> None:
    if reason := why_unavailable():
        for name in names:
            skip(name, reason)
        return
    followed: set[tuple[str, int]] = set()
    with ThreadPoolExecutor(PROCEDURES_AT_ONCE) as pool:
        results = pool.map(lambda name: run_procedure(name, oxkeeper, jars), names)
        for name, (reader, problems, seconds) in zip(names, results, strict=True):
            report(name, problems, f" ({seconds:.0f} s)")
            followed |= reader.followed
    if set(names) >= {*PROCEDURES, *setup_journeys.IN_CI, *BUNDLES_IN_CI}:
        check_coverage(followed)


def check_coverage(followed: set[tuple[str, int]]) -> None:
    """Every shell block has run, or says why it cannot."""
    for page in PAGES + with_setup.PAGES:
        blocks = [block for block in Page.read(REPOSITORY / page).blocks if block.language in SHELL_LANGUAGES]
        missed = [block for block in blocks if not block.not_run and (page, block.line) not in followed]
        excused = "".join(f"; line {block.line} is not run: {block.not_run}" for block in blocks if block.not_run)
        report(f"coverage/{page}", [f"line {block.line}: no procedure ran this block" for block in missed], f" ({len(blocks)} blocks{excused})")


def main() -> int:
    known = ["pages", JOURNEY_IN_CI, *setup_journeys.IN_CI, *BUNDLES_IN_CI, *PROCEDURES]
    names = [one for name in sys.argv[3:] or known for one in GROUPS.get(name, [name])]
    if len(sys.argv) < 3 or not set(names) <= {*known, *SECURED, *BUNDLES, *JOURNEYS, *SETUP, *APPLICATIONS}:
        print(__doc__, "Names:", *known, file=sys.stderr)
        return 2
    if "pages" in names:
        check_pages()
    check_procedures([name for name in names if name != "pages"], Path(sys.argv[1]).resolve(), Path(sys.argv[2]).resolve())
    print(f"{verdicts['PASS']} passed, {verdicts['FAIL']} failed, {verdicts['SKIP']} skipped")
    return 1 if verdicts["FAIL"] else 0


if __name__ == "__main__":
    sys.exit(main())

"""Writes the results that scripts/test has recorded into docs/guarantees/testing.md, and prints the commands for the tests that have not passed.

A table row of that page ends with a command `scripts/test ...` and its result. The result covers the tests that the command chooses,
and adds up those of their figures that the row names, such as seeds. The newest result of each test counts, if it is from a commit
after the last release. It is outdated if a part of `src` that the test exercises has changed since. The exit code is 1 unless all
tests have passed.

TEST_RESULTS names the directory of the records (default target/test-results). The results that count are kept in
compat-tests/release/results.jsonl. Commit that file with the page, so that runs on other days and machines add to them.
"""

import argparse
import json
import os
import re
import shlex
import subprocess
import sys
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from dataclasses import asdict, dataclass
from pathlib import Path

import records
from catalog import Scenario, collect, slow_parts
from choice import choose, parse_arguments
from outdated import changed_since, is_outdated
from records import KEPT, PAGE, Result
from seeds import Seeds, summary

ROW = re.compile(r"^(?P<start>\|(?P<check>.*)\| `scripts/test (?P<arguments>[^`]+)` \|)[^|\n]*\|$", re.MULTILINE)
NOT_RUN = "not yet run on this release"
# If more tests of CI than this are missing, one run of CI is simpler than their names.
NAMES_MAX = 10
# A result names up to this many commits, and otherwise the first and the last.
COMMITS_MAX = 2


@dataclass(frozen=True)
class Outcome:
    result: Result
    # The name of the run, which sorts by time.
    run: str
    tree: str
    commit: str
    # Whether the same test has failed before on the same commit.
    has_failed_before: bool
    # Such as "fresh seeds `CALM_FROM=7`". It is empty if the test does not draw its input.
    seeds: str

    @property
    def has_run(self) -> bool:
        return bool(self.result.passed or self.result.failed)

    @property
    def has_passed(self) -> bool:
        return self.has_run and not self.result.failed


def commits_by_tree() -> dict[str, str]:
    """Returns the commits after the last release. A result is found by its tree, so it outlasts a rebase that changes no file."""
    release = Path("compat-tests/release/releases.txt").read_text().splitlines()[-1].split()[0]
    try:
        lines = records.git("log", "--format=%T %h", f"{release}..HEAD").splitlines()
    except subprocess.CalledProcessError as error:
        sys.exit(f"cannot list the commits after the release {release}; a shallow clone needs git fetch --unshallow\n{error.stderr}")
    return dict(line.split() for line in lines)


def read_run(path: Path, commits: dict[str, str]) -> Iterator[tuple[str, Seeds, Result]]:
    """Returns the results of one file, each with its tree and seeds. The file may be cut short."""
    try:
        header, *lines = path.read_text().splitlines()
        run = json.loads(header)
        if run["obstacle"] or run["tree"] not in commits:
            print(f"ignoring {path.name}: {run['obstacle'] or 'its commit is not part of this release'}", file=sys.stderr)
            return

        if "seeds" not in run:
            print(f"ignoring {path.name}: it does not name its seeds", file=sys.stderr)
            return

        for line in lines:
            yield run["tree"], Seeds(**run["seeds"]), Result(**json.loads(line))
    except ValueError as error:
        print(f"ignoring the rest of {path.name}: {error}", file=sys.stderr)


def read_kept(path: Path, commits: dict[str, str]) -> Iterator[Outcome]:
    """Returns the outcomes that an earlier call has kept, unless they belong to an earlier release."""
    for number, line in enumerate(path.read_text().splitlines() if path.exists() else [], 1):
        try:
            kept = json.loads(line)
            if commit := commits.get(kept["tree"]):
                yield Outcome(Result(**kept["result"]), kept["run"], kept["tree"], commit, kept["has_failed_before"], kept["seeds"])
        except (ValueError, KeyError, TypeError) as error:
            sys.exit(f"{path}:{number} is not a result ({error}); restore the file from Git")


def keep(path: Path, outcomes: list[Outcome]) -> None:
    lines = [json.dumps(asdict(outcome)) for outcome in sorted(outcomes, key=lambda outcome: outcome.result.test)]
    path.write_text("".join(f"{line}\n" for line in lines))


def newest_outcomes(directory: Path, commits: dict[str, str], kept: Iterable[Outcome] = ()) -> dict[str, Outcome]:
    outcomes = {outcome.result.test: outcome for outcome in kept}
    for path in sorted(directory.glob("*.jsonl")):
        for tree, seeds, result in read_run(path, commits):
            before = outcomes.get(result.test)
            if before and before.run > path.stem:
                continue

            has_failed = before is not None and before.tree == tree and (before.has_failed_before or before.result.failed > 0)
            outcomes[result.test] = Outcome(result, path.stem, tree, commits[tree], has_failed, seeds.of_test(result.test))
    return outcomes


def chosen_tests(arguments: str, scenarios: list[Scenario]) -> list[str]:
    steps = choose(parse_arguments(shlex.split(arguments)), lambda: scenarios, has_server=False)
    return [test for step in steps for test in [scenario.id for scenario in step.scenarios] or [step.name]]


def name_commits(outcomes: list[Outcome]) -> str:
    commits = list(dict.fromkeys(f"`{outcome.commit}`" for outcome in sorted(outcomes, key=lambda outcome: outcome.run)))
    return ", ".join(commits) if len(commits) <= COMMITS_MAX else f"{len(commits)} commits from {commits[0]} to {commits[-1]}"


def describe(check: str, tests: list[str], outcomes: dict[str, Outcome], outdated: Collection[str]) -> str:
    """Returns the result cell of a row."""
    ran = [outcomes[test] for test in tests if test in outcomes and outcomes[test].has_run]
    if not ran:
        return NOT_RUN

    figures: Counter[str] = Counter()
    for outcome in ran:
        if outcome.has_passed:
            figures.update({unit: number for unit, number in outcome.result.figures.items() if unit in check})

    counts = {
        "**{:,} failed**": sum(outcome.result.failed for outcome in ran),
        f"**{{:,}} of {len(tests):,} scenarios not run**": len(tests) - len(ran),
        "{:,} passed": sum(outcome.result.passed for outcome in ran),
        "**{:,} of them outdated**": sum(outcome.result.passed for outcome in ran if outcome.result.test in outdated),
        "{:,} only when repeated": sum(outcome.has_passed and outcome.has_failed_before for outcome in ran),
        "{:,} skipped": sum(outcome.result.skipped for outcome in ran),
    }
    parts = [text.format(number) for text, number in counts.items() if number]
    parts += [f"{number:,} {unit}" for unit, number in sorted(figures.items())]

    minutes = max(1, round(sum(outcome.result.seconds for outcome in ran) / 60))
    seeds = summary(outcome.seeds for outcome in ran)
    return "; ".join([", ".join(parts), *seeds, f"{minutes:,} min", f"on {name_commits(ran)}"])


def fill(page: str, scenarios: list[Scenario], outcomes: dict[str, Outcome], outdated: Collection[str] = ()) -> str:
    def row(match: re.Match[str]) -> str:
        return f"{match['start']} {describe(match['check'], chosen_tests(match['arguments'], scenarios), outcomes, outdated)} |"

    return ROW.sub(row, page)


def commands(missing: list[str], scenarios: list[Scenario]) -> Iterator[str]:
    """Returns the commands that run these tests, each for at most about an hour."""
    slow = {scenario.id for scenario in scenarios if scenario.slow_reason}
    quick = [test for test in missing if test not in slow]
    if len(quick) > NAMES_MAX:
        yield ".ci/run --keep-going"
    elif quick:
        yield f"scripts/test --keep-going {shlex.join(quick)}"

    for number, part in enumerate(slow_parts(scenarios), 1):
        tests = [scenario.id for scenario in part if scenario.id in missing]
        if tests:
            names = "" if len(tests) == len(part) else f" {shlex.join(tests)}"
            yield f"scripts/test --keep-going --slow --part {number}{names}"


def print_missing(missing: list[str], scenarios: list[Scenario], outcomes: dict[str, Outcome]) -> None:
    for test in missing:
        if (outcome := outcomes.get(test)) and not outcome.has_passed:
            state = "failed" if outcome.result.failed else "skipped" if outcome.result.skipped else "did not finish"
            print(f"# {test}: {state} on {outcome.commit}")

    for command in commands(missing, scenarios):
        print(command)


def main() -> int:
    parser = argparse.ArgumentParser("scripts/results", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--outdated", action="store_true", help="treat a test whose result is outdated as one that has not passed")
    options = parser.parse_args()

    # steps.sh requires these, although it builds nothing here.
    os.environ.update(OXKEEPER_TEST_PROFILE="dev", OXKEEPER_TEST_FEATURES="")

    scenarios = collect()
    commits = commits_by_tree()
    outcomes = newest_outcomes(records.directory(), commits, read_kept(Path(KEPT), commits))
    outdated = {test for test, outcome in outcomes.items() if outcome.has_passed and is_outdated(test, changed_since(outcome.tree))}
    page = Path(PAGE)
    page.write_text(fill(page.read_text(encoding="utf-8"), scenarios, outcomes, outdated), encoding="utf-8")

    tests = chosen_tests("--full", scenarios)
    keep(Path(KEPT), [outcomes[test] for test in tests if test in outcomes])
    passed = {test for test in tests if test in outcomes and outcomes[test].has_passed}
    missing = [test for test in tests if test not in passed or (options.outdated and test in outdated)]
    print_missing(missing, scenarios, outcomes)
    print(f"# {len(passed)} of {len(tests)} steps and scenarios have passed, and {len(passed & outdated)} of those are outdated; "
          f"{PAGE} has the results")
    return 1 if missing else 0


if __name__ == "__main__":
    sys.exit(main())

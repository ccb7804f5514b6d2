"""The command line of scripts/test, and the steps that it chooses."""

import argparse
import json
import sys
from collections import Counter
from collections.abc import Callable
from dataclasses import replace

import release
from catalog import Scenario, called, minutes, slow_parts
from plan import RUST_TESTS, SOURCE_CHECKS, Step, scenario_steps

DESCRIPTION = """Without arguments, runs the Rust tests, the interface check and real ensembles on one debug build, and needs neither
root nor Java. The steps run side by side, until one fails. The last line is 'N passed, N failed, N skipped'.
The logs of the steps are in target/test-logs.
"""
ENVIRONMENT = """environment:
  SERVER_CMD              tests `$SERVER_CMD zoo.cfg` instead of a new build; compat-tests/lib/java-server is Apache's server
  CI=true                 is the same as --install
  OXKEEPER_TEST_PROFILE   Cargo profile of the server under test (default dev; quick with --slow, --release and --full)
  OXKEEPER_TEST_FEATURES  its Cargo features (default none; vendored-openssl with --slow, --release and --full)
  OXKEEPER_CACHE          where jars and packages are kept (default target/compat-cache)
  STEP_SECONDS            a step that runs longer fails (default 3600; a slow step also gets three times its estimate)
  TEST_CORES              the cores that the steps share (default all); 0 runs the steps with servers one at a time
"""
FIXED_STEPS = [RUST_TESTS, *SOURCE_CHECKS]


def parse_arguments(arguments: list[str] | None = None) -> argparse.Namespace:
    parser = argparse.ArgumentParser("scripts/test", description=DESCRIPTION, epilog=ENVIRONMENT, allow_abbrev=False,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="NAME",
                        help="run only this step, directory, file or scenario; its slow tests too, unless you pass --rest")

    group = parser.add_mutually_exclusive_group()
    group.add_argument("--rest", action="store_true", help="run what CI runs after the default tests: all others that are not slow")
    group.add_argument("--slow", action="store_true", help="run the slow tests, on an optimized server; takes hours")
    group.add_argument("--release", action="store_true", help="run the release check: the slow tests that guard the guarantees, on fresh seeds")
    group.add_argument("--full", action="store_true", help="run all tests, on an optimized server")
    group.add_argument("--list", action="store_true", help="print the steps, and the files with scenarios; with --verbose, the scenarios too")
    group.add_argument("--list-slow", action="store_true", help="print the slow tests, each with its reason, its time and its part")
    group.add_argument("--parts", action="store_true", help="print the numbers of the parts of the slow tests, as JSON")

    parser.add_argument("--part", action="append", default=[],
                        help=f"run only this part; can be repeated. With --slow it is a number, and with --release one of: {', '.join(release.PARTS)}")
    parser.add_argument("--fresh-seeds", action="store_true", help="draw and print the first seeds of the slow tests, unless they are set")
    parser.add_argument("--prepare-rest", action="store_true", help="during the build, also get what a later --rest needs")
    parser.add_argument("--install", action="store_true", help="install missing system packages, as root or with sudo")
    parser.add_argument("--keep-going", action="store_true", help="continue after a failure")
    parser.add_argument("--verbose", action="store_true", help="print the log of each step when it ends")

    options = parser.parse_intermixed_args(arguments)
    if options.part and not (options.slow or options.release):
        parser.error("--part needs --slow or --release")
    return options


def rest(scenarios: list[Scenario]) -> list[Scenario]:
    return [scenario for scenario in scenarios if not (scenario.is_smoke or scenario.slow_reason)]


def needs_of_rest(scenarios: list[Scenario]) -> set[str]:
    return {need for step in SOURCE_CHECKS + scenario_steps(rest(scenarios), has_server=False) for need in step.needs}


def only(wanted: list[str], parts: dict[str, list[Scenario]]) -> dict[str, list[Scenario]]:
    """Returns the wanted parts, or all of them if none is named."""
    for name in wanted:
        if name not in parts:
            sys.exit(f"there is no part {name}; the parts are {', '.join(parts)}")
    return {name: part for name, part in parts.items() if name in wanted or not wanted}


def candidates(options: argparse.Namespace, scenarios: list[Scenario]) -> tuple[list[Step], list[Scenario]]:
    """Returns what the options choose, before names narrow it."""
    if options.rest:
        # So CI fails if the release check names a test that no longer exists.
        if scenarios:
            release.parts(scenarios)
        return SOURCE_CHECKS, rest(scenarios)

    if options.slow or options.release:
        parts = release.parts(scenarios) if options.release else {str(n): part for n, part in enumerate(slow_parts(scenarios), 1)}
        chosen = {scenario for part in only(options.part, parts).values() for scenario in part}
        return [], [scenario for scenario in scenarios if scenario in chosen]

    if options.full or options.names:
        return FIXED_STEPS, scenarios
    return [RUST_TESTS], [scenario for scenario in scenarios if scenario.is_smoke]


def choose(options: argparse.Namespace, collect: Callable[[], list[Scenario]], has_server: bool) -> list[Step]:
    names = set(options.names)
    # The checks of the source code must also work while a scenario cannot be imported.
    has_only_steps = bool(names) and names <= {step.name for step in FIXED_STEPS}
    known = [] if has_only_steps and not options.release else collect()
    steps, scenarios = candidates(options, known)
    if names:
        steps = [step for step in steps if step.name in names]
        scenarios = named(names - {step.name for step in steps}, scenarios)

    if options.release:
        return release_steps(set(scenarios), known, has_server)
    return steps + scenario_steps(scenarios, has_server)


def named(names: set[str], scenarios: list[Scenario]) -> list[Scenario]:
    wanted: set[Scenario] = set()
    for name in names:
        if not (found := called(name, scenarios)):
            sys.exit(f"none of the chosen tests is called {name}; scripts/test --list prints the files, and --list --verbose their scenarios")
        wanted.update(found)
    return [scenario for scenario in scenarios if scenario in wanted]


def release_steps(chosen: set[Scenario], known: list[Scenario], has_server: bool) -> list[Step]:
    """Orders the steps by part, and names each after its part, so that the output shows where an interrupted run must go on."""
    return [
        replace(step, name=f"{name}/{step.name}")
        for name, part in release.parts(known).items()
        for step in scenario_steps([scenario for scenario in part if scenario in chosen], has_server)
    ]


def print_list(options: argparse.Namespace, scenarios: list[Scenario]) -> None:
    if options.parts:
        print(json.dumps(list(range(1, len(slow_parts(scenarios)) + 1))))
    elif options.list_slow:
        print_slow(scenarios)
    else:
        print_files(scenarios, options.verbose)


def print_files(scenarios: list[Scenario], with_names: bool) -> None:
    print(*(step.name for step in FIXED_STEPS), sep="\n")

    in_all = Counter(scenario.file for scenario in scenarios)
    slow = Counter(scenario.file for scenario in scenarios if scenario.slow_reason)
    for file, count in in_all.items():
        print(f"{file:<36}{count - slow[file]:>4} in CI{slow[file]:>5} slow")
        if with_names:
            print(*(f"    {scenario.name}" for scenario in scenarios if scenario.file == file), sep="\n")


def print_slow(scenarios: list[Scenario]) -> None:
    in_release = {scenario: f" [release check: {name}]" for name, part in release.parts(scenarios).items() for scenario in part}
    for number, part in enumerate(slow_parts(scenarios), 1):
        print(f"part {number}, about {minutes(part):.0f} minutes")
        for scenario in part:
            print(f"  {scenario.file} {scenario.name} ({scenario.minutes:g} min): {scenario.slow_reason}{in_release.get(scenario, '')}")

"""The command line of scripts/test, and the steps that it chooses."""

import argparse
import json
import sys
from collections import Counter
from collections.abc import Callable

from catalog import Scenario, called, minutes, slow_parts
from plan import RUST_TESTS, SOURCE_CHECKS, Step, scenario_steps

DESCRIPTION = """Without arguments, runs the Rust tests, the interface check and real ensembles on one debug build, and needs neither
root nor Java. The steps run side by side, until one fails. The last line is 'N passed, N failed, N skipped'.
The logs of the steps are in target/test-logs.
"""
ENVIRONMENT = """environment:
  SERVER_CMD              tests `$SERVER_CMD zoo.cfg` instead of a new build; compat-tests/lib/java-server is Apache's server
  CI=true                 is the same as --install
  OXKEEPER_TEST_PROFILE   Cargo profile of the server under test (default dev; quick with --slow and --full)
  OXKEEPER_TEST_FEATURES  its Cargo features (default none; vendored-openssl with --slow and --full)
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
    group.add_argument("--full", action="store_true", help="run all tests, on an optimized server")
    group.add_argument("--list", action="store_true", help="print the steps, and the files with scenarios; with --verbose, the scenarios too")
    group.add_argument("--list-slow", action="store_true", help="print the slow tests, each with its reason, its time and its part")
    group.add_argument("--parts", action="store_true", help="print the numbers of the parts of the slow tests, as JSON")

    parser.add_argument("--part", type=int, metavar="N", help="with --slow: run only this part, which takes under an hour")
    parser.add_argument("--fresh-seeds", action="store_true", help="draw and print new first seeds for the slow tests")
    parser.add_argument("--install", action="store_true", help="install missing system packages, as root or with sudo")
    parser.add_argument("--keep-going", action="store_true", help="continue after a failure")
    parser.add_argument("--verbose", action="store_true", help="print the log of each step when it ends")

    options = parser.parse_intermixed_args(arguments)
    if options.part is not None and not options.slow:
        parser.error("--part needs --slow")
    return options


def candidates(options: argparse.Namespace, scenarios: list[Scenario]) -> tuple[list[Step], list[Scenario]]:
    """Returns what the options choose, before names narrow it."""
    if options.rest:
        return SOURCE_CHECKS, [scenario for scenario in scenarios if not (scenario.is_smoke or scenario.slow_reason)]

    if options.slow and options.part is not None:
        parts = slow_parts(scenarios)
        if not 1 <= options.part <= len(parts):
            sys.exit(f"there is no part {options.part}: the slow tests have parts 1 to {len(parts)}")
        return [], parts[options.part - 1]
    if options.slow:
        return [], [scenario for scenario in scenarios if scenario.slow_reason]

    if options.full or options.names:
        return FIXED_STEPS, scenarios
    return [RUST_TESTS], [scenario for scenario in scenarios if scenario.is_smoke]


def choose(options: argparse.Namespace, collect: Callable[[], list[Scenario]], has_server: bool) -> list[Step]:
    names = set(options.names)
    # The checks of the source code must also work while a scenario cannot be imported.
    has_only_steps = bool(names) and names <= {step.name for step in FIXED_STEPS}
    steps, scenarios = candidates(options, [] if has_only_steps else collect())
    if not names:
        return steps + scenario_steps(scenarios, has_server)

    wanted: set[Scenario] = set()
    for name in names - {step.name for step in steps}:
        if not (found := called(name, scenarios)):
            sys.exit(f"none of the chosen tests is called {name}; scripts/test --list prints the files, and --list --verbose their scenarios")
        wanted.update(found)

    named = [scenario for scenario in scenarios if scenario in wanted]
    return [step for step in steps if step.name in names] + scenario_steps(named, has_server)


def print_list(options: argparse.Namespace, scenarios: list[Scenario]) -> None:
    if options.parts:
        print(json.dumps(list(range(1, len(slow_parts(scenarios)) + 1))))
    elif options.list_slow:
        print_slow(slow_parts(scenarios))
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


def print_slow(parts: list[list[Scenario]]) -> None:
    for number, part in enumerate(parts, 1):
        print(f"part {number}, about {minutes(part):.0f} minutes")
        for scenario in part:
            print(f"  {scenario.file} {scenario.name} ({scenario.minutes:g} min): {scenario.slow_reason}")

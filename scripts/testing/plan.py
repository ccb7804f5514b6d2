"""The steps of scripts/test, and which of them may run at the same time. steps.sh has their commands."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, replace

from catalog import Scenario

# The load of a step that must have the machine to itself.
ALONE = float("inf")


@dataclass(frozen=True)
class Step:
    name: str
    # The steps that must have passed before this one starts.
    after: tuple[str, ...] = ()
    # The cores to reserve. A step that reserves none gets only idle CPU time, so it must have no timeouts.
    load: float = 0
    # Cargo locks its target directory, so these steps take turns.
    uses_cargo: bool = False
    # What install.sh must install for it.
    needs: tuple[str, ...] = ()
    # What pytest runs. A step without scenarios has a function in steps.sh.
    scenarios: tuple[Scenario, ...] = ()


def cargo(name: str, load: float = 0, *needs: str) -> Step:
    return Step(name, ("toolchain",), load, uses_cargo=True, needs=needs)


# These run when a chosen step needs them, and count as a test only if they fail.
PREPARATION = [
    Step("toolchain", needs=("rust",)),
    Step("install", load=0.6),
    cargo("build", 1),
    cargo("build-tests", 1),
    # It copies the compiled dependencies, which must not change meanwhile.
    Step("build-release", ("build",), load=1, uses_cargo=True, needs=("release",)),
]

RUST_TESTS = Step("rust", ("build-tests",), load=1, uses_cargo=True)

# The checks of the source code, which CI runs after the default steps. Steps start in this order, and before the scenarios.
SOURCE_CHECKS = [
    Step("fmt", ("toolchain",), load=0.2, needs=("rust_linters",)),
    Step("lint", ("install",), load=0.5, needs=("linters",)),
    Step("deny", ("toolchain", "install"), load=0.2, needs=("cargo_deny",)),
    # These often use only one core, so they run while scenarios can use the other.
    cargo("clippy", 1, "rust_linters"),
    cargo("doc", 1),
    cargo("loom", 1),
    # The last step that uses Cargo must be able to use all cores.
    cargo("seeds"),
]


def scenario_steps(scenarios: list[Scenario], has_server: bool) -> list[Step]:
    """Makes one step of those scenarios of a file that need the same. A slow step runs alone."""
    groups: dict[tuple[str, float, tuple[str, ...]], list[Scenario]] = {}
    for scenario in scenarios:
        load = ALONE if scenario.slow_reason else scenario.load
        groups.setdefault((scenario.file, load, scenario.needs), []).append(scenario)

    steps = []
    numbers: Counter[str] = Counter()
    for (file, load, needs), group in groups.items():
        after = ["install"]
        if not has_server or "examples" in needs:
            after.append("build")
        if "release" in needs:
            after.append("build-release")

        numbers[file] += 1
        name = file if numbers[file] == 1 else f"{file}.{numbers[file]}"
        steps.append(Step(name, tuple(after), load, needs=needs, scenarios=tuple(group)))

    # The steps that mostly wait take the longest, and so do those with many scenarios.
    return sorted(steps, key=lambda step: (step.load, -len(step.scenarios)))


def with_preparation(chosen: list[Step], later_needs: Iterable[str] = ()) -> list[Step]:
    """Returns the chosen steps and those that they need, in the order in which they start. `later_needs` are installed for another run."""
    wanted = {name for step in chosen for name in step.after}
    for step in reversed(PREPARATION):
        if step.name in wanted:
            wanted.update(step.after)

    preparation = []
    for step in PREPARATION:
        if step.name == "install":
            # Both steps may call apt.
            after = ("toolchain",) if "toolchain" in wanted else ()
            step = replace(step, after=after, needs=tuple(sorted({need for one in chosen for need in one.needs}.union(later_needs))))
        if step.name in wanted:
            preparation.append(step)
    return preparation + chosen


def next_step(waiting: list[Step], running: list[Step], passed: set[str], cores: float) -> Step | None:
    """Returns the first waiting step that can start beside the running ones."""
    ready = [step for step in waiting if passed.issuperset(step.after)]
    if not running:
        return next(iter(ready), None)
    reserved = sum(step.load for step in running)
    if reserved == ALONE:
        return None
    cargo_is_busy = any(step.uses_cargo for step in running)
    for step in ready:
        fits = step.load == 0 or reserved == 0 or round(reserved + step.load, 2) <= cores
        if fits and step.load != ALONE and not (step.uses_cargo and cargo_is_busy):
            return step
    return None

"""The steps of scripts/test, and which of them may run at the same time. steps.sh has their commands."""

from dataclasses import dataclass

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


def cargo(name: str, load: float = 0) -> Step:
    return Step(name, ("toolchain",), load, uses_cargo=True)


def scenario(name: str, load: float) -> Step:
    return Step(name, ("install", "build"), load)


# These run when a chosen step needs them, and count as a test only if they fail.
PREPARATION = [Step("toolchain"), Step("install", ("toolchain",), load=0.6), cargo("build", 1), cargo("build-tests", 1)]

# Steps start in the order of these lists, so the long ones come first.
# The steps of a run without arguments share one build, and need neither root nor Java.
DEFAULT = [
    Step("rust", ("build-tests",), load=1, uses_cargo=True),
    scenario("smoke", 0.8),
    scenario("interface", 0.2),
]

# CI runs these after the default steps.
REST = [
    Step("fmt", ("toolchain",), load=0.2),
    Step("lint", ("install",), load=0.2),
    Step("deny", ("install",), load=0.2),
    # These often use only one core, so they run while scenarios can use the other.
    cargo("clippy", 1),
    cargo("doc", 1),
    cargo("loom", 1),
    # The last step that uses Cargo must be able to use all cores.
    cargo("seeds"),
    scenario("kazoo", 0.2),
    scenario("ensemble", 0.8),
    scenario("curator", 0.2),
    scenario("docs", 1),
    scenario("live-quick", 0.6),
    scenario("cores", 1),
    scenario("image", 1),
    scenario("kafka-ensemble", 1),
    scenario("hostile", 1),
    scenario("migration", 1),
    scenario("web", 1),
    scenario("tls", 1),
    scenario("kerberos", 0.6),
    scenario("zkcli", 0.6),
    scenario("kill9", 1),
    scenario("differential", 1),
    scenario("metrics", 0.6),
    scenario("admin", 0.6),
    scenario("test-server", 0.6),
    scenario("identity-quick", 0.6),
    scenario("top", 0.6),
    scenario("java-matrix", 0.3),
    scenario("operations", 0.3),
    scenario("operator", 0.2),
    scenario("hosts", 0.2),
    scenario("cclient", 0.2),
    # It measures how long a command takes.
    scenario("oxcli", ALONE),
]

SLOW = [
    Step("workflow", ("install",), ALONE),
    Step("macos", ("toolchain",), ALONE),
    Step("semver", ("toolchain",), ALONE),
    *(scenario(name, ALONE) for name in (
        "tls-matrix", "package", "package-lint", "formats", "crate", "helm", "docker", "gozk", "kafka", "hbase", "systems",
        "ensemble-long", "operations-java", "clients", "differential-long", "campaigns", "faults", "partial-failures", "upgrade",
        "saturation", "kubernetes", "docs-secured", "for-java", "hbase-kerberos", "interruptions", "runbooks", "chdb",
        "calm", "pauses", "guest", "live", "active-directory", "large-site", "identity",
    )),
    Step("embedded", ("build-tests",), ALONE),
    Step("simulation", ("toolchain",), ALONE),
    Step("fuzz", ("toolchain",), ALONE),
]

ALL = DEFAULT + REST + SLOW


def with_preparation(names: list[str]) -> list[Step]:
    """Returns the named steps and those that they need, in the order in which they start."""
    steps, wanted = PREPARATION + ALL, set(names)
    for step in reversed(steps):
        if step.name in wanted:
            wanted.update(step.after)
    return [step for step in steps if step.name in wanted]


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

"""Renders the saved samples as the Markdown tables of docs/guarantees/benchmarks.md."""

from collections.abc import Iterable, Iterator
from itertools import product
from statistics import median

from stress.failover.cases import SIGNALS, TIMEOUTS_S

from .parts import (
    CORES,
    DISTANT,
    ENSEMBLE,
    ETCD_ROW,
    EVENTS,
    FAILOVER_ROUNDS,
    LARGE_TREE,
    OWN_WATCHES,
    RATES,
    ROUND_TRIP_MS,
    ROUNDS,
    SHARED_WATCHES,
    SMALL_TREE,
    STANDALONE,
    WRITES,
)
from .saved import Saved

MISSING = "TBD"
NOT_APPLICABLE = "–"
SERVERS = {"oxkeeper": "Oxkeeper", "java": "Java"}
# The heading, unit and divisor of each measure of a load.
MEASURES = {
    "cpu_us": ("CPU per request", "µs", 1),
    "rate": ("Requests/s", "", 1),
    "p50_us": ("Median latency", "ms", 1000),
    "p99_us": ("p99 latency", "ms", 1000),
}
LOAD_COLUMNS = [heading for heading, _, _ in MEASURES.values()]
# The rows of the loads without a delay, by their runs. The run "distant" repeats some of them.
LOCAL_LOADS = {"writes": WRITES, "ensemble": ENSEMBLE, "standalone": STANDALONE}
FAILOVER_COLUMNS = ["Longest wait: all clients", "In the worst round", "Followers' clients only", "Clients disconnected", "Sessions expired"]
# As in ../summary/results.py.
JIT_IDLE_CORES = 0.05
Rows = Iterator[list[str]]


def number(value: float) -> str:
    """Keeps three significant digits from 100, and two below."""
    if abs(value) >= 9.95:
        return f"{float(f'{value:.3g}') if value >= 1000 else value:,.0f}"
    return f"{value:#.2g}"


def cell(values: list[float], unit: str = "", divisor: float = 1, rounds: int = ROUNDS) -> str:
    if not values:
        return MISSING
    figure = f"{number(median(values) / divisor)} {unit}".strip()
    return figure if len(values) >= rounds else f"{figure} ({len(values)} of {rounds} rounds)"


def table(labels: list[str], figures: list[str], rows: Iterable[list[str]]) -> str:
    header, *body = (f"| {' | '.join(cells)} |" for cells in (labels + figures, *rows))
    return "\n".join([header, "|" + "---|" * len(labels) + "--:|" * len(figures), *body])


def load_cells(saved: Saved, **where: object) -> list[str]:
    return [cell(saved.values(measure, **where), unit, divisor) for measure, (_, unit, divisor) in MEASURES.items()]


def loads(saved: Saved, run: str) -> Rows:
    for row, label in LOCAL_LOADS[run].items():
        for server, name in SERVERS.items():
            yield [label, name, *load_cells(saved, run=run, row=row, server=server)]

        # etcd's client takes more of the machine than the others' load generator, so only the servers' CPU time is comparable.
        if row == ETCD_ROW:
            cpu, *others = load_cells(saved, run=run, row=row, server="etcd")
            yield [label, "etcd", cpu, *(NOT_APPLICABLE for _ in others)]


def distant(saved: Saved) -> Rows:
    """Leaves out the CPU time, because a turn of the single writer uses only a few of its ticks."""
    for row, server in product(DISTANT, SERVERS):
        _, *cells = load_cells(saved, run="distant", row=row, server=server)
        yield [DISTANT[row], f"{ROUND_TRIP_MS} ms", SERVERS[server], *cells]


def cores(saved: Saved) -> Rows:
    for row, count in product(RATES, CORES):
        yield [RATES[row], str(count), *(cell(saved.values("cpu_us", row=row, server=server, size=count), "µs") for server in SERVERS)]


def znode_cell(saved: Saved, server: str) -> str:
    return cell(saved.values("value", row="memory", server=server), "B", rounds=1)


def large(saved: Saved) -> Rows:
    yield ["Memory per znode (one round)", *(znode_cell(saved, server) for server in SERVERS)]
    yield ["Restart", *(cell(saved.values("value", row="restart", server=server), "s") for server in SERVERS)]


def sizing(saved: Saved) -> Rows:
    yield ["A znode with 100 bytes of data", "each member", znode_cell(saved, "oxkeeper")]

    for run, label in (("sessions", "A session with a plain connection"), ("tls-sessions", "A session with a TLS connection")):
        yield [label, "three members together", cell(saved.values("session_bytes", run=run), "KB", 1000, rounds=1)]

    without = saved.values("session_bytes", run="sessions")
    for run, count, watchers in (("shared-watches", SHARED_WATCHES, "many sessions watch"), ("own-watches", OWN_WATCHES, "one session watches")):
        added = [more - less for more, less in zip(saved.values("session_bytes", run=run), without, strict=False)]
        yield [f"A watch on a path that {watchers}", "the client's member", cell(added, "B", count, rounds=1)]


def worst_count(saved: Saved, measure: str, **where: object) -> str:
    """A median could hide the one round that harmed a client."""
    return str(max(saved.values(measure, **where), default=MISSING))


def failover_cells(saved: Saved, **where: object) -> list[str]:
    waits = saved.values("wait_ms", **where)
    cells = [cell(waits, "ms", rounds=FAILOVER_ROUNDS), cell(sorted(waits)[-1:], "ms", rounds=1)]
    if where["server"] == "etcd":
        return cells + [NOT_APPLICABLE] * (len(FAILOVER_COLUMNS) - len(cells))

    followers = cell(saved.values("followers_wait_ms", **where), "ms", rounds=1)
    return [*cells, followers, worst_count(saved, "disconnected", **where), worst_count(saved, "expired", **where)]


def failover(saved: Saved) -> Rows:
    for failure, server in product(SIGNALS, TIMEOUTS_S):
        for timeout_s in TIMEOUTS_S[server]:
            timeout = f"{'request' if server == 'etcd' else 'session'}, {timeout_s} s"
            yield [failure, SERVERS.get(server, server), timeout, *failover_cells(saved, failure=failure, server=server, timeout_s=timeout_s)]


def routine(saved: Saved) -> Rows:
    for event, znodes, server in product(EVENTS, (SMALL_TREE, LARGE_TREE), SERVERS):
        if (event, server) == ("move-leader", "java"):
            continue

        where = {"event": event, "znodes": znodes, "server": server}
        harm = [worst_count(saved, measure, **where) for measure in ("closed", "expired")]
        yield [EVENTS[event], f"{znodes:,}", SERVERS[server], cell(saved.values("wait_ms", **where), "ms"), *harm]


def tables(saved: Saved) -> dict[str, str]:
    """Returns the manual's tables by their headings."""
    return {
        "Writes": table(["Workload", "Server"], LOAD_COLUMNS, loads(saved, "writes")),
        "Distant members": table(["Workload", "Round trip", "Server"], LOAD_COLUMNS[1:], distant(saved)),
        "Ensemble of three": table(["Workload", "Server"], LOAD_COLUMNS, loads(saved, "ensemble")),
        "Many cores": table(["Requests/s", "Apparent cores"], [f"{name}: CPU per request" for name in SERVERS.values()], cores(saved)),
        "Standalone server": table(["Workload", "Server"], LOAD_COLUMNS, loads(saved, "standalone")),
        "Large trees": table(["Measure"], list(SERVERS.values()), large(saved)),
        "Sizing": table(["Item", "Counted on"], ["Memory (one round)"], sizing(saved)),
        "Leader failures": table(["Leader", "Server", "Timeout"], FAILOVER_COLUMNS, failover(saved)),
        "Routine events": table(["Event", "Znodes", "Server"], ["Longest wait", "Connections closed", "Sessions expired"], routine(saved)),
    }


def baseline_ratios(saved: Saved) -> Rows:
    for run, rows in LOCAL_LOADS.items():
        for row in rows:
            pairs = [[saved.values(measure, run=run, row=row, server=server) for server in ("oxkeeper", "baseline")] for measure in MEASURES]
            if all(new and old and median(old) for new, old in pairs):
                yield [row, *(f"{median(new) / median(old):.2f}" for new, old in pairs)]


def warnings(saved: Saved) -> Iterator[str]:
    yield from saved.warnings
    if len(saved.setups) > 1:
        yield "These groups of parts differ in the program or the machine: " + "; ".join(map(", ".join, saved.setups.values()))

    for run, rows in (LOCAL_LOADS | {"distant": DISTANT, "cores": RATES}).items():
        for row, size in product(rows, (0, *CORES)):
            jit_cores = median(saved.values("jit_cores", run=run, row=row, server="java", size=size) or [0])
            if jit_cores > JIT_IDLE_CORES:
                name = f"{row} with {size} cores" if size else row
                yield f"Java was not fully warm in {name} of the part {run}: its JIT compiler used {jit_cores:.2f} cores."


def page(saved: Saved) -> str:
    etcd = "".join(f"\n- **etcd:** {version}" for version in sorted(saved.etcd_versions))
    sections = {"Hardware and method": ("\n\n".join(saved.setups) or MISSING) + etcd, **tables(saved)}
    if ratios := list(baseline_ratios(saved)):
        sections["This build divided by the baseline"] = table(["Row"], LOAD_COLUMNS, ratios)
    if lines := [f"- {warning}" for warning in warnings(saved)]:
        sections["Warnings"] = "\n".join(lines)
    return "\n\n".join(f"## {heading}\n\n{text}" for heading, text in sections.items())

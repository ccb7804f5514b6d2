"""What each part measures. The most important parts come first, because a time limit cuts off the last."""

from dataclasses import dataclass

ROUNDS = 3
# The Java client reconnects to a random member, after a random delay.
FAILOVER_ROUNDS = 5
CORES = (2, 64)
SMALL_TREE = 30_000
LARGE_TREE = 1_000_000
SESSIONS = 6000
SHARED_WATCHES = 300
OWN_WATCHES = 100
# Writes and leader changes consist of durable steps, which are nearly free on a file system without a journal.
CLOUD = "--disk cloud"
ROUND_TRIP_MS = 20
# A single writer makes fewer than 50 writes a second there, so the turns are longer.
DISTANCE = f"--round-trip-ms {ROUND_TRIP_MS} --seconds 5 --follower-commit"

# The names of rows in the other benchmarks, and their labels in the manual.
ENSEMBLE = {"ensemble-open": "open loop, 90 % reads, 100 sessions"}
WRITES = {
    "ensemble-single": "three members, 1 × 1",
    "ensemble-set-d1": "three members, 15 × 1",
    "ensemble-set-d16": "three members, 15 × 16",
    "set": "standalone, 16 × 16",
}
# The only one of these rows that etcd runs.
ETCD_ROW = "ensemble-set-d1"
# A single session goes to member 1, which follows because the highest id wins the first election.
DISTANT = {"ensemble-single": "1 × 1, through a follower", "ensemble-set-d16": "15 × 16, through all members"}
STANDALONE = {"get-d1": "reads, 16 × 1", "get-d16": "reads, 16 × 16"}
RATES = {"cores-500": "500", "cores-5000": "5,000"}
EVENTS = {"kill": "The leader is killed", "move-leader": "`oxkeeper move-leader`"}


@dataclass(frozen=True)
class Part:
    benchmark: str
    # The arguments of each run of the benchmark, by the run's name.
    runs: dict[str, str]
    servers: str = "oxkeeper,java"
    rounds: int = ROUNDS
    takes_baseline: bool = False

    def file(self, run: str) -> str:
        return f"{run}.json" if self.benchmark == "summary" else f"{run}.jsonl"


FLEET = f"memory --sessions {SESSIONS} --transports"
SIZING = {
    "sessions": f"{FLEET} plain --watches 0",
    "shared-watches": f"{FLEET} plain --watches {SHARED_WATCHES}",
    "own-watches": f"{FLEET} plain --watches 0 --own-watches {OWN_WATCHES}",
    "tls-sessions": f"{FLEET} tls --watches 0",
}
PARTS = {
    "writes": Part("summary", {"writes": f"{' '.join(WRITES)} {CLOUD}"}, servers="oxkeeper,java,etcd", takes_baseline=True),
    "distant": Part("summary", {"distant": f"{' '.join(DISTANT)} {DISTANCE}"}),
    "ensemble": Part("summary", {"ensemble": " ".join(ENSEMBLE)}, takes_baseline=True),
    "cores": Part("summary", {"cores": f"{' '.join(RATES)} --cores {CORES[0]},{CORES[1]}"}),
    "standalone": Part("summary", {"standalone": " ".join(STANDALONE)}, takes_baseline=True),
    "large": Part("summary", {"large": f"memory restart --nodes {LARGE_TREE}"}),
    "sizing": Part("fleet", SIZING, servers="oxkeeper", rounds=1),
    "failover": Part("failover", {"failover": CLOUD}, servers="oxkeeper,java,etcd", rounds=FAILOVER_ROUNDS),
    "routine": Part("routine", {"routine": f"{' '.join(EVENTS)} --znodes {SMALL_TREE},{LARGE_TREE} --old-files 10 {CLOUD}"}),
}
# These arguments override those of the parts.
QUICK = {
    "summary": "--quick --nodes 20000",
    "fleet": "--rounds 1 --sessions 300",
    "failover": "--rounds 1 --warm-up 2 --seconds 2",
    "routine": f"--rounds 1 --znodes {SMALL_TREE}",
}

"""What a seed decides about a plan: the members and their settings. The seed also chooses the faults, but not their timing."""

import random
from dataclasses import dataclass

# The voters, of which the last one leads first; the observers; and whether these follow observer masters.
# A seed takes them in turn. Java has every role, and at least half of any two or more consecutive plans have Java members.
ENSEMBLES = [
    ("ox,java,java", "", False),
    ("java,java,java", "ox", True),
    ("ox,ox,ox", "java,ox", True),
    ("ox,ox,ox,ox,ox", "", False),
    ("ox,ox,java", "ox", False),
    ("java,ox,java", "ox,java", True),
    ("java,ox,ox", "java", False),
    ("ox,ox,ox", "ox,ox", True),
]


@dataclass(frozen=True)
class Plan:
    """The fields are options of the campaign."""

    seed: int
    mix: str
    observers: str
    observer_masters: bool
    quorum_tls: bool
    linearizable_reads: bool
    snap_count: int

    def __str__(self) -> str:
        return " ".join(f"{name}={value}" for name, value in vars(self).items() if value is not False and value != "")


def draw(seed: int) -> Plan:
    chance = random.Random(f"plan {seed}")
    mix, observers, observer_masters = ENSEMBLES[seed % len(ENSEMBLES)]

    quorum_tls = chance.random() < 0.4
    linearizable_reads = chance.random() < 0.5 and "java" not in mix + observers
    return Plan(seed, mix, observers, observer_masters, quorum_tls, linearizable_reads, snap_count=chance.choice([300, 5000]))

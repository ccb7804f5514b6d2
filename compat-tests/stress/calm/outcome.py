"""What one run of a plan has shown. Times are seconds since the plan began."""

import json
from dataclasses import dataclass, field

# The subject of a harm that concerns no single client.
ENSEMBLE = "ensemble"


@dataclass(frozen=True)
class Harm:
    """An event or a measured time. `judge.SCALES` has the kinds, and says from which length a time counts."""

    kind: str
    subject: str
    at_s: float
    seconds: float = 0
    # The member that the client last used, and the granted timeout.
    member: int = 0
    timeout_s: float = 0
    detail: str = ""

    def __str__(self) -> str:
        length = f" for {self.seconds:.1f} s" if self.seconds else ""
        member = f" on member {self.member}" if self.member else ""
        return f"{self.subject} at {self.at_s:.1f} s{length}{member}" + (f": {self.detail}" if self.detail else "")


@dataclass(frozen=True)
class Injection:
    """One occurrence of a trouble, as it really went."""

    kind: str
    members: list[int]
    leader: int | None
    at_s: float
    seconds: float
    amount: float = 0


@dataclass(frozen=True)
class Absence:
    """A time in which a member answered no read of a client with a long session."""

    member: int
    at_s: float
    seconds: float


@dataclass(frozen=True)
class Answer:
    """What a command has said: whether `status` names the trouble, or whether `can-stop` approves the member's stop."""

    question: str
    member: int
    at_s: float
    is_yes: bool
    summary: str = ""


@dataclass(frozen=True)
class Outcome:
    harms: list[Harm]
    injections: list[Injection]
    elections: int = 0
    clients: int = 0
    writes: int = 0
    # The longest delay of the test's own timers.
    late_s: float = 0
    cpu_s: float = 0
    absences: list[Absence] = field(default_factory=list)

    @staticmethod
    def parse(text: str) -> Outcome:
        table = json.loads(text)
        table["harms"] = [Harm(**row) for row in table["harms"]]
        table["injections"] = [Injection(**row) for row in table["injections"]]
        table["absences"] = [Absence(**row) for row in table["absences"]]
        return Outcome(**table)

"""What a row did to clients, and the verdict on it."""

import json
from dataclasses import asdict, dataclass
from enum import IntEnum
from pathlib import Path


class Harm(IntEnum):
    """The ranks of the order of harms. A lower rank is worse."""

    LOST_WRITE = 1
    OUTAGE = 2
    FAILED_REQUEST = 4
    WAIT = 5
    NONE = 6


@dataclass(frozen=True)
class Finding:
    harm: Harm
    detail: str
    # Whether Oxkeeper must do no harm here, whatever Java does.
    is_promised: bool = True


# By the name of the check.
Outcome = dict[str, Finding]


def save(outcome: Outcome, path: Path) -> None:
    path.write_text(json.dumps({check: asdict(finding) for check, finding in outcome.items()}, indent=1))


def load(path: Path) -> Outcome:
    stored = json.loads(path.read_text())
    return {check: Finding(Harm(fields["harm"]), fields["detail"], fields["is_promised"]) for check, fields in stored.items()}


def describe(outcome: Outcome) -> str:
    return "; ".join(
        f"{check}: {finding.detail}" + ("" if finding.harm is Harm.NONE else f" [harm {finding.harm}]")
        for check, finding in outcome.items()
    )


def faults(oxkeeper: Outcome, java: Outcome) -> Outcome:
    """Returns the broken promises, and the checks in which Java did less harm."""
    def is_fault(check: str, finding: Finding) -> bool:
        if finding.is_promised:
            return finding.harm is not Harm.NONE
        return check in java and finding.harm < java[check].harm

    return {check: finding for check, finding in oxkeeper.items() if is_fault(check, finding)}

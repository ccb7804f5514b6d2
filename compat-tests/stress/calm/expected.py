"""Known faults of Oxkeeper. Unlike a trade, each concerns one plan, and is removed when the fault is fixed."""

from collections.abc import Callable
from dataclasses import dataclass

from .draw import draw
from .outcome import Harm
from .plan import Plan

# An observer that needs longer than this to catch up has another fault.
DRAIN_MAX_S = 25


@dataclass(frozen=True)
class ExpectedFailure:
    plan: Plan
    reason: str
    applies: Callable[[Plan, Harm], bool]


def observer_drains_slowly(plan: Plan, harm: Harm) -> bool:
    """Whether a client waits for the observer to catch up after its link has recovered, or gives that wait up."""
    gives_up = harm.kind == "closed" and harm.detail == "read timeout"
    if not (harm.kind == "wait" or gives_up) or harm.member <= plan.voters:
        return False

    recovered_s = max(trouble.end_s for trouble in plan.troubles)
    return recovered_s <= harm.at_s and harm.at_s + harm.seconds <= recovered_s + DRAIN_MAX_S


EXPECTED_FAILURES = [
    ExpectedFailure(draw(14), "an observer that has fallen behind catches up more slowly than Java's", observer_drains_slowly),
]


def expected_failure_for(plan: Plan, harm: Harm) -> ExpectedFailure | None:
    return next((failure for failure in EXPECTED_FAILURES if failure.plan == plan and failure.applies(plan, harm)), None)

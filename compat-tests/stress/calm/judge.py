"""Compares the harms on both servers, client by client. What one client gains does not excuse what another loses."""

from collections.abc import Sequence
from dataclasses import dataclass

from .outcome import Harm, Outcome
from .plan import Plan
from .trades import trade_for

# A time is worse than Java's if it exceeds this multiple of it, and the noise of its kind.
TIME_FACTOR = 1.25


@dataclass(frozen=True)
class Scale:
    # The place in the order of harms. 1 is the worst.
    rank: int
    text: str
    # For a measured time: shorter times, and smaller differences, do not count.
    noise_s: float = 0


SCALES = {
    "lost-write": Scale(1, "plans that lost an acknowledged write"),
    "shared-lock": Scale(1, "locks that were free while their owner was connected", 0.5),
    "unrecovered": Scale(2, "members and clients that did not recover"),
    "outage": Scale(2, "plans with no write for over 5 s", 5),
    "expired": Scale(3, "live clients whose session expired"),
    "dead-lock": Scale(3, "dead clients' locks that stayed over 3 s beyond the timeout", 3),
    "closed": Scale(4, "clients that lost a connection"),
    "failed": Scale(4, "clients that got an error"),
    "wait": Scale(5, "clients that waited over 2 s", 2),
}


def length_s(harm: Harm) -> float:
    return harm.seconds - (harm.timeout_s if harm.kind == "dead-lock" else 0)


def counts(harm: Harm) -> bool:
    return length_s(harm) >= SCALES[harm.kind].noise_s


def victims(outcome: Outcome, kind: str) -> set[str]:
    return {harm.subject for harm in outcome.harms if harm.kind == kind and counts(harm)}


def covers(java: Harm, ours: Harm) -> bool:
    """Whether the same subject fared at least as badly on Java. Nothing covers a lost write."""
    if java.subject != ours.subject or ours.kind == "lost-write":
        return False
    if java.kind == ours.kind:
        return length_s(ours) <= TIME_FACTOR * length_s(java) + SCALES[ours.kind].noise_s
    return counts(java) and SCALES[java.kind].rank <= SCALES[ours.kind].rank


def is_injected(harm: Harm, outcome: Outcome) -> bool:
    """Whether a wait is only the pause of the client's own member. "The leader" is not the same member in every run."""
    pauses = [each for each in outcome.injections if each.kind == "pause" and harm.member in each.members]
    paused_s = max((min(harm.at_s + harm.seconds, each.at_s + each.seconds) - max(harm.at_s, each.at_s) for each in pauses), default=0)
    return harm.kind == "wait" and harm.seconds - paused_s < SCALES["wait"].noise_s


def excess(ours: Outcome, java: Sequence[Outcome]) -> list[Harm]:
    """Returns the harms that no run on Java has matched, worst first."""
    theirs = [harm for outcome in java for harm in outcome.harms]
    harms = [harm for harm in ours.harms if counts(harm) and not any(covers(other, harm) for other in theirs)]
    harms = [harm for harm in harms if not is_injected(harm, ours)]
    return sorted(harms, key=lambda harm: (SCALES[harm.kind].rank, -harm.seconds))


def untraded(plan: Plan, ours: Outcome, java: Sequence[Outcome]) -> list[Harm]:
    return [harm for harm in excess(ours, java) if not trade_for(plan, ours, harm)]


def repeated(plan: Plan, ours: Sequence[Outcome], java: Sequence[Outcome]) -> dict[str, list[Harm]]:
    """Returns the untraded harms of the kinds that two runs have shown, worst first. One lost write is enough."""
    runs = [untraded(plan, outcome, java) for outcome in ours]
    found = {}
    for kind in SCALES:
        showing = [harms for run in runs if (harms := [harm for harm in run if harm.kind == kind])]
        if len(showing) >= (1 if kind == "lost-write" else 2):
            found[kind] = showing[0]
    return found

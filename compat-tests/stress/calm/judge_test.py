"""The judge reports what it must, and a trade excuses no more than it says."""

import unittest
from dataclasses import replace

from .draw import draw
from .judge import repeated, untraded
from .outcome import Harm, Injection, Outcome
from .plan import Client, Plan, Trouble

PLAN = Plan(3, (Trouble("pause", 2, 2),), (Client(1, "java", "idle", 10),))
CLOSED = Harm("closed", "a", at_s=8, member=1, timeout_s=10)


def outcome(*harms: Harm) -> Outcome:
    return Outcome(list(harms), [])


def is_traded(harm: Harm, kind: str, members: list[int], seconds: float, amount: float = 0, elections: int = 0) -> bool:
    """The trouble begins at 2 s, and member 3 leads."""
    return not untraded(PLAN, Outcome([harm], [Injection(kind, members, 3, 2, seconds, amount)], elections), [outcome()])


class JudgeTest(unittest.TestCase):
    def test_a_printed_plan_can_be_read_again(self) -> None:
        for seed in range(100):
            self.assertEqual(Plan.parse(str(draw(seed))), draw(seed))

    def test_only_an_equal_or_worse_harm_of_the_same_client_covers(self) -> None:
        for java in (CLOSED, replace(CLOSED, kind="expired")):
            self.assertFalse(untraded(PLAN, outcome(CLOSED), [outcome(java)]))
        for java in (replace(CLOSED, kind="wait", seconds=30), replace(CLOSED, kind="expired", subject="b")):
            self.assertTrue(untraded(PLAN, outcome(CLOSED), [outcome(java)]))

    def test_a_time_must_be_clearly_longer(self) -> None:
        java = [outcome(Harm("wait", "a", 2, 4))]
        self.assertFalse(untraded(PLAN, outcome(Harm("wait", "a", 2, 6)), java))
        self.assertTrue(untraded(PLAN, outcome(Harm("wait", "a", 2, 8)), java))

    def test_a_difference_must_repeat_unless_a_write_is_lost(self) -> None:
        lost = outcome(replace(CLOSED, kind="lost-write"))
        self.assertFalse(repeated(PLAN, [outcome(CLOSED), outcome(), outcome()], [outcome()]))
        self.assertTrue(repeated(PLAN, [outcome(CLOSED), outcome(), outcome(CLOSED)], [outcome()]))
        self.assertTrue(repeated(PLAN, [lost], [lost]))

    def test_a_lease_excuses_only_the_close_of_a_session_at_risk(self) -> None:
        self.assertTrue(is_traded(CLOSED, "stall", [1], 7))
        self.assertFalse(is_traded(CLOSED, "stall", [2], 7))
        self.assertFalse(is_traded(CLOSED, "pause", [3], 7))
        self.assertFalse(is_traded(CLOSED, "hung-disk", [1, 2, 3], 8))
        self.assertFalse(is_traded(CLOSED, "behind", [1], 30, amount=4.5))
        for other in (replace(CLOSED, timeout_s=30), replace(CLOSED, at_s=15), replace(CLOSED, kind="expired")):
            self.assertFalse(is_traded(other, "stall", [1], 7))

    def test_a_lease_excuses_a_wait_only_during_the_trouble(self) -> None:
        wait = replace(CLOSED, kind="wait", at_s=5, seconds=2.5)
        self.assertTrue(is_traded(wait, "stall", [1], 5))
        self.assertFalse(is_traded(replace(wait, seconds=10), "stall", [1], 5))
        self.assertFalse(is_traded(wait, "backlog", [3], 20, amount=4))

    def test_a_dead_lock_needs_an_early_election_and_has_a_limit(self) -> None:
        lock = replace(CLOSED, kind="dead-lock", at_s=0, seconds=29)
        self.assertTrue(is_traded(lock, "pause", [3], 2, elections=1))
        self.assertFalse(is_traded(lock, "pause", [3], 2))
        self.assertFalse(is_traded(lock, "kill", [3], 2, elections=1))
        self.assertFalse(is_traded(replace(lock, seconds=33), "pause", [3], 2, elections=1))

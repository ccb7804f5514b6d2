"""Checks the TLA+ models with TLC. docs/contributing/model.md explains the models, the bounds and the faults."""

import functools
import re
from fractions import Fraction

import pytest
from harness.programs import ROOT
from model import tlc

INVARIANTS = {
    "Leases": ["DisconnectedBeforeExpiry", "ExpiryIsFinal"],
    "Election": ["SilentLeaderIsReplaced", "NoNeedlessElection", "OnlyForAnElectionThatWorks"],
    "StandingBack": ["WriteIsKept", "NoVoteForAnOlderLog", "HealthyQuorumLeads"],
    "Hold": ["AtMostOnceAndInOrder", "RepliesAreCommitted", "NoWriteIsForgotten"],
    "Sync": ["ReadIsCurrent"],
    "EarlyCommit": ["EveryNextLeaderHasIt"],
}


def leases(answer, read, latency=0, drift=0, **others):
    """The timeout is the shortest one that is safe with these times, so one more tick of latency or drift must be too much."""
    timeout = answer + read + latency + drift - 1
    times = {
        "Timeout": timeout,
        "AnswerAge": answer,
        "CloseAge": min(2 * answer, timeout - 1),
        "ReadTimeout": read,
        "PingInterval": read // 2,
        "Latency": latency,
        "Drift": drift,
    }
    return times | {"Epochs": 2, "InFlight": 1, "FirstRoles": {"learner", "leader"}, "IsPair": True, "Pauses": True, "Parts": set()} | others


def sync(followers, writes, rounds):
    names = frozenset(f"f{number}" for number in range(followers))
    return {"Followers": names, "Places": {"leader", "follower", "observer"}, "Writes": writes, "Rounds": rounds}


def early_commit(voters, writes, new_voters="", fragile="ab"):
    """Each letter is a follower."""
    new = {"leader", *new_voters} if new_voters else set()
    return {"Followers": {*voters, *new_voters}, "Voters": {"leader", *voters}, "NewVoters": new, "Fragile": set(fragile), "Writes": writes}


DRIFT = leases(2, 2, drift=1)
RESUME = leases(2, 2, Epochs=1, Parts={"resume", "express"})
RECORD = leases(2, 2, IsPair=False, Parts={"record"})
# The close alone protects a client without a read timeout, as long as its member runs.
PATIENT = leases(2, 2, Pauses=False, Faults={"NoReadTimeout"})
# As with the real percentages, a ping can be older than any proof that allows an answer. A close takes a tick to arrive.
LATENCY = leases(1, 2, latency=1, Epochs=1)
LINK_FAULTS = LATENCY | {"Faults": {"Cut", "PingsMissing"}}
LONGER_TIMEOUT = leases(1, 2, Parts={"resume"}, Faults={"DifferentTimeouts"})
ALL_FAULTS = {"Cut", "PingsMissing", "DifferentTimeouts"}
# The real proportions: 30 %, 60 % and about two thirds of ten ticks.
TEN_TICKS = leases(3, 6, latency=1, drift=1)
ELECTION = {"Timeout": 4, "Latency": 1, "Rehearsal": 3}
THREE_VOTERS = {"Count": 3, "Parts": {"wiped", "restored", "silent"}}
FIVE_VOTERS = {"Count": 5, "Parts": {"wiped", "silent"}}
HOLD = {"Writes": 2, "Epochs": 2}
SYNC = sync(followers=2, writes=1, rounds=1)
EARLY_COMMIT = early_commit("ab", writes=2)
REMOVED_VOTER = early_commit("ab", writes=2, new_voters="a", fragile="a")

QUICK = {
    "Leases": [DRIFT, RESUME, RECORD, PATIENT, LINK_FAULTS, LONGER_TIMEOUT],
    "Election": [ELECTION],
    "StandingBack": [THREE_VOTERS, FIVE_VOTERS],
    "Hold": [HOLD],
    "Sync": [SYNC],
    "EarlyCommit": [EARLY_COMMIT, REMOVED_VOTER],
}
LARGE = {
    "leases-ten-ticks": ("Leases", TEN_TICKS),
    "leases-ten-ticks-link-faults": ("Leases", TEN_TICKS | {"Epochs": 1, "Faults": {"Cut", "PingsMissing"}}),
    "leases-all-faults": ("Leases", leases(1, 2, latency=1, Parts={"resume"}, Faults=ALL_FAULTS)),
    "leases-record-with-link-faults": ("Leases", leases(1, 2, IsPair=False, Parts={"record"}, Faults={"Cut", "PingsMissing"})),
    "leases-record-with-drift": ("Leases", leases(2, 2, drift=1, IsPair=False, Parts={"record"})),
    "leases-three-leaders": ("Leases", leases(2, 2, Epochs=3, IsPair=False)),
    "leases-resume-with-election": ("Leases", leases(2, 2, IsPair=False, Parts={"resume", "express"})),
    "leases-two-packets": ("Leases", leases(2, 2, InFlight=2, Parts={"resume"})),
    "election": ("Election", {"Timeout": 8, "Latency": 2, "Rehearsal": 6}),
    "standing-back-seven-voters": ("StandingBack", FIVE_VOTERS | {"Count": 7}),
    "standing-back-restored": ("StandingBack", {"Count": 5, "Parts": {"wiped", "restored"}}),
    "hold": ("Hold", {"Writes": 3, "Epochs": 3}),
    "sync-three-voters": ("Sync", sync(followers=2, writes=2, rounds=2)),
    "sync-five-voters": ("Sync", sync(followers=4, writes=1, rounds=1)),
    "early-commit": ("EarlyCommit", early_commit("ab", writes=3)),
    "early-commit-replaced-voter": ("EarlyCommit", early_commit("ab", writes=2, new_voters="bc", fragile="a")),
    "early-commit-added-voter": ("EarlyCommit", early_commit("ab", writes=2, new_voters="abc", fragile="a")),
}

# The conditions in docs/guarantees/partial-failures.md. The one in docs/guarantees/failover.md, no Java leader, is the mutant SyncUnconfirmed.
REMOVED_ASSUMPTIONS = {
    "NoReadTimeout": PATIENT | {"Pauses": True},
    "SlowReply": DRIFT | {"Latency": 1},
    "MoreDrift": DRIFT | {"Drift": 2},
    "JavaMember": DRIFT | {"Faults": {"JavaMember"}},
    "JavaLeader": DRIFT | {"FirstRoles": {"learner"}, "Faults": {"JavaLeader"}},
}

# Each mutant has its model, bounds that hold without it, and the invariant that it breaks.
SIMULATOR_MUTANTS = {
    "AnswersUntilClose": ("Leases", DRIFT, "DisconnectedBeforeExpiry"),
    "ClaimsIgnored": ("Leases", DRIFT, "DisconnectedBeforeExpiry"),
    "LeaseWithoutQuorum": ("Leases", RECORD, "DisconnectedBeforeExpiry"),
    "HeldPastExpiry": ("Leases", PATIENT, "DisconnectedBeforeExpiry"),
    "LateEventIgnored": ("Leases", LATENCY | {"Faults": {"Cut"}}, "DisconnectedBeforeExpiry"),
    "LongerTimeoutNotLogged": ("Leases", LONGER_TIMEOUT, "DisconnectedBeforeExpiry"),
    "LongerTimeoutNotAwaited": ("Leases", LONGER_TIMEOUT, "DisconnectedBeforeExpiry"),
    "ExpiredSessionRevived": ("Leases", LONGER_TIMEOUT, "ExpiryIsFinal"),
    "SilentLeaderStays": ("Election", ELECTION, "SilentLeaderIsReplaced"),
    "LeavesWithoutPreVote": ("Election", ELECTION, "NoNeedlessElection"),
    "DeposesWithoutRehearsal": ("Election", ELECTION, "OnlyForAnElectionThatWorks"),
    "StandsBackForOlderLog": ("StandingBack", THREE_VOTERS, "WriteIsKept"),
    "StandsBackBesideEmptyVoter": ("StandingBack", FIVE_VOTERS, "WriteIsKept"),
    "HeldWriteRepeated": ("Hold", HOLD, "AtMostOnceAndInOrder"),
    "UncommittedResultsDelivered": ("Hold", HOLD, "RepliesAreCommitted"),
    "SyncUnconfirmed": ("Sync", SYNC, "ReadIsCurrent"),
    "SyncConfirmedBySender": ("Sync", SYNC, "ReadIsCurrent"),
    "SyncAnsweredAtOnce": ("Sync", SYNC, "ReadIsCurrent"),
    "SyncedBeforeDecided": ("EarlyCommit", EARLY_COMMIT, "EveryNextLeaderHasIt"),
    "ConditionBeforeOwnLog": ("EarlyCommit", EARLY_COMMIT, "EveryNextLeaderHasIt"),
    "ConditionNotAwaited": ("EarlyCommit", EARLY_COMMIT, "EveryNextLeaderHasIt"),
    "ConditionWithoutQuorum": ("EarlyCommit", early_commit("abcd", writes=1), "EveryNextLeaderHasIt"),
    "ConditionDuringReconfig": ("EarlyCommit", early_commit("ab", writes=2, new_voters="bc", fragile=""), "EveryNextLeaderHasIt"),
}
# These remove rules for which the simulator has no mutant.
MODEL_MUTANTS = {
    "ExpressCoversClaims": ("Leases", RESUME, "DisconnectedBeforeExpiry"),
    "RecordCountsToTheEnd": ("Leases", RECORD, "DisconnectedBeforeExpiry"),
    "OldReportCounts": ("Election", ELECTION, "NoNeedlessElection"),
    "AdoptsOlderLog": ("StandingBack", THREE_VOTERS, "NoVoteForAnOlderLog"),
    "WinnerAlwaysStands": ("StandingBack", THREE_VOTERS, "HealthyQuorumLeads"),
    "SameEpochResubmits": ("Hold", HOLD, "AtMostOnceAndInOrder"),
    "PositionTrusted": ("EarlyCommit", EARLY_COMMIT, "EveryNextLeaderHasIt"),
}
MUTANTS = SIMULATOR_MUTANTS | MODEL_MUTANTS


def expect_safety(model, bounds, is_long=False):
    result = tlc.check(model, {"Faults": set()} | bounds, [*INVARIANTS[model], "Goals"], is_long)

    assert result.broken is None, f"{result.broken} is broken with {bounds}\n{result.output}"
    assert result.reached, "the bounds allow none of the model's situations"
    return result


def expect_violation(model, bounds, invariant):
    result = tlc.check(model, bounds, INVARIANTS[model])
    print(result.output)

    assert result.broken == invariant
    return f"breaks {invariant}"


COSTLY = pytest.mark.slow(reason="takes longer than the other models together; in CI, the simulator checks its rules on the code", minutes=1.5)
VIOLATION = pytest.mark.slow(reason="shows that the model can fail, which changes only with the model", minutes=0.15)


@pytest.mark.java("tlc")
@pytest.mark.load(1)
class TestModel:
    @pytest.mark.parametrize("model", [pytest.param(model, marks=[COSTLY] if model in ("Leases", "EarlyCommit") else []) for model in QUICK])
    def test_quick_bounds(self, model, record_property):
        results = [expect_safety(model, bounds) for bounds in QUICK[model]]
        record_property("summary", " + ".join(f"{result.states:,}" for result in results) + " states")

        assert set().union(*(result.reached for result in results)) == results[0].goals

    @pytest.mark.slow(reason="searches up to a million states", minutes=1)
    @pytest.mark.parametrize("name", LARGE)
    def test_large_bounds(self, name, record_property):
        result = expect_safety(*LARGE[name], is_long=True)
        record_property("summary", f"{result.states:,} states")

    @VIOLATION
    @pytest.mark.parametrize("name", REMOVED_ASSUMPTIONS)
    def test_removed_assumption(self, name, record_property):
        bounds = {"Faults": set()} | REMOVED_ASSUMPTIONS[name]
        record_property("summary", expect_violation("Leases", bounds, "DisconnectedBeforeExpiry"))

    @VIOLATION
    @pytest.mark.parametrize("name", MUTANTS)
    def test_mutant(self, name, record_property):
        model, bounds, invariant = MUTANTS[name]
        faults = bounds.get("Faults", set()) | {name}
        record_property("summary", expect_violation(model, bounds | {"Faults": faults}, invariant))

    @VIOLATION
    def test_standing_back_needs_its_substitute_to_vote_if_a_loss_cannot_be_seen(self, record_property):
        bounds = {"Count": 5, "Parts": {"restored", "silent"}, "Faults": set()}
        record_property("summary", expect_violation("StandingBack", bounds, "WriteIsKept"))

    @VIOLATION
    def test_a_one_way_loss_needs_the_same_rule_as_a_cut(self, record_property):
        bounds = LATENCY | {"Faults": {"PingsMissing", "LateEventIgnored"}}
        record_property("summary", expect_violation("Leases", bounds, "DisconnectedBeforeExpiry"))


@functools.cache
def rust_sources():
    return [path.read_text() for path in (ROOT / "src").rglob("*.rs")]


@functools.cache
def methods_of(owner):
    block = re.compile(rf"^impl(?:<.*?>)? {owner}\b[^\n]*\n(.*?)^}}", re.MULTILINE | re.DOTALL)
    bodies = [body for source in rust_sources() if owner in source for body in block.findall(source)]
    return {name for body in bodies for name in re.findall(r"\bfn (\w+)", body)}


@pytest.mark.parametrize("model", INVARIANTS)
def test_each_action_names_its_rust_functions(model):
    text = (tlc.MODELS / f"{model}.tla").read_text()
    disjunction = re.search(r"^Next ==(.*?)\n\n", text, re.MULTILINE | re.DOTALL)[1]
    actions = set(re.findall(r"\b[A-Z][a-z]\w+", disjunction)) - {"Epochs", "Followers", "Fragile", "Servers"}

    labelled = re.findall(r"^\\\* (?:Rust: (.+)|Given: .+)\n(\w+)", text, re.MULTILINE)
    assert {action for _, action in labelled} == actions

    for functions, action in labelled:
        for function in filter(None, functions.split(", ")):
            owner, name = function.split("::")
            assert name in methods_of(owner), f"{model}.tla: {action} names {function}, which src lacks"


def test_the_simulator_has_the_same_mutants():
    declared = re.findall(r'^    (\w+) = "', (ROOT / "src/mutant.rs").read_text(), re.MULTILINE)

    assert MUTANTS.keys() & declared == SIMULATOR_MUTANTS.keys()


def test_the_real_percentages_satisfy_the_bound_of_the_lease_model():
    """Ticks are too coarse for a margin of 1 %. This is the sum in `leases` with the real numbers, as shares of the timeout."""
    source = (ROOT / "src/member/clients/lease.rs").read_text()
    answer = Fraction(int(re.search(r"const ANSWER_PERCENT: i64 = (\d+);", source)[1]), 100)
    source = (ROOT / "src/state/engine/sessions/kept.rs").read_text()
    kept = Fraction(int(re.search(r"const KEPT_PERCENT: i64 = (\d+);", source)[1]), 100)
    latency = drift = Fraction(1, 100)

    connected_until = (answer + Fraction(2, 3)) / (1 - drift) + latency
    earliest_expiry = 1 / (1 + drift)
    assert connected_until < earliest_expiry

    # The same from the member's last answer, for a session that it has released.
    assert Fraction(2, 3) / (1 - drift) + latency < kept / (1 + drift)

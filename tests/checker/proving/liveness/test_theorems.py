"""The core is proved live, and no rules are that can get stuck."""

from pathlib import Path

import pytest

from raftimpl import message_filter
from raftimpl.core import flow, raft
from raftimpl.core.raft import Raft
from raftimpl.core.types import Entries
from raftimpl.description import STANDARD, describe
from raftimpl.timers import Expiry, Timers, TimerState
from raftproof.checking.raft.mutants import MUTANTS
from raftproof.common.capacity import default_workers
from raftproof.common.worker_pool import tasks_on
from raftproof.proving import CodeOptions, collect_queries, prove_liveness
from raftproof.proving.code.theorems import CodeOutcome
from raftproof.proving.code.theorems import prove_theorem as prove_safety_theorem
from raftproof.proving.liveness import step_proofs
from raftproof.proving.liveness.step_lemmas import SAFEGUARDS
from raftproof.proving.liveness.theorems import CONCLUSIONS, prove_theorem
from raftspec import properties
from tests.checker.proving.liveness import stuck_rules
from tests.checker.proving.liveness.stuck_rules import STUCK
from tests.support.detectors import DETECTORS, LEFT_TO_LIVENESS_PROOF
from tests.support.second_solver import BY_PATTERNS, QUICK, assert_mostly_confirmed
from tests.support.seeds import SEED_OFFSET
from tests.support.sizes import sized

INPUT_OF = {name: detectors.liveness for name, detectors in DETECTORS.items() if detectors.liveness}

LIVE = {
    "vote-only-once": "RequestVote",
    "obey-old-timeout-now": "TimeoutNow",
    "transfer-to-anyone": "TransferLeadership",
    "back-up-one-by-one": "AppendEntriesResponse",
    "snapshot-at-every-heartbeat": "HeartbeatTimeout",
}
"""Mutants that are harmless, or only send too much, with the only input that reaches the changed rule."""


def step_lemmas_of(input: str, rules: type[Raft] = Raft) -> CodeOutcome:
    return prove_theorem(describe(rules), CodeOptions(), f"Step lemmas for {input}")


@pytest.mark.parametrize("input", ["Restart", "CheckQuorum"])
def test_the_core_satisfies_some_step_lemmas(input: str) -> None:
    outcome = step_lemmas_of(input).outcome
    assert (outcome.verdict, outcome.detail) == ("proved", "")


@pytest.mark.slow
def test_the_core_is_live(tmp_path: Path) -> None:
    """The large size uses another seed of the solver, on which the proof must not depend."""
    with tasks_on(default_workers()) as tasks, collect_queries() as queries:
        proof = prove_liveness(options=sized(CodeOptions(), CodeOptions(seed=1 + SEED_OFFSET)), tasks=tasks)
    assert [(each.name, each.detail) for each in proof.outcomes if each.verdict != "proved"] == []
    assert proof.verdict == "proved"
    files = queries.write(tmp_path)
    assert_mostly_confirmed([file.path for file in files if file.theorem not in CONCLUSIONS], QUICK)
    assert_mostly_confirmed([file.path for file in files if file.theorem in CONCLUSIONS], BY_PATTERNS)


@pytest.mark.slow
@pytest.mark.parametrize("name", sized(["isolated-leader-stays", *LEFT_TO_LIVENESS_PROOF], INPUT_OF))
def test_a_mutant_that_can_get_stuck_is_refuted(name: str) -> None:
    outcome = step_lemmas_of(INPUT_OF[name], MUTANTS[name].variant).outcome
    assert outcome.verdict == "refuted", outcome.detail


def test_all_such_mutants_are_tried_and_all_harmless_ones() -> None:
    of_liveness = (properties.LIVENESS.name, properties.AVAILABILITY.name)
    assert {name for name, each in MUTANTS.items() if each.violates in of_liveness} <= INPUT_OF.keys()
    assert {name for name, each in MUTANTS.items() if each.violates is None} <= LIVE.keys()


def sends_no_entry(entries: Entries, max_bytes: int) -> int:
    return 0


@pytest.mark.slow
def test_the_size_of_a_batch_is_not_trusted(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (flow, raft, step_proofs):
        monkeypatch.setattr(module, "count_within", sends_no_entry)
    assert step_lemmas_of("HeartbeatTimeout").outcome.verdict == "refuted"


@pytest.mark.slow
@pytest.mark.parametrize("name", sized(["obey-old-timeout-now"], LIVE))
def test_a_harmless_mutant_is_proved(name: str) -> None:
    outcome = step_lemmas_of(LIVE[name], MUTANTS[name].variant).outcome
    assert outcome.verdict == "proved", outcome.detail


@pytest.mark.slow
@pytest.mark.parametrize(
    "rules",
    sized([rules for rules in STUCK if rules.__name__ in ("RestartsWithALeader", "SaysNoConflict")], STUCK),
    ids=lambda each: each.__name__,
)
def test_rules_that_can_get_stuck_are_refuted(rules: type[Raft]) -> None:
    input, lemma = STUCK[rules]
    result = step_lemmas_of(input, rules)
    assert (result.outcome.verdict, result.outcome.detail) == ("refuted", lemma.text)
    assert result.refutation
    assert result.refutation.place.file == stuck_rules.__file__


def test_each_safeguard_refutes_some_rules() -> None:
    assert set(SAFEGUARDS) <= {lemma for _, lemma in STUCK.values()}


def test_the_driver_admits_the_messages_of_proved_rules() -> None:
    outcome = prove_theorem(STANDARD, CodeOptions(), "The driver admits valid messages").outcome
    assert (outcome.verdict, outcome.detail) == ("proved", "")


@pytest.mark.slow
@pytest.mark.parametrize(("limit", "value"), [("MAX_NUMBER_IN_1970", 2**50 - 1), ("MAX_PENDING_READS", 99)])
def test_a_stricter_filter_is_not_proved(limit: str, value: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(message_filter, limit, value)
    outcome = prove_theorem(STANDARD, CodeOptions(), "The driver admits valid messages").outcome
    assert (outcome.verdict, outcome.detail.startswith("no proof")) == ("inconclusive", True)


class EndlessTimers(Timers):
    def check_election(self, timers: TimerState, draw: float) -> Expiry:
        return Expiry(timers)


class NeverTimesOut(Raft):
    timers = EndlessTimers


@pytest.mark.slow
def test_rules_with_their_own_timers_are_not_proved_live() -> None:
    assert step_lemmas_of("CheckQuorum", NeverTimesOut).outcome.verdict == "proved"
    assert prove_safety_theorem(describe(NeverTimesOut), CodeOptions(), "CheckQuorum").outcome.verdict == "proved"
    outcome = prove_theorem(describe(NeverTimesOut), CodeOptions(), "A stable leader emerges").outcome
    assert (outcome.verdict, "own timers" in outcome.detail) == ("inconclusive", True)

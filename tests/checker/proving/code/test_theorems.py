"""The core is proved, and no wrong rule is."""

import ast
import inspect
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest

from raftimpl.core import flow, raft
from raftimpl.core.flow import count_within
from raftimpl.core.raft import Raft
from raftimpl.core.types import Entries, Persist, ServerState
from raftimpl.description import describe
from raftproof.checking.raft.mutants import MUTANTS
from raftproof.common.capacity import default_workers
from raftproof.common.worker_pool import tasks_on
from raftproof.proving import CodeOptions, collect_queries, prove_code
from raftproof.proving.code import cluster_induction, spec_state
from raftproof.proving.code.assumptions import OPTIONS, made_with
from raftproof.proving.code.step_theorem import MEMBERSHIP_QUERIES, SUMMARIES
from raftproof.proving.code.theorems import CodeOutcome, prove_theorem
from raftproof.proving.interpreter.operators import is_subset
from raftproof.proving.interpreter.path import path
from raftproof.proving.interpreter.sequences import cardinality
from raftproof.proving.interpreter.terms import all_of
from tests.checker.proving.code.wrong_rules import BROKEN, WRONG
from tests.conftest import ROOT
from tests.support.detectors import DETECTORS, LEFT_TO_CODE_PROOF
from tests.support.second_solver import QUICK, assert_mostly_confirmed
from tests.support.sizes import IS_SOAK, sized

THEOREM_OF = {name: detectors.code for name, detectors in DETECTORS.items() if detectors.code}
INCONCLUSIVE = {"compact-uncommitted", "ranking-goes-stale", "cached-members-survive-snapshot"}
"""The first calls a decoder in C. The others need an invariant of a custom field."""


def result_of(variant: type[Raft], theorem: str, compare: bool = False) -> CodeOutcome:
    return prove_theorem(describe(variant), CodeOptions(compare=compare), theorem)


@pytest.mark.slow
@pytest.mark.parametrize(
    "theorem",
    sized(
        [
            "Start",
            "CheckQuorum",
            "Membership queries are pure",
            "The counted quorums overlap",
            "Executions refine the specification",
            "The code is safe",
        ],
        plus=["The invariant implies the lemmas", "Other servers are unaffected"],
    ),
)
def test_a_part_of_the_proof(theorem: str) -> None:
    result = result_of(Raft, theorem, compare=True)
    assert (result.outcome.verdict, result.outcome.detail, result.examples) == ("proved", "", result.paths)


@pytest.fixture(scope="module")
def proof_and_queries() -> tuple[Any, Any]:
    """The whole proof. Its examples and queries more than double its time, and only tests of `make soak` need them."""
    with tasks_on(default_workers()) as tasks, collect_queries() if IS_SOAK else nullcontext() as queries:
        return prove_code(options=CodeOptions(compare=IS_SOAK), tasks=tasks), queries


@pytest.mark.slow
def test_cpython_and_cvc5_confirm_the_whole_proof(proof_and_queries: tuple[Any, Any], tmp_path: Path) -> None:
    """Contradictory assumptions would prove everything. Then paths would have no example."""
    proof, queries = proof_and_queries
    assert proof.verdict == "proved"
    assert all(result.examples >= result.paths * 2 // 3 for result in proof.results)
    assert_mostly_confirmed([file.path for file in queries.write(tmp_path)], QUICK)


@pytest.mark.slow
def test_the_core_is_proved_and_every_statement_is_on_a_path(proof_and_queries: tuple[Any, Any]) -> None:
    proof, _ = proof_and_queries
    assert [(each.name, each.detail) for each in proof.outcomes if each.verdict != "proved"] == []
    assert proof.verdict == "proved"
    executed = {place.line for result in proof.results for place in result.executed if place.file == raft.__file__}
    functions = [node for node in ast.walk(ast.parse(inspect.getsource(raft))) if isinstance(node, ast.FunctionDef)]
    statements = [
        node for each in functions for top in each.body for node in ast.walk(top) if isinstance(node, ast.stmt)
    ]
    assert {type(node) for node in statements if node.lineno not in executed} == {ast.Raise}


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", sized(["read-locally-without-leader", "compact-uncommitted", *LEFT_TO_CODE_PROOF], THEOREM_OF)
)
def test_an_unsafe_mutant_has_a_counterexample(name: str) -> None:
    result = result_of(MUTANTS[name].variant, THEOREM_OF[name])
    assert result.outcome.verdict in (["inconclusive"] if name in INCONCLUSIVE else BROKEN), result.outcome.detail


def test_all_unsafe_mutants_are_tried() -> None:
    not_proved = (None, "Liveness Under Synchrony", "Availability", "Recovery", "Leaders Do Not Flood Followers")
    unsafe = {name for name, each in MUTANTS.items() if each.violates not in not_proved or each.action}
    assert THEOREM_OF.keys() == unsafe


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "theorem"),
    sized(
        [("transfer-to-anyone", "TransferLeadership")],
        plus=[
            ("vote-only-once", "RequestVote"),
            ("obey-old-timeout-now", "TimeoutNow"),
            ("back-up-one-by-one", "AppendEntriesResponse"),
        ],
    ),
)
def test_a_harmless_mutant_is_proved(name: str, theorem: str) -> None:
    """No other input reaches the changed rule."""
    assert result_of(MUTANTS[name].variant, theorem).outcome.verdict == "proved"


class SearchesByPosition(Raft):
    """Finds the first changed entry by its position, from 0, and not by its index."""

    def durable_writes(self, before: ServerState, after: ServerState) -> tuple[Persist, ...]:
        old = before.log.entries
        new = after.log.entries
        shorter = min(len(old), len(new))
        if before.log.snapshot != after.log.snapshot or old[:shorter] == new[:shorter]:
            return super().durable_writes(before, after)
        equal = next(position for position in range(shorter) if old[position] != new[position])
        return (Persist(after.current_term, after.voted_for, after.log.first_index + equal, new[equal:]),)


@pytest.mark.slow
def test_a_search_by_position_is_proved() -> None:
    assert result_of(SearchesByPosition, "AppendEntries").outcome.verdict == "proved"


@pytest.mark.slow
@pytest.mark.parametrize(
    "variant",
    sized(
        [
            rules
            for rules in WRONG
            if rules.__name__
            in (
                "ReturnsAList",
                "CommitsItsLogAtTheStart",
                "GarbageAtTheStart",
                "PatchedInLargeClusters",
                "InterceptsItsRules",
            )
        ],
        WRONG,
    ),
    ids=lambda variant: variant.__name__,
)
def test_a_wrong_rule_is_not_proved(variant: type[Raft]) -> None:
    theorem, verdicts = WRONG[variant]
    result = result_of(variant, theorem)
    assert result.outcome.verdict in verdicts, result.outcome.detail
    if result.refutation and variant.__name__ != "OtherFirstVoters":  # a constructor is no rule
        assert result.refutation.place.file.endswith("wrong_rules.py")


def forgets_to_return(entries: Entries, max_bytes: int) -> None:
    min(len(entries), max_bytes)


@pytest.mark.slow
def test_a_replaced_result_must_keep_its_contract(monkeypatch: pytest.MonkeyPatch) -> None:
    """The proof once replaced any result of `count_within` by an integer, also None."""
    for module in (flow, raft):
        monkeypatch.setattr(module, "count_within", forgets_to_return)
    monkeypatch.setitem(SUMMARIES, forgets_to_return, SUMMARIES[count_within])
    outcome = result_of(Raft, "TransferLeadership").outcome
    assert (outcome.verdict, "TypeError" in outcome.detail) == ("refuted", True)


def test_a_comparison_needs_examples(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftproof.proving.code.counterexamples.SIZES", ())
    monkeypatch.setattr("raftproof.proving.interpreter.path.ATTEMPTS", ())
    assert "no small example" in result_of(Raft, "CheckQuorum", compare=True).outcome.detail


@pytest.mark.slow
@pytest.mark.parametrize("compare", sized([False], plus=[True]))
def test_contradictory_assumptions_prove_nothing(monkeypatch: pytest.MonkeyPatch, compare: bool) -> None:
    monkeypatch.setattr("raftproof.proving.code.assumptions.MAX_SERVERS", 0)
    outcome = result_of(Raft, "Start", compare).outcome
    assert outcome.verdict == "inconclusive"
    assert "contradict each other" in outcome.detail


def test_the_proof_stops_at_the_first_refutation() -> None:
    proof = prove_code(MUTANTS["forget-snapshot"].variant)
    assert (proof.verdict, len(proof.results)) == ("refuted", 1)


@pytest.mark.slow
def test_a_server_uses_the_rules_only_as_the_proof_does() -> None:
    trees = [
        ast.parse(file.read_text())
        for part in ("node", "etcd")
        for file in (ROOT / "server/raftserver" / part).rglob("*.py")
    ]
    nodes = [node for tree in trees for node in ast.walk(tree)]
    used = {node.attr for node in nodes if isinstance(node, ast.Attribute) and ast.unparse(node.value).endswith("raft")}
    options = {"max_append_entries", "max_append_bytes", "__name__"}  # reading these runs no rule
    assert used - options == {"start", "step", "first_configuration", "may_write_last", *MEMBERSHIP_QUERIES}
    (made,) = (node for node in nodes if isinstance(node, ast.Call) and ast.unparse(node.func) == "design.rules")
    shape = made_with(lambda *positional, **keywords: (len(positional), list(keywords)), **OPTIONS)
    assert (len(made.args), [each.arg for each in made.keywords]) == shape


# The argument can fail


def is_proved(part: cluster_induction.ProofPart) -> bool:
    return not [goal for _ in path.explore(part) for goal in path.goals]


@pytest.mark.parametrize("missing", cluster_induction.induction_premises()[0])
def test_the_induction_needs_each_premise(missing: str) -> None:
    def without_it() -> None:
        premises, goal = cluster_induction.induction_premises()
        path.assume(*(premise for name, premise in premises.items() if name != missing))
        path.require("the invariant", goal)

    assert not is_proved(without_it)


def test_half_of_the_voters_are_no_quorum() -> None:
    def is_half(q: object, g: object) -> object:
        voters = spec_state.configuration(g).voters
        return all_of(is_subset(q, voters), 2 * cardinality(q) >= cardinality(voters))  # type: ignore[arg-type]

    assert not is_proved(lambda: cluster_induction.quorums_intersect(is_half, is_half))


@pytest.mark.slow
def test_quorums_of_any_two_configurations_need_not_intersect(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        cluster_induction, "may_follow", lambda g, h: spec_state.GREATEST_ID(g) <= spec_state.GREATEST_ID(h)
    )
    assert not is_proved(next(cluster_induction.quorum_parts()))


@pytest.mark.slow
def test_other_servers_need_election_safety(monkeypatch: pytest.MonkeyPatch) -> None:
    """A second leader of the term would start heartbeat rounds, too."""
    monkeypatch.setattr(cluster_induction, "assume_safety", lambda *_: None)
    assert not is_proved(lambda: cluster_induction.other_servers_stay_related(leads=True))


@pytest.mark.slow
def test_the_assumptions_of_the_argument_are_consistent(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftproof.proving.interpreter.path.ATTEMPTS", ())
    for part in (
        *cluster_induction.quorum_parts(),
        cluster_induction.every_step_refines,
        *cluster_induction.safety_parts(),
    ):
        assert {path.proves(False) for _ in path.explore(part)} == {False}

"""The theorems about quorums are proved, and wrong quorums are found out."""

import re
from collections.abc import Callable, Iterator
from typing import Any, cast

import pytest
import z3

from raftproof.common.errors import UsageError
from raftproof.proving import TheoremResult, conclusion_of, prove_quorums, z3_queries
from raftproof.proving.quorum.theorems import (
    THEOREMS,
    TWO_QUORUMS_SHARE_A_SERVER,
    two_servers_change,
    two_servers_change_safely_if_even,
)
from raftproof.proving.results import in_words
from raftproof.proving.z3_queries import Query, Theorem, ask, follow
from raftspec import quorum
from raftspec.proof import RAFT

LEAST = "A majority is (n+1)/2 rounded up"
OVERLAP = TWO_QUORUMS_SHARE_A_SERVER
SMALLER = "No smaller quorum is safe"
EXACTLY = "fault_tolerance(n) correctly computes how many failures n servers survive"
ODD = "2k+1 servers survive k failures"
EVEN = "2k servers survive k-1 failures"
USELESS = "2k servers survive no more failures than 2k-1 servers"
ONE = "Adding or removing one server is safe"
TWO = "Adding or removing two servers at once is unsafe"
JOINT = "Joint quorums overlap with old, new and joint quorums"
INDEXES = "The highest index held by a quorum is computed correctly (up to 5 servers)"
TWO_ZONES = "Two zones are never enough to survive a zone outage"
ZONE = (
    "A cluster stays available if a failed zone has under half of the voters",
    "No committed write is lost if a failed zone has at most half of the voters",
)
ALL = [LEAST, OVERLAP, SMALLER, EXACTLY, ODD, EVEN, USELESS, ONE, TWO, JOINT, TWO_ZONES, *ZONE, INDEXES]


def statuses(monkeypatch: pytest.MonkeyPatch, **functions: Callable[..., Any]) -> dict[str, str]:
    """Return what becomes of the theorems if these functions of the specification are replaced."""
    for name, function in functions.items():
        monkeypatch.setattr(quorum, name, function)
    return {outcome.name: outcome.verdict for outcome in prove_quorums().outcomes}


def test_every_theorem_is_proved() -> None:
    outcomes = prove_quorums().outcomes
    assert [outcome.name for outcome in outcomes] == ALL
    assert {outcome.verdict for outcome in outcomes} == {"proved"}
    assert conclusion_of("the claim", outcomes).verdict == "proved"
    for outcome in outcomes:
        assert outcome.source
        assert any(word in outcome.meaning for word in ("every", "for all", "only")), outcome.name


@pytest.mark.slow
@pytest.mark.parametrize(
    ("majority", "refuted"),
    [
        (lambda n: n // 2, {LEAST, OVERLAP, ODD, EVEN, ONE, TWO, JOINT, TWO_ZONES, *ZONE}),
        (lambda n: (n + 1) // 2, {LEAST, OVERLAP, EVEN, USELESS, ONE, TWO, JOINT, TWO_ZONES, *ZONE}),
        (lambda n: n // 2 + 2, {LEAST, SMALLER, ODD, EVEN, TWO, *ZONE}),
        (lambda n: (n + 1) // 2 + 1, {LEAST, SMALLER, ODD, USELESS, TWO, *ZONE}),
        (lambda n: n, {LEAST, SMALLER, ODD, EVEN, TWO, *ZONE}),
        (lambda n: n - n + 1, {LEAST, OVERLAP, ODD, EVEN, USELESS, ONE, TWO, JOINT, TWO_ZONES, *ZONE}),
        (lambda n: n // -2 + n + 1, set()),  # another way to write it
    ],
)
def test_a_wrong_majority_is_refuted(
    majority: Callable[[Any], Any], refuted: set[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    found = statuses(monkeypatch, majority=majority)
    assert {name for name, verdict in found.items() if verdict == "refuted"} == refuted
    assert {name for name, verdict in found.items() if verdict == "inconclusive"} == set()


@pytest.mark.slow
@pytest.mark.parametrize("wrong", [lambda n: n // 2, lambda n: n - n // 2, lambda n: 0 * n])
def test_a_wrong_fault_tolerance_is_refuted(wrong: Callable[[Any], Any], monkeypatch: pytest.MonkeyPatch) -> None:
    found = statuses(monkeypatch, fault_tolerance=wrong)
    assert found[EXACTLY] == "refuted"


@pytest.mark.slow
@pytest.mark.parametrize(
    "wrong",
    [
        lambda quorum, indexes: sorted(indexes)[quorum - 1],
        lambda quorum, indexes: max(indexes),
        lambda quorum, indexes: min(indexes),
        lambda quorum, indexes: list(indexes)[quorum - 1],
        lambda quorum, indexes: sorted(indexes, reverse=True)[min(quorum, len(indexes) - 1)],
    ],
)
def test_a_wrong_greatest_index_is_refuted(wrong: Callable[[int, Any], Any], monkeypatch: pytest.MonkeyPatch) -> None:
    assert statuses(monkeypatch, greatest_index_held_by=wrong)[INDEXES] == "refuted"


def test_a_counterexample_is_told(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(quorum, "majority", lambda n: (n + 1) // 2)
    outcomes = {outcome.name: outcome for outcome in prove_quorums().outcomes}
    assert "n = 2" in outcomes[OVERLAP].detail
    assert "k = 1" in outcomes[USELESS].detail


def test_the_witness_of_a_two_server_change() -> None:
    outcome = next(outcome for outcome in prove_quorums().outcomes if outcome.name == TWO)
    assert (
        outcome.detail
        == "smallest example: going from {s0} to {s0, s1, s2}, the quorums {s0} and {s1, s2} are disjoint"
    )


def test_a_majority_that_looks_at_the_number_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(UsageError, match="branches on n"):
        statuses(monkeypatch, majority=lambda n: n // 2 + 1 if n > 3 else n)


@pytest.mark.parametrize("theorem", THEOREMS[:-1], ids=lambda theorem: theorem.name)
def test_no_theorem_is_true_because_its_hypotheses_never_are(theorem: Theorem) -> None:
    is_change = theorem.argument is two_servers_change
    found = two_servers_change_safely_if_even() if is_change else theorem.argument()
    queries = list(cast("Iterator[Query]", found))
    assert queries
    for query in queries:
        solver = z3.Solver()
        solver.add(*query.hypotheses)
        assert solver.check() == z3.sat, query.title


def test_only_unsat_counts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(z3_queries, "RESOURCES_PER_QUERY", 100)
    x, y, z = z3.Ints("x y z")
    hard = Query("a sum of two cubes", x * x * x + y * y * y != z * z * z, (x > 0, y > 0, z > 0))
    assert ask(hard).verdict == "inconclusive"
    found = follow([hard])
    assert found.verdict == "inconclusive"
    assert "reached its resource limit" in found.detail
    outcome = TheoremResult("name", "meaning", "source", found.verdict, 0.0, found.detail)
    assert conclusion_of("the claim", [outcome]).verdict == "inconclusive"
    assert conclusion_of("the claim", []).verdict == "inconclusive"


def test_an_argument_ends_where_it_fails() -> None:
    asked = []

    def queries() -> Any:
        for number in range(3):
            asked.append(number)
            yield Query(f"number {number}", z3.IntVal(number) != 1)

    assert follow(queries()).verdict == "refuted"
    assert asked == [0, 1]


def test_sets_in_words() -> None:
    assert in_words([]) == "{}"
    assert in_words(range(3)) == "{s0, s1, s2}"
    assert in_words(range(10**9)) == "{s0, s1, s2, ..., s999999999}"


def test_theorems_have_different_names() -> None:
    names = [theorem.name for theorem in THEOREMS]
    assert len(set(names)) == len(names)


def test_the_axiom_of_the_safety_proof_names_the_theorems_that_prove_it() -> None:
    axiom, of_commits = RAFT.axioms
    assert of_commits.name == "Commit Quorums Intersect Election Quorums"  # for majorities, it is the first again
    named = re.findall('"([^"]+)"', axiom.source)
    assert len(named) == 3
    assert set(named) <= {theorem.name for theorem in THEOREMS}

"""The term-by-term search of Raft: what it reaches, and a sceptic's attempts to get a wrong HOLDS from it."""

import ast
from collections.abc import Collection
from dataclasses import replace as with_fields
from typing import Any

import pytest
from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof import Result
from raftproof.checking.engine.abstraction.search import AbstractionSearch
from raftproof.checking.engine.case_split import WHOLE, Case
from raftproof.checking.engine.counterexamples import execute, first_violation
from raftproof.checking.engine.interface import SearchOptions
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.raft import MUTANTS, Bounds, raft_properties, raft_system, safety
from raftproof.checking.raft.property_views import log_of
from raftproof.checking.raft.rules_loader import AUDITED_CORE, code_of, core_digest, design_of, plain_syntax
from raftproof.checking.raft.stages.raft_check import RaftCheck
from raftproof.checking.raft.symmetry import permute_entries, permute_node
from raftproof.checking.raft.term_by_term import by_terms
from raftspec.properties import REFINES_THE_SPECIFICATION
from tests.support.detectors import TERMS, mutants_detected_by, one_per_property
from tests.support.exact import abstract_vectors, reachable_vectors
from tests.support.sizes import sized

NO_WRITE = Bounds(writes=0)


def problem_of(bounds: Bounds, variant: str | None = None, *names: str) -> RaftCheck:
    names = names or tuple(checked.name for checked in raft_properties(bounds, design_of(variant).rules))
    return RaftCheck(
        bounds, design_of(variant), names, None, True, code_of(design_of(variant)), traces_code=False
    ).with_any_numbers()


def assert_replays(result: Result, variant: str) -> None:
    """The counterexample must be a behaviour within the exact bounds, with the history in real time."""
    bounds = Bounds.from_dict(result.bounds)
    found = result.counterexample
    semantics = Semantics(raft_system(bounds, design_of(variant).rules))
    violated = [checked for checked in safety(bounds, design_of(variant).rules) if checked.name == found.violated]
    assert first_violation(semantics, violated, execute(semantics, found.events)) == (found.length, found.violated)


FEATURES = {
    "crashes": {"servers": 2, "crashes": 1},
    "five servers": {"servers": 5, "crashes": 1},
    "three terms": {"terms": 3, "crashes": 1},
    "two writes": {"servers": 2, "writes": 2},
    "forwarding": {"writes": 1, "forwarding": True},
    "disks": {"crashes": 1, "saved_commits": True, "lost_entries": True},
    "crash points": {"servers": 2, "crashes": 1, "crash_points": True},
    "snapshots": {"compactions": 1, "heartbeats": 1},
    "transfers": {"pre_vote": True, "transfers": 1, "quorum_timeouts": 1},
    "a removal": {"changes": 1},
    "learners": {"servers": 2, "changes": 1, "spares": 1, "learners": True},
    "joint consensus": {"servers": 2, "changes": 1, "spares": 1, "joint": True, "replacements_only": True},
}


@pytest.mark.slow
@pytest.mark.parametrize("feature", sized(["crashes"], list(FEATURES)))
def test_raft_holds_by_terms_under_all_permutations(feature: str, monkeypatch: pytest.MonkeyPatch) -> None:
    bounds = with_fields(NO_WRITE, **FEATURES[feature])
    monkeypatch.setattr(
        "raftproof.checking.raft.rules_loader.core_digest", lambda: "edited"
    )  # so that the audit is complete
    result = problem_of(bounds).check(WHOLE)
    assert (result.verdict, result.by_epochs, result.clock_failure) == ("holds", True, None)


def test_the_audited_core_is_the_current_one() -> None:
    assert core_digest() == AUDITED_CORE, (
        "the core's code has changed. Repeat the audit with\n"
        "    SOAK=1 pytest tests/checker/checking/raft/test_term_by_term.py -k under_all_permutations\n"
        f"and, if it passes, set AUDITED_CORE in checking/raft/rules_loader.py to {core_digest()}"
    )


def test_the_digest_sees_all_code_but_no_comment() -> None:
    def plain(source: str) -> str:
        return ascii(plain_syntax(ast.parse(source)))

    assert plain("'a'\ndef f(x):\n  'b'\n  return (x)  # c\nY = 1\n'd'") == plain("def f(x): return x\nY = 1")
    values = [
        "0",
        "False",
        "None",
        "''",
        "[]",
        "[0]",
        "{**a, b: c}",
        "{b: a, **c}",
        "a[:b]",
        "a[b:]",
        "a < b",
        "a <= b",
    ]
    assert len({plain(f"x = {value}") for value in values}) == len(values)


def test_an_edited_core_gets_the_full_audit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftproof.checking.raft.rules_loader.core_digest", lambda: "edited")
    assert problem_of(NO_WRITE).system(WHOLE).audit


def reached_by_terms(bounds: Bounds, case: Case = WHOLE, kept: Collection[str] = ()) -> tuple[set[Any], set[Any]]:
    """Return all vectors of logs, and all server states."""
    search = AbstractionSearch(by_terms(raft_system(bounds), bounds, case, kept), [], SearchOptions())
    search.run()
    assert search.visited_all
    logs = set()
    nodes = set()
    for node_sets, _ in search.abstract_states():
        nodes.update(*node_sets)
        for names in search.symmetry.permutations:
            logs.add(tuple(permute_entries(log_of(node_sets[names.index(pid)][0]), names) for pid in sorted(names)))
    return logs, {permute_node(node, names) for node in nodes for names in search.symmetry.permutations}


@pytest.mark.parametrize(
    "options",
    sized(
        [
            {"servers": 2, "crashes": 1},
            {"servers": 2, "terms": 1, "writes": 2, "forwarding": True},
        ],
        plus=[
            {"servers": 2, "writes": 2, "forwarding": True},
            {"terms": 3},
            {"servers": 4},
            {"writes": 2},
            *(options for name, options in FEATURES.items() if name not in ("five servers", "three terms")),
        ],
    ),
    ids=str,
)
def test_it_reaches_all_logs_and_server_states_of_the_real_system(options: dict[str, Any]) -> None:
    """Larger clusters are compared with the search that merges only networks, and so has all real vectors."""
    bounds = with_fields(NO_WRITE, **options)
    logs, nodes = reached_by_terms(bounds)
    system = raft_system(bounds)
    is_small = bounds.all_servers == 2
    for vector, _ in reachable_vectors(system) if is_small else abstract_vectors(system, merges_only_networks=True):
        assert tuple(map(log_of, vector)) in logs
        assert nodes.issuperset(vector)


@pytest.mark.slow
@pytest.mark.parametrize(
    "options",
    sized(
        [{"servers": 2, "crashes": 1}, {"servers": 1, "terms": 4, "crashes": 1, "quorum_timeouts": 1}],
        plus=[{"servers": 2, name: 1} for name in ("heartbeats", "compactions", "transfers", "quorum_timeouts")],
    ),
    ids=str,
)
def test_it_reaches_all_real_states_if_it_counts_the_events(options: dict[str, Any]) -> None:
    bounds = with_fields(NO_WRITE, **options)
    logs, nodes = reached_by_terms(bounds, kept=options)
    real = [vector for vector, _ in reachable_vectors(raft_system(bounds))]
    assert logs >= {tuple(map(log_of, vector)) for vector in real}
    assert nodes >= {node for vector in real for node in vector}


@pytest.mark.slow
@pytest.mark.parametrize(
    "bounds", sized([Bounds(servers=2, writes=2)], plus=[Bounds(writes=0, changes=2)]), ids=Bounds.in_brief
)
def test_the_cases_together_reach_all_logs(bounds: Bounds) -> None:
    whole, _ = reached_by_terms(bounds)
    parts = [reached_by_terms(bounds, case)[0] for case in problem_of(bounds).parts(WHOLE)]
    assert all(part < whole for part in parts)
    assert set().union(*parts) == whole


@pytest.mark.slow
@pytest.mark.parametrize("servers", sized([3], plus=[5]))
def test_figure_8_needs_no_hints(servers: int) -> None:
    result = problem_of(Bounds(servers, terms=4, writes=0, batch=1), "commit-old-terms").check(WHOLE)
    assert (result.counterexample.violated, result.by_epochs) == ("Leader Completeness", True)
    assert_replays(result, "commit-old-terms")


@pytest.mark.slow
def test_the_membership_bug_of_2015_needs_no_hints() -> None:
    bounds = Bounds(servers=4, terms=3, writes=0, changes=2)
    result = problem_of(bounds, "change-before-own-commit", "Leader Completeness").check(WHOLE)
    assert (result.counterexample.violated, result.by_epochs) == ("Leader Completeness", True)


def without_hints(name: str) -> Bounds:
    return with_fields(MUTANTS[name].bounds, candidates={}, cut=())


@pytest.mark.parametrize("name", sized(["count-old-votes"], one_per_property(mutants_detected_by(TERMS))))
def test_each_mutant_is_caught_by_terms_without_hints(name: str) -> None:
    result = problem_of(without_hints(name), name).search(WHOLE)
    assert result.verdict == "violated"
    assert result.by_epochs or name == "snapshot-drops-suffix"  # the walks cannot confirm its first alarm
    assert_replays(result, name)


class ObeysOneStaleMessage(Raft):
    """The first stale message of each type is refused correctly. Only a stale commit index makes it forget its vote."""

    def handle_append_entries(self, state: Any, leader: int, request: Any) -> core.Step:
        if request.term < state.current_term and request.leader_commit and self.is_affected(state):
            return core.Step(replace(state, voted_for=None))
        return super().handle_append_entries(state, leader, request)

    def is_affected(self, state: Any) -> bool:
        return True


class OneServerObeysAStaleMessage(ObeysOneStaleMessage):
    def is_affected(self, state: Any) -> bool:
        return state.id == 2 and state.role is core.Role.LEADER


class CountsStaleAcknowledgements(Raft):
    def handle_append_entries_response(self, state: Any, follower: int, response: Any) -> core.Step:
        return super().handle_append_entries_response(state, follower, replace(response, term=state.current_term))


class KeepsVotesAcrossTerms(Raft):
    def follower_in_term(self, state: Any, term: int, voted_for: int | None = None) -> core.ServerState:
        return replace(super().follower_in_term(state, term, voted_for), votes_granted=state.votes_granted)


class RemembersHavingLed(Raft):
    """A former leader needs no votes. The flag is in a field that no abstraction key and no property reads."""

    def follower_in_term(self, state: Any, term: int, voted_for: int | None = None) -> core.ServerState:
        has_led = state.read_round or state.role is core.Role.LEADER
        return replace(super().follower_in_term(state, term, voted_for), read_round=int(has_led))

    def is_quorum(self, state: Any, servers: Any) -> bool:
        return bool(state.read_round) or super().is_quorum(state, servers)


class InspectsCommands(Raft):
    """It fails only if the second write reaches a deposed leader, after its successor has got the first write."""

    def leader_commit_index(self, state: Any) -> int:
        if [(entry.term, entry.command) for entry in state.log.entries] == [(1, None), (1, b"w2")]:
            return state.log.last_index
        return super().leader_commit_index(state)


class OneServerVotesTwice(Raft):
    def has_vote_for(self, state: Any, candidate: int) -> bool:
        return (state.id, state.current_term, candidate) == (2, 2, 1) or super().has_vote_for(state, candidate)


class OneServerKeepsItsTimer(Raft):
    """Its states and messages are symmetric; only an output is not."""

    def handle_append_entries(self, state: Any, leader: int, request: Any) -> core.Step:
        after, outputs = super().handle_append_entries(state, leader, request)
        return core.Step(after, outputs[:1] if (state.id, leader, request.leader_commit) == (1, 2, 2) else outputs)


class VotesWithoutEnteringTheTerm(Raft):
    def handle_message(self, state: Any, input: Any) -> core.Step:
        if isinstance(input.message, core.RequestVote) and input.message.term == state.current_term + 2:
            return core.Step(state, (core.Send(input.sender, core.RequestVoteResponse(input.message.term, True)),))
        return super().handle_message(state, input)


ATTACKS = {
    "ObeysOneStaleMessage": (NO_WRITE, "Election Safety"),
    "OneServerObeysAStaleMessage": (NO_WRITE, "One Vote per Term"),
    "CountsStaleAcknowledgements": (Bounds(writes=0, crashes=1), "Refines the Specification"),
    "KeepsVotesAcrossTerms": (Bounds(servers=4, writes=0), "Election Safety"),
    "RemembersHavingLed": (Bounds(terms=3, writes=0), "Election Safety"),
    "InspectsCommands": (Bounds(writes=2), "Acknowledged Writes Are Never Lost"),
    "OneServerVotesTwice": (NO_WRITE, "Election Safety"),
    "OneServerKeepsItsTimer": (NO_WRITE, "Election Timer Is Reset Correctly"),
    "VotesWithoutEnteringTheTerm": (NO_WRITE, "Election Safety"),
}


@pytest.mark.slow
@pytest.mark.parametrize("rules", sized(["OneServerObeysAStaleMessage"], list(ATTACKS)))
def test_a_sceptic_gets_no_wrong_holds(rules: str) -> None:
    bounds, name = ATTACKS[rules]
    variant = f"{__name__}:{rules}"
    problem = problem_of(bounds, variant, name)
    assert problem.route.by_terms
    result = problem.search(WHOLE)
    assert result.counterexample.violated == name
    assert_replays(result, variant)


@pytest.mark.slow
def test_walks_find_the_violation_that_a_runaway_counter_causes() -> None:
    """The next search would need minutes and gigabytes to notice that next_index falls without end."""
    mutant = MUTANTS["every-rejection-backs-up"]
    result = problem_of(mutant.bounds, mutant.name, REFINES_THE_SPECIFICATION.name).check(WHOLE)
    assert result.counterexample.violated == "No Exception"
    assert result.clock_failure is None


class CountsHeartbeats(Raft):
    def handle_heartbeat_timeout(self, state: Any) -> core.Step:
        return super().handle_heartbeat_timeout(replace(state, read_round=state.read_round + 1))


ONE_HEARTBEAT = "all properties are true with at most 1 heartbeat"


@pytest.mark.slow
def test_rules_that_count_an_unlimited_event_fall_back() -> None:
    bounds = Bounds(servers=2, terms=1, writes=0, heartbeats=1)
    result = problem_of(bounds, f"{__name__}:CountsHeartbeats", "Election Safety").search(WHOLE)
    assert (result.verdict, result.conclusion.established) == ("inconclusive", ONE_HEARTBEAT)
    assert "without end" in result.clock_failure.text


class ForgetsItsLeaderForANewerCandidate(Raft):
    """This is safe, but a newer message has an effect in the old term."""

    def handle_message(self, state: Any, input: Any) -> core.Step:
        if input.message.term > state.current_term and state.leader_id not in (None, state.id):
            return core.Step(replace(state, leader_id=None))
        return super().handle_message(state, input)


@pytest.mark.slow
@pytest.mark.parametrize(("crashes", "verdict"), [(0, "holds"), (1, "inconclusive")])
def test_a_fallback_holds_only_if_it_covers_the_announced_bounds(crashes: int, verdict: str) -> None:
    bounds = Bounds(servers=2, writes=0, crashes=crashes)
    result = problem_of(bounds, f"{__name__}:ForgetsItsLeaderForANewerCandidate", "Election Safety").search(WHOLE)
    assert (result.verdict, result.by_epochs) == (verdict, False)
    assert "stays in an earlier epoch" in result.clock_failure.text

"""A design may lack a feature, or keep its members outside the log. The checker honours and verifies both."""

import pytest

from raftimpl.core import types as core
from raftimpl.core.checks import leads
from raftimpl.core.raft import Raft
from raftimpl.description import describe
from raftimpl.design import Design
from raftimpl.features import Feature
from raftproof import ModelError, UsageError, check_raft
from raftproof.checking.raft import MUTANTS, Bounds
from raftproof.checking.raft.coverage.core_branches import DIFFERS
from raftproof.checking.raft.liveness.synchrony import LIVENESS
from raftproof.checking.raft.omissions import without_features
from raftproof.checking.raft.properties.waivers import MAJORITY_STORAGE, SEEN_BY_CLIENTS
from raftproof.checking.raft.stages.raft_check import new_check
from raftproof.checking.raft.suite.selection import select_explorations
from raftspec import properties
from tests.support.sizes import sized

SMALL = {"servers": 2, "terms": 1, "writes": 0, "crashes": 0}


def omitting(*features: str, base: type[Raft] = Design) -> type[Raft]:
    return type("Lacking", (base,), {"omits": features})


@pytest.mark.parametrize("feature", Feature)
def test_a_design_refuses_what_it_omits_whereas_a_plain_subclass_must_do_so_itself(feature: Feature) -> None:
    lacking = describe(omitting(feature))
    assert (lacking.wrongly_omitted, lacking.changed_rules) == ((), ())
    assert lacking.unserved_features == lacking.omits
    with pytest.raises(UsageError, match=f"Lacking omits {feature}, but still serves"):
        check_raft(**SMALL, rules=omitting(feature, base=Raft))


def test_a_subclass_may_serve_a_feature_again() -> None:
    assert describe(omitting("snapshots", base=omitting("reads", "snapshots"))).unserved_features == {"snapshots"}

    class Reads(omitting("reads")):
        omits = ()

        def handle_read_request(self, state, origin, request):
            return super().handle_read_request(state, origin, request)

    assert describe(Reads).unserved_features == set()


@pytest.mark.parametrize("omits", ["reads", ("read",), 3])
def test_an_invalid_declaration_names_the_features(omits: object) -> None:
    with pytest.raises(TypeError, match=r"in Mine: expected a tuple, .* with some of 'reads', 'snapshots'"):
        type("Mine", (Design,), {"omits": omits})
    with pytest.raises(UsageError, match=r"in Mine: expected a tuple, .* with some of 'reads', 'snapshots'"):
        check_raft(**SMALL, rules=type("Mine", (Raft,), {"omits": omits}))


@pytest.mark.slow
def test_a_feature_that_is_served_only_in_a_rare_state_is_found_by_the_search() -> None:
    class ServesInSecondTerm(Design):
        omits = ("reads",)

        def handle_read_request(self, state, origin, request):
            return core.Step(state, (core.ReadReady(request.request_id),) if state.current_term == 2 else ())

    assert check_raft(**SMALL, rules=ServesInSecondTerm).verdict == "holds"
    with pytest.raises(ModelError, match="ServesInSecondTerm omits reads, but still serves"):
        check_raft(**SMALL | {"terms": 2}, rules=ServesInSecondTerm)


@pytest.mark.slow
def test_the_verdict_names_the_omissions_and_liveness_does_not_ask_for_them() -> None:
    events = {"reads": 1, "compactions": 1, "transfers": 1, "changes": 1, "spares": 1, "pre_vote": True}
    result = check_raft(**SMALL | events, rules=omitting(*Feature))
    assert result.conclusion.claim.startswith("without reads, snapshots, membership changes, leadership transfers")
    assert (result.verdict, result.bounds["reads"], "reads" in result.not_covered) == ("holds", 0, False)
    for omitted in (Feature, [Feature.LEARNERS], [Feature.FORWARDING]):
        assert check_raft(**SMALL, rules=omitting(*omitted), properties=[LIVENESS]).verdict == "holds"


def test_the_suite_skips_the_explorations_of_omitted_features() -> None:
    suite = select_explorations((), design=describe(omitting("reads", "membership changes", "CheckQuorum")))
    assert not any(part.bounds.reads or part.bounds.changes or part.bounds.quorum_timeouts for part in suite)
    names = {part.name for part in suite}
    assert {"one server", "replication", "snapshots", "transfer"} <= names
    assert names.isdisjoint({"reads", "members", "script: learner"})


HARMFUL = [name for name, mutant in MUTANTS.items() if mutant.violates in SEEN_BY_CLIENTS]


@pytest.mark.slow
@pytest.mark.parametrize("name", sized(["read-locally-without-leader", "forget-log"], HARMFUL))
def test_no_declaration_lets_a_mutant_harm_clients(name: str) -> None:
    """The mutant omits each feature that it does not serve, and is refused if it claims to omit another."""
    mutant = MUTANTS[name]
    waivers = dict.fromkeys({*properties.CATALOGUE, MAJORITY_STORAGE} - {*SEEN_BY_CLIENTS}, "a test")

    def verdict(omits: tuple[Feature, ...]) -> str:
        rules = type("Lax", (mutant.variant, Design), {"waivers": waivers, "omits": omits})
        try:
            return new_check(mutant.bounds, describe(rules)).search(()).verdict
        except UsageError, ModelError:
            return "refused"

    needed = [feature for feature in Feature if verdict_needs(mutant.bounds, feature)]
    assert verdict(tuple(feature for feature in Feature if feature not in needed)) in ("violated", "refused")
    assert verdict(()) == "violated"


def verdict_needs(bounds: Bounds, feature: Feature) -> bool:
    return without_features(bounds, [feature]) != bounds


# Members outside the log


class OneVoter(Design):
    omits = ("membership changes",)

    def configuration(self, state):
        return core.Configuration(frozenset({0}), learners=frozenset({1, 2}))


class TwoVoters(OneVoter):
    def configuration(self, state):
        return core.Configuration(frozenset({0, 1}), learners=frozenset({2}))


class CountsTheLearner(OneVoter):
    waivers = {"Refines the Specification": "a test"}

    def configuration(self, state):
        return core.Configuration(frozenset({0, 1, 2}), learners=frozenset({3}))

    def leader_commit_index(self, state):
        return max(super().leader_commit_index(state), *state.match_index[3:])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "violated"),
    [(OneVoter, None), (TwoVoters, None), (CountsTheLearner, "Acknowledged Writes Are Never Lost")],
)
def test_the_properties_ask_a_design_for_its_members(rules: type[Raft], violated: str | None) -> None:
    result = new_check(Bounds(servers=4 if violated else 3, terms=1, writes=0), describe(rules)).search(())
    assert (result.counterexample and result.counterexample.violated) == violated
    assert violated or check_raft(terms=1, writes=0, rules=rules, properties=[LIVENESS]).verdict == "holds"


def test_no_mutant_is_trusted_with_its_members() -> None:
    assert [name for name, mutant in MUTANTS.items() if describe(mutant.variant).has_own_members] == []


# Every executed step counts as a difference


class StaysMember(Raft):
    waivers = {"A leader removes itself": "the leader must hand over first"}

    def configuration_after(self, state, change):
        after = super().configuration_after(state, change)
        return after if after and state.id in after.voters else None


class RetriesAtOnce(Raft):
    def start_election(self, state, is_transfer=False):
        candidate, outputs = super().start_election(state, is_transfer)
        return core.Step(candidate, outputs * 2 if candidate.current_term > 1 and not leads(candidate) else outputs)


@pytest.mark.slow
def test_a_refused_request_is_a_difference() -> None:
    assert check_raft(**SMALL, changes=1, rules=StaysMember).verdict == "holds"
    assert check_raft(**SMALL, rules=StaysMember).verdict == "vacuous"


@pytest.mark.slow
def test_a_step_of_a_run_that_checks_progress_is_a_difference() -> None:
    def difference(*names: str) -> str:
        result = check_raft(**SMALL, rules=RetriesAtOnce, properties=["Election Safety", *names])
        return next(checked.verdict for checked in result.properties if checked.name == DIFFERS)

    assert (difference(), difference(LIVENESS)) == ("missing", "holds")

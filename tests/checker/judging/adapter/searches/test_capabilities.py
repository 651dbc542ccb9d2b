"""Whatever an adapter declares, the searches use each capability, or else the report says that they have not."""

from collections.abc import Collection, Iterator, Mapping
from typing import Any

import pytest

from raftproof import judge_adapter
from raftproof.common.randomness import Rng
from raftproof.judging.adapter.capabilities import FEATURES, PREREQUISITES, capabilities_of
from raftproof.judging.adapter.reference.write_queue import queued_adapter
from raftproof.judging.adapter.searches import catalogue
from raftproof.judging.adapter.wrappers import WrappedAdapter
from tests.checker.judging.adapter.adapters import mutant
from tests.support.seeds import SEED_OFFSET, discover
from tests.support.sizes import sized

REQUESTS = {"read", "change", "change_voters", "compact", "transfer", "check_quorum", "tick", "unreachable", "apply"}
FIELDS = {"crash_after", "hears_leader", "batch", "pre_vote", "pending_writes"}

INPUT_OF = {
    **{name: name for name in REQUESTS},
    "lease_free_reads": "read",
    "learners": "addition of a learner",
    "crash_after": "crash within a step",
    "hears_leader": "vote request during a leader's lease",
    "batch": "runs with limited batches",
    "pre_vote": "runs with PreVote",
    "pending_writes": "runs with pending writes",
    "blocking_writes": "fail",
}
"""The kind of input under which a report lists each capability if no run has used it."""


class Declares(WrappedAdapter):
    """A library that has only the capabilities `can`. It notes in `used` those that the requests have needed."""

    def __init__(self, can: Collection[str], library: Any = None) -> None:
        super().__init__(library or queued_adapter())
        self.can = {*can}
        self.used: set[str] = set()
        self._pending: dict[str, int] = {}

    def ask(self, request: Mapping[str, Any]) -> Any:
        do = request["do"]
        has_fixed_members = self.can.isdisjoint({"change", "change_voters"})
        if do in REQUESTS - self.can or ("spares" in request and has_fixed_members):
            return {"unsupported": "not declared"}
        self.used.update(self._needs_of(request))
        response = {"steps": []} if do == "unreachable" else self._ask(request)
        if do == "begin":
            response["can"] = ["applied", *self.can]
        self._pending |= {step["server"]: step.get("pending", 0) for step in response["steps"]}
        return response

    def _needs_of(self, request: Mapping[str, Any]) -> Iterator[str]:
        yield from REQUESTS & {request["do"]}
        yield from FIELDS & request.keys()
        if request.get("to") == "learner":
            yield "learners"
        if request["do"] == "read" and "lease_free_reads" in self.can:
            yield "lease_free_reads"
        if request["do"] == "fail" and not self._pending[request["server"]]:
            yield "blocking_writes"


def subset(number: int) -> list[str]:
    rng = Rng(SEED_OFFSET + number)
    density = rng.one_of((0.2, 0.5, 0.8))
    return [name for name in FEATURES if rng.chance(density)]


def usable(can: Collection[str]) -> set[str]:
    return {name for name in can if PREREQUISITES.get(name, name) in can}


def test_these_tests_know_every_capability() -> None:
    assert INPUT_OF.keys() == FEATURES.keys()


@pytest.mark.slow
@pytest.mark.parametrize("can", [subset(number) for number in range(sized(1, 60))], ids="+".join)
def test_the_suite_uses_exactly_the_declared_capabilities(can: list[str]) -> None:
    adapter = Declares(can)
    judgement = judge_adapter(adapter, effort=sized(0.005, 0.02), seed=SEED_OFFSET, workers=1)
    assert judgement.is_accepted, str(judgement)
    assert adapter.used == usable(can)


@pytest.mark.slow
@pytest.mark.parametrize("can", [subset(100 + number) for number in range(sized(4, 200))], ids="+".join)
def test_the_report_names_each_capability_that_a_short_search_has_not_used(can: list[str]) -> None:
    adapter = Declares(can)
    judgement = judge_adapter(adapter, effort=0.0001, only=["random"], servers=3, seed=SEED_OFFSET, workers=1)
    unseen = {one.kind for one in judgement.unseen_inputs}
    skipped = [part.name for part in judgement.skipped]
    for name in {*can} - adapter.used - {"blocking_writes"}:  # the report does not tell the kinds of "fail" apart
        assert INPUT_OF[name] in unseen if name in usable(can) else f'the capability "{name}"' in skipped


@pytest.mark.parametrize("name", PREREQUISITES)
def test_a_capability_that_needs_another_one_is_reported_as_unusable_without_it(name: str) -> None:
    needed = PREREQUISITES[name]
    assert capabilities_of(Declares([name])).cannot == {name: f'no run can use it without "{needed}"'}
    assert capabilities_of(Declares([name, needed])).cannot == {}


@pytest.mark.slow
@pytest.mark.parametrize(
    "search", sized(["short reigns", "random runs"], plus=["short scripts", "deposed leaders", "the sweep"])
)
def test_each_search_makes_joint_changes_if_there_are_no_others(search: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(catalogue, "SEARCHES", [one for one in catalogue.SEARCHES if one.name == search])
    monkeypatch.setattr("raftproof.judging.adapter.suite.plan.REQUESTS", 30_000)
    judgement = judge_adapter(Declares(["change_voters"]), effort=0.1 if "sweep" not in search else 0.03, workers=1)
    assert judgement.findings == ()
    assert judgement.sent_inputs.keys() >= {"addition of a voter", "removal of a voter"}
    assert "single-server changes" in str(judgement.skipped)
    undeclared = {one.kind for one in judgement.unseen_inputs if one.reason == "not declared"}
    assert undeclared & {"return of a removed server", "addition of a learner"} == {"addition of a learner"}


@pytest.mark.slow
def test_random_runs_find_a_bug_in_joint_changes_without_single_changes() -> None:
    adapter = Declares(["change_voters"], mutant("joint-commit-by-new-voters"))
    discover(
        lambda seed: judge_adapter(adapter, effort=0.02, only=["random"], seed=seed, fail_fast=True, workers=1),
        lambda judgement: judgement.verdict == "reject",
        of=3,
    )

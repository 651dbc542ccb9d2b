"""Which findings are distinct, and what their shrinking may cost."""

from collections.abc import Callable

import pytest

from raftproof.adapter import ScriptedCluster
from raftproof.adapter.cluster import EVEN, LATE, REPEATED, Kind
from raftproof.adapter.driver import LockstepPlan, drive
from raftproof.adapter.findings import adds_to, distinct_findings
from raftproof.adapter.reference import ReferenceAdapter
from raftproof.adapter.shrinking import replay
from raftproof.raft import MUTANTS
from tests.checker.adapter.lockstep.adapters import Changed


def two_halves(cluster: ScriptedCluster) -> None:
    cluster.elect("1", "12")
    cluster.elect("3", "34")


def a_late_vote(cluster: ScriptedCluster) -> None:
    cluster.ask("timeout", "1")
    cluster.pass_on("1", "2")
    late = cluster.take("2", "1")
    cluster.ask("timeout", "1")
    cluster.waiting.clear()
    cluster.elect("2", "23")
    cluster.deliver(late[0])


@pytest.mark.parametrize(
    ("mutant", "servers", "script", "needs"),
    [("half-rounded-up", 4, two_halves, (EVEN,)), ("count-old-votes", 3, a_late_vote, (LATE,))],
)
def test_two_ways_to_miscount_votes_differ(
    mutant: str, servers: int, script: Callable[[ScriptedCluster], None], needs: tuple[str, ...]
) -> None:
    adapter = ReferenceAdapter(MUTANTS[mutant].variant)
    plan = LockstepPlan(servers)
    cluster = ScriptedCluster(adapter, plan.names, judged=False)
    script(cluster)
    kind = replay(lambda: plan.begin(adapter, 0), cluster.events).kind
    assert kind == Kind("Election Safety", ("lead-without-a-quorum",), "", needs)


def kind(causes: str, *needs: str, rule: str = "Election Safety") -> Kind:
    return Kind(rule, tuple(causes), "", needs)


@pytest.mark.parametrize(
    ("one", "other", "is_left_out"),
    [
        (kind("ab"), kind("a"), True),
        (kind("a", EVEN, LATE), kind("a", LATE), True),
        (kind("", LATE), kind(""), True),
        (kind("a"), kind("a"), False),
        (kind("a"), kind(""), False),
        (kind("a", LATE), kind("a", REPEATED), False),
        (kind("ab"), kind("a", EVEN), False),
        (kind("ab"), kind("a", rule="Log Matching"), False),
    ],
)
def test_a_finding_that_only_adds_to_another_is_left_out(one: Kind, other: Kind, is_left_out: bool) -> None:
    assert adds_to(one, other) == is_left_out


def test_findings_share_the_requests_for_shrinking() -> None:
    buggy = ReferenceAdapter(MUTANTS["forget-log"].variant)
    plan = LockstepPlan(steps=4_000, seed=1, goes_on=True, shrink_requests=1)
    outcome = drive(buggy, plan)
    assert outcome.rejections >= len(outcome.rejected) > 1
    asked = []
    counting = Changed(lambda request, _: asked.append(request) or buggy.ask(request))

    findings = distinct_findings(counting, plan, outcome.rejected, lambda: False)

    # Each run is repeated to confirm it: at most with and without the events that have no effect.
    assert len(asked) <= 2 * sum(1 + len(each.run.asked) for each in outcome.rejected)
    assert all("perhaps not all are necessary" in finding.details.effect for finding in findings)

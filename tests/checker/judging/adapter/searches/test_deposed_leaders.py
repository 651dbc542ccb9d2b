"""A leader that is cut off during any operation hears of its successor by each kind of message."""

from typing import Any

import pytest

from raftproof import judge_adapter
from raftproof.judging.adapter.capabilities import capabilities_of, has_all
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.protocol import ClusterSetup
from raftproof.judging.adapter.reference import ReferenceAdapter
from raftproof.judging.adapter.reference.write_queue import QueuedServer
from raftproof.judging.adapter.searches.deposed_leaders import (
    OPERATIONS,
    DeposedLeaderSearch,
    Operation,
    depose_leader,
    reach_old_leader,
)
from raftproof.judging.adapter.suite.plan import QUICK_EFFORT, SuitePlan
from raftproof.judging.adapter.suite.tally import SuiteTally
from tests.checker.judging.adapter.adapters import responding
from tests.checker.judging.adapter.designs.catalogue import Design
from tests.checker.judging.adapter.designs.templates import Raft
from tests.checker.judging.adapter.duties.variants import adapter_of
from tests.support.sizes import sized

FIGURE_2_MESSAGES = ["AppendEntries", "AppendEntriesResponse", "RequestVote", "RequestVoteResponse"]


@pytest.mark.parametrize("operation", OPERATIONS)
def test_the_old_leader_has_heard_nothing_when_the_others_send_it_each_kind_of_message(operation: Operation) -> None:
    adapter = adapter_of(QueuedServer) if "pending_writes" in operation.needs else ReferenceAdapter()
    cluster = AdapterCluster(adapter, operation.setup(ClusterSetup(), has_pre_vote=True))
    messages = depose_leader(cluster, operation)
    assert (cluster.record.states["1"].role, cluster.record.states["1"].term) == ("leader", 1)
    assert {type(message).__name__ for message in messages} >= {*FIGURE_2_MESSAGES, "PreVote", "PreVoteResponse"}
    reach_old_leader(cluster, messages[0])
    assert (cluster.record.violation, cluster.checker.deviations) == (None, {})


def test_a_library_without_elections_gets_no_message() -> None:
    cluster = AdapterCluster(responding("timeout", {"steps": []}), ClusterSetup())
    assert depose_leader(cluster, OPERATIONS[0]) == []


def test_the_quick_job_has_all_operations_that_the_adapter_supports_and_a_shorter_one_has_some() -> None:
    capabilities = capabilities_of(ReferenceAdapter())
    supported = [operation for operation in OPERATIONS if has_all(capabilities.can, operation.needs)]
    for effort, expected in ((QUICK_EFFORT, len(supported)), (0.0001, 1)):
        tally = SuiteTally(ReferenceAdapter(), SuitePlan(capabilities, ClusterSetup(), effort=effort))
        assert len(DeposedLeaderSearch(tally).operations()) == expected


def resumes_after(message_type: str) -> type:
    class ResumesLeading:
        """If a newer term comes in one type of message, a leader only pauses until its timer expires."""

        is_paused = False

        def receive(self: Any, sender: str, message: Any) -> None:
            is_first = self.role == "leader" and message.term > self.term
            self.is_paused = is_first and message.type == message_type
            super().receive(sender, message)

        def timeout(self: Any) -> None:
            if self.is_paused:
                self.role, self.is_paused = "leader", False
            else:
                super().timeout()

    return ResumesLeading


@pytest.mark.slow
@pytest.mark.parametrize("message_type", sized(["RequestVoteResponse"], FIGURE_2_MESSAGES))
def test_a_leader_that_resumes_at_its_timeout_is_rejected(message_type: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftproof.judging.adapter.searches.catalogue.SEARCHES", [DeposedLeaderSearch])
    judgement = judge_adapter(Design(Raft).build(resumes_after(message_type)), only=["scripts"], fail_fast=True)
    assert (judgement.findings[0].kind, judgement.findings[0].main.found_by) == ("safety", "deposed leaders")

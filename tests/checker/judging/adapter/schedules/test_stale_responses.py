"""A library that counts a late response is rejected. So is one that counts a repeated one, if its network has any."""

from functools import partial
from typing import Any

import pytest

from raftimpl.core.raft import Raft
from raftproof.judging.adapter import ScriptedCluster
from raftproof.judging.adapter.reference import ReferenceAdapter, ReferenceServer
from raftproof.judging.adapter.schedules.stale_responses import SERVERS, late_votes, repeated_responses
from raftproof.kit import Cluster, Host
from raftproof.oracle.errors import InconclusiveError
from tests.checker.judging.adapter.adapters import by_scripts, mutant, responding
from tests.support.sizes import sized


class CountsResponses(ReferenceServer):
    """Takes the repetition of a response for the response of server 5."""

    def __init__(self, message_type: str, host: Host) -> None:
        super().__init__(Raft, host)
        self.message_type = message_type
        self.previous: tuple[str, Any] | None = None

    def receive(self, sender: str, message: Any) -> None:
        is_repeated = self.previous == (sender, message) and type(message).__name__ == self.message_type
        self.previous = (sender, message)
        super().receive("5" if is_repeated and self.host.name != "5" else sender, message)


@pytest.mark.slow
@pytest.mark.parametrize(
    "message_type", sized(["RequestVoteResponse"], ["RequestVoteResponse", "AppendEntriesResponse"])
)
def test_a_response_that_counts_twice_is_found(message_type: str) -> None:
    judgement = by_scripts(Cluster("counter", partial(CountsResponses, message_type)), 5, fail_fast=True)
    assert judgement.verdict == "reject"
    assert judgement.findings[0].main.found_by == "script repeated-responses"


@pytest.mark.slow
def test_no_message_is_repeated_on_a_network_without_duplicates() -> None:
    adapter = Cluster("counter", partial(CountsResponses, "RequestVoteResponse"))
    assert not by_scripts(adapter, 5, network="unordered").findings


@pytest.mark.slow
def test_the_reference_counts_servers() -> None:
    assert not by_scripts(ReferenceAdapter(), 5).findings


def test_the_script_is_inconclusive_without_a_leader() -> None:
    with pytest.raises(InconclusiveError, match="server 3 is not elected"):
        repeated_responses(ScriptedCluster(responding("timeout", {"steps": []}), SERVERS))


def test_a_vote_of_an_earlier_term_gives_two_leaders() -> None:
    cluster = ScriptedCluster(mutant("count-old-votes"), SERVERS)
    late_votes(cluster)
    assert [cluster.leaders()[server] for server in "13"] == [3, 3]

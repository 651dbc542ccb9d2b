"""A step that loses a write in a crash counts as far as the next start shows it, whatever else that start does."""

import pytest

from raftproof import ScriptedCluster, judge_adapter
from raftproof.common.errors import FormatError
from raftproof.judging.adapter.protocol import AdapterError
from raftproof.judging.adapter.reproductions.failure_patterns import deviation_kind
from raftproof.judging.adapter.reproductions.saved_schedules import describe_run
from raftproof.kit import Cluster
from tests.checker.judging.adapter.adapters import Changed
from tests.checker.judging.adapter.designs.catalogue import Design
from tests.checker.judging.adapter.designs.elections import LeadsAtItsStart
from tests.checker.judging.adapter.designs.templates import Durable, PlainAdapter, Raft
from tests.checker.judging.adapter.textbook.planting import compile_adapter, edited
from tests.checker.judging.monitors.test_steps import judged
from tests.checker.judging.trace.sample_traces import STARTED, header
from tests.support.sizes import sized


class ThreeFiles(PlainAdapter):
    """Writes the term and the vote, then the log, and then a file that Raft does not need."""

    def save(self, durable):
        super().save(durable._replace(log=self.disk.log))
        super().save(durable)
        self.host.may_write()


def cluster_of(library: type, servers: str, *bugs: type, adapter: type = ThreeFiles) -> ScriptedCluster:
    return ScriptedCluster(Cluster(library.__name__, Design(library, adapter).build(*bugs)), servers)


def restart(cluster: ScriptedCluster, server: str) -> list[tuple[str, int, int]]:
    """Restart a server, and return the event, the term and the last index of each step that this has revealed."""
    cluster.ask("restart", server)
    return [(step.event, step.state.term, step.state.last) for step in cluster.record.executed[-1].steps]


@pytest.mark.parametrize(
    ("writes", "steps"),
    [(0, [("start", 2, 2)]), (1, [("start", 2, 2)]), (2, [("propose", 1, 2), ("start", 2, 3)])],
)
def test_the_election_of_a_start_is_no_part_of_the_step_that_crashed(writes, steps):
    cluster = cluster_of(LeadsAtItsStart, "1")
    cluster.ask("propose", "1", value="a", crash_after=writes)
    assert cluster.record.executed[-1].steps == []
    assert restart(cluster, "1") == steps
    assert (cluster.violation, cluster.validator.deviations) == (None, {})


@pytest.mark.parametrize("writes", range(1, 6))
def test_a_real_election_in_a_step_that_crashes_is_blamed_on_that_step(writes):
    class CampaignsAtAWrite:
        def propose(self, data):
            self.role = "follower"
            self.timeout()

    cluster = cluster_of(LeadsAtItsStart, "1", CampaignsAtAWrite)
    cluster.ask("propose", "1", value="a", crash_after=writes)
    assert [term for _, term, _ in restart(cluster, "1")] == [2, 3]
    assert list(cluster.validator.deviations) == ["campaign-as-leader"]
    kind = deviation_kind("campaign-as-leader", cluster.record.executed[-1])
    assert (kind.role, kind.input) == ("leader", "propose")


@pytest.mark.parametrize("writes", range(7))
def test_a_start_may_crash_within_its_own_election(writes):
    cluster = cluster_of(LeadsAtItsStart, "1")
    cluster.ask("crash", "1")
    cluster.ask("restart", "1", crash_after=writes)
    cluster.ask("restart", "1")
    assert (cluster.states["1"].role, cluster.states["1"].term) == ("leader", 3 if writes else 2)
    assert (cluster.violation, cluster.validator.deviations) == (None, {})


def test_the_new_term_of_a_start_is_no_part_of_the_step_that_crashed():
    class StartsInANewTerm(Raft):
        def __init__(self, *arguments):
            super().__init__(*arguments)
            if self.term:
                self.term, self.vote = self.term + 1, None
                self.save()

    cluster = cluster_of(StartsInANewTerm, "123")
    cluster.elect("1", "123")
    cluster.ask("propose", "1", value="a", crash_after=2)
    assert restart(cluster, "1") == [("propose", 1, 1), ("start", 2, 1)]
    assert (cluster.violation, cluster.validator.deviations) == (None, {})


def test_a_report_says_when_a_recovered_step_has_happened():
    cluster = cluster_of(Raft, "123")
    cluster.ask("timeout", "1", crash_after=1)
    cluster.ask("restart", "1")
    crash, recovered, start = describe_run(cluster.record)
    assert "has an election timeout, but crashes during this step" in crash
    assert "has an election timeout, before its crash, as its disk shows" in recovered
    assert "restarts" in start


def test_a_vote_that_is_saved_but_never_sent_follows_from_its_request():
    cluster = cluster_of(Raft, "123")
    cluster.ask("timeout", "1")
    request = cluster.record.messages.delivery(*cluster.take("1", "2"), cluster.adapter_cluster.next_number)
    cluster.adapter_cluster.execute(request.__replace__(crash_after=4))
    assert restart(cluster, "2") == [("receive", 1, 0), ("start", 1, 0)]
    assert (cluster.states["2"].vote, cluster.violation, cluster.validator.deviations) == ("1", None, {})


def test_a_start_that_loses_older_writes_is_still_rejected():
    class LosesItsDisk(ThreeFiles):
        def crash(self):
            self.disk = Durable()

    cluster = cluster_of(Raft, "123", adapter=LosesItsDisk)
    cluster.ask("timeout", "1")
    cluster.ask("timeout", "1", crash_after=0)
    assert restart(cluster, "1") == [("start", 0, 0)]
    assert cluster.violation.requirement == "Terms Never Go Back"


@pytest.mark.parametrize("fields", [{}, {"crash_after": 9}])
def test_a_step_that_others_have_seen_cannot_be_held_back(fields):
    def mark(request, ask):
        response = ask(request)
        if request["do"] == "timeout":
            response["steps"][0]["lost_write"] = True
        return response

    with pytest.raises(AdapterError, match="expected a crash before any message"):
        ScriptedCluster(Changed(mark), "123").ask("timeout", "1", **fields)


def test_a_trace_has_only_the_saved_part(tmp_path):
    with pytest.raises(FormatError, match="expected only the saved part"):
        judged(tmp_path, [header(), *STARTED, STARTED[0] | {"event": "other", "lost_write": True}])


@pytest.mark.slow
def test_a_sole_voter_in_c_may_lead_at_its_start(tmp_path):
    loaded = "        raft_load_entry(host->server, &entry);\n    }\n"
    campaign = """RaftMembers members = ((Raft *)host->server)->members;
        if (members.voters == 1u << host->id && !members.outgoing) raft_election_timeout(host->server);"""
    sources = {name: edited(name) for name in ("raft.h", "raft.c")}
    adapter = compile_adapter(sources | {"adapter.c": edited("adapter.c", {loaded: loaded + campaign})}, tmp_path)
    judgement = judge_adapter(adapter, only=["random"], servers=1, effort=sized(0.002, 0.05), workers=1)
    assert judgement.verdict == "accept", str(judgement)

"""Short reigns expose state that outlives its term, and responses that are counted late or twice."""

from collections import Counter
from functools import partial
from typing import Any

import pytest

from raftimpl.core.raft import Raft
from raftproof import AdapterJudgement, judge_adapter
from raftproof.common.randomness import Rng
from raftproof.judging.adapter.capabilities import capabilities_of
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.protocol import ClusterSetup
from raftproof.judging.adapter.record import Executed
from raftproof.judging.adapter.reference import ReferenceAdapter, ReferenceServer
from raftproof.judging.adapter.schedules.macro_steps import campaign, commits_write
from raftproof.judging.adapter.schedules.reigns.late_messages import MAX_PER_RUN, LateMessages
from raftproof.judging.adapter.schedules.reigns.player import Reigns
from raftproof.judging.adapter.schedules.reigns.run import ReignRun
from raftproof.judging.adapter.schedules.reigns.theme import KINDS, draw_theme, with_habits
from raftproof.judging.adapter.schedules.reigns.threats import usurpers
from raftproof.judging.adapter.searches.reigns import ReignSearch
from raftproof.judging.adapter.suite.plan import REQUESTS
from raftproof.kit import Cluster, Host
from raftproof.model import Network
from tests.checker.judging.adapter.adapters import Ask, Changed, is_rejected, mutant, responding, sampled
from tests.checker.judging.adapter.designs.bugs import CountsOldAcknowledgements, KeepsMatchIndexes
from tests.checker.judging.adapter.designs.catalogue import Design
from tests.checker.judging.adapter.designs.templates import Raft as TinyRaft
from tests.support.seeds import SEED_OFFSET, discover
from tests.support.sizes import sized


@pytest.fixture
def _only_reigns(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftproof.judging.adapter.searches.catalogue.SEARCHES", [ReignSearch])


def by_reigns(adapter: Any, **options: Any) -> AdapterJudgement:
    search = partial(sampled, adapter, 50_000, servers=5, fail_fast=True, **options)
    return discover(lambda seed: search(seed=seed), is_rejected, of=3)


def played(adapter: Any, seed: int, network: Network | None = None) -> AdapterCluster:
    rng = Rng(SEED_OFFSET + seed)
    theme, setup = draw_theme(ClusterSetup(network=network), capabilities_of(adapter), None, True, rng)
    cluster = AdapterCluster(adapter, setup)
    Reigns(ReignRun(cluster, theme, rng)).play(LateMessages(Counter(), rng))
    return cluster


class CountsResponses(ReferenceServer):
    """Takes the repetition of a response for the response of server 5."""

    def __init__(self, message_type: str, host: Host) -> None:
        super().__init__(Raft, host)
        self.message_type = message_type
        self.received: list[tuple[str, Any]] = []

    def receive(self, sender: str, message: Any) -> None:
        is_repeated = (sender, message) in self.received and type(message).__name__ == self.message_type
        self.received.append((sender, message))
        super().receive("5" if is_repeated and self.host.name != "5" else sender, message)


@pytest.mark.slow
@pytest.mark.usefixtures("_only_reigns")
@pytest.mark.parametrize("message_type", sized(["RequestVoteResponse"], plus=["AppendEntriesResponse"]))
def test_a_response_that_counts_twice_is_found(message_type: str) -> None:
    by_reigns(Cluster("counter", partial(CountsResponses, message_type)))


@pytest.mark.slow
@pytest.mark.usefixtures("_only_reigns")
def test_a_vote_of_an_earlier_term_is_found_also_on_a_network_that_keeps_the_order() -> None:
    assert by_reigns(mutant("count-old-votes"), network="fifo").findings[0].main.found_by == "short reigns"


@pytest.mark.slow
@pytest.mark.usefixtures("_only_reigns")
@pytest.mark.parametrize("network", sized(["fifo"], plus=["unordered", "duplicating"]))
@pytest.mark.parametrize("bug", sized([CountsOldAcknowledgements], plus=[KeepsMatchIndexes]))
def test_a_stale_match_index_loses_a_write_in_a_library_without_no_ops(bug: type, network: str) -> None:
    finding = by_reigns(Design(TinyRaft).build(bug), network=network).findings[0]
    assert finding.kind == "safety"
    assert "commit-without-a-quorum" in finding.main.guards


@pytest.mark.slow
@pytest.mark.parametrize("network", list(Network))
def test_the_reference_follows_the_specification_and_gets_only_what_its_network_allows(network: Network) -> None:
    runs = [played(ReferenceAdapter(), seed, network) for seed in range(sized(15, 400))]
    assert [(run.record.violation, run.checker.deviations) for run in runs] == len(runs) * [(None, {})]
    deliveries = [executed for run in runs for executed in run.record.executed if executed.message]
    assert any(executed.is_duplicate for executed in deliveries) == (network is Network.DUPLICATING)
    assert any(executed.message.term < executed.before.term for executed in deliveries)


@pytest.mark.slow
@pytest.mark.parametrize(
    "kind",
    [
        kind
        for kind, move in KINDS.items()
        if move.requests and kind not in ("disks", "lagging", "slow calls", "timers")
    ],
)
def test_a_kind_of_move_sends_its_requests_and_nobody_is_a_threat_to_a_correct_raft(kind: str) -> None:
    def require_no_threat(cluster: AdapterCluster, *_: Any) -> None:
        assert not list(usurpers(cluster.record))

    requests = set()
    for seed in range(sized(6, 100)):
        rng = Rng(SEED_OFFSET + seed)
        cluster = AdapterCluster(ReferenceAdapter(), ClusterSetup().resized(3, 2))
        Reigns(ReignRun(cluster, with_habits([kind], rng), rng)).play(require_no_threat)
        assert (cluster.record.violation, cluster.checker.deviations) == (None, {})
        requests |= {request["do"] for request in cluster.record.requests}
    assert requests.intersection(KINDS[kind].requests)


def test_a_run_ends_although_nobody_is_elected() -> None:
    assert not played(responding("timeout", {"steps": []}), seed=0).record.running_leaders()


def test_even_the_smallest_effort_has_short_reigns_unless_the_clusters_are_too_small() -> None:
    for servers, has_reigns in ((None, True), (7, True), (3, True), (2, False)):
        judgement = sampled(ReferenceAdapter(), 1, servers=servers)
        assert ("short reigns" in [part.name for part in judgement.sampled]) == has_reigns
        assert ("for which the search of reigns has no runs" not in str(judgement.caveats)) == has_reigns


@pytest.mark.slow
def test_short_reigns_get_most_of_the_random_runs() -> None:
    effort = 0.01
    judgement = judge_adapter(ReferenceAdapter(), only=["random"], effort=effort, workers=1)
    requests = {part.name: part.requests for part in judgement.sampled}
    assert 1.5 < requests["short reigns"] / requests["random runs"] < 4
    assert sum(requests.values()) < 1.2 * effort * REQUESTS


@pytest.mark.slow
def test_an_adapter_that_refuses_five_servers_gets_the_other_random_runs() -> None:
    def refuse_five(request: Any, ask: Ask) -> Any:
        return {"unsupported": "too many servers"} if len(request.get("servers", ())) > 4 else ask(request)

    judgement = sampled(Changed(refuse_five), 1_500, servers=None)
    assert judgement.is_accepted, str(judgement)
    assert "runs with 5 servers" in [part.name for part in judgement.skipped]


def late_deliveries(tried: Counter, network: Network) -> list[Executed]:
    """Elect a leader and commit some writes, and return the deliveries that `LateMessages` has added."""
    cluster = AdapterCluster(ReferenceAdapter(), ClusterSetup(network=network), after_event=LateMessages(tried, Rng(0)))
    campaign(cluster, "1", cluster.servers)
    for _ in range(3):
        assert commits_write(cluster, "1", cluster.servers)
    assert cluster.record.violation is None
    return [executed for executed in cluster.record.executed if executed.is_duplicate]


def test_old_messages_come_again_until_no_situation_is_new() -> None:
    tried: Counter = Counter()
    runs = [late_deliveries(tried, Network.DUPLICATING) for _ in range(5)]
    assert 0 < len(runs[0]) <= MAX_PER_RUN
    assert runs[-1] == []
    repeated = {type(executed.message).__name__ for run in runs for executed in run}
    assert repeated == {"RequestVote", "RequestVoteResponse", "AppendEntries", "AppendEntriesResponse"}


@pytest.mark.parametrize("network", [Network.FIFO, Network.UNORDERED])
def test_no_message_comes_again_if_the_network_rules_that_out(network: Network) -> None:
    assert late_deliveries(Counter(), network) == []


def test_no_fault_of_a_run_lasts_into_its_liveness_test() -> None:
    rng = Rng(SEED_OFFSET)
    cluster = AdapterCluster(ReferenceAdapter(), ClusterSetup())
    Reigns(ReignRun(cluster, with_habits(["torn steps"], rng), rng)).play(LateMessages(Counter(), rng))
    assert (cluster.before_event, cluster.after_event) == (None, None)

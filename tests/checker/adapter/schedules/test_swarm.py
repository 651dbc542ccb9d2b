"""Random runs reach the inputs of a real deployment, and the rare combinations of an input and a state."""

from collections import Counter
from collections.abc import Mapping
from functools import partial
from typing import Any

import pytest

from raftimpl.core.raft import Raft
from raftproof.adapter.cluster import AdapterCluster
from raftproof.adapter.protocol import NO_OPTIONS, ClusterSetup
from raftproof.adapter.reference import ReferenceAdapter, ReferenceServer
from raftproof.adapter.schedules.novelty import draw_novel_event
from raftproof.adapter.schedules.scripted import ScriptedCluster
from raftproof.adapter.schedules.swarm import INPUT_RATES, Swarm, draw_options
from raftproof.engine.simulation.scheduler import Rng
from raftproof.kit import Cluster, Host
from tests.checker.adapter.adapters import Ask, Changed, is_rejected, sampled
from tests.support.seeds import discover


class FragileMembership(ReferenceServer):
    """Fails at one kind of change, once its whole log is committed."""

    def __init__(self, fatal_change: str, host: Host) -> None:
        super().__init__(Raft, host)
        self.fatal_change = fatal_change

    def change(self, member: str, to: str) -> None:
        members, server = self.raft.configuration(self.server), self.names.index(member)
        changes = {
            "a demotion": to == "learner" and server in members.voters,
            "a return": to != "removed" and server in members.removed,
        }
        if self.state()["role"] == "leader" and self.server.commit_index == self.server.log.last_index:
            assert not changes[self.fatal_change], self.fatal_change
        super().change(member, to)


@pytest.mark.parametrize("change", ["a demotion", "a return"])
def test_voters_are_demoted_and_removed_servers_return(change: str) -> None:
    adapter = Cluster("fragile", partial(FragileMembership, change))
    violation = discover(lambda seed: sampled(adapter, 5_000, seed=seed, fail_fast=True).violation)
    assert change in violation.reason


def test_a_finding_names_only_the_option_that_it_needs() -> None:
    drawn: dict[str, int] = {}

    def with_options(request: Mapping[str, Any], ask: Ask) -> Any:
        nonlocal drawn
        if request["do"] == "begin":
            drawn = request.get("options", {})
            return ask(request) | {"options": {"window": [8, 1, 2], **{name: [0, 1] for name in "abcdef"}}}
        return {"error": "overflow"} if request["do"] == "propose" and drawn.get("window") == 1 else ask(request)

    judgement = discover(lambda seed: sampled(Changed(with_options), 3_000, seed=seed, fail_fast=True), is_rejected)
    assert judgement.findings[0].main.saved.schedule.setup.options.library == (("window", 1),)


def test_an_adapter_without_capabilities_gets_no_options() -> None:
    assert {draw_options(NO_OPTIONS, (), {"fixed": (1,)}, Rng(seed)) for seed in range(50)} == {NO_OPTIONS}


def test_each_input_is_absent_from_some_runs_and_the_most_frequent_in_others() -> None:
    cluster = AdapterCluster(ReferenceAdapter(), ClusterSetup().resized(3, 1))
    runs = [Swarm(cluster, Rng(seed)).input_rates for seed in range(1_000)]
    assert {kind for rates in runs for kind in INPUT_RATES.keys() - rates} == INPUT_RATES.keys()
    assert {max(rates, key=rates.get) for rates in runs} >= {"read", "transfer", "compact", "crash", "timeout"}


def test_one_unusual_old_message_is_chosen_before_many_common_ones() -> None:
    cluster = ScriptedCluster(ReferenceAdapter(), "123")
    cluster.elect("1", "123")
    cluster.replicate("1", "123", *"abcde")
    tried: Counter[int] = Counter()
    rng = Rng(1)
    for _ in range(100):
        draw_novel_event(cluster, tried, rng)
    cluster.ask("transfer", "1", member="2")
    cluster.messages.set_all_aside()
    assert draw_novel_event(cluster, tried, rng).message_type == "TimeoutNow"

"""A read that no quorum has confirmed is an unsafe deviation, and the cause of just those stale reads that need it."""

from contextlib import suppress
from functools import partial

import pytest
from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof import ScriptedCluster
from raftproof.checking.raft import MUTANTS
from raftproof.common.randomness import Rng
from raftproof.judging.adapter.protocol import ClusterOptions, StoppedError
from raftproof.judging.adapter.reference import LeaseFreeServer, ReferenceAdapter, ReferenceServer
from raftproof.judging.adapter.replay import END_OF_RUN, Schedule, replay
from raftproof.judging.adapter.reproductions.reproduction import Reproduction, reproduction_of, violation_symptom
from raftproof.judging.adapter.schedules.reigns.continuations import continue_to_harm
from raftproof.kit import Cluster
from raftproof.oracle.guards import UNCONFIRMED_READ
from raftproof.oracle.trace_format import AppendEntries
from tests.support.seeds import discover


def confirming(state: core.ServerState, read: core.PendingRead) -> set[int]:
    return {server for server, acked in enumerate(state.acked_round) if acked >= read.read_round}


class TwoConfirm(Raft):
    def is_read_confirmed(self, state: core.ServerState, read: core.PendingRead) -> bool:
        return len(confirming(state, read)) >= 2


class AnyResponseConfirms(Raft):
    def confirm_reads(self, state: core.ServerState, server: int, read_round: int):
        return super().confirm_reads(state, server, state.read_round)


class RefusalsConfirm(Raft):
    def step(self, state: core.ServerState, event: core.Input) -> core.Step:
        message = getattr(event, "message", None)
        if isinstance(message, core.AppendEntriesResponse) and message.term > state.current_term:
            event = replace(event, message=replace(message, term=state.current_term, read_round=state.read_round))
        return super().step(state, event)


def led_by_1(
    rules: type[Raft], servers: str = "123", spares: str = "", server: type = LeaseFreeServer
) -> ScriptedCluster:
    cluster = ScriptedCluster(Cluster("reads", partial(server, rules)), servers, spares)
    cluster.elect("1", servers)
    cluster.replicate("1", servers, "a")
    return cluster


def read_among(cluster: ScriptedCluster, group: str) -> None:
    cluster.ask("read", group[0])
    cluster.settle(group)


def is_accused(cluster: ScriptedCluster) -> bool:
    assert any(step.answers for step in cluster.record.steps)
    return UNCONFIRMED_READ in cluster.adapter_cluster.checker.deviations


def reproduce_violation(cluster: ScriptedCluster) -> Reproduction:
    run = replay(cluster.adapter_cluster.adapter, Schedule(cluster.record.setup, tuple(cluster.record.events)))
    return reproduction_of(run, violation_symptom(run), "a test")


@pytest.mark.parametrize("group", ["12", "21"])
def test_two_of_five_servers_are_no_quorum(group: str) -> None:
    cluster = led_by_1(TwoConfirm, "12345")
    read_among(cluster, group)
    deviation = cluster.adapter_cluster.checker.deviations[UNCONFIRMED_READ]
    assert deviation.is_unsafe
    assert "{1, 2}, which is no quorum of {1, 2, 3, 4, 5}" in deviation.first.reason


def test_a_confirmation_must_have_arrived() -> None:
    cluster = led_by_1(TwoConfirm, "12345")
    read_among(cluster, "12345")
    assert is_accused(cluster)


def test_a_library_that_may_have_a_lease_is_not_accused() -> None:
    cluster = led_by_1(TwoConfirm, "12345", server=ReferenceServer)
    read_among(cluster, "12")
    assert not is_accused(cluster)


@pytest.mark.parametrize(("servers", "group"), [("1", "1"), ("123", "21"), ("12345", "123"), ("12345", "512")])
def test_a_bare_quorum_is_enough(servers: str, group: str) -> None:
    cluster = led_by_1(Raft, servers)
    read_among(cluster, group)
    assert not is_accused(cluster)


def test_the_members_may_change_during_a_read() -> None:
    cluster = led_by_1(Raft, "1234")
    cluster.ask("read", "1")
    cluster.ask("change", "1", member="4", to="removed")
    cluster.replicate("1", "12")
    assert not is_accused(cluster)


def test_a_learner_does_not_count() -> None:
    cluster = led_by_1(TwoConfirm, spares="4")
    cluster.ask("change", "1", member="4", to="learner")
    cluster.replicate("1", "1234")
    read_among(cluster, "14")
    assert is_accused(cluster)


def test_the_new_half_of_a_joint_configuration_is_not_enough() -> None:
    cluster = led_by_1(TwoConfirm, "12345")
    cluster.ask("change_voters", "1", add=[], remove=["4", "5"])
    read_among(cluster, "12")
    assert is_accused(cluster)


def test_the_response_to_an_earlier_heartbeat_does_not_count() -> None:
    cluster = led_by_1(AnyResponseConfirms)
    cluster.ask("heartbeat", "1")
    (heartbeat,) = cluster.take("1", "2")
    cluster.ask("read", "1")
    cluster.deliver(heartbeat)
    cluster.pass_on("2", "1")
    assert is_accused(cluster)


def test_a_refusal_from_a_later_term_does_not_count() -> None:
    cluster = led_by_1(RefusalsConfirm)
    cluster.take_over("2", "23")
    cluster.waiting.clear()
    read_among(cluster, "12")
    assert is_accused(cluster)


class EchoesOldTerms(LeaseFreeServer):
    def receive(self, sender: str, message: core.Message) -> None:
        if isinstance(message, core.AppendEntries) and message.term < self.state()["term"]:
            self.host.send(sender, core.AppendEntriesResponse(message.term, True, 0, read_round=message.read_round))
        else:
            super().receive(sender, message)


def test_a_server_that_follows_a_later_leader_does_not_count() -> None:
    cluster = led_by_1(Raft, server=EchoesOldTerms)
    cluster.take_over("2", "23")
    cluster.replicate("2", "23")
    read_among(cluster, "13")
    assert is_accused(cluster)


@pytest.mark.slow
@pytest.mark.parametrize("reader", "12")
@pytest.mark.parametrize("rules", [TwoConfirm, AnyResponseConfirms, RefusalsConfirm])
def test_the_search_reaches_a_stale_read_with_this_cause(rules: type[Raft], reader: str) -> None:
    def after_a_read(seed: int) -> ScriptedCluster:
        cluster = led_by_1(rules, "12345")
        read_among(cluster, reader + "1345")
        with suppress(*END_OF_RUN):
            continue_to_harm(cluster.adapter_cluster, True, Rng(seed))
        return cluster

    found = reproduce_violation(discover(after_a_read, lambda cluster: cluster.violation, of=20))
    assert (found.symptom.requirement, found.guards) == ("Linearizable Reads", {UNCONFIRMED_READ})


@pytest.mark.parametrize("group", ["234", "324"])
@pytest.mark.parametrize("quorum_rule", [Raft, TwoConfirm])
def test_the_early_read_of_a_new_leader_has_its_own_cause(quorum_rule: type[Raft], group: str) -> None:
    rules = type("Early", (MUTANTS["read-before-own-commit"].variant, quorum_rule), {})
    cluster = ScriptedCluster(ReferenceAdapter(rules), "12345")
    cluster.elect("1", "12345")
    cluster.settle("125", lose=lambda message: type(message) is AppendEntries and message.commit > 0)
    cluster.take_over("2", "234")
    cluster.pass_on("2", "3")
    cluster.waiting.clear()
    read_among(cluster, group)
    assert reproduce_violation(cluster).guards == {"read-before-an-own-commit"}


@pytest.mark.parametrize(("server", "causes"), [(LeaseFreeServer, {UNCONFIRMED_READ}), (ReferenceServer, set())])
def test_a_stale_read_keeps_its_cause_if_the_answer_waits_for_the_next_leader(server: type, causes: set[str]) -> None:
    adapter = Cluster("reads", partial(server, MUTANTS["read-without-confirming"].variant))
    cluster = ScriptedCluster(adapter, options=ClusterOptions(batch=1))
    cluster.elect("1", "12")
    cluster.take_over("2", "23")
    cluster.replicate("2", "23", "a")
    read_among(cluster, "1")
    cluster.replicate("2", "12")
    assert reproduce_violation(cluster).guards == causes


class AnswersBeforeApplying(LeaseFreeServer):
    def receive(self, sender: str, message: core.Message) -> None:
        is_index = isinstance(message, core.ReadIndexResponse)
        super().receive(sender, replace(message, read_index=0) if is_index else message)


def test_a_follower_that_does_not_wait_is_not_excused_by_a_wrong_quorum() -> None:
    cluster = led_by_1(TwoConfirm, "12345", server=AnswersBeforeApplying)
    cluster.replicate("1", "123", "b")
    read_among(cluster, "51")
    assert is_accused(cluster)
    assert not reproduce_violation(cluster).guards


class FailsToCompact(LeaseFreeServer):
    def compact(self) -> None:
        raise ValueError


def test_an_unconfirmed_read_is_no_suspect_for_other_faults() -> None:
    cluster = led_by_1(TwoConfirm, "12345", server=FailsToCompact)
    read_among(cluster, "12")
    cluster.ask("change", "1", member="5", to="removed")
    with pytest.raises(StoppedError):
        cluster.ask("compact", "1")
    assert not reproduce_violation(cluster).guards
    assert f"the deviation {UNCONFIRMED_READ}" not in reproduce_violation(cluster).pattern.needs

"""Derived State Follows the Log finds stale caches, and accepts rules that only look like one."""

from typing import Any

import pytest
from msgspec.structs import asdict, replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.checking.raft import Bounds, safety
from raftproof.checking.raft.properties.derived_state import RestartComparison

ALL = core.Configuration(frozenset({0, 1, 2}))
WITHOUT_S2 = core.Configuration(frozenset({0, 1}), removed=frozenset({2}))


def stale_fact(rules: Raft, server: core.ServerState) -> str | None:
    return RestartComparison(rules, Raft(3)).stale_fact(server)


class CachingState(core.ServerState, frozen=True):
    cached: core.Configuration = ALL


class Caches(Raft):
    def start(self, server: int, disk: core.DurableState = core.EMPTY_DISK) -> core.ServerState:
        return CachingState(**asdict(super().start(server, disk)), cached=disk.log.configuration_at(99) or ALL)


class CachesConfiguration(Caches):
    def configuration(self, state: Any) -> core.Configuration:
        return state.cached


class CachesPeers(Caches):
    def peers(self, state: Any) -> tuple[int, ...]:
        return tuple(sorted(state.cached.members - {state.id}))


class CachesQuorum(Caches):
    def is_quorum(self, state: Any, servers: Any) -> bool:
        return 2 * len(state.cached.voters.intersection(servers)) > len(state.cached.voters)


@pytest.mark.parametrize(
    ("variant", "rule"), [(CachesConfiguration, "configuration"), (CachesPeers, "peers"), (CachesQuorum, "is_quorum")]
)
def test_a_cache_that_has_outlived_its_entry_is_found(variant: type[Raft], rule: str) -> None:
    rules = variant(3)
    server = rules.start(0)
    assert stale_fact(rules, server) is None
    assert f"the rule {rule}(" in stale_fact(rules, replace(server, cached=WITHOUT_S2))


class UsesCommittedConfiguration(CachesConfiguration):
    """As in etcd, a server uses a configuration only once it has applied the entry."""

    def start(self, server: int, disk: core.DurableState = core.EMPTY_DISK) -> core.ServerState:
        return replace(super().start(server, disk), cached=ALL)

    def handle(self, state: core.ServerState, input: core.Input) -> core.Step:
        after, outputs = super().handle(state, input)
        return core.Step(replace(after, cached=after.log.configuration_at(after.commit_index) or ALL), outputs)


def test_a_restarted_server_may_first_learn_the_commit_index() -> None:
    rules = UsesCommittedConfiguration(3)
    log = core.Log().extended((core.Entry(1, None, WITHOUT_S2),))
    server = replace(rules.start(1, core.DurableState(1, None, log)), commit_index=1, cached=WITHOUT_S2)
    assert stale_fact(rules, server) is None
    assert stale_fact(rules, replace(server, commit_index=0)) is not None


class CachesWhetherItVotes(Caches):
    def may_campaign(self, state: Any) -> bool:
        return state.id in state.cached.voters


def test_a_stale_field_is_found_only_if_it_changes_a_decision() -> None:
    stale = replace(Caches(3).start(2), cached=WITHOUT_S2)
    assert "which changes how it campaigns" in stale_fact(CachesWhetherItVotes(3), stale)
    assert stale_fact(Caches(3), stale) is None


class BootState(core.ServerState, frozen=True):
    boot_index: int = 0


class IsCautiousAfterARestart(Raft):
    """Like etcd's pendingConfIndex, it assumes that any entry on its disk may be a membership change."""

    def start(self, server: int, disk: core.DurableState = core.EMPTY_DISK) -> core.ServerState:
        return BootState(**asdict(super().start(server, disk)), boot_index=disk.log.last_index)

    def follower_in_term(self, state: Any, term: int, voted_for: int | None = None) -> core.ServerState:
        return BootState(**asdict(super().follower_in_term(state, term, voted_for)), boot_index=state.boot_index)

    def is_last_change_committed(self, state: Any) -> bool:
        return state.boot_index <= state.commit_index and super().is_last_change_committed(state)

    def may_campaign(self, state: Any) -> bool:
        return state.boot_index <= state.commit_index and super().may_campaign(state)


class AsksItsLeaderLast(Raft):
    def peers(self, state: core.ServerState) -> tuple[int, ...]:
        return tuple(sorted(super().peers(state), key=lambda peer: peer == state.leader_id))


class WaitsOnceAfterItsFirstBoot(IsCautiousAfterARestart):
    def start(self, server: int, disk: core.DurableState = core.EMPTY_DISK) -> core.ServerState:
        return replace(super().start(server, disk), boot_index=0 if disk.log.last_index else -1)

    def handle_election_timeout(self, state: Any) -> core.Step:
        if state.boot_index:
            return core.Step(replace(state, boot_index=0))
        return super().handle_election_timeout(state)


class RefusesUnexpectedDisks(Raft):
    def start(self, server: int, disk: core.DurableState = core.EMPTY_DISK) -> core.ServerState:
        assert not disk.log.changes
        return super().start(server, disk)


@pytest.mark.parametrize(
    "variant", [IsCautiousAfterARestart, AsksItsLeaderLast, WaitsOnceAfterItsFirstBoot, RefusesUnexpectedDisks]
)
def test_harmless_differences_are_no_stale_facts(variant: type[Raft]) -> None:
    rules = variant(3)
    entry = core.AppendEntries(1, 0, 0, (core.Entry(1, None),))
    assert stale_fact(rules, rules.step(rules.start(0), core.Receive(1, entry)).state) is None


def test_the_invariant_is_not_offered_without_the_rules_that_it_would_have_to_call() -> None:
    with_rules = {checked.name for checked in safety(Bounds(), CachesConfiguration)}
    assert with_rules - {checked.name for checked in safety(Bounds())} == {"Derived State Follows the Log"}

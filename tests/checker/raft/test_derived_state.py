"""Derived State Follows the Log finds stale caches, and accepts rules that only look like one."""

from typing import Any

import pytest
from msgspec.structs import asdict, replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.raft.properties.derived_state import stale_fact

ALL = core.Configuration(frozenset({0, 1, 2}))
WITHOUT_S2 = core.Configuration(frozenset({0, 1}), removed=frozenset({2}))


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

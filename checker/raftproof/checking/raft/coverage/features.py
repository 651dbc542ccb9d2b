"""The Raft features that bounds can enable. The suite covers every pair of features, and measures that coverage."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from itertools import combinations
from typing import Any, NamedTuple

from raftimpl.core import types as core
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.process import Crash, ModelNode, is_delivery
from raftproof.checking.raft.property_views import is_leader

MIN_SERVERS = 3
"""The smallest cluster in which a pair of features counts as covered. A smaller one can leave no voter behind."""


class Feature(NamedTuple):
    """A part of the protocol."""

    name: str
    needs: Mapping[str, Any]
    """The lowest value of each bound that enables the feature; True for a flag."""
    is_used: Callable[[ModelNode, Any], bool]
    """Returns whether a step uses the feature, given the node before the step and the input."""

    def is_within(self, bounds: Bounds) -> bool:
        return all(getattr(bounds, name) >= least for name, least in self.needs.items())

    def added_to(self, bounds: Bounds) -> Bounds:
        return replace(bounds, **{name: max(getattr(bounds, name), least) for name, least in self.needs.items()})


def leader_gets(kind: type) -> Callable[[ModelNode, Any], bool]:
    return lambda node, input: isinstance(input, kind) and is_leader(node)


def arrives(kind: Any) -> Callable[[ModelNode, Any], bool]:
    return lambda _, input: is_delivery(input, kind)


def replicates(test: Callable[[core.Entry], object]) -> Callable[[ModelNode, Any], bool]:
    return lambda _, input: is_delivery(input, core.AppendEntries) and any(map(test, input.message.entries))


FEATURES = (
    Feature("writes", {"writes": 1}, replicates(lambda entry: entry.command)),
    Feature("reads", {"reads": 1}, leader_gets(core.ReadRequest)),
    Feature("forwarding", {"forwarding": True}, arrives(core.ClientMessage)),
    Feature("heartbeats", {"heartbeats": 1}, leader_gets(core.HeartbeatTimeout)),
    Feature("snapshots", {"compactions": 1}, arrives(core.InstallSnapshot)),
    Feature(
        "crashes",
        {"crashes": 1, "saved_commits": True, "lost_entries": True},
        lambda _, input: isinstance(input, Crash),
    ),
    Feature("new leaders", {"terms": 2}, replicates(lambda entry: entry.term > 1)),
    Feature("PreVote", {"pre_vote": True, "terms": 2}, arrives(core.PreVoteResponse)),
    Feature("CheckQuorum", {"quorum_timeouts": 1}, leader_gets(core.CheckQuorum)),
    Feature("transfers", {"transfers": 1, "terms": 2}, arrives(core.TimeoutNow)),
    Feature("members", {"changes": 1}, replicates(lambda entry: entry.configuration)),
    Feature(
        "learners",
        {"changes": 1, "spares": 1, "learners": True},
        replicates(lambda entry: entry.configuration and entry.configuration.learners),
    ),
    Feature(
        "joint",
        {"changes": 1, "joint": True},
        replicates(lambda entry: entry.configuration and entry.configuration.outgoing),
    ),
)

PAIRS = tuple(combinations(FEATURES, 2))

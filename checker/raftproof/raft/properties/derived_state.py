"""Derived State Follows the Log: what a server derives from its log must not depend on how that log came about.

Implementations cache their configuration, and forget to refresh the cache when a truncation or a snapshot removes a
membership change (openraft#1808). No single step from such a state need be forbidden, because a server may ask fewer
servers for their votes. So this invariant compares each server with a copy that has just restarted from the same disk.
"""

import dataclasses
from collections.abc import Iterator
from functools import cache
from itertools import combinations
from operator import attrgetter
from typing import Any

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.engine.semantics import describe
from raftproof.model import Property, always
from raftproof.raft.bounds import Bounds
from raftproof.raft.labels import RaftLabels
from raftspec.properties import DERIVED_STATE_FOLLOWS_THE_LOG

LABELS = RaftLabels()


def derived_state_property(bounds: Bounds, variant: type[Raft] = Raft) -> Property:
    """Return the invariant that the rules derive the same facts for a server as they would after its restart."""
    rules = cache(lambda: bounds.raft(variant))  # only on first use, because the rules may refuse the bounds

    def explain(server: core.ServerState) -> str | None:
        try:
            return stale_fact(rules(), server)
        except MemoryError:
            raise
        except Exception as error:
            return f"s{server.id} raises {describe(error)} when it restarts"

    checked = DERIVED_STATE_FOLLOWS_THE_LOG
    invariant = always(
        checked.name,
        lambda server: explain(server) is None,
        "process",
        source=checked.description,
        view=attrgetter("server"),
        explain=explain,
    )
    return dataclasses.replace(invariant, symmetric=True)


def stale_fact(rules: Raft, server: core.ServerState) -> str | None:
    """Return a fact in which a server differs from its restarted copy, or None if there is none."""
    restarted = rules.start(server.id, core.durable(server))
    if not any(differences(rules, server, replace(restarted, commit_index=server.commit_index))):
        return None
    # Some libraries use a configuration only once it is committed. Such a copy must learn of the commit from a leader.
    if restarted.commit_index < server.commit_index:
        log = server.log
        heartbeat = core.AppendEntries(server.current_term, log.last_index, log.last_term, (), server.commit_index)
        restarted = rules.step(restarted, core.Receive(1 if server.id == 0 else 0, heartbeat)).state
    return next(differences(rules, server, restarted), None)


def differences(rules: Raft, server: core.ServerState, restarted: core.ServerState) -> Iterator[str]:
    for rule, arguments in derivations(rules, server):
        actual = getattr(rules, rule)(server, *arguments)
        expected = getattr(rules, rule)(restarted, *arguments)
        if actual != expected:
            call = f"{rule}({', '.join(map(LABELS.value, arguments))})"
            answers = f"{LABELS.value(actual)}, but after a restart it would be {LABELS.value(expected)}"
            yield f"for s{server.id}, the answer of the rule {call} is {answers}"


def derivations(rules: Raft, server: core.ServerState) -> Iterator[tuple[str, tuple[Any, ...]]]:
    """Yield the rules whose answers follow from the log and the commit index, each with its further arguments."""
    yield "configuration", ()
    # A restarted server is a follower. A leader may use what only it knows, such as a removed server's progress.
    if server.role is not core.Role.FOLLOWER:
        return
    yield "peers", ()
    yield "is_last_change_committed", ()
    if type(rules).is_quorum is not Raft.is_quorum:  # Raft's rule reads only the configuration, so save the many calls
        servers = range(rules.number_of_ids(rules.configuration(server)))
        for size in range(1, len(servers) + 1):
            yield from (("is_quorum", (frozenset(group),)) for group in combinations(servers, size))

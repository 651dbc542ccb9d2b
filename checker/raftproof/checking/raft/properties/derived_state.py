"""Derived State Follows the Log: what a server derives from its log must not depend on how that log came about.

Implementations cache facts such as their configuration, and may forget to refresh a cache when a truncation or a
snapshot changes the log (openraft#1808). The refinement check can miss this bug, because each step may still be
allowed. For example, a server may ask fewer servers for their votes. So this invariant compares each server with a copy
that has just restarted from the same disk, in two ways:

- The rules that answer questions about the members must give the same answers for the server and for the copy.
- If `start` computes a custom field from the log, the server must campaign and vote in the same way when that field is
  replaced with the copy's value.

A restarted server knows less than a running server, so it may be more cautious. If that could explain a difference, the
difference is reported only if the running server also departs from the standard rules.
"""

import dataclasses
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import cache
from itertools import combinations

from msgspec.structs import asdict, replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.description import STANDARD, Description
from raftimpl.design import NamedValues, own_on_disk, with_own
from raftproof.checking.engine.semantics import describe
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.liveness.changed_rules import outcome_of
from raftproof.checking.raft.macro_steps import MAX_TIMEOUTS
from raftproof.checking.raft.notation import RaftLabels
from raftproof.checking.raft.process import sends_of
from raftproof.common.errors import ModelError
from raftproof.common.wording import listed
from raftproof.model import Property, always
from raftspec.properties import DERIVED_STATE_FOLLOWS_THE_LOG

LABELS = RaftLabels()

S0 = frozenset({0})
S1 = frozenset({1})

SAMPLE_CONFIGURATIONS = (
    core.Configuration(voters=S1, removed=S0),
    core.Configuration(voters=S1, learners=S0),
    core.Configuration(voters=S1, outgoing=S0),
)

SAMPLE_LOGS = (
    core.Log(),
    core.Log((), core.Snapshot(1, 1, b"")),
    *(core.Log().extended((core.Entry(1, None, members),)) for members in SAMPLE_CONFIGURATIONS),
)
"""Sample logs of s0. A custom field counts as derived from the log if `start` gives it different values for them."""


def derived_state_property(bounds: Bounds, design: Description = STANDARD) -> Property:
    """Return the invariant that restarting a server would not change the facts that the rules derive from its log."""
    return derived_state_property_for(bounds, lambda: bounds.raft(design))


def derived_state_property_for(bounds: Bounds, create_rules: Callable[[], Raft]) -> Property:
    # The rules are created only on first use, because they may refuse the bounds.
    comparison = cache(lambda: RestartComparison(create_rules(), bounds.raft()))

    def explain(view: tuple[core.ServerState, NamedValues]) -> str | None:
        server, stored = view
        try:
            return comparison().stale_fact(server, stored)
        except MemoryError, ModelError:
            raise
        except Exception as error:
            return f"s{server.id} raises {describe(error)} when it restarts"

    checked = DERIVED_STATE_FOLLOWS_THE_LOG
    invariant = always(
        checked.name,
        lambda view: explain(view) is None,
        "process",
        source=checked.description,
        view=lambda node: (node.server, own_on_disk(node.disk)),
        explain=explain,
    )
    return dataclasses.replace(invariant, symmetric=True)


class RestartComparison:
    """Compares servers with their restarted copies. `standard` is the unmodified Raft for the same cluster."""

    def __init__(self, rules: Raft, standard: Raft) -> None:
        self._rules = rules
        self._standard = standard
        self._derived_fields = derived_fields(rules)

    def stale_fact(self, server: core.ServerState, stored: NamedValues = ()) -> str | None:
        """Describe a derived fact in which a server differs from its restarted copy. Return None if there is none.

        `stored` are the own fields on the server's disk.
        """
        restarted = self._rules.start(server.id, with_own(core.durable(server), stored))
        if not any(self._differences(server, replace(restarted, commit_index=server.commit_index))):
            return None
        # Some libraries use a configuration only once it is committed, so let a heartbeat tell the copy what is.
        if restarted.commit_index < server.commit_index:
            log = server.log
            heartbeat = core.AppendEntries(server.current_term, log.last_index, log.last_term, (), server.commit_index)
            restarted = self._rules.step(restarted, core.Receive(some_peer(server), heartbeat)).state
        return next(self._differences(server, restarted), None)

    def _differences(self, server: core.ServerState, restarted: core.ServerState) -> Iterator[str]:
        for call, actual, expected in self._answers(server, restarted):
            if actual != expected:
                answers = f"{LABELS.value(actual)}, but after a restart it would be {LABELS.value(expected)}"
                yield f"for s{server.id}, the answer of the rule {call} is {answers}"
        yield from self._stale_fields(server, restarted)

    def _answers(self, server: core.ServerState, restarted: core.ServerState) -> Iterator[tuple[str, object, object]]:
        """Yield each membership query, with its results for the running server and for its restarted copy."""
        rules = self._rules
        members = rules.configuration(server)
        yield "configuration()", members, rules.configuration(restarted)
        # A restarted server is a follower. A leader may use what only it knows, such as a removed server's progress.
        if server.role is not core.Role.FOLLOWER:
            return
        yield "peers()", frozenset(rules.peers(server)), frozenset(rules.peers(restarted))
        is_committed = rules.is_last_change_committed(server)
        if is_committed != self._standard.is_last_change_committed(server):
            yield "is_last_change_committed()", is_committed, rules.is_last_change_committed(restarted)
        if type(rules).is_quorum is not Raft.is_quorum:  # Raft's rule reads only the configuration
            for group in groups_among(rules.number_of_ids(members)):
                call = f"is_quorum({LABELS.value(group)})"
                yield call, rules.is_quorum(server, group), rules.is_quorum(restarted, group)

    def _stale_fields(self, server: core.ServerState, restarted: core.ServerState) -> Iterator[str]:
        """Describe the custom fields that differ from the restarted copy's, if they affect campaigning or voting."""
        shared = [name for name in self._derived_fields if hasattr(server, name) and hasattr(restarted, name)]
        fresh = {name: getattr(restarted, name) for name in shared if getattr(restarted, name) != getattr(server, name)}
        if not fresh:
            return
        refreshed = replace(server, **fresh)
        for input in election_inputs(server):
            actual = reaction(self._rules, server, input)
            if actual not in (reaction(self._rules, refreshed, input), reaction(self._standard, server, input)):
                stale = listed([f"{name}={LABELS.value(getattr(server, name))}" for name in fresh])
                derived = listed([f"{name}={LABELS.value(value)}" for name, value in fresh.items()])
                activity = "votes" if isinstance(input, core.Receive) else "campaigns"
                yield f"s{server.id} has {stale}, but a restart would derive {derived}, which changes how it {activity}"


def derived_fields(rules: Raft) -> list[str]:
    """Return the custom fields that `start` computes from the log."""
    values = defaultdict(set)
    for log in SAMPLE_LOGS:
        with suppress(Exception):  # the log is invented, so the rules may refuse it
            for name, value in asdict(rules.start(0, core.DurableState(1, None, log))).items():
                values[name].add(value)
    return [name for name, seen in values.items() if len(seen) > 1 and name not in core.ServerState.__struct_fields__]


def some_peer(server: core.ServerState) -> int:
    return 1 if server.id == 0 else 0


def groups_among(servers: int) -> Iterator[frozenset[int]]:
    for size in range(1, servers + 1):
        yield from map(frozenset, combinations(range(servers), size))


def election_inputs(server: core.ServerState) -> Iterator[core.Input]:
    """Yield an election timeout, and vote requests from candidates with an equal log and with a shorter log."""
    yield core.ElectionTimeout()
    log = server.log
    for last_index in {log.last_index, max(0, log.last_index - 1)}:
        yield core.Receive(some_peer(server), core.RequestVote(server.current_term + 1, last_index, log.last_term))


def reaction(rules: Raft, server: core.ServerState, input: core.Input) -> object:
    """Return the server's term and its sent messages after an input, or the text of the exception that it raises.

    An election timeout is repeated until it changes the term or sends a message, because rules may let some pass.
    """

    def take_step(rules: Raft) -> core.Step:
        step = rules.step(server, input)
        for _ in range(MAX_TIMEOUTS if isinstance(input, core.ElectionTimeout) else 0):
            if sends_of(step.outputs) or step.state.current_term != server.current_term:
                break
            step = rules.step(step.state, input)
        return step

    step = outcome_of(take_step, rules)
    return step if isinstance(step, str) else (step.state.current_term, frozenset(sends_of(step.outputs)))

"""A server's current state as the adapter reports it, and the membership configurations that it may be using."""

from collections.abc import Collection, Sequence
from functools import cache, lru_cache
from itertools import pairwise
from typing import NamedTuple

from raftproof.judging.monitors.contract import Quorums
from raftproof.oracle.trace_format import TraceConfiguration, TracedEntry, TraceState

Changes = tuple[tuple[int, TraceConfiguration], ...]
"""The membership configurations in a log with their indexes, beginning with the initial members at index 0."""


class PossibleMembers:
    """Answers questions about voters and quorums when a server may be using any of several configurations."""

    def __init__(self, configurations: tuple[TraceConfiguration, ...], quorums: Quorums) -> None:
        self.configurations = configurations
        self.voters = frozenset.intersection(*(members.voters for members in configurations))
        self.possible_voters = frozenset().union(*(members.voters | members.outgoing for members in configurations))
        self.members = frozenset.intersection(
            *(members.voters | members.outgoing | members.learners for members in configurations)
        )
        # A duty must hold for both kinds of flexible quorums, so each test uses the kind that demands less of a server.
        self.is_quorum = cache(lambda servers: all(quorums.elects(servers, members) for members in configurations))
        self.may_be_quorum = cache(lambda servers: any(quorums.commits(servers, members) for members in configurations))


possible_members = lru_cache(1_000)(PossibleMembers)


class ReportedServer(NamedTuple):
    """The state of a server between two inputs, as the adapter reports it.

    Depending on the library, a configuration takes effect when it is appended, committed or applied. So a server may be
    using any of `configurations`. The membership tests named `is_...` must hold in all of these configurations, and
    those named `may_be_...` must hold in at least one.

    Attributes:
        last_term: The term of the last entry.
        applied: The number of entries in the state machine; the commit index if the adapter does not report them.
        pending: The number of incomplete writes to its disk.
    """

    name: str
    state: TraceState
    last_term: int
    applied: int
    pending: int
    changes: Changes
    possible: PossibleMembers

    @property
    def configurations(self) -> tuple[TraceConfiguration, ...]:
        return self.possible.configurations

    @property
    def term(self) -> int:
        return self.state.term

    @property
    def role(self) -> str:
        return self.state.role

    @property
    def log_position(self) -> tuple[int, int]:
        """The term and the index of the last entry, by which Raft compares logs (section 5.4.1)."""
        return self.last_term, self.state.last

    @property
    def is_idle(self) -> bool:
        """Whether all of the server's entries are committed and applied."""
        return self.state.last == self.state.commit == self.applied

    @property
    def may_campaign(self) -> bool:
        """Whether the server is a voter and has applied all committed membership changes.

        Many libraries refuse to campaign before that, so only then do we expect a campaign.
        """
        return self.is_voter(self.name) and not self.has_change_in(self.applied, self.state.commit)

    def has_change_in(self, after: int, up_to: int) -> bool:
        """Return whether the log contains a membership change after index `after`, up to and including `up_to`."""
        return after < min(up_to, self.changes[-1][0]) and any(after < index <= up_to for index, _ in self.changes)

    def is_voter(self, server: str) -> bool:
        """Return whether `server` is certainly a voter, and joint consensus is not about to remove it."""
        return server in self.possible.voters

    def may_be_voter(self, server: str) -> bool:
        return server in self.possible.possible_voters

    def is_member(self, server: str) -> bool:
        return server in self.possible.members

    def is_unknown(self, server: str) -> bool:
        """Return whether `server` appears in no configuration in this server's log."""
        return not any(is_listed(server, members) for _, members in self.changes)

    def is_quorum(self, servers: Collection[str]) -> bool:
        return self.possible.is_quorum(frozenset(servers))

    def may_be_quorum(self, servers: Collection[str]) -> bool:
        return self.possible.may_be_quorum(frozenset(servers))

    def was_removed(self, server: str) -> bool:
        """Return whether any entry in this server's log removes `server`, even if a later entry adds it again."""
        return len(self.changes) > 1 and any(
            is_listed(server, old) and not is_listed(server, new) for (_, old), (_, new) in pairwise(self.changes)
        )


def is_listed(server: str, members: TraceConfiguration) -> bool:
    return members.is_voter(server) or server in members.learners


def view_of(
    name: str,
    state: TraceState,
    log: Sequence[TracedEntry],
    applied: int,
    pending: int,
    first: TraceConfiguration,
    quorums: Quorums,
) -> ReportedServer:
    """Build a `ReportedServer` from a server's state and log. `first` is the cluster's initial configuration."""
    changes = ((0, first), *[(index, entry.configuration) for index, entry in enumerate(log, 1) if entry.configuration])
    oldest = sum(index <= applied for index, _ in changes) - 1
    configurations = tuple(members for _, members in changes[oldest:])
    if state.configuration is not None and state.configuration not in configurations:
        configurations += (state.configuration,)
    return ReportedServer(
        name, state, log[-1].term if log else 0, applied, pending, changes, possible_members(configurations, quorums)
    )

"""The known state of a server, with the names of the specification's variables."""

from typing import Any

import msgspec

from raftproof.oracle.log import SpecLog
from raftproof.oracle.trace_format import TraceConfiguration, in_braces


class TermIndex(msgspec.Struct, frozen=True, order=True, gc=False):
    """A pair of a term and a log index, ordered by term first."""

    term: int = 0
    index: int = 0


class AppliedConfiguration(msgspec.Struct, frozen=True):
    """The members that result from the membership change at `index`. Index 0 stands for the initial members."""

    index: int
    members: TraceConfiguration


class SpecServer(msgspec.Struct, frozen=True, gc=False):
    """The state of a server. Immutable."""

    # Variables of the specification

    current_term: int = 0
    voted_for: str | None = None
    log: SpecLog = SpecLog()
    candidate: bool = False
    leader: bool = False
    commit_index: int = 0
    votes_granted: frozenset[str] = frozenset()
    """All votes that the server has received. An implementation may safely count fewer."""
    match_index: tuple[tuple[str, int], ...] = ()
    """Pairs of a follower and the highest index that it has acknowledged. An implementation may safely know less."""
    applied: int = 0
    """The index of the last applied configuration change."""
    configuration: TraceConfiguration = TraceConfiguration()
    """The members from which the server currently forms its quorums."""

    # Facts about its past, which the specification keeps in the set of all sent messages or does not need

    configurations: tuple[AppliedConfiguration, ...] = ()
    """The server's initial configuration, followed by the configuration after each change that it has applied."""
    acknowledged: TermIndex = TermIndex()
    """The latest term in which the server acknowledged entries, and the highest index that it acknowledged then."""
    leader_commit: TermIndex = TermIndex()
    """The highest commit index that the server has heard from its latest leader, with that leader's term."""
    is_vote_kept: bool = False
    """Whether `voted_for` is left over from an earlier term, so that no vote was given in this one."""
    is_vote_implied: bool = False
    """Whether the server has led this term without recording a vote, which counts as a vote for itself."""
    has_late_entry: bool = False
    """Whether the server is the only voter, and may have stored its last entry after that entry's term had ended."""
    is_pre_candidate: bool = False
    is_campaign_open: bool = False
    """Whether the server has stopped campaigning only to ask for pre-votes, so that it may still win its term."""

    @property
    def role(self) -> str:
        if self.leader:
            return "leader"
        return "candidate" if self.candidate else "follower"

    @property
    def reported_role(self) -> str:
        """The role as the trace names it. In the specification, a pre-candidate is a follower."""
        return "pre-candidate" if self.is_pre_candidate and self.role == "follower" else self.role

    @property
    def last_committed(self) -> int:
        """The last entry that the server may apply. A library may store a commit index that is ahead of its log."""
        return min(self.commit_index, self.log.last)

    @property
    def first_configuration(self) -> TraceConfiguration:
        return self.configurations[0].members

    def configuration_at(self, index: int) -> TraceConfiguration | None:
        """Return the configuration after the change at `index`, or None if unknown. Index 0 gives the initial one."""
        for past in reversed(self.configurations):
            if past.index == index:
                return past.members
        change = self.log.change_at(index)
        return change if isinstance(change, TraceConfiguration) else None

    def match_of(self, server: str) -> int:
        for other, index in self.match_index:
            if other == server:
                return index
        return 0

    def matching(self, index: int) -> frozenset[str]:
        """Return the servers whose logs are known to match at least up to an index."""
        return frozenset([server for server, known in self.match_index if known >= index])

    def described(self) -> dict[str, Any]:
        known: dict[str, Any] = {
            "term": self.current_term,
            "vote": self.voted_for or "none",
            "role": self.reported_role,
            "commit": self.commit_index,
            "log": str(self.log),
            "configuration": str(self.configuration),
        }
        if self.candidate:
            known["votes"] = in_braces(self.votes_granted)
        if self.leader:
            known["match"] = "{" + ", ".join(f"{server}: {index}" for server, index in sorted(self.match_index)) + "}"
        return known

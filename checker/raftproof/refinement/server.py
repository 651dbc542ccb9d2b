"""The known state of a server, with the names of the specification's variables."""

from typing import Any

import msgspec

from raftproof.refinement.log import Log
from raftproof.refinement.steps import TraceConfiguration, in_braces


class Server(msgspec.Struct, frozen=True):
    """The state of a server. Immutable; the fields are variables of the specification.

    `match_index` and `votes_granted` are upper limits: an implementation that knows less can only do less.
    `applied` is the index of the last applied configuration change. `configuration` counts for the server, and
    `configurations` has those after the changes that it has applied, each with the index of the change. `acknowledged`
    has the latest term with acknowledged entries, and the last index of them. `leader_commit` has the latest term
    with a message of the leader, and the highest commit index in these messages. `is_vote_kept`: `voted_for` is left
    over from an earlier term, so no vote was given in this one.
    """

    current_term: int = 0
    voted_for: str | None = None
    log: Log = Log()
    candidate: bool = False
    leader: bool = False
    commit_index: int = 0
    votes_granted: frozenset[str] = frozenset()
    match_index: tuple[tuple[str, int], ...] = ()
    applied: int = 0
    configuration: TraceConfiguration = TraceConfiguration()
    configurations: tuple[tuple[int, TraceConfiguration], ...] = ()
    acknowledged: tuple[int, int] = (0, 0)
    leader_commit: tuple[int, int] = (0, 0)
    is_vote_kept: bool = False

    @property
    def role(self) -> str:
        return "leader" if self.leader else "candidate" if self.candidate else "follower"

    def configuration_at(self, index: int) -> TraceConfiguration | None:
        """Return the configuration after the change at an index, None if it is unknown; 0 is for the first one."""
        for at, members in reversed(self.configurations):
            if at == index:
                return members
        change = self.log.change_at(index)
        return change if isinstance(change, TraceConfiguration) else None

    def matching(self, index: int) -> frozenset[str]:
        """Return the servers whose logs are known to match at least up to an index."""
        return frozenset([server for server, known in self.match_index if known >= index])

    def described(self) -> dict[str, Any]:
        """Return the state for the report."""
        known: dict[str, Any] = {
            "term": self.current_term,
            "vote": self.voted_for or "none",
            "role": self.role,
            "commit": self.commit_index,
            "log": str(self.log),
            "configuration": str(self.configuration),
        }
        if self.candidate:
            known["votes"] = in_braces(self.votes_granted)
        if self.leader:
            known["match"] = "{" + ", ".join(f"{p}: {i}" for p, i in sorted(self.match_index)) + "}"
        return known

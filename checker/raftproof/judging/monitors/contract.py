"""The contract that an implementation is judged against: Raft, or a design. `judging.designs` builds the latter."""

from collections.abc import Hashable, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from raftproof.judging.judgement import JudgedDesign
from raftproof.oracle.actions import is_one_step
from raftproof.oracle.guards import GUARDS, NEVER_WAIVED
from raftproof.oracle.trace_format import TraceConfiguration


class Quorums(Hashable, Protocol):
    """Says which servers can elect a leader, and which can commit an entry or confirm a read.

    Every election quorum is also a commit quorum.
    """

    def elects(self, servers: frozenset[str], members: TraceConfiguration) -> bool: ...

    def commits(self, servers: frozenset[str], members: TraceConfiguration) -> bool: ...

    def may_follow(self, old: TraceConfiguration, new: TraceConfiguration) -> bool:
        """Return whether a leader may change the members in this way, so that their quorums still overlap."""


@dataclass(frozen=True)
class Majorities:
    """The quorums of Raft."""

    def elects(self, servers: frozenset[str], members: TraceConfiguration) -> bool:
        return members.is_quorum(servers)

    commits = elects

    def may_follow(self, old: TraceConfiguration, new: TraceConfiguration) -> bool:
        return is_one_step(old, new)


MAJORITIES = Majorities()


@dataclass(frozen=True)
class Contract:
    """What the judges require of an implementation.

    Attributes:
        design: What a report says about the design, or None if the user has named no design.
        waived: The guards, actions, properties, duties and statistics that do not apply, by the judges' names. Each
            maps to the waiver or the omitted feature from which that follows.
        omits: The omitted features, including those that another one implies.
        is_run_by_reference: Whether our reference adapter runs the design itself, so that the user has no adapter.
    """

    design: JudgedDesign | None = None
    quorums: Quorums = MAJORITIES
    waived: Mapping[str, str] = field(default_factory=dict)
    omits: frozenset[str] = frozenset()
    is_run_by_reference: bool = False

    @property
    def differs_from_raft(self) -> bool:
        return bool(self.waived or self.omits) or self.quorums != MAJORITIES

    def waiver_of(self, guard: str) -> str | None:
        """Return the name of the waiver that covers a deviation's guard or that guard's action, or None."""
        action = GUARDS[guard].action if guard in GUARDS else guard.partition(": ")[0]
        return None if guard in NEVER_WAIVED else self.waived.get(guard) or self.waived.get(action)


RAFT_CONTRACT = Contract()

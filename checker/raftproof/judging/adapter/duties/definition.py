"""The types for defining a duty: an action that Raft requires of a server, such as answering its leader.

Each duty is a function that examines how a server reacted to one input, and says whether it did what was required.
"""

import inspect
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Literal, NamedTuple

from raftproof.judging.adapter.duties.inferred_state import ServerMemory
from raftproof.judging.adapter.duties.leader_state import TermInOffice
from raftproof.judging.adapter.duties.turns import Input, ObservedTurn


@dataclass(kw_only=True)
class Turn(ObservedTurn):
    """What a duty's check examines: one input to a server, and how the server reacted to it.

    `memory` adds what we have inferred from the server's earlier inputs, such as which leader it follows.
    """

    memory: ServerMemory

    @property
    def leadership(self) -> TermInOffice:
        """The leader's replication progress, pending reads and transfer. Use this only if the server is a leader."""
        assert self.memory.leadership is not None
        return self.memory.leadership


class Due(NamedTuple):
    """One occasion on which a duty required a server to act, and whether the server did.

    Attributes:
        is_met: Whether the server has done what it had to.
        peer: The other server that is concerned, if there is one.
        is_met_later: Set if the server may also act a little later. For the next few heartbeat rounds, this function is
            called after each input to see whether it has.
        is_met_when_read: Set if the duty follows from a reply or a write, which a thread or a task may read much later.
            For a server with threads, this function takes the place of `is_met_later`.
        values: The numbers that the text of a neglect shows, as "{0}", "{1}" and so on.
    """

    is_met: bool
    peer: str | None = None
    is_met_later: Callable[[Turn], bool] | None = None
    is_met_when_read: Callable[[Turn], bool] | None = None
    values: tuple[int, ...] = ()


DutyCheck = Callable[[Turn], Iterator[Due]]

Subject = Literal["leader", "other", "any"]
"""Which servers a duty applies to, by their role before the input: leaders, all other servers, or any server."""


@dataclass(frozen=True, eq=False)
class Duty:
    """Something that a server must do, with the function that checks it and the texts for reports.

    Attributes:
        check: Examines one input, and yields a `Due` for each action that it required. The duty takes its name and
            its description from this function.
        subject: The servers that have the duty.
        inputs: The inputs after which the duty is checked. If empty, it is checked after every input.
        neglect: The text that reports a neglect, completing "Server 1 ...". It may contain "{peer}" and `Due.values`.
        source: Where the Raft paper or the thesis demands the duty.
        step_lemmas: The lemmas of our liveness proof that state the same requirement for our own Raft.
        waits_for_disk: False if the duty is judged right after the input, even if writes are still pending.
    """

    check: DutyCheck
    subject: Subject
    inputs: Collection[Input]
    neglect: str
    source: str
    step_lemmas: tuple[str, ...]
    waits_for_disk: bool

    @cached_property
    def name(self) -> str:
        return self.check.__name__.replace("_", "-")

    @property
    def demand(self) -> str:
        """What a server must do, in one sentence."""
        return (inspect.getdoc(self.check) or "").partition("\n\n")[0].replace("\n", " ")


def duty(
    subject: Subject,
    *inputs: Input,
    neglect: str,
    source: str,
    step_lemmas: tuple[str, ...] = (),
    waits_for_disk: bool = True,
) -> Callable[[DutyCheck], Duty]:
    """Return a decorator that turns a check function into a `Duty`. The arguments become the duty's attributes."""
    return lambda check: Duty(check, subject, inputs, neglect, source, step_lemmas, waits_for_disk)

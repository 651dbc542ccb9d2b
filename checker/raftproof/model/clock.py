"""The logical clock of a protocol with terms, ballots, views or rounds."""

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Any

from raftproof.errors import ModelError


def _everything(message: Any) -> bool:
    """By default, every message is evidence."""
    return True


def _nothing(state: Any) -> None:
    """By default, no further fact is remembered."""


@dataclass(frozen=True)
class Voting:
    """How the processes choose the winner of a round, such as its proposer.

    Declaring this lets the search leave the votes out of abstraction keys.

    Raises:
        ModelError: The quorum is not a positive integer.
    """

    vote_of: Callable[[Any], int | None]
    """Returns the pid for which a state has voted in its round, or None. A vote must not change within the round."""

    leads: Callable[[Any], bool]
    """Returns whether a state has won its round."""

    quorum: int | None = None
    """The number of votes that usually win, including the winner's own vote. None if the number varies."""

    is_evidence: Callable[[Any], bool] = _everything
    """Returns whether safety relies on a message to the winner, as it does on an acknowledgement. The search
    saves time by delivering the other messages, such as refusals, also in states in which nobody has sent them."""

    def __post_init__(self) -> None:
        if self.quorum is not None and (type(self.quorum) is not int or self.quorum < 1):
            raise ModelError(f"invalid quorum {self.quorum!r}: expected a positive integer, or None")


@dataclass(frozen=True)
class Clock:
    """Lets abstraction mode explore one round at a time (communication closure: Elrad and Francez, 1982).

    This works if no process returns to an earlier round, if a message affects a process only once the process has
    reached the sender's round, and if the constraint gives the same ghost for any order of different rounds' steps.
    The search verifies these conditions, and explores without the clock if one is false. So a wrong clock costs time,
    but cannot cause a wrong verdict.

    Raises:
        ModelError: An argument has the wrong type.
    """

    round_of: Callable[[Any], int]
    """Returns the round of a process's state. All processes must start in the same round."""

    voting: Voting | None = None

    remembered: Callable[[Any], Hashable] = _nothing
    """Returns further facts about a state that the next rounds need, beyond its abstraction key and the views of the
    properties. States of earlier rounds that agree on all these may be confused, which can cause a false alarm."""

    audits_a_sample: bool = False
    """Whether the audits of determinism and symmetry, and coverage, repeat only a sample of cross-round deliveries.
    Unlike the other fields, this can hide a mistake, so set it only for code that has passed the full audits."""

    def __post_init__(self) -> None:
        if not callable(self.round_of):
            raise ModelError(f"invalid clock {self.round_of!r}: expected a function from a state to its round")
        if not isinstance(self.voting, Voting | None):
            raise ModelError(f"invalid voting {self.voting!r}: expected Voting(vote_of, leads), or None")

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
    """Returns the pid that a process voted for in its current round, or None. A vote must not change within a round."""

    leads: Callable[[Any], bool]
    """Returns whether a process in the given state has won its current round."""

    quorum: int | None = None
    """The number of votes usually needed to win, including the winner's own vote, or None if the number varies."""

    is_evidence: Callable[[Any], bool] = _everything
    """Returns whether safety depends on a given message to the winner, such as an acknowledgement. To save time, the
    search delivers other messages, such as refusals, even in states in which nobody has sent them."""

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
    """Returns the facts about a state that later rounds need in addition to its abstraction key and the properties'
    views. States from earlier rounds that agree on all of these may be treated as equal, which can cause a false
    alarm."""

    audits_a_sample: bool = False
    """Whether the determinism and symmetry audits and the coverage measurement replay only a sample of cross-round
    deliveries. Unlike the other fields, this can hide a mistake, so set it only for code that has passed the full
    audits."""

    def __post_init__(self) -> None:
        if not callable(self.round_of):
            raise ModelError(f"invalid clock {self.round_of!r}: expected a function from a state to its round")
        if not isinstance(self.voting, Voting | None):
            raise ModelError(f"invalid voting {self.voting!r}: expected Voting(vote_of, leads), or None")

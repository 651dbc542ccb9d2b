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
    """Describes how a protocol votes: in each round (term or ballot), a process wins by collecting `quorum` votes.

    Pass a `Voting` to the system's `Clock`. The search then keeps track of the votes, so your `System.abstraction_key`
    function does not need to include votes in its keys.

    Raises:
        ModelError: `quorum` is not a positive integer.
    """

    vote_of: Callable[[Any], int | None]
    """Returns the pid that a process voted for in its current round (term or ballot), or None if it has not voted. A
    vote must not change within a round."""

    leads: Callable[[Any], bool]
    """Returns whether a process in the given state has won the vote in its current round (term or ballot)."""

    quorum: int | None = None
    """The number of votes that a process needs to win a round, including its own vote, or None if the number varies.

    The number is only a hint. The search still explores behaviours in which a process wins with more or fewer votes.
    """

    is_evidence: Callable[[Any], bool] = _everything
    """A function that takes a message and returns whether a round's winner relies on that message for safety.

    For example, return True for an acknowledgement, which lets the winner commit a value, and False for a
    rejection. Returning False speeds up the search, which then need not track exactly when the message was sent: it may
    deliver the message to a winner even in states where nobody has sent it.
    """

    def __post_init__(self) -> None:
        if self.quorum is not None and (type(self.quorum) is not int or self.quorum < 1):
            raise ModelError(f"invalid quorum {self.quorum!r}: expected a positive integer, or None")


@dataclass(frozen=True)
class Clock:
    """Tells the checker which round (term, ballot or view) a process is in.

    The search mode "abstraction" uses this information to explore one round at a time.

    Exploring round by round is sound if the model is communication-closed (Elrad and Francez, 1982), which means:

    - No process returns to an earlier round.
    - A message has no effect on its receiver until the receiver has reached the sender's round.
    - Swapping two steps from different rounds does not change the history variables (see `ActionConstraint`).

    The search verifies these conditions, and explores without the clock if any of them fails. A wrong clock therefore
    costs time, but cannot cause a wrong verdict.

    Raises:
        ModelError: An argument has the wrong type.
    """

    round_of: Callable[[Any], int]
    """A function that takes a process's state and returns the round (term, ballot or view) that the process is in.

    All processes must start in the same round.
    """

    voting: Voting | None = None

    remembered: Callable[[Any], Hashable] = _nothing
    """A function that takes a process's state and returns the facts that matter in later rounds (terms or ballots).

    For example, return the values that the process has decided. When a round ends, the search saves time by merging
    similar states of a process, but keeps them apart if they differ in these facts.

    Leaving out an important fact costs time, but cannot cause a wrong verdict: the checker confirms that a violation is
    real before reporting it.
    """

    audits_a_sample: bool = False
    """Whether to save time by testing only a sample of the model's steps for determinism and symmetry.

    The checker makes these tests by running steps a second time. With this option, it skips most steps that deliver a
    message from another round (term or ballot). Those steps are still checked against your properties, but do not count
    towards code coverage.

    Sampling can hide a mistake in the model, so turn it on only after the model has passed a check without sampling.
    """

    def __post_init__(self) -> None:
        if not callable(self.round_of):
            raise ModelError(f"invalid clock {self.round_of!r}: expected a function from a state to its round")
        if not isinstance(self.voting, Voting | None):
            raise ModelError(f"invalid voting {self.voting!r}: expected Voting(vote_of, leads), or None")

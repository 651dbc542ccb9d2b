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
    """A function that returns whether an elected process relies on a given message for safety.

    For example, return True for an acknowledgement, and False for a refusal. False tells the search that the message is
    harmless. To save time, the search may then deliver the message to the elected process without checking that it was
    sent.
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
    - Reordering steps that belong to different rounds does not change what the system's `ActionConstraint` records in
      its history variables.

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

    After a round has ended, the search saves time by merging similar states of a process. Two states are never merged
    if this function returns different values for them. If the function leaves out a fact that matters, the search may
    report a violation that cannot really happen.
    """

    audits_a_sample: bool = False
    """Whether to save time by auditing only a sample of the model's steps.

    An audit runs a step again, to test that the model is deterministic and symmetric. With this option, the checker
    skips most audits of one kind of step: the delivery of a message whose sender and receiver are in different rounds
    (terms or ballots). A step whose audit is skipped does not count towards code coverage.

    Sampling can hide a mistake in the model, so turn it on only after the model has passed a check without sampling.
    """

    def __post_init__(self) -> None:
        if not callable(self.round_of):
            raise ModelError(f"invalid clock {self.round_of!r}: expected a function from a state to its round")
        if not isinstance(self.voting, Voting | None):
            raise ModelError(f"invalid voting {self.voting!r}: expected Voting(vote_of, leads), or None")

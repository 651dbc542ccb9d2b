"""The logical clock of a protocol that moves from one *epoch* (term, ballot or view) to the next."""

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Any

from raftproof.common.argument_checks import checks_arguments
from raftproof.common.errors import ModelError


def _everything(message: Any) -> bool:
    """The default for `Voting.is_evidence`, which counts every message as evidence."""
    return True


def _nothing(state: Any) -> None:
    """The default for `Clock.remembered`, which extracts no facts from a state."""


@checks_arguments
@dataclass(frozen=True)
class Voting:
    """Describes how a protocol votes: in each epoch (term or ballot), a process wins by collecting `quorum` votes.

    Pass a `Voting` as the `voting` argument of `Clock`, the class that describes a protocol's epochs. The checker then
    keeps track of the votes for you.

    Raises:
        ModelError: `quorum` is not a positive integer.
    """

    vote_of: Callable[[Any], int | None]
    """A function that takes a process's state and returns its vote in the current epoch (term or ballot).

    The vote is the id of the chosen process, or None before voting. Once cast, it must not change within the epoch.
    """

    leads: Callable[[Any], bool]
    """Returns whether a process in the given state has won the vote in its current epoch (term or ballot)."""

    quorum: int | None = None
    """The number of votes that a process needs to win an epoch, including its own vote, or None if the number varies.

    This number only helps the checker divide up its search. A wrong number does not cause any behaviour to be missed.
    """

    is_evidence: Callable[[Any], bool] = _everything
    """A function that tells the checker which messages matter for safety, so that the search can run faster.

    `is_evidence(message)` should return True if the process that won the vote relies on the message. For example, the
    winner relies on an acknowledgement to commit a value, but does not rely on a rejection.

    If the function returns False, the search saves work by letting the winner receive the message even in runs that
    never sent it. This adds behaviours and hides none. By default, the function always returns True.
    """

    def __post_init__(self) -> None:
        if self.quorum is not None and (type(self.quorum) is not int or self.quorum < 1):
            raise ModelError(f"invalid quorum {self.quorum!r}: expected a positive integer, or None")


@checks_arguments
@dataclass(frozen=True)
class Clock:
    """Tells the checker which epoch (term, ballot or view) a process is in.

    With this information, the "abstraction" search mode can save time by exploring one epoch after another. That works
    if the model is communication-closed (Elrad and Francez, 1982), which means:

    - No process returns to an earlier epoch.
    - A message has no effect on its receiver until the receiver has reached the sender's epoch.
    - History variables, such as a count of crashes, do not depend on how steps from different epochs are interleaved.

    The checker verifies these conditions, and falls back to a search without epochs if any of them fails. A mistake in
    your `Clock` therefore costs time, but cannot cause a wrong verdict.

    Raises:
        ModelError: An argument has the wrong type.
    """

    epoch_of: Callable[[Any], int]
    """A function that takes a process's state and returns the epoch (term, ballot or view) that the process is in.

    All processes must start in the same epoch.
    """

    voting: Voting | None = None

    remembered: Callable[[Any], Hashable] = _nothing
    """A function that extracts the important facts from a process's state, as a hint for the checker.

    To save time, the checker merges similar states of a process at the end of each epoch (term or ballot). It keeps two
    states apart if this function returns different results for them. So return whatever affects later epochs, such as
    the values that the process has decided.

    Leaving out an important fact cannot cause a wrong verdict. It can slow the check down, because the checker has to
    rule out the false alarms that result.
    """

    audits_a_sample: bool = False
    """Whether to save time by auditing only a sample of the model's steps.

    To audit a step, the checker runs it again to confirm that it is deterministic and treats interchangeable processes
    alike. With this option, most steps that deliver a message from another term or ballot are not audited.
    Those steps are still checked against your properties, but do not count towards code coverage.

    Sampling can hide a mistake in the model, so turn it on only after the model has passed a check without sampling.
    """

"""Anomalies in a history, and the dependency cycles that explain them."""

from typing import NamedTuple

from raftproof.judging.history.events import ClientCall


class Precedence(NamedTuple):
    """Why one transaction must precede another.

    `kind` is "wr", "ww", "rw", "realtime" or "process". For the first three, `write` names the write that matters, such
    as "append of 2 to key :x". `is_assumed` is set if the edge exists only in one of the possible orders of the writes.
    """

    earlier: ClientCall
    later: ClientCall
    kind: str
    write: str = ""
    is_assumed: bool = False

    def in_words(self, earlier: str, later: str) -> str:
        """Return the edge as Elle explains it, given names for its two transactions."""
        reason = {
            "wr": f"{later} observed {earlier}'s {self.write}",
            "ww": f"{later}'s {self.write} came after {earlier}'s",
            "rw": f"{earlier} did not observe {later}'s {self.write}",
            "realtime": f"{earlier} completed before {later} began",
            "process": f"one process executed {earlier} before {later}",
        }[self.kind]
        return f"{earlier} < {later}, because {reason}" + (" (in this order of the writes)" if self.is_assumed else "")


class DependencyCycle(NamedTuple):
    """Transactions that each precede the next, and the last the first. `name` is Adya's, such as "G-single"."""

    name: str
    edges: tuple[Precedence, ...]


class Anomaly(NamedTuple):
    """Operations that contradict each other, with Jepsen's name for that.

    Only transactions have `cycles`. Several are alternatives: each possible order of the writes leads to one of them,
    or, with `has_more_cycles`, to one that is omitted.

    Only anomalies of watches name their `culprit` (the wrong response), and a `requirement` other than the consistency.
    """

    name: str
    reason: str
    calls: tuple[ClientCall, ...]
    cycles: tuple[DependencyCycle, ...] = ()
    has_more_cycles: bool = False
    culprit: ClientCall | None = None
    requirement: str = ""

    @property
    def last_call(self) -> ClientCall:
        """The operation whose response completes the anomaly."""
        return self.culprit or max(self.calls, key=lambda call: call.completed or 0)

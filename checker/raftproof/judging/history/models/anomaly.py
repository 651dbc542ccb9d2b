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
        """Explain this dependency in Elle's style, using `earlier` and `later` as the names of the transactions."""
        reason = {
            "wr": f"{later} observed {earlier}'s {self.write}",
            "ww": f"{later}'s {self.write} came after {earlier}'s",
            "rw": f"{earlier} did not observe {later}'s {self.write}",
            "realtime": f"{earlier} completed before {later} began",
            "process": f"one process executed {earlier} before {later}",
        }[self.kind]
        return f"{earlier} < {later}, because {reason}" + (" (in this order of the writes)" if self.is_assumed else "")


class DependencyCycle(NamedTuple):
    """A cycle of transactions that must each precede the next. `name` is Adya's term for it, such as "G-single"."""

    name: str
    edges: tuple[Precedence, ...]


class Anomaly(NamedTuple):
    """A set of operations that contradict each other. `name` is Jepsen's name for this kind of anomaly.

    For transactions, `cycles` holds the dependency cycles. If there are several, every possible order of the writes
    leads to one of them. `has_more_cycles` means that the list was cut short.

    For watches, `culprit` is the wrong response, and the anomaly also names the watch guarantee that it violates.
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
        """The operation at which the anomaly becomes visible, which is usually the last one to complete."""
        return self.culprit or max(self.calls, key=lambda call: call.completed or 0)

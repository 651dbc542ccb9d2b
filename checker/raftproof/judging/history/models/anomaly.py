"""Anomalies in a history, and the dependency cycles that explain them."""

from typing import NamedTuple

from raftproof.judging.history.events import ClientCall


class Precedence(NamedTuple):
    """A dependency between two transactions, which forces `earlier` to come before `later`.

    `kind` is "wr", "ww", "rw", "realtime" or "process", as in Elle. For the first three, `write` describes the write
    involved, such as "append of 2 to key :x".

    When the reads do not reveal the order of two writes, the checker tries both orders. `is_assumed` marks a dependency
    that holds only in the order being tried.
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

    For transactions, `cycles` holds the dependency cycle. If the order of some writes is unknown, there may be several
    cycles, which together rule out every order. `has_more_cycles` means that the list was cut short.

    For etcd watches, `culprit` is the wrong response, and the anomaly also names the violated watch guarantee.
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

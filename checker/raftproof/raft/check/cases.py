"""Divides a check of Raft into independent cases, which fix the terms in which writes, changes and crashes occur.

No case names a server, so symmetry is kept. An event that never happens fits every case.
"""

from itertools import product
from typing import Any, NamedTuple

from raftproof.engine.case_split import Case
from raftproof.model import FORBID, LabelledConstraint, Step, Value
from raftproof.raft.bounds import Bounds
from raftproof.raft.process import ModelNode
from raftproof.raft.system import LIMITED_BY, ActionLabel, BoundsConstraint, HistoryVariables

KINDS = ("writes", "changes", "crashes")
"""The events by whose terms a check is divided, in this order."""

MAX_PARTS = 27
"""Cases that one division makes, unless a single event has more possible terms."""


class CountedEvent(NamedTuple):
    """An event whose term a case fixes, such as the second crash."""

    kind: str
    """The field of `Counts` that counts it."""
    earlier: int
    """The number of such events before it."""


class CaseLabel(NamedTuple):
    """The facts about a step, with the kind and the term of its counted event; the kind is empty if it has none."""

    inner: ActionLabel
    kind: str = ""
    term: int = 0


def events_of(bounds: Bounds) -> list[CountedEvent]:
    """Return the events in the order in which a case lists their terms."""
    return [CountedEvent(kind, earlier) for kind in KINDS for earlier in range(getattr(bounds, LIMITED_BY[kind]))]


def terms_of(kind: str, bounds: Bounds) -> range:
    return range(0 if kind == "crashes" else 1, bounds.terms + 1)


class CaseConstraint(LabelledConstraint):
    """Forbids the events of other cases. It has the same ghosts as the undivided check."""

    def __init__(self, bounds: Bounds, case: Case) -> None:
        self._constraint = BoundsConstraint(bounds)
        self._terms = dict(zip(events_of(bounds), case, strict=False))
        self._possible_terms = {kind: terms_of(kind, bounds) for kind, _ in self._terms}
        self.initial = self._constraint.initial

    def label(self, pid: int, before: ModelNode, input: Any, step: Step) -> Value | None:
        label = self._constraint.label(pid, before, input, step)
        if label is None:
            return None
        for kind, terms in self._possible_terms.items():
            if getattr(label, kind):  # broken rules may reach any term, and it must belong to a case
                term = max(terms[0], min(before.server.current_term, terms[-1]))
                return CaseLabel(label, kind, term)
        return CaseLabel(label)

    def forbids(self, history: HistoryVariables, pid: int, before: ModelNode, input: Any) -> bool:
        return self.observe(history, pid, before, input, Step(before)) is FORBID

    def update(self, history: HistoryVariables, label: CaseLabel) -> Value:
        inner, kind, term = label
        if kind and self._terms.get(CountedEvent(kind, getattr(history, kind)), term) != term:
            return FORBID
        return self._constraint.update(history, inner)


def smaller_cases(case: Case, bounds: Bounds, counts_crashes: bool) -> list[Case]:
    """Divide a case by the terms of its next events of one kind. Return [] if it cannot be divided."""
    rest = [event.kind for event in events_of(bounds)[len(case) :] if counts_crashes or event.kind != "crashes"]
    parts = [case]
    for kind in rest:
        terms = terms_of(kind, bounds)
        if len(parts) > 1 and (kind != rest[0] or len(parts) * len(terms) > MAX_PARTS):
            break
        parts = [(*part, term) for part, term in product(parts, terms)]
    return parts if len(parts) > 1 else []


def case_name(case: Case, bounds: Bounds) -> str:
    """Return a case in words, such as "writes in terms 1, 2"."""
    terms_by_bound: dict[str, list[str]] = {}
    for event, term in zip(events_of(bounds), case, strict=False):
        terms_by_bound.setdefault(LIMITED_BY[event.kind], []).append(str(term))
    return "; ".join(f"{bound} in terms {', '.join(terms)}" for bound, terms in terms_by_bound.items()) or "all"

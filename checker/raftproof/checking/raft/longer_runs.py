"""Findings that need more than a bound that the user has named, and so do not answer the user's question.

Two searches can find such a *longer run*. The term-by-term search allows any number of crashes and similar events, and
the continuations of a deviation enlarge the bounds. A check or a simulation then searches again within the named
bounds, and only mentions the longer run beside the verdict of that search.
"""

from collections.abc import Collection, Iterator
from dataclasses import replace
from typing import Any, NamedTuple

from raftimpl.description import Description
from raftproof.checking.engine import Counterexample, ResultData, SimulationData
from raftproof.checking.engine.counterexamples import execute
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.raft.bounds import DECLARATIONS, Bounds
from raftproof.checking.raft.properties.refinement import REFINEMENT_NAME
from raftproof.checking.raft.system import raft_system
from raftproof.common.wording import counted, listed


class Excess(NamedTuple):
    """What a run needs, such as "2 crashes", and what a named bound allows, such as "at most 1"."""

    needed: str
    allowed: str

    def __str__(self) -> str:
        return f"{self.needed} instead of {self.allowed}"


class LongerRun(NamedTuple):
    """A violation or a deviation beyond the bounds that were asked for.

    Attributes:
        counterexample: The run.
        bounds: Bounds that contain the run, in which it can be executed again.
        excesses: The named bounds that the run exceeds.
    """

    counterexample: Counterexample
    bounds: Bounds
    excesses: tuple[Excess, ...]

    @property
    def only_deviates(self) -> bool:
        """Whether the run ends in a forbidden step, and violates no other property."""
        return self.counterexample.violated == REFINEMENT_NAME

    @property
    def clause(self) -> str:
        """What the run shows, such as "with 2 crashes, Leader Completeness is violated"."""
        violation = f"{self.counterexample.violated} is violated"
        finding = "the specification forbids a step" if self.only_deviates else violation
        return f"with {listed([excess.needed for excess in self.excesses])}, {finding}"

    def adds_to(self, result: ResultData | SimulationData) -> bool:
        """Return whether the run shows something worse than the result of the search within the named bounds."""
        return not (result.counterexample or (result.deviation and self.only_deviates))


def longer_run_of(
    result: ResultData | SimulationData, requested: Bounds, named: Collection[str], design: Description
) -> LongerRun | None:
    """Return the counterexample or deviation of a result, if it exceeds one of the `named` fields of `requested`."""
    found = result.counterexample or result.deviation
    if found is None:
        return None
    bounds = Bounds.from_dict(result.bounds)
    excesses = (
        *excess_counts(bounds, requested, named),
        *excess_settings(bounds, requested, named),
        *excess_freedoms(found, bounds, requested, named, design),
    )
    return LongerRun(found, bounds, excesses) if excesses else None


def excess_counts(bounds: Bounds, requested: Bounds, named: Collection[str]) -> Iterator[Excess]:
    """Yield the named numbers that `bounds` exceed. The searches raise a number only as far as their finding needs."""
    for name, declared in DECLARATIONS.items():
        needed = getattr(bounds, name)
        allowed = getattr(requested, name)
        if name in named and isinstance(declared.words, tuple) and needed > allowed:
            yield Excess(counted(needed, *declared.words), f"at most {allowed}")


def excess_settings(bounds: Bounds, requested: Bounds, named: Collection[str]) -> Iterator[Excess]:
    """Yield the named settings that the continuations of a waived step have made harsher."""
    if "batch" in named and bounds.batch != requested.batch:
        yield Excess(f"batches of {counted(bounds.batch, 'entry', 'entries')}", str(requested.batch))
    if "lost_entries" in named and bounds.lost_entries and not requested.lost_entries:
        yield Excess("lost entries", "none")


def excess_freedoms(
    found: Counterexample, bounds: Bounds, requested: Bounds, named: Collection[str], design: Description
) -> Iterator[Excess]:
    """Yield the named restrictions, `candidates` and `cut`, under which a run is impossible."""
    candidates = {term: server for term, server in requested.candidates.items() if term <= bounds.terms}
    restrictions: list[tuple[str, Any, Excess]] = [
        ("candidates", candidates, Excess("free elections", "fixed candidates")),
        ("cut", requested.cut, Excess("all links", "cut links")),
    ]
    for name, value, excess in restrictions:
        if name in named and value != getattr(bounds, name):
            restricted = raft_system(replace(bounds, **{name: value}), design)
            if execute(Semantics(restricted), found.events) is None:
                yield excess

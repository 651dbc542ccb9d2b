"""Finds all differences of a design from Raft in one search, so that its author can declare them at once.

A check stops at its first finding. If a waiver could excuse that finding, a *survey* repeats the check for a subclass
that waives all that it may, and omits the features that the design does not serve. The waivers that this search needs
are the differences. The survey never changes the verdict.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from raftimpl.core.raft import Raft
from raftimpl.description import Description, describe
from raftimpl.features import Feature
from raftproof.checking.engine import Counterexample, ResultData, SimulationData
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.properties.reachability import ESSENTIAL_SITUATIONS, SITUATIONS
from raftproof.checking.raft.properties.refinement import last_step
from raftproof.checking.raft.properties.waivers import MAJORITY_STORAGE, SEEN_BY_CLIENTS, waived_names, waivers_of
from raftproof.checking.raft.stages.deviations import is_deviation, kind_of_deviation
from raftproof.checking.raft.stages.waived_steps import needed_waivers
from raftspec.properties import ACKNOWLEDGED_WRITES_ARE_NEVER_LOST, CATALOGUE, ELECTION_SAFETY, LEADER_COMPLETENESS

RARELY_INTENDED = (ELECTION_SAFETY.name, LEADER_COMPLETENESS.name)
"""The properties that can be waived, but whose violation is so rarely intended that no report suggests it."""

SUGGESTED = [name for name in CATALOGUE if name not in (*SEEN_BY_CLIENTS, *RARELY_INTENDED)]

SUSPECTED = "may need the waiver of "
"""How the items of `Result.covered` begin that name a waiver which no real behaviour is known to need."""


class Differences(NamedTuple):
    """What a design would have to declare beyond its present declarations."""

    waivers: tuple[str, ...] = ()
    omits: tuple[Feature, ...] = ()
    is_complete: bool = False
    """Whether a survey has covered the whole check."""
    obstacle: str | None = None
    """A property that is violated even with all waivers."""
    suspected: tuple[str, ...] = ()
    """The further waivers that abstract states need. No run has shown them, and no search has excluded them."""


@dataclass(frozen=True)
class Exempting:
    """Creates the subclass of a design for a survey, also on a worker."""

    design: Description

    def __call__(self) -> type[Raft]:
        rules = self.design.rules
        waivers = dict.fromkeys([*SUGGESTED, MAJORITY_STORAGE], "a survey") | dict(waivers_of(self.design))

        def omitting(features: frozenset[Feature]) -> Any:
            attributes = {"waivers": waivers, "omits": tuple(self.design.omits | features)}
            return type(rules.__name__, (rules,), attributes | {"__module__": rules.__module__})

        # A class that half serves a feature cannot omit it without a change of its code.
        unserved = self.design.unserved_features
        return omitting(unserved - {*describe(omitting(unserved)).wrongly_omitted})  # type: ignore[no-any-return]


def survey_of(design: Description) -> Description:
    return replace(design, origin=Exempting(design))


def is_survey(design: Description) -> bool:
    return isinstance(design.origin, Exempting)


def waiver_for(found: Counterexample, bounds: Bounds, design: Description) -> str | None:
    """Return the waiver that would excuse a finding, or None if no report suggests one."""
    if is_deviation(found):
        return kind_of_deviation(last_step(found), bounds, design)
    if found.violated == ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name and MAJORITY_STORAGE not in waived_names(design):
        return MAJORITY_STORAGE
    return found.violated if found.violated in SUGGESTED else None


def first_differences(result: ResultData | SimulationData, design: Description) -> Differences:
    """Return the waivers for the finding of a check, or else for its missing situations. Mutants get none."""
    if design.mutant or not design.location:
        return Differences()
    if found := result.counterexample or result.deviation:
        return Differences(tuple(filter(None, [waiver_for(found, Bounds.from_dict(result.bounds), design)])))
    return Differences(missing_situations(result), is_complete=True)


def missing_situations(result: ResultData | SimulationData) -> tuple[str, ...]:
    missing = [checked.name for checked in result.properties if checked.verdict == "missing"]
    is_idle = any(name in ESSENTIAL_SITUATIONS for name in missing)
    return () if is_idle else tuple(name for name in missing if name in SITUATIONS)


def surveyed_differences(first: Differences, surveyed: ResultData, design: Description) -> Differences:
    """Combine the first differences of a design with the result of its survey."""
    if surveyed.counterexample:
        return Differences(obstacle=surveyed.counterexample.violated)
    survey = survey_of(design)
    omits = tuple(Feature(name) for name in survey.omitted_names if name not in design.omits)
    needed = [waiver.kind for waiver in needed_waivers(surveyed, 0)]
    # An omission may have removed the first finding. If so, the survey has not needed its waiver.
    known = () if omits and surveyed.complete else first.waivers
    names = dict.fromkeys([*known, *needed, *missing_situations(surveyed)])
    items = (item for item in surveyed.covered if isinstance(item, str) and item.startswith(SUSPECTED))
    suspected = sorted({item.removeprefix(SUSPECTED) for item in items} - {*names})

    def undeclared(waivers: Iterable[str]) -> tuple[str, ...]:
        return tuple(name for name in waivers if not design_waives(design, name))

    return Differences(undeclared(names), omits, surveyed.complete, suspected=undeclared(suspected))


def design_waives(design: Description, name: str) -> bool:
    """Return whether a waiver of the design covers a name, also as the action of a wrong effect."""
    return not waived_names(design).isdisjoint((name, name.partition(".")[0]))

"""The result of a check of Raft, including what the check has left out. Python and the command line share it.

`check_raft` returns a subclass from `raftproof.checking.api.raft`, which adds the report.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace

from raftimpl.core.raft import Raft
from raftimpl.description import STANDARD, Description
from raftimpl.timers import Timers
from raftproof.checking.engine import ResultData, SimulationData
from raftproof.checking.raft.bounds import DECLARATIONS, Bounds
from raftproof.checking.raft.coverage.core_branches import DIFFERS, Coverage, coverage_of, options_for, uncalled_rules
from raftproof.checking.raft.liveness.continuations import CONTINUING_PROPERTIES, TIMED_PROPERTIES
from raftproof.checking.raft.liveness.recovery import RECOVERY
from raftproof.checking.raft.liveness.stability import LEADER_STABILITY
from raftproof.checking.raft.longer_runs import LongerRun
from raftproof.checking.raft.omissions import bounds_of, omissions_clause
from raftproof.checking.raft.own_timers import drift_clause
from raftproof.checking.raft.properties import raft_properties
from raftproof.checking.raft.properties.waivers import waivers_clause, waivers_of
from raftproof.common.verdict import Verdict
from raftproof.common.wording import counted, listed
from raftproof.model import PropertyKind

MAIN_FEATURES = ("writes", "crashes", "changes", "reads", "compactions", "pre_vote")
FEATURE_NAMES = {name: words for name in (*MAIN_FEATURES, *DECLARATIONS) if (words := DECLARATIONS[name].feature)}
"""The feature that each bound turns on. The most important come first, because a short report names only a few."""

BEYOND_SUITE = ("larger bounds", "most combinations of many features")

BEYOND_RECOVERY = ("recovery under lossy links or clock drift",)
"""What the Recovery property leaves unchecked, because its links never lose only some messages and no clock drifts."""

TIMING_RULES_OF_FAULTS = ("after_pause", "on_activity", "on_disconnect")
UNMODELLED_TIMING_RULES = ("is_leaderless", "live_leader", "on_contradiction")
"""The methods of `Timers` that only Recovery calls, and those that no property calls."""


@dataclass(frozen=True)
class RaftResult(ResultData):
    """The result of `check_raft`: a `Result` that also says what was not checked."""

    design: Description = STANDARD
    """The description of the rules that were checked."""

    coverage: Coverage | None = None
    """How many of the core's rules ran, and which rules and branches did not. None if the search stopped early."""

    not_covered: tuple[str, ...] = ()
    """The properties and features that the verdict says nothing about, such as "reads", the most important first."""

    unchecked_rules: tuple[str, ...] = ()
    """The names of the overridden rules that no explored step has called. They make the verdict "vacuous"."""

    longer_run: LongerRun | None = None
    """A violation or a deviation that needs more than the bounds that you gave. It does not decide the verdict."""

    @property
    def variant(self) -> str | type[Raft] | None:
        """The changed rules that were checked, as a class or by name, or None for the standard rules."""
        return None if self.design.is_standard else self.design.name or self.design.rules

    @property
    def waivers(self) -> dict[str, str]:
        """The guards, properties and situations that the design has waived, each with its reason."""
        return dict(waivers_of(self.design))

    @property
    def _claim(self) -> str:
        claim = super()._claim
        if LEADER_STABILITY in checked_names(self) and not (self.has_tour or self.sampled_runs or self.counts):
            claim = f"no property is violated within the bounds, where {LEADER_STABILITY} is sampled"
        assumption = drift_clause(self.design, self.bounds.get("drift"))
        unrun = f"; but some changed code never ran, in {listed(self._partly_run)}" if self._partly_run else ""
        return waivers_clause(self.waivers) + omissions_clause(self.design) + claim + assumption + unrun

    @property
    def _partly_run(self) -> tuple[str, ...]:
        """The names of the design's methods and functions of which some code never ran, and so was not checked."""
        if self.coverage is None:
            return ()
        timers = self.design.timers
        idle = UNMODELLED_TIMING_RULES + (() if RECOVERY in checked_names(self) else TIMING_RULES_OF_FAULTS)
        changed = (f"{timers.__name__}.{name}" for name in idle if getattr(timers, name) is not getattr(Timers, name))
        return (*dict.fromkeys(gap.rule for gap in self.coverage.gaps if gap.is_own), *changed)

    @property
    def _outcome(self) -> Verdict:
        # A waiver claims that a difference from Raft is harmless. It does not count once the design has done harm.
        is_refuted = self.waivers and self.longer_run and not self.longer_run.only_deviates
        return "deviates" if is_refuted else super()._outcome

    @property
    def exceeds(self) -> tuple[str, ...]:
        """What the `longer_run` needs beyond your bounds, such as "2 crashes instead of at most 1"."""
        return tuple(map(str, self.longer_run.excesses)) if self.longer_run else ()

    @property
    def _beyond_bounds(self) -> str:
        return self.longer_run.clause if self.longer_run else ""

    @property
    def covers_any_number(self) -> bool:
        """Whether the search has allowed any number of crashes and similar events, wherever the bounds allow one."""
        return self.by_epochs and self.longer_run is None

    @property
    def _vacuity(self) -> str:
        if self.unchecked_rules:
            return f"no property is violated, but the changed {listed(self.unchecked_rules)} never ran"
        if never_differs(self):
            return "no property is violated, but no step differs from Raft's; try more --terms, --servers or events"
        return super()._vacuity


def with_coverage(result: ResultData, bounds: Bounds | None, design: Description) -> RaftResult:
    """Add to the result of a whole check what it has left out. `bounds` is None for the suite."""
    coverage = None
    unchecked: dict[str, str] = {}
    if result.complete and result.arcs:  # after an early end, a rule that never ran would mean nothing
        coverage = coverage_of(result.arcs, design, bounds)
        unchecked = dict(find_unchecked_rules(result, bounds, design))
    result = replace(
        result,
        unused=None,  # the coverage of the source says more than the unused inputs
        is_vacuous=result.is_vacuous or bool(unchecked),
        warning="; ".join(warnings_about_rules(result, unchecked)) or result.warning,
    )
    return RaftResult(
        **vars(result),
        design=design,
        coverage=coverage,
        not_covered=uncovered_parts(result, bounds, design),
        unchecked_rules=tuple(unchecked),
    )


def find_unchecked_rules(result: ResultData, bounds: Bounds | None, design: Description) -> Iterator[tuple[str, str]]:
    """Yield each overridden rule that never ran, with the options that would run it, or "" if none are known."""
    for name in uncalled_rules(result.covered, design):
        yield name, options_for(name, bounds)
    if design.changes_timers and {*checked_names(result)}.isdisjoint(TIMED_PROPERTIES):
        yield "timers", "--property recovery"


def warnings_about_rules(result: ResultData, unchecked: dict[str, str]) -> Iterator[str]:
    """Yield warnings if the verdict says nothing about a changed rule."""
    if unchecked:
        names = [f"{name} (try {options})" if options else name for name, options in unchecked.items()]
        yield f"no explored step ran {listed(names, 'or')}"
    if never_differs(result):
        yield "no explored step differs from Raft's: the changed rules were not checked"


def never_differs(result: ResultData) -> bool:
    return any(checked.name == DIFFERS and checked.verdict == "missing" for checked in result.properties)


def checked_names(result: ResultData | SimulationData) -> list[str]:
    if result.counterexample:
        return [result.counterexample.violated]
    return [checked.name for checked in result.properties]


def uncovered_parts(result: ResultData | SimulationData, bounds: Bounds | None, design: Description) -> tuple[str, ...]:
    """Return the properties and features that a result says nothing about, starting with the most important."""
    checked = set(checked_names(result))
    with_majorities = replace(bounds, election_rule=None, commit_rule=None) if bounds else Bounds()
    available = raft_properties(with_majorities, design)
    skipped = [known for known in available if known.kind is PropertyKind.ALWAYS and known.name not in checked]
    parts = [counted(len(skipped), "other safety property", "other safety properties")] if skipped else []
    if checked.isdisjoint(CONTINUING_PROPERTIES):
        parts.append("liveness")
    parts += features_outside(bounds, design) if bounds else BEYOND_SUITE
    if isinstance(result, ResultData) and result.counts:
        parts += BEYOND_RECOVERY
    return tuple(parts) or ("larger bounds",)


def features_outside(bounds: Bounds, design: Description = STANDARD) -> list[str]:
    """Return the features of a design that no behaviour within the bounds uses."""
    features = ["a change of leader"] if bounds.terms < 2 or bounds.all_servers < 2 else []
    if bounds.changes and not bounds.spares:
        features.append("adding a server")
    omitted = bounds_of(design.omits)
    return features + [words for name, words in FEATURE_NAMES.items() if not (getattr(bounds, name) or name in omitted)]

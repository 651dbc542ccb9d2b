"""Model check a library within one set of bounds: search, test its state hashes, and replay any counterexamples."""

import time
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Literal

from raftproof.checking.engine import Counterexample, Result, check
from raftproof.checking.engine.result import ONLY_AUDITS_REMAIN
from raftproof.checking.engine.symmetry import AsymmetryError
from raftproof.checking.raft.bounds import Bounds
from raftproof.common.resource_limits import INTERRUPTED
from raftproof.judging.adapter.cluster import AdapterCluster
from raftproof.judging.adapter.model_checking.counterexamples import events_of, library_inputs, transitions_of
from raftproof.judging.adapter.model_checking.hash_audit import MIN_AUDITED, audit, replay_new_state, verify
from raftproof.judging.adapter.model_checking.library_states import (
    Library,
    StepLimitError,
    TimeLimitError,
    UnsoundHashError,
)
from raftproof.judging.adapter.model_checking.process import EndlessStateError, LibrarySteps
from raftproof.judging.adapter.model_checking.reported_state import Viewer
from raftproof.judging.adapter.model_checking.state_dumps import growing_fields, multiplying_fields
from raftproof.judging.adapter.model_checking.system import library_properties, library_system, node_of
from raftproof.judging.adapter.protocol import Adapter, AdapterError, ClusterOptions, ClusterSetup, begin_run
from raftproof.judging.adapter.replay import END_OF_RUN, FinishedRun, Schedule, replay
from raftproof.judging.adapter.schedules.macro_steps import (
    campaign,
    complete,
    cut_off_committed_entries,
    deliver_until_quiet,
)
from raftproof.judging.findings.budget import OUT_OF_TIME
from raftproof.judging.judgement import Violation
from raftproof.judging.trace.guards import GUARDS
from raftproof.model import PropertyKind
from raftproof.oracle.errors import MalformedStepError
from raftspec import properties

Ending = Literal["complete", "vacuous", "limit", "finding", "unsound hash", "unsupported"]

MAX_HASH_ONLY_STEPS = 2
"""How many steps each server may take that change only internal state, such as a counter that would grow forever.

Two are enough to resend a numbered request twice.
"""


@dataclass(frozen=True)
class ExplorationSummary:
    """The result of model checking a library within one set of bounds: how the search ended, and how large it was.

    Attributes:
        ending: Only "complete" says that all safety properties are true in every behaviour within the bounds.
        reason: Why the exploration is incomplete, if it is.
        explanation: For an unsound hash, the input sequences that show it, as lines of text.
        states: The number of cluster states that the last search visited.
        abstract: Whether `states` counts abstract states; see `Result.is_abstract`.
        library_states: The number of distinct states of single servers, by their hashes.
        library_steps: The distinct steps that the library has executed for the search.
        audited_steps: The steps that the hash audit has repeated and confirmed.
        growing_fields: The library's internal fields that grow forever, such as message counters, so that the search
            had to limit their changes. None if there are none, and empty if their names are unknown.
        multiplying_fields: If the search hit a limit, the internal fields that inflated the state space the most.
        deviations: The specification's preconditions that the library broke, possibly in an unreachable state.
        has_free_heartbeats: Whether leaders got heartbeats beyond the bounds, because only those send their entries.
    """

    name: str
    bounds: Bounds
    ending: Ending = "complete"
    reason: str = ""
    explanation: tuple[str, ...] = ()
    states: int = 0
    abstract: bool = False
    library_states: int = 0
    library_steps: int = 0
    audited_steps: int = 0
    growing_fields: tuple[str, ...] | None = None
    multiplying_fields: tuple[str, ...] = ()
    deviations: tuple[str, ...] = ()
    has_free_heartbeats: bool = False


class LibraryExploration:
    """Explores all behaviours of a library within bounds.

    When the search finds an unsafe deviation, it records the deviation and starts again with that deviation allowed, to
    see whether a violation follows.

    Args:
        known_guards: The deviations that are allowed or already reported, and so do not stop the search.
        must_reach: The situations that the search must reach for its result to count, such as "A leader is elected". By
            default, all that we define for these bounds.
        max_steps: The most distinct steps that the library may execute. This also limits the test of the hashes.
        deadline: The `time.time()` at which the exploration ends, even if it is still testing the hashes.

    Attributes:
        runs: The replays of the counterexamples found so far. They remain available after an error.
    """

    def __init__(
        self,
        adapter: Adapter,
        bounds: Bounds,
        known_guards: Collection[str] = (),
        must_reach: Collection[str] | None = None,
        max_steps: int | None = None,
        deadline: float | None = None,
    ) -> None:
        self._deadline = deadline
        self.runs: list[FinishedRun] = []
        self._adapter = adapter
        self._bounds = bounds
        self._allowed = GUARDS.keys() & set(known_guards)
        self._max_steps = max_steps
        self._properties = [
            checked
            for checked in library_properties(bounds)
            if checked.kind is not PropertyKind.SOMETIMES or must_reach is None or checked.name in must_reach
        ]
        options = ClusterOptions(bounds.pre_vote, bounds.batch)
        self._setup = ClusterSetup(options=options, network=bounds.network).resized(bounds.servers, bounds.spares)
        self._growing_fields: tuple[str, ...] | None = None
        self._model_violation = ""
        self._remembers_past = False
        self._only_audits_remain = False
        self._states = 0
        self._are_abstract = False
        self._sends_at_heartbeats = sends_at_heartbeats(adapter, self._setup)
        self._begin()

    def _begin(self) -> None:
        """Start a new session with the adapter, with an empty cache of states and messages.

        Replaying a counterexample resets the adapter, which invalidates the cached message IDs, so call this
        afterwards.
        """
        self._library = Library(self._adapter, begin_run(self._adapter, self._setup), self._setup.servers)
        self._library.on_new_state = partial(replay_new_state, self._library)
        self._library.max_calls = self._max_steps
        self._library.deadline = self._deadline
        self._steps = self._new_steps()

    def _new_steps(self) -> LibrarySteps:
        max_hash_only_steps = None if self._growing_fields is None else MAX_HASH_ONLY_STEPS
        return LibrarySteps(
            self._library,
            self._bounds,
            self._allowed,
            max_hash_only_steps,
            self._remembers_past,
            self._sends_at_heartbeats,
        )

    def explore(self, name: str = "", **options: Any) -> ExplorationSummary:
        """Run the exploration and return its summary. `options` are passed to `raftproof.check`.

        Raises AdapterError, NoResponseError and KeyboardInterrupt.
        """
        summary = ExplorationSummary(name, self._bounds, has_free_heartbeats=self._sends_at_heartbeats)
        try:
            summary = self._search_to_the_end(summary, options)
        except TimeLimitError:
            reason = f"{OUT_OF_TIME}; {ONLY_AUDITS_REMAIN}" if self._only_audits_remain else OUT_OF_TIME
            summary = replace(summary, states=self._states, abstract=self._are_abstract, ending="limit", reason=reason)
        except UnsoundHashError as error:
            summary = replace(summary, ending="unsound hash", reason=error.summary, explanation=error.lines)
        except MalformedStepError as error:
            raise AdapterError(f"{self._adapter.name}: {error}") from error
        return replace(
            summary,
            library_states=len(self._library.states),
            library_steps=self._library.calls,
            growing_fields=self._growing_fields,
            deviations=tuple(sorted(self._steps.validator.deviations)),
        )

    def _search_to_the_end(self, summary: ExplorationSummary, options: dict[str, Any]) -> ExplorationSummary:
        while True:
            result = self._search(options)
            self._only_audits_remain = result.is_positive or result.warning == ONLY_AUDITS_REMAIN
            self._states = result.states
            self._are_abstract = result.is_abstract
            summary = replace(summary, states=result.states, abstract=result.is_abstract)
            failure = self._steps.failure
            if isinstance(failure, EndlessStateError):
                self._growing_fields = growing_fields(self._library, *failure.states)
                self._steps = self._new_steps()
            elif failure is not None and not isinstance(failure, StepLimitError):
                raise failure
            elif result.counterexample is None and self._model_violation and result.limit != INTERRUPTED:
                return replace(summary, ending="finding", reason=f"{self._model_violation} is violated")
            elif result.counterexample is None:
                return self._without_counterexample(summary, result)
            elif ending := self._follow(result.counterexample):
                return replace(summary, ending="finding", reason=ending)

    def _search(self, options: dict[str, Any]) -> Result:
        options = {"bounds": self._bounds.to_dict(), "workers": 1, **options}
        if self._deadline is not None:
            options["max_seconds"] = max(0.0, self._deadline - time.time())
        with suppress(AsymmetryError):  # a library may treat its servers differently
            return check(library_system(self._steps), self._properties, **options)
        options["symmetry"] = False
        return check(library_system(self._steps), self._properties, **options)

    def _without_counterexample(self, summary: ExplorationSummary, result: Result) -> ExplorationSummary:
        if result.limit == INTERRUPTED:
            raise KeyboardInterrupt
        if not result.complete and self._deadline is not None and time.time() >= self._deadline:
            raise TimeLimitError
        if not result.complete:
            limit = f"{self._max_steps:,} steps of the library" if self._steps.failure else result.limit
            reason = f"a limit was reached ({limit})"
            return replace(summary, ending="limit", reason=reason, multiplying_fields=multiplying_fields(self._library))
        if result.verdict == "vacuous":
            missing = ", ".join(f'"{checked.name}"' for checked in result.properties if checked.verdict == "missing")
            return replace(summary, ending="vacuous", reason=f"never reached: {missing or 'any other state'}")
        return replace(summary, audited_steps=audit(self._library, 0 if self._max_steps else MIN_AUDITED))

    # Counterexamples

    def _lose_committed_entry(self, schedule: Schedule) -> FinishedRun | None:
        """Extend a schedule that commits an entry too early, so that the entry is really lost.

        The model checker stops as soon as a committed entry could be lost, but a replay detects only an actual loss. So
        we isolate the servers that store the entry, and let the others go on. Returns None if no violation results.
        """
        cluster = replay(self._adapter, schedule).cluster
        with suppress(*END_OF_RUN):
            cut_off_committed_entries(cluster)
        return FinishedRun(cluster) if cluster.violation else None

    def _follow(self, found: Counterexample) -> str:
        """Confirm a counterexample by replaying it. Return the reason to end the exploration, or "" to search again."""
        transitions = transitions_of(found)
        inputs = list(library_inputs(self._steps, transitions))
        for pid, start in enumerate(found.states[0].processes):  # it must not rest on a wrong hash
            if own := [asked for transition, asked in inputs if transition.event.pid == pid]:
                verify(self._library, start.state, own)  # type: ignore[attr-defined]
        schedule = Schedule(self._setup, events_of(self._steps, transitions))
        run = replay(self._adapter, schedule)
        if run.cluster.violation is None and found.violated == properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name:
            run = self._lose_committed_entry(schedule) or run
        cluster = run.cluster
        unsafe = {guard for guard, deviation in cluster.validator.deviations.items() if deviation.is_unsafe}
        if cluster.violation is None and found.error is None and ends_alike(cluster, found, self._library.viewer):
            # The validator of traces remembers less than a whole state, so it does not see every violation.
            reason = f'"{properties.CATALOGUE[found.violated].description.removesuffix(".")}" is false now'
            cluster.violation = Violation(f"step {len(cluster.steps)}", str(cluster.steps[-1]), found.violated, reason)
            self.runs.append(run)
            # No replay can show or shrink this violation. So look for its effects, too.
            self._model_violation = found.violated
            self._properties = [checked for checked in self._properties if checked.name != found.violated]
            self._begin()
            return ""
        if cluster.violation is None and found.error and unsafe <= self._allowed and not self._remembers_past:
            # The replay knows the past of each server, which may be what allows the step.
            self._remembers_past = True
            self._begin()
            return ""
        if cluster.violation is None and not (unsafe and found.error):
            lines = [f"The exploration found a violation of {found.error or found.violated}."]
            lines.append(
                'But the same requests cause no violation in a whole cluster, so the "run" request is unreliable.'
            )
            raise UnsoundHashError("a counterexample cannot be reproduced", lines)
        self.runs.append(run)
        if cluster.violation is not None:
            return f"{cluster.violation.requirement} is violated"
        if GUARDS.keys() & unsafe <= self._allowed:
            return "after a deviation, the state of a server is unknown"
        self._allowed |= GUARDS.keys() & unsafe
        self._begin()
        return ""


def sends_at_heartbeats(adapter: Adapter, setup: ClusterSetup) -> bool:
    """Return whether a new leader's write reaches the followers only with heartbeats, although no message is lost."""
    cluster = AdapterCluster(adapter, setup, checks="nothing")
    leader, *followers = setup.members
    with suppress(*END_OF_RUN):  # the search will find the failure again
        if followers and campaign(cluster, leader, setup.members):
            complete(deliver_until_quiet(cluster, setup.members))
            cluster.execute_at("propose", leader)
            complete(deliver_until_quiet(cluster, setup.members))
            return any(len(cluster.logs[follower]) < len(cluster.logs[leader]) for follower in followers)
    return False


def ends_alike(cluster: AdapterCluster, found: Counterexample, viewer: Viewer) -> bool:
    """Return whether a replay ended with the same terms, commit indexes and logs as the counterexample did."""
    ends: Any = found.states[-1].processes
    for name, server in zip(cluster.servers, (node_of(end).server for end in ends), strict=True):
        state = cluster.states[name]
        term = viewer.model_term(state.term)
        log_terms = [viewer.model_term(entry.term) for entry in cluster.logs[name]]
        same_log = log_terms == [entry.term for entry in server.log.entries]
        if (term, state.commit) != (server.current_term, server.commit_index) or not same_log:
            return False
    return True

"""The entry point for model checking another Raft library: test its adapter, search, and shrink counterexamples."""

import time
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from typing import Any

from raftproof.checking.engine import Mode
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.suite import Exploration
from raftproof.common.argument_checks import checks_arguments
from raftproof.common.capacity import default_memory
from raftproof.common.resource_limits import SearchLimits, SearchProgress
from raftproof.judging.adapter.capabilities import Capabilities, capabilities_of
from raftproof.judging.adapter.child_process import RESPONSE_TIMEOUT_S
from raftproof.judging.adapter.model_checking.library_states import TimeLimitError
from raftproof.judging.adapter.model_checking.result import AdapterResult
from raftproof.judging.adapter.model_checking.search import ExplorationSummary, LibraryExploration
from raftproof.judging.adapter.model_checking.supported_features import plan_explorations
from raftproof.judging.adapter.protocol import Adapter, AdapterError, ClusterSetup, UnsupportedSetupError
from raftproof.judging.adapter.replay import FinishedRun
from raftproof.judging.adapter.reproductions.reproduction import (
    Reproduction,
    deviation_symptoms,
    reproduction_of,
    shrunk_reproduction,
    violation_symptom,
)
from raftproof.judging.adapter.self_check import QuestionResult, run_self_check
from raftproof.judging.adapter.startup import AdapterOrCommand, running
from raftproof.judging.findings.budget import OUT_OF_TIME
from raftproof.judging.findings.deduplication import merge_findings
from raftproof.judging.findings.symptoms import TIMELY_RESPONSES, VIOLATIONS, Symptom
from raftproof.judging.trace.guards import allowed_guards
from raftproof.judging.trace.network import network_named
from raftproof.model import Network
from raftproof.oracle.errors import InconclusiveError, NoResponseError

SHRINK_REQUESTS = 40_000
"""The maximum number of adapter requests to spend on shrinking one counterexample."""

MAX_DEFAULT_STEPS = 100_000
"""The most library steps that each default exploration may execute, so that a check without options terminates."""


@checks_arguments
def check_adapter(
    command: AdapterOrCommand,
    bounds: Bounds | None = None,
    *,
    explorations: Collection[str] = (),
    network: Network | str | None = None,
    allow: Collection[str] = (),
    mode: Mode | None = None,
    symmetry: bool = True,
    max_states: int | None = None,
    max_depth: int | None = None,
    max_seconds: float | None = None,
    max_memory: int | None = None,
    timeout: float = RESPONSE_TIMEOUT_S,
    progress: Callable[[SearchProgress], None] | None = None,
    on_explored: Callable[[ExplorationSummary], None] = lambda _: None,
) -> AdapterResult:
    """Check the safety of another Raft library in every behaviour of small clusters, like `raftproof check --adapter`.

    The library's adapter must hash the states of its servers. The check ends at the first violation. It covers only
    safety, so use `judge_adapter` first to test liveness. After Ctrl-C, the function returns what it has found so far.

    Args:
        command: The command that starts the adapter, or a server class to run in this process; see `judge_adapter`.
        bounds: The cluster to explore. Server IDs start at 0 in `Bounds`, but at 1 in the adapter.
        explorations: The names of built-in explorations to run instead of `bounds`, such as "Figure 8". If you pass
            neither argument, a few small explorations run.
        network: The kind of network for `bounds`. By default, the network has only the faults that both `bounds` and
            the adapter allow.
        allow: The unsafe deviations from the specification to accept, by the names in docs/reference/guards.md.
            Harmless deviations are always accepted.
        mode: The search algorithm; see `check`.
        symmetry: Whether states that differ only in the servers' names count as one state.
        max_states: The maximum number of states of each exploration.
        max_depth: The maximum number of steps of a behaviour.
        max_seconds: The time limit for the whole check.
        max_memory: The memory limit in bytes. Defaults to three quarters of this machine's memory.
        timeout: How long to wait for each response from the adapter, in seconds.
        progress: Called regularly during each search.
        on_explored: Called at the end of each exploration.

    Returns:
        The result. Its verdict is "inconclusive" if a limit is reached, or if the adapter's hashes are unsound.

    Raises:
        AdapterError: The adapter breaks the protocol, or cannot hash a state.
        UsageError: An argument is invalid, or the adapter lacks a capability that the bounds need.

    Examples:
        >>> import sys
        >>> buggy = [sys.executable, "-m", "raftproof.judging.adapter.reference", "--mutant", "half-rounded-up"]
        >>> check_adapter(buggy, Bounds(servers=2, terms=1, writes=0)).verdict
        'violated'
    """
    started = time.monotonic()
    limits = SearchLimits(max_states, max_depth, max_seconds, max_memory or default_memory())
    options = {**vars(limits), "mode": mode, "symmetry": symmetry, "progress": progress}
    deadline = None if max_seconds is None else time.time() + max_seconds
    max_steps = None if bounds or explorations or max_states else MAX_DEFAULT_STEPS
    early_end = ""
    with running(command, timeout) as adapter:
        check = LibraryCheck(adapter, allowed_guards(allow), options, max_steps, deadline, on_explored)
        capabilities = Capabilities(adapter.name, Network.DUPLICATING, frozenset())
        try:
            capabilities = capabilities_of(adapter)
            plan = plan_explorations(capabilities, bounds, explorations, network_named(network))
            check.test_adapter(has_spares="change" in capabilities.can)
            check.explore(plan)
        except InconclusiveError as error:
            early_end = str(error)
        except TimeLimitError:
            early_end = OUT_OF_TIME
        except KeyboardInterrupt:
            early_end = "interrupted"
    return AdapterResult(
        command=adapter.name,
        capabilities=capabilities,
        questions=tuple(check.questions),
        explorations=tuple(check.summaries),
        findings=tuple(merge_findings(prefer_replayable(check.failures.values()))),
        early_end=early_end,
        seconds=time.monotonic() - started,
    )


def prefer_replayable(failures: Collection[Reproduction]) -> Collection[Reproduction]:
    """Choose the failures to report: only the reproducible ones if they include a violation, and otherwise all."""
    replayable = [found for found in failures if found.is_repeated]
    return replayable if any(found.symptom.kind in VIOLATIONS for found in replayable) else failures


@dataclass
class LibraryCheck:
    """Runs the explorations of `check_adapter` and collects their results, which remain usable after Ctrl-C."""

    adapter: Adapter
    allowed: frozenset[str]
    search_options: dict[str, Any]
    max_steps: int | None
    deadline: float | None
    on_explored: Callable[[ExplorationSummary], None]
    questions: list[QuestionResult] = field(default_factory=list)
    summaries: list[ExplorationSummary] = field(default_factory=list)
    failures: dict[Symptom, Reproduction] = field(default_factory=dict)

    def test_adapter(self, has_spares: bool) -> None:
        """Test the adapter itself, because one that misreports its library could make a buggy library pass."""
        for question in run_self_check(self.adapter, ClusterSetup(), has_spares):
            self.questions.append(question)
            self._require_time_left()

    def explore(self, plan: Sequence[Exploration]) -> None:
        """Model check the library within each set of bounds, and then shrink the counterexamples.

        Stops early at a violation, or if the adapter's state hashes turn out to be unreliable.
        """
        for exploration in plan:
            self._require_time_left()
            try:
                summary = self._search(exploration)
            except UnsupportedSetupError as error:
                reason = f'the adapter refuses the cluster of "{exploration.name}": {error.reason}'
                summary = ExplorationSummary(exploration.name, exploration.bounds, "unsupported", reason)
            self.summaries.append(summary)
            self.on_explored(summary)
            if summary.ending in ("finding", "unsound hash"):
                break
        for symptom, found in self.failures.items():
            self.failures[symptom] = shrunk_reproduction(self.adapter, found, SHRINK_REQUESTS, self._is_late)

    def _search(self, exploration: Exploration) -> ExplorationSummary:
        known = self.allowed | {symptom.requirement for symptom in self.failures}
        must_reach = exploration.must_reach or None
        search = LibraryExploration(self.adapter, exploration.bounds, known, must_reach, self.max_steps, self.deadline)
        try:
            return search.explore(exploration.name, **self.search_options)
        finally:
            for run in search.runs:
                self._collect_failures(run, f'exploration "{exploration.name}"')

    def _collect_failures(self, run: FinishedRun, found_by: str) -> None:
        deviations = run.cluster.validator.deviations
        unsafe = {guard for guard, deviation in deviations.items() if deviation.is_unsafe} - self.allowed
        symptoms = [symptom for symptom, _ in deviation_symptoms(run.cluster) if symptom.requirement in unsafe]
        if ending := violation_symptom(run):
            symptoms.append(ending)
        for symptom in symptoms:
            found = reproduction_of(run, symptom, found_by)
            if symptom.kind == "adapter":
                error = NoResponseError if symptom.requirement == TIMELY_RESPONSES else AdapterError
                raise error(found.violation.reason)
            self.failures.setdefault(symptom, found)

    def _is_late(self) -> bool:
        return self.deadline is not None and time.time() > self.deadline

    def _require_time_left(self) -> None:
        if self._is_late():
            raise TimeLimitError

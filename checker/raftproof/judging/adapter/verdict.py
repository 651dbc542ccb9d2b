"""The adapter judge's verdict: the findings, and what was tested or skipped."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain
from pathlib import Path
from typing import Any, NamedTuple

from raftproof.common.wording import counted, listed
from raftproof.judging.adapter import liveness
from raftproof.judging.adapter.baseline.comparison import CheckedEntry, final_entries
from raftproof.judging.adapter.baseline.file_format import AcceptedDeviation
from raftproof.judging.adapter.capabilities import Capabilities
from raftproof.judging.adapter.coverage.inputs import BASIC_REQUESTS, InputCounts, UnseenInput, find_unseen_inputs
from raftproof.judging.adapter.coverage.uncovered_code import CodeCoverage
from raftproof.judging.adapter.duties.catalogue import DUTIES
from raftproof.judging.adapter.duties.monitor import DutyCounts
from raftproof.judging.adapter.protocol import MODES, ClusterSetup
from raftproof.judging.adapter.reproductions.reproduction import Reproduction
from raftproof.judging.adapter.self_check import QuestionResult
from raftproof.judging.adapter.suite.batch_kinds import (
    DeposedLeadersPart,
    ScriptPart,
    ShortReignsPart,
    ShortScriptsPart,
    SuitePart,
    SweepPart,
    TapePart,
)
from raftproof.judging.adapter.suite.results import BatchResult, SuspicionStage
from raftproof.judging.adapter.suite.run_statistics import (
    NEEDED_REQUESTS,
    WRITES_ACKNOWLEDGED,
    WRITES_COMPLETED,
    WRITES_FAILED,
)
from raftproof.judging.adapter.suite.save_folder_replay import EarlierFinding
from raftproof.judging.adapter.suite.scheduler import METHODS, AdapterSuite, Method
from raftproof.judging.adapter.sweep.ordinary_runs import ORDINARY_RUNS
from raftproof.judging.adapter.tapes.corpus import SavedCorpus
from raftproof.judging.findings.suite_judgement import REST_OF_THE_SUITE, SkippedPart, SuiteJudgement
from raftproof.judging.findings.symptoms import VIOLATIONS, DeviationKind
from raftproof.judging.judgement import Deviation
from raftproof.judging.trace.spec_validator import TraceValidator

ENOUGH_STEPS = 30_000
"""The number of random steps from which we expect every supported activity, such as a snapshot, to have occurred."""

NOTABLE_SHARE = 0.1
"""The share of runs ended by known findings above which the report's first line warns that they may hide other bugs."""

METHOD_NOUNS = {
    "self-check": "the self-check",
    "sweep": "the sweep",
    "random": "random schedules",
    "ticks": "schedules with ticks",
}

MAIN_FEATURES = {
    "entries committed": "commits",
    WRITES_ACKNOWLEDGED: "acknowledged writes",
    "restarts": "restarts",
    "snapshots installed": "snapshot transfers",
    "membership changes": "membership changes",
    "reads answered": "reads",
}
"""The statistics whose features the report's first line lists as untested if they are 0, with the name for each."""

NO_DATA_RACES = "threads switch only where they block, so data races are not covered"

ALWAYS_SKIPPED = SkippedPart("real disk and network code, and races within a server", "an adapter cannot exercise them")


class SampledPart(NamedTuple):
    """How much testing one part of the suite has done, such as a script or the random runs."""

    name: str
    runs: int
    liveness_tests: int
    requests: int


class SweepCoverage(NamedTuple):
    """How many pairs of a step and a fault the sweep has `tried`, of the `pairs` that its ordinary runs have."""

    tried: int = 0
    pairs: int = 0


class KitSearch(NamedTuple):
    """Statistics for the random runs that the adapter has executed by itself, which is fast but checks little.

    The judge replays the runs that seem to fail, with all checks.

    `tapes` counts all runs, and `suspicions` those that seemed to fail. Of these, `confirmed` failed in the replay too,
    `dismissed` did not, and `unjudged` were not replayed, to save time after other failures had been confirmed.
    """

    tapes: int = 0
    steps: int = 0
    suspicions: int = 0
    confirmed: int = 0
    dismissed: int = 0
    unjudged: int = 0


@dataclass(frozen=True)
class AdapterJudgement(SuiteJudgement[Reproduction]):
    """The result of testing a Raft library with `judge_adapter`.

    The judge controls the library through a small program, the adapter. Read `verdict` for the outcome, and `findings`
    for the problems that were found. Deviations from the Raft specification count as problems, unless you accepted them
    with the `baseline` or `allow` argument of `judge_adapter`. The verdict is "reject" if the library violated a safety
    property or panicked, or if the cluster got stuck.

    Attributes:
        command: The command that starts the adapter.
        questions: The results of the self-check, which tests the adapter itself.
        sampled: Summaries of the scripted runs, the sweep and the random runs.
        sweep: How much of the sweep has run.
        played: The random runs that the adapter has executed by itself, in addition to `sampled`.
        unexplained_tapes: The random runs whose failure could not be repeated, each under the text of that failure, and
            in the form that the adapter's request "play" takes.
        corpus: The random runs that have reached rare states. Pass it to `judge_adapter` to continue from them.
        restored_features: The number of abstract states in the saved corpus that this run started from.
        sent_inputs: How often the judge sent each kind of input in scripted runs, random runs and liveness tests.
        unseen_inputs: The kinds of input that went untested, and why: they were either never sent or always refused.
        code_coverage: A coverage report, which lists the library's functions and branches that never ran. None if the
            judge only replayed a saved run or only ran the self-check.
        queue_steps: Step counts for a library that writes to disk asynchronously. `queue_steps[True]` counts the steps
            that were checked against both the specification and the safety properties. `queue_steps[False]` counts the
            steps that were checked only against the safety properties.
        deviation_counts: The number of steps with each kind of deviation, including accepted deviations.
        duty_counts: How often each duty applied. Each key consists of the duty's name, whether the duty was promised
            for the run, and whether it was met.
        idle_duties: The duties that the adapter declares, but that went untested because no run called for them.
        accepted: The deviations that you accept under any circumstances, with `allow` or in the baseline.
        entries: The known findings of your baseline, each with its status. They are not among the `findings`.
        earlier: The results of replaying the findings of earlier runs.
        reproductions: All schedules that the judge has kept for the `findings`, including those that a report omits.
        replayed: After a replay, the reproduction of the failure that the schedule was saved for, if it has recurred.
        adapter_errors: The ways in which the adapter itself broke the adapter protocol.
    """

    command: str = ""
    capabilities: Capabilities | None = None
    questions: tuple[QuestionResult, ...] = ()
    sampled: tuple[SampledPart, ...] = ()
    sweep: SweepCoverage = field(default_factory=SweepCoverage)
    played: KitSearch = field(default_factory=KitSearch)
    unexplained_tapes: Mapping[str, Mapping[str, Any]] = field(default_factory=dict, repr=False)
    corpus: SavedCorpus | None = field(default=None, repr=False)
    restored_features: int = 0
    sent_inputs: Mapping[str, int] = field(default_factory=dict)
    unseen_inputs: tuple[UnseenInput, ...] = ()
    code_coverage: CodeCoverage | None = None
    queue_steps: Mapping[bool, int] = field(default_factory=Counter)
    deviation_counts: Mapping[DeviationKind, int] = field(default_factory=dict)
    duty_counts: DutyCounts = field(default_factory=Counter)
    idle_duties: tuple[str, ...] = ()
    accepted: tuple[AcceptedDeviation, ...] = ()
    entries: tuple[CheckedEntry, ...] = ()
    earlier: tuple[EarlierFinding, ...] = field(default=(), repr=False)
    reproductions: tuple[Reproduction, ...] = field(default=(), repr=False)
    replayed: Reproduction | None = field(default=None, repr=False)
    adapter_errors: tuple[str, ...] = ()

    @property
    def met_duties(self) -> tuple[str, ...]:
        """The duties, such as sending heartbeats, that the library has performed whenever they were called for.

        You can list them in your adapter's `promises`, so that the judge reports any future neglect of them.
        """
        met = {name for name, _, is_met in self.duty_counts if is_met}
        neglected = {name for name, _, is_met in self.duty_counts if not is_met}
        return tuple(name for name in DUTIES if name in met - neglected)

    @property
    def obsolete_files(self) -> list[Path]:
        """The files from earlier runs that can be deleted, because their bug is fixed or this run has a new copy."""
        reported = [found for finding in self.findings for found in finding.reproductions]
        schedules = {(found.saved.requirement, found.saved.schedule) for found in reported}
        return [
            old.path
            for old in self.earlier
            if old.has_passed or (old.saved.requirement, old.saved.schedule) in schedules
        ]

    @property
    def baseline_summary(self) -> str:
        statuses = Counter(checked.status for checked in self.entries)
        others = [f"{statuses[status]} {status}" for status in ("fixed", "undecided") if statuses[status]]
        return ", ".join([f"{statuses['known']} known", *others]) if self.entries else ""

    @property
    def _accepted_unsafe_guards(self) -> list[str]:
        accepted = {entry.guard for entry in self.accepted}  # the others are known findings, and are listed as such
        return [guard for guard in super()._accepted_unsafe_guards if guard in accepted]

    def _narrations(self) -> str:
        from raftproof.judging.report.adapters import adapter_report
        from raftproof.judging.report.text import findings_text

        return findings_text(adapter_report(self))


def judgement_of(suite: AdapterSuite, command: str, seconds: float) -> AdapterJudgement:
    results = suite.results
    plan = suite.plan
    findings = tuple(suite.findings())
    reproductions = (*suite.triage.shrunk, *suite.triage.waiting)
    counts: Counter[DeviationKind] = sum((result.deviations for result in results), Counter())
    errors = [finding.main.violation.reason for finding in findings if finding.kind == "adapter"]
    errors += [f"{result.part}: {result.error}" for result in results if result.error]
    examples: dict[str, Deviation] = {}
    for result in results:
        for guard, example in result.examples.items():
            examples.setdefault(guard, example)  # the report says "first in ...", so keep the earliest
    inputs: InputCounts = sum((result.inputs for result in results), Counter())
    duty_counts: DutyCounts = sum((result.duties for result in results), Counter())
    judgement = AdapterJudgement(
        subject=suite.capabilities.library,
        checked=sum(result.steps for result in results),
        unit="steps",
        against=TraceValidator.against,
        assumptions=suite.capabilities.assumptions,
        violation=next((finding.main.violation for finding in findings if finding.kind in VIOLATIONS), None),
        seconds=seconds,
        deviations=deviations_of(
            examples, counts, {requirement for result in results for requirement in result.new_deviations}
        ),
        command=command,
        capabilities=suite.capabilities,
        findings=findings,
        questions=tuple(suite.questions),
        sampled=sampled_parts(results),
        sweep=SweepCoverage(sum(result.tried_pairs for result in results), len(suite.pairs)),
        played=kit_search_of(results),
        unexplained_tapes={text: tape for result in results for text, tape in result.unexplained_tapes.items()},
        corpus=suite.corpus if any(isinstance(result.part, TapePart) for result in results) else None,
        restored_features=suite.restored_features,
        cluster_sizes=frozenset(size for result in results for size in result.cluster_sizes),
        sent_inputs={kind: inputs[kind, True] + inputs[kind, False] for kind, _ in sorted(inputs)},
        unseen_inputs=unseen_inputs(suite, inputs),
        skipped=tuple(dict.fromkeys(skipped_parts(suite))),
        statistics=dict(sum((result.statistics for result in results), Counter())),
        queue_steps=sum((result.queue_steps for result in results), Counter()),
        deviation_counts=dict(counts),
        duty_counts=duty_counts,
        idle_duties=idle_duties(suite, duty_counts),
        accepted=plan.baseline.accept,
        entries=tuple(final_entries(counted_entries(suite), reproductions)),
        earlier=tuple(suite.earlier),
        reproductions=reproductions,
        # A slow adapter is not wrong, so after a timeout these errors only make the verdict inconclusive.
        adapter_errors=() if any(result.is_silent for result in results) else tuple(dict.fromkeys(errors)),
    )
    return replace(
        judgement,
        open_conditions=tuple(dict.fromkeys(open_conditions(suite, judgement, errors))),
        caveats=tuple(find_caveats(suite, judgement)),
        minor_caveats=frozenset(counted_caveats(suite, judgement)),
    )


def counted_entries(suite: AdapterSuite) -> Iterator[CheckedEntry]:
    for checked in suite.entries:
        yield checked._replace(
            matches=sum(result.matches[checked.pattern] for result in suite.results if checked.pattern)
        )


def find_caveats(suite: AdapterSuite, judgement: AdapterJudgement) -> Iterator[str]:
    """Yield short notes on what this run has not tested, for the first line of the report."""
    plan, can = suite.plan, suite.capabilities.can
    if set(plan.methods) != set(METHODS):
        yield f"the test was limited to {listed([METHOD_NOUNS.get(method, method) for method in plan.methods])}"
    if unanswered := sum(question.answer == "known" for question in judgement.questions):
        yield f"known findings kept {counted(unanswered, 'self-check question')} from being answered"
    if plan.methods == ("self-check",):
        return
    if abandoned := abandoned_runs(suite):
        yield f"{counted(abandoned, 'run')} could not be checked to the end"
    shortened = sum(result.shortened_runs for result in suite.results)
    if shortened > NOTABLE_SHARE * sum(result.runs for result in suite.results):
        yield f"known findings ended {counted(shortened, 'run')} early"
    if "applied" not in can:
        yield "the state machine was not checked"
    if "threads" in can:
        yield NO_DATA_RACES
    yield from coverage_caveats(suite, judgement)


def abandoned_runs(suite: AdapterSuite) -> int:
    return sum(result.abandoned_runs for result in suite.results)


def coverage_caveats(suite: AdapterSuite, judgement: AdapterJudgement) -> Iterator[str]:
    plan = suite.plan
    if plan.servers is not None:
        lacks_sweep = "sweep" in plan.methods and all(run.members != plan.servers for run in ORDINARY_RUNS.values())
        consequence = ", for which the sweep has no runs" if lacks_sweep else ""
        yield f"all clusters began with {counted(plan.servers, 'server')}{consequence}"
    if untested := [feature for name, feature in MAIN_FEATURES.items() if not judgement.statistics.get(name)]:
        yield f"no run had {listed(untested, 'or')}"
    yield from counted_caveats(suite, judgement)


def counted_caveats(suite: AdapterSuite, judgement: AdapterJudgement) -> Iterator[str]:
    """Yield the minor caveats that nearly every run has, such as the number of duties that were never tested."""
    if unjudged := judgement.played.unjudged:
        yield f"{counted(unjudged, 'suspicious run')} resembled confirmed ones, and went unjudged"
    if changed := [old for old in suite.earlier if not (old.fails or old.has_passed)]:
        yield f"{counted(len(changed), 'saved finding')} neither failed nor passed"
    if judgement.unseen_inputs:
        yield f"the run did not exercise {counted(len(judgement.unseen_inputs), 'kind', 'kinds')} of input"
    if judgement.idle_duties:
        yield f"{counted(len(judgement.idle_duties), 'duty was', 'duties were')} never tested"
    if unfinished := {str(result.part) for result in suite.results if result.skip_reason}:
        yield f"the adapter could not run {counted(len(unfinished), 'part')} of the suite"


def deviations_of(
    examples: Mapping[str, Deviation], counts: Mapping[DeviationKind, int], new: Collection[str]
) -> tuple[Deviation, ...]:
    """Summarise the deviations from the specification for the report: one example of each kind, with a count.

    `new` names the kinds that the user has not accepted. All other kinds are marked as allowed.
    """
    deviations = []
    for guard, example in sorted(examples.items()):
        kinds = [kind for kind in counts if kind.guard == guard]
        deviations.append(replace(example, count=sum(counts[kind] for kind in kinds), is_allowed=guard not in new))
    return tuple(deviations)


def sampled_parts(results: Sequence[BatchResult]) -> tuple[SampledPart, ...]:
    parts: dict[str, list[BatchResult]] = {}
    for result in results:
        if result.runs:
            parts.setdefault(str(result.part), []).append(result)
    return tuple(
        SampledPart(name, sum(r.runs for r in own), sum(r.liveness_tests for r in own), sum(r.requests for r in own))
        for name, own in parts.items()
    )


def kit_search_of(results: Sequence[BatchResult]) -> KitSearch:
    suspicions: Counter[SuspicionStage] = sum((result.suspicions for result in results), Counter())
    return KitSearch(
        tapes=sum(result.played_tapes for result in results),
        steps=sum(result.played_steps for result in results),
        suspicions=suspicions["raised"] - suspicions["only slow"],
        confirmed=suspicions["confirmed"],
        dismissed=suspicions["dismissed"],
        unjudged=suspicions["unjudged"],
    )


def unseen_inputs(suite: AdapterSuite, inputs: InputCounts) -> tuple[UnseenInput, ...]:
    unsupported = {do: reason for result in suite.results for do, reason in result.unsupported.items()}
    modes = (mode for mode in MODES.values() if mode.capability in suite.observed)
    undeclared = Counter((f"runs with {mode.title}", True) for mode in modes)
    unseen = find_unseen_inputs(inputs + undeclared, suite.capabilities, unsupported)
    # The self-check chooses no random inputs.
    return tuple(input for input in unseen if inputs or input.reason in ("not declared", "unsupported"))


def idle_duties(suite: AdapterSuite, counts: DutyCounts) -> tuple[str, ...]:
    if not any(result.runs for result in suite.results):
        return ()
    promises = {promise for result in suite.results for promise in result.promises}
    due = {name for name, is_promised, _ in counts if is_promised}
    return tuple(name for name in DUTIES if name in promises - due)


def open_conditions(suite: AdapterSuite, judgement: AdapterJudgement, errors: Sequence[str]) -> Iterator[str]:
    """Yield the reasons why the verdict is inconclusive even if no violation was found."""
    if suite.early_end:
        yield suite.early_end
    yield from errors
    yield from unreplayable_findings(suite)
    yield from open_conditions_of_play(suite, judgement.played)
    # After one failure, most other questions cannot be asked.
    for question in [question for question in judgement.questions if question.answer == "no"] or judgement.questions:
        if question.answer in ("no", "not_asked"):
            yield f'the adapter did not pass the self-check question "{question.question}"'
    runs = sum(result.runs for result in suite.results)
    if 2 * abandoned_runs(suite) > runs and all(deviation.is_allowed for deviation in judgement.deviations):
        yield f"{abandoned_runs(suite):,} of {counted(runs, 'run')} could not be checked to the end"
    for result in suite.results:
        yield from lacking_requests(result.unsupported)
    if sampled_steps(suite.results) >= ENOUGH_STEPS:
        by_chance = (
            {WRITES_FAILED, WRITES_COMPLETED} if "blocking_writes" in suite.capabilities.can else {WRITES_FAILED}
        )
        ignored = (name for name in never_happened(suite) if name not in by_chance)
        yield from (f"{name}: 0 in all runs, although the adapter accepts the requests" for name in ignored)
    tapes = [result for result in suite.results if isinstance(result.part, TapePart)]
    refusals = [reason for result in tapes for (members, _), reason in result.refused_sizes.items() if members >= 3]
    if refusals and not any(size >= 3 for result in tapes for size in result.cluster_sizes):
        yield f"random runs: {refusals[0]}"
    is_tested = any(result.runs and not result.skip_reason for result in suite.results)
    if suite.early_end:
        return
    if not is_tested and suite.plan.methods != ("self-check",):
        skipped = (f"{result.part}: {result.skip_reason}" for result in suite.results if result.skip_reason)
        yield next(chain(skipped, unrun_methods(suite)), "the adapter cannot run any part of the suite")
    else:
        yield from unrun_methods(suite)


def unreplayable_findings(suite: AdapterSuite) -> Iterator[str]:
    for old in suite.earlier:
        if old.problem:
            advice = "delete its file earlier-*.json if it no longer applies"
            finding = f"a finding of {old.saved.requirement} in {old.path.parent}"
            yield f"{finding} cannot be replayed: {old.problem}; {advice}"


def open_conditions_of_play(suite: AdapterSuite, played: KitSearch) -> Iterator[str]:
    yield from (open_condition for result in suite.results for open_condition in result.open_conditions.values())
    if played.tapes and not played.steps:
        yield f"the adapter played {counted(played.tapes, 'random run')} without a single step"


def unrun_methods(suite: AdapterSuite) -> Iterator[str]:
    """Yield a message for each test method that the user has requested with --only, but that could not run.

    For example, `--only ticks` tests nothing if the adapter has no clock. Such a message makes the verdict
    inconclusive.
    """
    plan = suite.plan
    if set(plan.methods) == set(METHODS):
        return
    ran = {method_of(result.part) for result in suite.results if result.runs}
    for method in plan.methods:
        if method not in (*ran, "self-check"):
            yield f"--only {method} tested nothing, because none of its tests suits this adapter and cluster size"


def method_of(part: SuitePart) -> Method | None:
    if isinstance(part, TapePart):
        return "ticks" if part.setup.options.ticks else "random"
    if isinstance(part, ShortReignsPart):
        return "random"
    if isinstance(part, SweepPart):
        return "sweep"
    return "scripts" if isinstance(part, ScriptPart | ShortScriptsPart | DeposedLeadersPart) else None


def lacking_requests(unsupported: Collection[str]) -> Iterator[str]:
    for do in (*liveness.NEEDED_REQUESTS, "propose"):
        if do in unsupported:
            yield f"the adapter does not support {do}, which every cluster needs"


def sampled_steps(results: Sequence[BatchResult]) -> int:
    """Count the state transitions checked in random runs, to decide whether every feature should have been seen.

    Batches that had only clusters of one or two servers do not count, because less can happen in those.
    """
    tapes = (result for result in results if isinstance(result.part, TapePart))
    return sum(result.steps for result in tapes if max(result.cluster_sizes, default=0) >= 3)


def never_happened(suite: AdapterSuite) -> list[str]:
    """Return what the adapter supports but no run has shown, such as "snapshots installed" or "reads answered".

    This may mean that the adapter silently ignores some requests.
    """
    refused = {do for result in suite.results for do in result.unsupported}
    undeclared = set(NEEDED_REQUESTS.values()) - BASIC_REQUESTS - suite.capabilities.can
    lacking = {*undeclared, *refused, *(["restart"] if "crash" in refused else [])}
    happened = {name for result in suite.results for name in +result.statistics}
    return [name for name, do in NEEDED_REQUESTS.items() if do not in lacking and name not in happened]


def skipped_parts(suite: AdapterSuite) -> Iterator[SkippedPart]:
    if missing := suite.capabilities.missing_features(suite.observed):  # first: a brief report shows few items
        yield SkippedPart(f"what the adapter does not declare ({listed(missing)})")
    yield from skipped_by_options(suite)
    can = suite.capabilities.can
    if "applied" not in can:
        yield SkippedPart("the state machine", 'the adapter does not report it ("applied")')
    if suite.results and not any(result.statistics[WRITES_ACKNOWLEDGED] for result in suite.results):
        yield SkippedPart("the answers to writes", 'the adapter reported none ("acknowledged")')
    yield from (SkippedPart(f'the capability "{name}"', reason) for name, reason in suite.capabilities.cannot.items())
    for result in suite.results:
        yield from (SkippedPart(f"the request {do}", reason) for do, reason in result.unsupported.items())
        for (members, spares), reason in sorted(result.refused_sizes.items()):
            yield SkippedPart(f"runs with {ClusterSetup().resized(members, spares)}", reason)
        if result.skip_reason or result.error:
            yield SkippedPart(
                f"{'the rest of ' if result.runs else ''}{result.part}", result.skip_reason or result.error
            )
    if "match" not in suite.observed:
        yield SkippedPart("wrong match indexes that cause no commit", 'no leader reported its match indexes ("match")')
    if any(isinstance(result.part, TapePart) for result in suite.results) and (missing := never_happened(suite)):
        yield SkippedPart("events that never happened", ", ".join(missing))
    yield ALWAYS_SKIPPED


def skipped_by_options(suite: AdapterSuite) -> Iterator[SkippedPart]:
    plan = suite.plan
    if suite.early_end:
        yield SkippedPart(REST_OF_THE_SUITE, suite.early_end)
    if skipped := [method for method in METHODS if method not in plan.methods]:
        yield SkippedPart(f"the test phases that --only skipped ({listed(skipped)})")
    if plan.servers is not None:
        yield SkippedPart(f"clusters that do not begin with {counted(plan.servers, 'server')}")

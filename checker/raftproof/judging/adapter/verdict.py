"""The adapter judge's verdict: the findings, and what was tested or skipped."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from raftproof.common.wording import counted, listed
from raftproof.judging.adapter import liveness
from raftproof.judging.adapter.baseline.comparison import final_entries
from raftproof.judging.adapter.coverage.inputs import UnseenInput, find_unseen_inputs
from raftproof.judging.adapter.duties.catalogue import DUTIES
from raftproof.judging.adapter.judge import FinishedSuite
from raftproof.judging.adapter.protocol import MODES, ClusterSetup
from raftproof.judging.adapter.result import AdapterData, SampledPart
from raftproof.judging.adapter.suite.plan import METHODS
from raftproof.judging.adapter.suite.run_statistics import WRITES_ACKNOWLEDGED
from raftproof.judging.adapter.suite.totals import Totals
from raftproof.judging.findings.suite_judgement import REST_OF_THE_SUITE, SkippedPart
from raftproof.judging.findings.symptoms import VIOLATIONS, DeviationKind
from raftproof.judging.judgement import Deviation
from raftproof.judging.monitors.validator import AGAINST, CHECKED_PROPERTIES
from raftspec import properties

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


def judgement_of(suite: FinishedSuite, command: str, seconds: float) -> AdapterData:
    plan, totals, coverage = suite.plan, suite.totals, suite.coverage
    findings = tuple(suite.tally.findings())
    reproductions = (*suite.tally.triage.shrunk, *suite.tally.triage.waiting)
    errors = [finding.main.violation.reason for finding in findings if finding.kind == "adapter"]
    errors += [f"{name}: {part.error}" for name, part in suite.parts.items() if part.error]
    entries = (one._replace(matches=totals.matches[one.pattern] if one.pattern else 0) for one in suite.tally.entries)
    judgement = AdapterData(
        subject=plan.capabilities.library,
        checked=totals.steps,
        unit="steps",
        against=AGAINST,
        assumptions=plan.capabilities.assumptions,
        violation=next((finding.main.violation for finding in findings if finding.kind in VIOLATIONS), None),
        seconds=seconds,
        deviations=deviations_of(totals.examples, totals.deviations, totals.new_deviations),
        design=plan.contract.design,
        contract=plan.contract,
        command=command,
        capabilities=plan.capabilities,
        findings=findings,
        questions=tuple(suite.checks.questions),
        sampled=tuple(
            SampledPart(name, part.runs, part.liveness_tests, part.requests)
            for name, part in suite.parts.items()
            if part.runs
        ),
        sweep=coverage.sweep,
        played=coverage.played,
        unexplained_tapes=coverage.unexplained_tapes,
        corpus=coverage.corpus,
        restored_features=coverage.restored_features,
        cluster_sizes=frozenset(totals.cluster_sizes),
        sent_inputs={kind: totals.inputs[kind, True] + totals.inputs[kind, False] for kind, _ in sorted(totals.inputs)},
        unseen_inputs=unseen_inputs(suite),
        skipped=tuple(dict.fromkeys(skipped_parts(suite))),
        statistics=dict(totals.statistics),
        queue_steps=totals.queue_steps,
        deviation_counts=dict(totals.deviations),
        duty_counts=totals.duties,
        idle_duties=idle_duties(totals),
        accepted=plan.baseline.accept,
        entries=tuple(final_entries(entries, reproductions)),
        earlier=tuple(suite.checks.earlier),
        reproductions=reproductions,
        # A slow adapter is not wrong, so after a timeout these errors only make the verdict inconclusive.
        adapter_errors=() if totals.is_silent else tuple(dict.fromkeys(errors)),
    )
    return replace(
        judgement,
        open_conditions=tuple(dict.fromkeys(open_conditions(suite, judgement, errors))),
        caveats=tuple(find_caveats(suite, judgement)),
        minor_caveats=frozenset(counted_caveats(suite, judgement)),
    )


def find_caveats(suite: FinishedSuite, judgement: AdapterData) -> Iterator[str]:
    """Yield short notes on what this run has not tested, for the first line of the report."""
    plan, totals = suite.plan, suite.totals
    if set(plan.methods) != set(METHODS):
        yield f"the test was limited to {listed([METHOD_NOUNS.get(method, method) for method in plan.methods])}"
    if unanswered := sum(question.answer == "known" for question in judgement.questions):
        yield f"known findings kept {counted(unanswered, 'self-check question')} from being answered"
    if plan.methods == ("self-check",):
        return
    if totals.abandoned_runs:
        yield f"{counted(totals.abandoned_runs, 'run')} could not be checked to the end"
    if totals.shortened_runs > NOTABLE_SHARE * totals.runs:
        yield f"known findings ended {counted(totals.shortened_runs, 'run')} early"
    if "applied" not in plan.capabilities.can:
        yield "the state machine was not checked"
    if "threads" in plan.capabilities.can:
        yield NO_DATA_RACES
    if plan.servers is not None:
        idle = suite.coverage.without_runs
        consequence = f", for which {listed(idle)} {'has' if len(idle) == 1 else 'have'} no runs" if idle else ""
        yield f"all clusters began with {counted(plan.servers, 'server')}{consequence}"
    yield from waived_property_caveats(judgement.deviations)
    expected = {name: feature for name, feature in MAIN_FEATURES.items() if name not in plan.contract.waived}
    if untested := [feature for name, feature in expected.items() if not totals.statistics[name]]:
        yield f"no run had {listed(untested, 'or')}"
    yield from counted_caveats(suite, judgement)


def waived_property_caveats(deviations: Collection[Deviation]) -> Iterator[str]:
    if violated := [deviation.guard for deviation in deviations if deviation.guard in CHECKED_PROPERTIES]:
        yield f"only what clients see was checked after a violation of {listed(violated, 'or')}"


def counted_caveats(suite: FinishedSuite, judgement: AdapterData) -> Iterator[str]:
    """Yield the minor caveats that nearly every run has, such as the number of duties that were never tested."""
    if unjudged := judgement.played.unjudged:
        yield f"{counted(unjudged, 'suspicious run')} resembled confirmed ones, and went unjudged"
    if changed := [old for old in judgement.earlier if not (old.fails or old.has_passed)]:
        yield f"{counted(len(changed), 'saved finding')} neither failed nor passed"
    if judgement.unseen_inputs:
        yield f"the run did not exercise {counted(len(judgement.unseen_inputs), 'kind', 'kinds')} of input"
    if judgement.idle_duties:
        yield f"{counted(len(judgement.idle_duties), 'duty was', 'duties were')} never tested"
    if unfinished := sum(bool(part.skip_reason) for part in suite.parts.values()):
        yield f"the adapter could not run {counted(unfinished, 'part')} of the suite"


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


def unseen_inputs(suite: FinishedSuite) -> tuple[UnseenInput, ...]:
    inputs = suite.totals.inputs
    modes = (mode for mode in MODES.values() if mode.capability in suite.observed)
    undeclared = Counter((f"runs with {mode.title}", True) for mode in modes)
    unseen = find_unseen_inputs(inputs + undeclared, suite.plan.capabilities, suite.totals.unsupported)
    # The self-check chooses no random inputs.
    return tuple(input for input in unseen if inputs or input.reason in ("not declared", "unsupported"))


def idle_duties(totals: Totals) -> tuple[str, ...]:
    due = {name for name, is_promised, _ in totals.duties if is_promised}
    return tuple(name for name in DUTIES if name in totals.promises - due) if totals.runs else ()


def open_conditions(suite: FinishedSuite, judgement: AdapterData, errors: Sequence[str]) -> Iterator[str]:
    """Yield the reasons why the verdict is inconclusive even if no violation was found."""
    totals = suite.totals
    if suite.early_end:
        yield suite.early_end
    yield from errors
    for old in judgement.earlier:
        if old.problem:
            advice = "delete its file earlier-*.json if it no longer applies"
            finding = f"a finding of {old.saved.requirement} in {old.path.parent}"
            yield f"{finding} cannot be replayed: {old.problem}; {advice}"
    yield from (reason for part in suite.parts.values() for reason in part.open_conditions.values())
    # After one failure, most other questions cannot be asked.
    for question in [question for question in judgement.questions if question.answer == "no"] or judgement.questions:
        if question.answer in ("no", "not_asked"):
            tested = "design" if suite.plan.contract.is_run_by_reference else "adapter"
            yield f'the {tested} did not pass the self-check question "{question.question}"'
    if 2 * totals.abandoned_runs > totals.runs and all(deviation.is_allowed for deviation in judgement.deviations):
        yield f"{totals.abandoned_runs:,} of {counted(totals.runs, 'run')} could not be checked to the end"
    is_unwatched = {properties.AVAILABILITY.name, properties.LIVENESS.name} <= suite.plan.contract.waived.keys()
    if is_unwatched and totals.runs and not totals.statistics["entries committed"]:
        yield "no run committed an entry, which no waiver excuses"
    yield from lacking_requests(totals.unsupported)
    yield from suite.coverage.open_conditions
    if not suite.early_end:
        yield from untested_methods(suite)


def untested_methods(suite: FinishedSuite) -> list[str]:
    """Say why nothing was tested, or else name each method that the user has chosen with --only but that could not run.

    For example, `--only ticks` tests nothing if the adapter has no clock.
    """
    chosen = () if set(suite.plan.methods) == set(METHODS) else suite.plan.methods
    unrun = [
        f"--only {method} tested nothing, because none of its tests suits this adapter and cluster size"
        for method in chosen
        if method not in (*suite.tally.methods, "self-check")
    ]
    if chosen == ("self-check",) or any(part.runs and not part.skip_reason for part in suite.parts.values()):
        return unrun
    skipped = [f"{name}: {part.skip_reason}" for name, part in suite.parts.items() if part.skip_reason]
    return [*skipped, *unrun, "the adapter cannot run any part of the suite"][:1]


def lacking_requests(unsupported: Collection[str]) -> Iterator[str]:
    for do in (*liveness.NEEDED_REQUESTS, "propose"):
        if do in unsupported:
            yield f"the adapter does not support {do}, which every cluster needs"


def skipped_parts(suite: FinishedSuite) -> Iterator[SkippedPart]:
    capabilities = suite.plan.capabilities
    if missing := capabilities.missing_features(
        suite.observed, suite.plan.contract.omits
    ):  # first: a brief report shows few items
        yield SkippedPart(f"what the adapter does not declare ({listed(missing)})")
    yield from skipped_by_options(suite)
    if "applied" not in capabilities.can:
        yield SkippedPart("the state machine", 'the adapter does not report it ("applied")')
    if suite.parts and not suite.totals.statistics[WRITES_ACKNOWLEDGED]:
        yield SkippedPart("the answers to writes", 'the adapter reported none ("acknowledged")')
    yield from (SkippedPart(f'the capability "{name}"', reason) for name, reason in capabilities.cannot.items())
    for name, part in suite.parts.items():
        yield from (SkippedPart(f"the request {do}", reason) for do, reason in part.unsupported.items())
        for (members, spares), reason in sorted(part.refused_sizes.items()):
            yield SkippedPart(f"runs with {ClusterSetup().resized(members, spares)}", reason)
        if part.skip_reason or part.error:
            yield SkippedPart(f"{'the rest of ' if part.runs else ''}{name}", part.skip_reason or part.error)
    if "match" not in suite.observed:
        yield SkippedPart("wrong match indexes that cause no commit", 'no leader reported its match indexes ("match")')
    yield from suite.coverage.skipped
    yield ALWAYS_SKIPPED


def skipped_by_options(suite: FinishedSuite) -> Iterator[SkippedPart]:
    plan = suite.plan
    if suite.early_end:
        yield SkippedPart(REST_OF_THE_SUITE, suite.early_end)
    if skipped := [method for method in METHODS if method not in plan.methods]:
        yield SkippedPart(f"the test phases that --only skipped ({listed(skipped)})")
    if plan.servers is not None:
        yield SkippedPart(f"clusters that do not begin with {counted(plan.servers, 'server')}")

"""Build the report on a trace."""

from collections.abc import Iterator, Mapping

from raftproof.common.wording import counted, sentence
from raftproof.judging.judgement import OUTSIDE_THE_PROOF, Details, JudgementData, Violation, with_caveats
from raftproof.judging.report.designs import design_lines
from raftproof.judging.report.judgements import JudgementReport, passed_text, scope_lines, stop_lines, titled
from raftproof.judging.trace.statistics import EtcdTraceDetails, TraceDetails

NOT_COVERED = "liveness, and any behaviour that this trace does not record"

OUTSIDE_THE_PROOF_MEANS = (
    "This trace shows no harm from the deviations outside our safety proof, but a longer one may. "
    "To accept such a deviation, pass its exact name to --allow."
)


def trace_report(judgement: JudgementData, is_brief: bool = False) -> JudgementReport:
    paragraphs = [
        list(stop_lines(judgement, state_lines(judgement.violation) if judgement.violation else ())),
        list(deviation_lines(judgement, is_brief)),
        list(design_lines(judgement)),
        [*(overview_lines if is_brief else statistics_lines)(judgement.details), *scope_lines(judgement)],
    ]
    return JudgementReport(judgement, trace_summary(judgement), paragraphs, NOT_COVERED, is_brief)


def trace_summary(judgement: JudgementData) -> str:
    if judgement.violation:
        return judgement.violation.where
    unsafe = [deviation for deviation in judgement.unsafe if not deviation.waiver]
    names = [f"{one.guard}, which is allowed" if one.is_allowed else one.guard for one in unsafe]
    there_are = "there is a deviation" if len(names) == 1 else "there are deviations"
    warnings = [f"{there_are} {OUTSIDE_THE_PROOF} ({'; '.join(names)})"] if names else []
    if judgement.open_conditions:
        return "; ".join([judgement.inconclusive_reason, *warnings])
    return with_caveats(passed_text(judgement), [*warnings, *judgement.caveats])


def state_lines(violation: Violation) -> Iterator[str]:
    for title, values in (("State before this event", violation.before), ("Reported state", violation.after)):
        if values:
            yield f"{title}: " + ", ".join(f"{name} {value}" for name, value in values.items())


def deviation_lines(judgement: JudgementData, is_brief: bool) -> Iterator[str]:
    if judgement.deviations and is_brief and judgement.is_accepted:
        guards = ", ".join(deviation.guard for deviation in judgement.deviations)
        yield f"Allowed deviations from the specification: {guards}"
    elif judgement.deviations:
        lines = [line for deviation in judgement.deviations for line in deviation.lines()]
        yield from titled("Deviations from the specification", lines)
    if any(not deviation.waiver for deviation in judgement.unsafe) and not judgement.violation:
        yield OUTSIDE_THE_PROOF_MEANS


def overview_lines(details: Details) -> Iterator[str]:
    if isinstance(details, TraceDetails | EtcdTraceDetails):
        yield f"The trace involves {counted(details.servers, 'server')}."
    if isinstance(details, TraceDetails) and details.steps_beyond_queue_model:
        yield f"Pending writes: {beyond_queue_model_text(details.steps_beyond_queue_model)}"


def statistics_lines(details: Details) -> Iterator[str]:
    if isinstance(details, EtcdTraceDetails):
        yield f"Servers: {details.servers}"
        yield f"Events: {counts_text(details.events)}"
    elif isinstance(details, TraceDetails):
        yield f"Servers: {details.servers}"
        yield f"Actions: {counts_text(details.actions) or 'none'}"
        for label, text in queue_model_rows(details.steps_within_queue_model, details.steps_beyond_queue_model):
            yield sentence(f"{label}: {text}")


def beyond_queue_model_text(steps: int) -> str:
    return f"only the safety properties were checked in {counted(steps, 'step')} that the proof does not cover"


def queue_model_rows(within: int, beyond: int) -> Iterator[tuple[str, str]]:
    """Yield report rows that say how many steps our safety proof for asynchronous disk writes covers, or does not."""
    if within or beyond:
        yield (
            "checked against the proved model of pending writes",
            f"{counted(within, 'step')} in which only entries may be pending",
        )
        yield (
            "checked against the safety properties",
            f"{counted(beyond, 'step')} with a pending term or vote, "
            "with a message queued since an earlier term, or after a failed write",
        )


def counts_text(counts: Mapping[str, int]) -> str:
    return ", ".join(f"{name} {count:,}" for name, count in counts.items())

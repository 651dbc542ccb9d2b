"""The report of `raftproof check --adapter`, as text and as JSON values."""

from collections.abc import Iterator
from dataclasses import asdict, replace
from functools import partial
from typing import Any

from raftproof.common.report.model import Block, Paragraph, ReportRow, lines_of
from raftproof.common.report.wrapping import text_columns, wrapped
from raftproof.common.wording import counted, counted_states, join_lines, listed
from raftproof.judging.adapter.model_checking.result import AdapterResult
from raftproof.judging.adapter.model_checking.search import MAX_HASH_ONLY_STEPS, ExplorationSummary
from raftproof.judging.adapter.model_checking.supported_features import in_words
from raftproof.judging.adapter.reproductions.reproduction import Reproduction
from raftproof.judging.adapter.verdict import AdapterJudgement
from raftproof.judging.report.adapters import shown_reproduction
from raftproof.judging.report.content import ShownFinding, ShownReproduction, shown_findings
from raftproof.judging.report.json_and_junit import reproduction_document
from raftproof.judging.report.judgements import hanging_lines
from raftproof.judging.report.text import BRIEF_STEPS, finding_lines
from raftproof.judging.trace.single_server_validator import HARMLESS

EQUAL_HASHES = "states with equal hashes behave alike"

MARKS = {"complete": "✓", "finding": "✗"}


def exploration_line(summary: ExplorationSummary) -> str:
    remarks = [counted_states(summary.states, summary.abstract), summary.reason or summary.bounds.in_brief()]
    return join_lines(wrapped(f"{summary.name}: {'; '.join(remarks)}", f"  {MARKS.get(summary.ending, '?')} "))


def result_text(result: AdapterResult, verbose: bool = False) -> str:
    unsound_hashes = [line for summary in result.explorations for line in summary.explanation]
    steps = None if verbose else BRIEF_STEPS
    blocks = [
        list(lines_of([*extent_rows(result, verbose), *caveat_rows(result)])),
        [part for line in unsound_hashes for part in hanging_lines(line)],
        *(list(finding_lines(finding, text_columns(), steps)) for finding in counterexamples_of(result)),
        hanging_lines(result.headline),
    ]
    return "\n\n".join(join_lines(block) for block in blocks if block)


def extent_rows(result: AdapterResult, verbose: bool) -> Iterator[Block]:
    summaries = result.explorations
    if not summaries:
        return
    if len(summaries) == 1:
        yield ReportRow("bounds", in_words(summaries[0].bounds, result.capabilities))
    elif verbose:
        for summary in summaries:
            yield ReportRow("bounds", f"{summary.name}: {in_words(summary.bounds, result.capabilities)}")
    else:
        servers = counted(max(summary.bounds.all_servers for summary in summaries), "server")
        terms = counted(max(summary.bounds.terms for summary in summaries), "term")
        yield ReportRow("bounds", f"{len(summaries)} explorations of at most {servers} and {terms} (see --verbose)")
        if any(summary.bounds.candidates or summary.bounds.cut for summary in summaries):
            yield ReportRow("", "in some (*), links are cut or only some servers campaign")
    if any(summary.has_free_heartbeats for summary in summaries):
        yield ReportRow("", "also a heartbeat after each change of a leader, because only heartbeats send its entries")
    if any(summary.growing_fields is not None for summary in summaries):
        growing = sorted({name for summary in summaries for name in summary.growing_fields or ()})
        limit = f"at most {MAX_HASH_ONLY_STEPS} steps per server that change only hidden state"
        yield ReportRow("", f"{limit}, because {listed(growing, 'or') or 'a field'} is unbounded")
    is_abstract = any(summary.abstract for summary in summaries)
    states = counted_states(sum(summary.states for summary in summaries), is_abstract)
    if is_abstract:
        states += " (sets of states)"
    steps = counted(sum(summary.library_steps for summary in summaries), "step")
    yield ReportRow("explored", f"{states}, from {steps} of the library, in {result.seconds:.1f} s")


def caveat_rows(result: AdapterResult) -> Iterator[Block]:
    for question in result.failed_questions[:1]:
        advice = "`raftproof judge adapter --only self-check` has the details"
        yield ReportRow("warning", f'the adapter did not pass the question "{question.question}"; {advice}')
    if result.verdict == "violated":
        return
    summaries = result.explorations
    for summary in summaries:
        if summary.ending == "vacuous":
            yield ReportRow("warning", f"{summary.name}: {summary.reason}")
    if multiplying := dict.fromkeys(name for summary in summaries for name in summary.multiplying_fields):
        yield ReportRow("note", f"states that look alike differ mostly in {listed(list(multiplying))}")
    if guards := sorted({guard for summary in summaries for guard in summary.deviations}):
        names = [f"{guard} ({'harmless' if guard in HARMLESS else 'unsafe'})" for guard in guards]
        yield ReportRow("note", f"some steps, reachable or not, deviate in {listed(names)}")
    if result.conclusion.established:
        audited = counted(sum(summary.audited_steps for summary in summaries), "step")
        yield ReportRow("assuming", f"{EQUAL_HASHES} ({audited} audited)")
        yield Paragraph(f"Not covered: {listed(not_covered(result))}; see `raftproof judge adapter`.")


def not_covered(result: AdapterResult) -> list[str]:
    parts = ["liveness", "timers", "slow disks", "answers to writes"]
    return parts if "applied" in result.capabilities.can else [*parts, "the state machine"]


def counterexamples_of(result: AdapterResult) -> list[ShownFinding]:
    return shown_findings(result.findings, partial(shown_counterexample, result=result))


def shown_counterexample(found: Reproduction, result: AdapterResult) -> ShownReproduction:
    """Prepare a counterexample for the report, in the same form as a finding of `judge adapter`.

    The rows about random runs and baselines are dropped, because model checking has neither.
    """
    shown = shown_reproduction(found, AdapterJudgement(result.command, 0, "steps", "", findings=result.findings))
    rows = [fact for fact in shown.rows if fact.label not in ("occurs", "accept", "warning")]
    if not found.is_repeated:
        reason = "it checks fewer invariants than the search, or the adapter is not deterministic"
        rows.append(ReportRow("warning", f"a replay does not report this: either {reason}"))
    if found.symptom.kind == "deviation":
        rows.append(ReportRow("accept", f"with --allow {found.symptom.requirement}"))
    return replace(shown, rows=rows)


def file_name(finding: ShownFinding) -> str:
    """Return the name under which a counterexample is saved.

    It differs from the names that `judge adapter` uses, so that both commands can save into the same folder.
    """
    return finding.main.file_name(str(finding.number)).replace("finding", "counterexample", 1)


def result_document(result: AdapterResult) -> dict[str, Any]:
    return {
        **result.conclusion.to_dict(),
        "subject": result.capabilities.library,
        "command": result.command,
        "seconds": result.seconds,
        "assumptions": [EQUAL_HASHES],
        "not_covered": not_covered(result),
        "questions": result.questions,
        "explorations": [asdict(summary) | {"bounds": summary.bounds.to_dict()} for summary in result.explorations],
        "counterexamples": [
            reproduction_document(str(finding.number), finding.main) | {"file": file_name(finding)}
            for finding in counterexamples_of(result)
        ],
    }

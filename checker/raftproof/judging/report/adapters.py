"""Build a findings report from the result of the adapter judge."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import asdict
from functools import partial
from pathlib import Path

from raftproof.common.report.junit import JunitCase
from raftproof.common.report.model import ReportRow
from raftproof.common.wording import counted, listed, listed_briefly, printable, sentence, server_phrase
from raftproof.judging.adapter.baseline.file_format import is_accepted, severity_of
from raftproof.judging.adapter.duties.catalogue import DUTIES
from raftproof.judging.adapter.protocol import StackFrame
from raftproof.judging.adapter.reproductions.apply_and_read_causes import UNGUARDED
from raftproof.judging.adapter.reproductions.reproduction import Reproduction
from raftproof.judging.adapter.result import AdapterData
from raftproof.judging.adapter.suite.search import KitSearch, SweepCoverage
from raftproof.judging.findings.deduplication import Finding, is_inherited, own_mistake
from raftproof.judging.findings.symptoms import REPLAY, VIOLATIONS
from raftproof.judging.judgement import deviation_text
from raftproof.judging.report.content import (
    CoverageSection,
    FindingsReport,
    ShownReproduction,
    describe_cluster_sizes,
    not_covered_summary,
    repeating_rows,
    shown_findings,
    skipped_sections,
    statistics_remark,
)
from raftproof.judging.report.coverage_sections import unseen_code_section, unseen_code_summary, unseen_input_sections
from raftproof.judging.report.designs import design_lines, design_rows, waiver_advice
from raftproof.judging.report.duties_section import duty_details, duty_sections, duty_summary, times_neglected
from raftproof.judging.report.narrators.schedules import names_of, narrate_schedule
from raftproof.judging.report.recheck_sections import (
    difference_from_entries,
    entry_details,
    entry_tests,
    known_causes,
    known_sections,
)
from raftproof.judging.report.traces import beyond_queue_model_text, queue_model_rows
from raftproof.oracle.guards import GUARDS, NEVER_WAIVED
from raftspec import properties

MAX_SHOWN_KINDS = 4

OWN_TIMERS = "the library's own timers ran, at the same speed on all servers"
FIRED_TIMERS = (
    "this rests on the inputs heartbeat and timeout: each server got one heartbeat per round, and a timeout when it "
    "heard no leader. If the library owns its timers, let ticks alone drive them."
)

NEUTRAL_MEANS = (
    "the safety proof does not need this guard, but your library may rely on it: see `raftproof docs reference/guards`"
)


def adapter_report(judgement: AdapterData) -> FindingsReport:
    details = {
        "command": judgement.command,
        "known_findings": list(map(entry_details, judgement.entries)),
        "questions": judgement.questions,
        "sampled": [part._asdict() for part in judgement.sampled],
        "sweep": judgement.sweep._asdict(),
        "played_by_the_adapter": judgement.played._asdict(),
        "unexplained_tapes": judgement.unexplained_tapes,
        "inputs_sent": judgement.sent_inputs,
        "inputs_never_sent": [unseen._asdict() for unseen in judgement.unseen_inputs],
        "code_coverage": judgement.code_coverage and asdict(judgement.code_coverage),
        "steps_within_queue_model": judgement.queue_steps[True],
        "steps_beyond_queue_model": judgement.queue_steps[False],
        "deviation_kinds": [kind._asdict() | {"count": count} for kind, count in judgement.deviation_counts.items()],
        "duties": duty_details(judgement),
        "met_duties": judgement.met_duties,
    }
    return FindingsReport(
        judgement,
        command=list(command_words(judgement)),
        findings=shown_findings(judgement.findings, partial(shown_reproduction, judgement=judgement)),
        sections=list(coverage_sections(judgement)),
        overview=list(overview_sentences(judgement)),
        self_check=(self_check_summary(judgement), list(adapter_facts(judgement))) if judgement.questions else None,
        notes=list(known_sections(judgement)),
        obsolete_files=judgement.obsolete_files,
        checks=[*entry_tests(judgement), *checks_of(judgement)],
        details=details,
        featured=judgement.replayed,
        has_own_adapter=not judgement.contract.is_run_by_reference,
    )


def command_words(judgement: AdapterData) -> Iterator[str]:
    yield from ("raftproof", "judge", "adapter")
    if not judgement.contract.is_run_by_reference:
        yield judgement.command
    if judgement.design:
        yield from ("--rules", judgement.design.rules or f"FILE.py:{judgement.design.name}")


def shown_reproduction(found: Reproduction, judgement: AdapterData | None) -> ShownReproduction:
    """Describe a run. Without a `judgement`, omit what refers to a whole suite or to the options of the command."""
    saved = found.saved
    narration = narrate_schedule(saved)
    return ShownReproduction(
        found,
        title=found.title,
        reason=reason_of(found),
        summary=variant_text(found),
        size=counted(len(saved.numbered_steps), "step"),
        rows=list(reproduction_facts(found, judgement)),
        loop=repeating_rows(narration, {}),
        narration=narration,
        traceback=list(traceback_lines(found.traceback)),
        saved=saved,
        details={
            "found_by": found.found_by,
            "servers": saved.servers,
            "down": None if saved.down is None else saved.absent.get("down", []),
            "cut_off": saved.absent.get("cut off", []),
            "events": saved.events,
            "known_causes": known_causes(found, judgement) if judgement is not None else {},
            "obstacle": found.obstacle or found.evidence or None,
            "turning_point": found.turning_point,
            "traceback": found.traceback,
        },
        was_shrunk=found.original_length is not None,
        is_unfinished=found.can_shrink and (found.found_by != REPLAY or found.original_length is not None),
    )


def traceback_lines(frames: Sequence[StackFrame]) -> Iterator[str]:
    for frame in frames:
        file = Path(frame.file)
        path = file.relative_to(Path.cwd()) if file.is_relative_to(Path.cwd()) else file
        function = frame.function and f" in {frame.function}"
        yield f"{path}:{frame.line}{function} ({'adapter' if frame.in_adapter else 'library'})"
        if frame.code:
            yield f"  {frame.code}"


def origin_text(frames: Sequence[StackFrame]) -> str:
    if not frames[-1].in_adapter:
        return "in the library"
    if all(frame.in_adapter for frame in frames):
        return "in the adapter. Unless it is a check of the library's behaviour, this is a mistake in the adapter"
    return "in the adapter, but the library has called it. Check the arguments of that call"


def checks_of(judgement: AdapterData) -> Iterator[JunitCase]:
    for question in judgement.questions:
        outcome = {"yes": "", "no": "error"}.get(question.answer, "skipped")
        yield JunitCase("adapter", question.question, outcome, question.reason, question.advice)
    for kind, reason, detail in judgement.unseen_inputs:
        yield JunitCase("never_sent", kind, "skipped", f"{reason}: {detail}" if detail else reason)
    yield from (JunitCase("duty", name, "skipped", "it was never tested") for name in judgement.idle_duties)
    if not judgement.findings:  # any part may have met a finding
        yield from (JunitCase("sampled", part.name) for part in judgement.sampled)


def reproduction_facts(found: Reproduction, judgement: AdapterData | None) -> Iterator[ReportRow]:
    is_deviation = found.symptom.kind == "deviation"
    if not is_deviation:
        yield from cause_facts(found)
    elif duty := DUTIES.get(found.symptom.requirement):
        yield ReportRow("duty", f"{duty.demand[:-1]} ({duty.source}).")
    else:
        yield from origin_facts(found)
    if is_deviation and judgement is not None:
        yield from deviation_facts(found, judgement)
    if found.needs and (not is_deviation or (judgement is not None and judgement.entries)):
        yield ReportRow("involves", listed(found.needs))
    yield from baseline_comparison(found, judgement) if judgement is not None else ()
    if found.symptom.kind == "stall":
        yield ReportRow("time", OWN_TIMERS if found.has_ticks else FIRED_TIMERS)
    setup = found.saved.schedule.setup
    limit = ", one entry per message" if setup.options.batch == 1 else ""
    yield ReportRow("cluster", f"{setup}{limit}, {setup.network} network")
    if judgement is not None:
        is_shorter = (found.original_length or 0) > found.length
        shrunk = f"; shrunk from {found.original_length:,} requests" if is_shorter else ""
        yield ReportRow("found by", found.found_by + shrunk)
    if not found.is_repeated:
        yield ReportRow("warning", "a replay did not reproduce this; is the adapter deterministic?")


def origin_facts(found: Reproduction) -> Iterator[ReportRow]:
    """For a deviation that only acts on a wrong state, yield the step that has made the state wrong."""
    for step, deviation in found.causes if is_inherited(found) else ():
        if deviation.guard == own_mistake(found).guard and deviation.origin is None:
            text = deviation_text(deviation.first, f"In step {step}, server {found.server_of(step)}")
            yield ReportRow("cause", f"{deviation.guard}. {text}")


def baseline_comparison(found: Reproduction, judgement: AdapterData) -> Iterator[ReportRow]:
    if difference := difference_from_entries(found, judgement):
        yield ReportRow("new", difference)
    if known := known_causes(found, judgement):
        yield ReportRow("known", "; ".join(f"its cause {guard} is {source}" for guard, source in known.items()))


def cause_facts(found: Reproduction) -> Iterator[ReportRow]:
    is_safety = found.symptom.kind == "safety"
    if found.traceback:
        yield ReportRow("raised", origin_text(found.traceback))
    if obstacle := found.evidence or found.obstacle:
        yield ReportRow("obstacle", obstacle)
    if step := found.turning_point:
        yield ReportRow("trigger", f"step {step}. If the faults end before it, the cluster makes progress.")
    for step, deviation in found.causes:
        subject = f"In step {step}, server {found.server_of(step)}" if step else "A server"
        if deviation.is_neglect:
            duty = DUTIES[deviation.guard]
            is_promised = duty.name in found.promises
            remark = "" if is_promised else ", which is not promised"
            text = f"{subject} neglects the duty {duty.name}{remark}: {deviation.first.reason}. {duty.demand}"
            yield ReportRow("cause" if is_promised else "suspect", text)
        elif deviation.first.requirement == UNGUARDED:
            yield ReportRow("cause", f"{deviation.guard}. {subject} {deviation.first.reason}.")
        elif deviation.origin and is_safety:
            yield ReportRow("effect", f"{deviation.guard}. {deviation_text(deviation.first, subject)}")
        else:
            text = deviation_text(deviation.first, subject)
            yield ReportRow("cause" if is_safety else "suspect", f"{deviation.guard}. {text}")
    if is_safety and not found.causes:
        reason = "the violation does not depend on any deviation that was noticed"
        if found.symptom.requirement == properties.LINEARIZABLE_READS.name:
            reason = "no guard covers leases or the wait for a read index, so begin with the last step"
        yield ReportRow("cause", f"unknown: {reason}")


def deviation_facts(found: Reproduction, judgement: AdapterData) -> Iterator[ReportRow]:
    guard = found.symptom.requirement
    counts = {
        kind: count
        for kind, count in judgement.deviation_counts.items()
        if kind.guard == guard and not is_accepted(kind, judgement.accepted)
    }
    places = [kind.place for kind in sorted(counts, key=lambda kind: -counts[kind])]
    if len(places) > MAX_SHOWN_KINDS:
        places[MAX_SHOWN_KINDS - 1 :] = [f"{len(places) - MAX_SHOWN_KINDS + 1} other kinds of steps"]
    if guard in DUTIES:
        yield ReportRow("neglected", f"{times_neglected(guard, judgement.duty_counts)}: {listed(places)}")
    else:
        yield ReportRow("occurs", f"in {counted(sum(counts.values()), 'step')}: {listed(places)}")
    if Finding(found).is_unsafe:
        yield harm_fact(found, judgement)
    elif guard in GUARDS and not GUARDS[guard].is_harmless:
        yield ReportRow("risk", NEUTRAL_MEANS)
    if judgement.design and guard in (*GUARDS, *DUTIES) and guard not in NEVER_WAIVED:
        yield ReportRow("waive", f"if this is intended, {waiver_advice(judgement.design.name, guard)}")
    yield ReportRow("accept", f"with --write-baseline FILE, or everywhere with --allow {guard}")


def harm_fact(found: Reproduction, judgement: AdapterData) -> ReportRow:
    """Say what the runs have shown about a deviation outside the proof. Only a violation makes it unsafe."""
    mistake = own_mistake(found)
    guards = {found.symptom.requirement, mistake.guard}
    violations, successors = [], []
    for number, finding in enumerate(judgement.findings, 1):
        for other in finding.reproductions:
            if other.symptom.kind == "safety" and guards & other.guards:
                violations.append(f"finding {number}")
            elif other.symptom.kind in VIOLATIONS and mistake in other.mistakes:
                successors.append(f"finding {number}")
    known = ((one.number, one.pattern) for one in judgement.entries if one.pattern)
    violations += (f"known finding {n}" for n, bug in known if bug.symptom.kind == "safety" and guards & bug.guards)
    if violations:
        return ReportRow("unsafe", f"a step that breaks this guard causes {listed(list(dict.fromkeys(violations)))}")
    runs = counted(sum(part.runs for part in judgement.sampled) or 1, "run")  # a replay is one run
    if successors:
        harm = f"it precedes {listed(list(dict.fromkeys(successors)))}"
    elif any(finding.kind in VIOLATIONS for finding in judgement.findings):
        harm = f"no violation in {runs} is traced to it"
    else:
        harm = f"{runs} showed no harm from it"
    return ReportRow("proof", f"this step lies outside our safety proof; {harm}")


def reason_of(found: Reproduction) -> str:
    violation = found.violation
    if found.symptom.kind == "stall":
        absent = listed([f"{names_of(servers)} {how}" for how, servers in found.saved.absent.items()])
        return f"{violation.requirement} is violated: with {absent or 'no server down'}, {violation.reason}"
    if found.symptom.kind not in ("safety", "deviation") or not found.saved.numbered_steps:
        return violation.reason
    server = server_phrase(found.saved.numbered_steps[-1].server)
    return re.sub(r"^it(s?)\b", lambda pronoun: f"{server}'s" if pronoun[1] else server, violation.reason)


def is_guard(found: Reproduction) -> bool:
    """Return whether the finding is only a violated guard, that is, a precondition in the Raft specification."""
    return found.symptom.kind == "deviation" and found.symptom.requirement not in DUTIES


def variant_text(found: Reproduction) -> str:
    needs = f", with {listed(found.needs)}" if found.needs and not is_guard(found) else ""
    return f"{found.title}{needs} ({counted(len(found.saved.numbered_steps), 'step')})"


def adapter_facts(judgement: AdapterData) -> Iterator[ReportRow]:
    """Yield report rows for the sanity checks of the adapter that failed or were skipped, with advice on failures."""
    has_violations = any(finding.kind in VIOLATIONS for finding in judgement.findings)
    condition = "A finding may explain this" if has_violations else "The library may be at fault"
    first_failure = next((question for question in judgement.questions if question.answer == "no"), None)
    skipped: dict[str, list[str]] = {}
    for question in judgement.questions:
        if question.answer == "no":
            reason = printable(question.reason)
            is_own = not judgement.contract.is_run_by_reference
            advice = f"{condition}. If not, {question.advice}." if is_own else sentence(question.advice)
            yield ReportRow("failed", f"{question.question} {reason}\n{advice}")
            if question.schedule and question is first_failure:  # later failures often have the same cause
                yield ReportRow("schedule", "\n".join(["of the last run for this question:", *question.schedule]))
        elif question.answer == "known":
            skipped.setdefault("a known finding has ended its run", []).append(question.question)
        elif question.answer == "not_asked":
            skipped.setdefault(printable(question.reason), []).append(question.question)
    for reason, (first, *others) in skipped.items():
        more = f"; likewise {counted(len(others), 'other question')}" if others else ""
        yield ReportRow("skipped", f"{first} {reason}{more}")


def self_check_summary(judgement: AdapterData) -> str:
    answers = [question.answer for question in judgement.questions]
    applicable = len(answers) - answers.count("not_applicable")
    tested = "design" if judgement.contract.is_run_by_reference else "adapter"
    passed = f"The {tested} passed {answers.count('yes')} of {counted(applicable, 'self-check question')}"
    if unanswered := answers.count("not_asked") + answers.count("known"):
        return f"{passed} and failed {answers.count('no')}; {unanswered} could not be answered."
    for question in judgement.questions:
        if (question.name, question.answer) == ("comes_to_rest", "not_applicable"):
            return f"{passed}, but {printable(question.reason)}"
    return f"{passed}."


def overview_sentences(judgement: AdapterData) -> Iterator[str]:
    """Summarize what was tested in a few sentences, so that the report on an accepted library fits on one screen."""
    if parts := judgement.sampled:
        runs = counted(sum(part.runs for part in parts), "run")
        liveness_tests = counted(sum(part.liveness_tests for part in parts), "liveness test")
        sizes = describe_cluster_sizes(judgement)
        requests = counted(sum(part.requests for part in parts), "request")
        yield f"Sampled: {runs} with {sizes}, plus {liveness_tests}. In total, the adapter received {requests}."
    if judgement.sweep.pairs:
        yield f"Swept: {sweep_text(judgement.sweep)}"
    if judgement.played.tapes:
        yield f"Played: {kit_search_text(judgement.played)}"
    if judgement.restored_features:
        states = counted(judgement.restored_features, "kind of state", "kinds of states")
        yield f"The random runs continued from a saved corpus of {states}."
    if steps := judgement.queue_steps[False]:
        yield f"Pending writes: {beyond_queue_model_text(steps)}."
    yield from design_lines(judgement)
    yield from duty_summary(judgement)
    allowed = {entry.guard for entry in judgement.accepted}
    if accepted := [
        deviation.guard for deviation in judgement.deviations if deviation.is_allowed and deviation.guard in allowed
    ]:
        yield f"Accepted deviations from the specification: {listed_briefly(accepted, most=3)}."
    if judgement.code_coverage is not None:
        yield unseen_code_summary(judgement.code_coverage)
    kinds = counted(len(judgement.unseen_inputs), "kind of input", "kinds of input")
    inputs = [f"{kinds} that this run did not exercise (--verbose lists them)"]
    yield from not_covered_summary(judgement, *(inputs if judgement.unseen_inputs else ()))


def sweep_text(sweep: SweepCoverage) -> str:
    pairs = f"{counted(sweep.pairs, 'pair')} of a step and a fault"
    return (
        f"all {pairs}." if sweep.tried == sweep.pairs else f"{sweep.tried:,} of {pairs}; a larger --effort tries more."
    )


def kit_search_text(played: KitSearch) -> str:
    text = f"the adapter made {counted(played.tapes, 'more random run')} by itself,"
    text += f" with {counted(played.steps, 'step')} that only its kit's monitors checked."
    if played.suspicions:
        judged = played.confirmed + played.dismissed
        text += (
            f" They suspected {played.suspicions:,}; raftproof rechecked {judged:,} and confirmed {played.confirmed:,}."
        )
    return text


def coverage_sections(judgement: AdapterData) -> Iterator[CoverageSection]:
    if judgement.sampled:
        facts = [
            ReportRow(
                name, f"{counted(runs, 'run')}, {counted(liveness_tests, 'liveness test')}, {requests:,} requests"
            )
            for name, runs, liveness_tests, requests in judgement.sampled
        ]
        if judgement.sweep.pairs:
            facts.append(ReportRow("swept", sweep_text(judgement.sweep)))
        if judgement.played.tapes:
            facts.append(ReportRow("played", kit_search_text(judgement.played)))
        yield CoverageSection("Sampled", facts, statistics_remark(judgement))
    if rows := list(queue_model_rows(judgement.queue_steps[True], judgement.queue_steps[False])):
        yield CoverageSection("Pending writes", [ReportRow(label, text) for label, text in rows])
    if judgement.design and (declared := list(design_rows(judgement))):
        yield CoverageSection(f"The design {judgement.design.name}", declared)
    yield from duty_sections(judgement)
    if judgement.accepted:
        yield CoverageSection("Accepted deviations", list(baseline_facts(judgement)))
    yield from unseen_input_sections(judgement.unseen_inputs)
    if judgement.code_coverage is not None:
        yield unseen_code_section(judgement.code_coverage)
    yield from skipped_sections(judgement)


def baseline_facts(judgement: AdapterData) -> Iterator[ReportRow]:
    for entry in judgement.accepted:
        count = sum(count for kind, count in judgement.deviation_counts.items() if entry.accepts(kind))
        term = None if entry.message_term in (None, "none") else f"{entry.message_term} term"
        place = ", ".join(filter(None, (entry.role, entry.input, term)))
        kind = severity_of(entry.guard)
        yield ReportRow(
            entry.guard, f"{kind}; {place or 'everywhere'}: {counted(count, 'step') if count else 'did not occur'}"
        )

"""A judgement about an adapter as one HTML file without scripts, and the schedules beside it."""

import shlex
from collections.abc import Iterable, Iterator
from contextlib import suppress
from html import escape
from pathlib import Path

from raftproof.adapter.findings.merging import Finding
from raftproof.adapter.findings.reproductions import Reproduction
from raftproof.adapter.findings.saved import write_schedule
from raftproof.adapter.verdict import AdapterJudgement
from raftproof.files import write_file
from raftproof.oracle.errors import MalformedStepError
from raftproof.report.findings import facts
from raftproof.report.findings.facts import ReportRow
from raftproof.report.findings.files import PAGE_NAME, SCHEDULE_NAME, schedule_name, schedule_path
from raftproof.report.labels import printable
from raftproof.report.narration.recordings import narrate_schedule
from raftproof.report.svg import svg
from raftproof.report.web.page import colour_rules, static_file
from raftproof.wording import counted, sentence


def save_report(judgement: AdapterJudgement, directory: Path) -> None:
    """Write the page and all schedules. Those of an earlier report are deleted. Raises UsageError."""
    for old in directory.glob("finding-*.json"):
        if SCHEDULE_NAME.fullmatch(old.name) and old.is_file():
            old.unlink()
    for number, finding in enumerate(judgement.findings, 1):
        for label, found in facts.labelled(number, finding):
            write_schedule(found.saved, schedule_path(directory, label, found))
    write_file(directory / PAGE_NAME, judgement_page(judgement))


def judgement_page(judgement: AdapterJudgement) -> str:
    return static_file("findings.html").format(
        title=text(f"{judgement.verdict.upper()}: {judgement.subject}"),
        style=colour_rules() + static_file("findings.css"),
        body="\n".join(body_of(judgement)),
    )


def text(words: str) -> str:
    return "<br>".join(escape(printable(line)) for line in words.splitlines())


def body_of(judgement: AdapterJudgement) -> Iterator[str]:
    findings = list(enumerate(judgement.findings, 1))
    yield f'<header><p class="verdict {judgement.verdict}">{judgement.verdict}</p><h1>{text(judgement.subject)}</h1>'
    yield f"<p>{text(sentence(judgement.summary))}</p></header>"
    if findings:
        yield '<ol class="contents">'
        for number, finding in findings:
            cause = ", ".join(sorted(finding.main.guards)) if finding.kind == "safety" else ""
            size = counted(finding.main.length, "request")
            yield f'<li><a class="{finding.kind}" href="#finding-{number}">{title_of(finding)}</a>'
            yield f"<span>{text(cause and f'cause: {cause} · ')}{size}</span></li>"
        yield "</ol>"
    if judgement.questions:
        yield f"<p>{facts.self_check_summary(judgement)}</p>{table(facts.adapter_facts(judgement))}"
    for number, finding in findings:
        yield from finding_section(number, finding, judgement)
    for title, rows, remark in facts.coverage_sections(judgement):
        yield f'<section><h2>{title}</h2>{table(rows)}<p class="quiet">{text(remark)}</p></section>'
    assumed = "; ".join(judgement.assumptions)
    yield f"<footer>{text(f'Checked against {judgement.against}. Assuming: {assumed}.')}</footer>"


def title_of(finding: Finding) -> str:
    return text(sentence(finding.title).removesuffix("."))


def table(rows: Iterable[ReportRow]) -> str:
    listed = list(rows)
    if not any(label for label, _ in listed):
        return "<ul>" + "".join(f"<li>{text(words)}</li>" for _, words in listed) + "</ul>" if listed else ""
    return "<dl>" + "".join(f"<dt>{text(label)}</dt><dd>{text(words)}</dd>" for label, words in listed) + "</dl>"


def finding_section(number: int, finding: Finding, judgement: AdapterJudgement) -> Iterator[str]:
    (label, main), *variants = facts.labelled(number, finding)
    yield f'<section id="finding-{number}"><h2 class="{finding.kind}">{number}. {title_of(finding)}</h2>'
    yield from reproduction_section(label, main, judgement)
    for label, found in variants:
        yield f'<details class="variant"><summary>Also {label}: {text(facts.variant_text(found))}</summary>'
        yield from reproduction_section(label, found, judgement)
        yield "</details>"
    yield "</section>"


def reproduction_section(label: str, found: Reproduction, judgement: AdapterJudgement) -> Iterator[str]:
    yield f'<p class="reason">{text(sentence(facts.reason_of(found)))}</p>'
    yield table(facts.reproduction_facts(found, judgement))
    with suppress(MalformedStepError):  # an invalid response cannot be drawn
        yield f"<figure>{svg(narrate_schedule(found.saved))}</figure>"
    headings = facts.schedule_headings(found)
    yield f"<details><summary>The {counted(len(found.requests), 'request')} to the adapter</summary><ol>"
    for position, request in enumerate(found.requests):
        heading = f"<b>{text(headings[position])}</b><br>" if position in headings else ""
        yield f"<li>{heading}{text(request).replace('-&gt;', '→')}</li>"
    name = schedule_name(label, found)
    command = shlex.join(["raftproof", "judge", "adapter", judgement.command, "--replay", name])
    yield "</ol></details>"
    yield f'<p class="quiet">To repeat <a href="{name}">this schedule</a>: <code>{text(command)}</code></p>'

"""Write a findings report as one HTML file without scripts, with the schedules saved next to it."""

from collections.abc import Iterable, Iterator
from html import escape
from pathlib import Path
from textwrap import dedent

from raftproof.adapter.findings.saved import write_schedule
from raftproof.files import write_file
from raftproof.report.findings.content import (
    PAGE_NAME,
    SCHEDULE_NAME,
    FindingsReport,
    ReportRow,
    ShownFinding,
    ShownReproduction,
    SourceListing,
)
from raftproof.report.svg import svg
from raftproof.report.web.page import colour_rules, static_file
from raftproof.wording import printable, sentence


def save_report(report: FindingsReport, directory: Path) -> None:
    """Write the page and all schedules. Those of an earlier report are deleted. Raises UsageError."""
    for old in directory.glob("finding-*.json"):
        if SCHEDULE_NAME.fullmatch(old.name) and old.is_file():
            old.unlink()
    for finding in report.findings:
        for label, shown in finding.reproductions.items():
            if shown.saved:
                write_schedule(shown.saved, directory / shown.file_name(label))
    write_file(directory / PAGE_NAME, report_page(report))


def report_page(report: FindingsReport) -> str:
    return static_file("findings.html").format(
        title=text(f"{report.judgement.verdict.upper()}: {report.judgement.subject}"),
        style=colour_rules() + static_file("findings.css"),
        body="\n".join(body_of(report)),
    )


def text(words: str) -> str:
    return "<br>".join(escape(printable(line)) for line in words.splitlines())


def body_of(report: FindingsReport) -> Iterator[str]:
    judgement = report.judgement
    yield f'<header><p class="verdict {judgement.verdict}">{judgement.verdict}</p><h1>{text(judgement.subject)}</h1>'
    yield f"<p>{text(sentence(judgement.summary))}</p></header>"
    if report.findings:
        yield '<ol class="contents">'
        for finding in report.findings:
            cause = ", ".join(sorted(finding.main.found.guards)) if finding.kind == "safety" else ""
            yield f'<li><a class="{finding.kind}" href="#finding-{finding.number}">{title_of(finding)}</a>'
            yield f"<span>{text(cause and f'cause: {cause} · ')}{finding.main.size}</span></li>"
        yield "</ol>"
    if report.preface:
        yield f"<p>{report.preface[0]}</p>{table(report.preface[1])}"
    for finding in report.findings:
        yield from finding_section(finding, report)
    for title, rows, remark, listings in report.sections:
        ending = "".join(map(listing_html, listings)) or f'<p class="quiet">{text(remark)}</p>'
        yield f"<section><h2>{title}</h2>{table(rows)}{ending}</section>"
    assumed = "; ".join(judgement.assumptions)
    yield f"<footer>{text(f'Checked against {judgement.against}. Assuming: {assumed}.')}</footer>"


def listing_html(listing: SourceListing) -> str:
    figures = []
    for caption, lines, first_marked in listing.excerpts:
        code = ""
        for number, line in zip(lines, dedent("\n".join(lines.values()).expandtabs(4)).split("\n"), strict=False):
            tag = "mark" if number >= first_marked else "span"
            code += f"<{tag}>{number:5}  {text(line)}</{tag}>"
        code = code and f"<pre>{code}</pre>"
        figures.append(f'<figure class="excerpt"><figcaption>{text(caption)}</figcaption>{code}</figure>')
    body = table(listing.facts) + "\n".join(figures)
    return f'<details class="variant"><summary>{text(listing.summary)}</summary>{body}</details>'


def title_of(finding: ShownFinding) -> str:
    return text(sentence(finding.main.title).removesuffix("."))


def table(rows: Iterable[ReportRow]) -> str:
    listed = list(rows)
    if not any(label for label, _ in listed):
        return "<ul>" + "".join(f"<li>{text(words)}</li>" for _, words in listed) + "</ul>" if listed else ""
    return "<dl>" + "".join(f"<dt>{text(label)}</dt><dd>{text(words)}</dd>" for label, words in listed) + "</dl>"


def finding_section(finding: ShownFinding, report: FindingsReport) -> Iterator[str]:
    number = finding.number
    yield f'<section id="finding-{number}"><h2 class="{finding.kind}">{number}. {title_of(finding)}</h2>'
    yield from reproduction_section(str(number), finding.main, report)
    for label, shown in finding.variants:
        yield f'<details class="variant"><summary>Also {label}: {text(shown.summary)}</summary>'
        yield from reproduction_section(label, shown, report)
        yield "</details>"
    yield "</section>"


def reproduction_section(label: str, shown: ShownReproduction, report: FindingsReport) -> Iterator[str]:
    begins_with_name = shown.reason[1:2].isdigit()  # such as s1
    yield f'<p class="reason">{text(f"{shown.reason}." if begins_with_name else sentence(shown.reason))}</p>'
    yield table(shown.rows)
    if narration := shown.narrate():
        yield f"<figure>{svg(narration)}</figure>"
    if shown.saved:
        yield f"<details><summary>The {shown.size}{report.listing}</summary><ol>"
        for number, step in shown.numbered_steps:
            heading = step.heading and f"<b>{text(step.heading)}</b><br>"
            yield f"<li value={number}>{heading}{text(step.text).replace('-&gt;', '→')}</li>"
        yield "</ol></details>"
        name = shown.file_name(label)
        command = text(report.replay_command(name))
        yield f'<p class="quiet">To repeat <a href="{name}">this schedule</a>: <code>{command}</code></p>'
    elif shown.command:
        yield f'<p class="quiet">To repeat it: <code>{text(shown.command)}</code></p>'

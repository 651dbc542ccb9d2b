"""Write a findings report as one HTML file, with the schedules saved next to it.

The reader picks a finding from a list, and steps through it in the same viewer that `raftproof check` uses.
"""

import re
from collections.abc import Iterable, Iterator
from html import escape
from pathlib import Path
from textwrap import dedent

from raftproof.common.files import read_file, write_file
from raftproof.common.report.model import ReportRow
from raftproof.common.wording import counted, printable, sentence
from raftproof.judging.adapter.reproductions.save_folder import saved_files, set_aside
from raftproof.judging.adapter.reproductions.saved_schedules import write_schedule
from raftproof.judging.report.content import (
    PAGE_NAME,
    FindingsReport,
    ShownFinding,
    ShownReproduction,
    SourceListing,
    suite_summary,
)
from raftproof.judging.report.judgements import further_condition_lines
from raftproof.narration.html_page import Page, findings_html
from raftproof.narration.svg import svg


def save_report(report: FindingsReport, directory: Path) -> None:
    """Save the HTML report and the schedule of each finding in a directory. Raises UsageError if that fails.

    Schedules from earlier runs are kept, unless they are obsolete or identical to a new one.
    """
    obsolete = list(directory.glob("finding-*.json")) if report.obsolete_files is None else report.obsolete_files
    earlier = {set_aside(path): path in obsolete for path in saved_files(directory)}
    for finding in report.findings:
        for label, shown in finding.reproductions.items():
            if shown.saved:
                write_schedule(shown.saved, directory / shown.file_name(label))
    write_file(directory / PAGE_NAME, report_page(report))
    written = {read_file(path) for path in saved_files(directory) if path not in earlier}
    for path, is_obsolete in earlier.items():
        if is_obsolete or read_file(path) in written:
            path.unlink()


def report_page(report: FindingsReport) -> str:
    judgement = report.judgement
    shown = {
        label: reproduction for finding in report.findings for label, reproduction in finding.reproductions.items()
    }
    return findings_html(
        text(f"{judgement.verdict.upper()}: {judgement.title}"),
        {label: Page(reproduction.narration) for label, reproduction in shown.items() if reproduction.narration},
        above="\n".join(findings_part(report)),
        below="\n".join(coverage_part(report)),
    )


def text(words: str) -> str:
    return "<br>".join(escape(printable(line)) for line in words.splitlines())


def findings_part(report: FindingsReport) -> Iterator[str]:
    judgement = report.judgement
    yield f'<h1><span class="verdict {judgement.verdict}">{judgement.verdict}</span> {text(judgement.title)}</h1>'
    yield f"<p>{text(sentence(suite_summary(judgement)))}</p>"
    yield table(ReportRow("", line.strip()) for line in further_condition_lines(judgement))
    if len(report.findings) > 1:
        yield '<ol class="contents" aria-label="Findings, the most severe first">'
        for finding in report.findings:
            yield f'<li><a class="{finding.kind}" href="#{finding.number}/">{title_of(finding.main)}</a>'
            yield f"<span>{text(finding.outline)}</span></li>"
        yield "</ol>"
    for finding in report.findings:
        for label in finding.reproductions:
            yield from reproduction_section(finding, label, report)


def coverage_part(report: FindingsReport) -> Iterator[str]:
    judgement = report.judgement
    for title, rows, remark, _ in report.notes:
        yield f'<section><h2>{title}</h2>{table(rows)}<p class="quiet">{text(remark)}</p></section>'
    if report.self_check:
        yield f"<section><h2>Self-check</h2><p>{report.self_check[0]}</p>{table(report.self_check[1])}</section>"
    for title, rows, remark, listings in report.sections:
        ending = "".join(map(listing_html, listings)) or f'<p class="quiet">{text(remark)}</p>'
        yield f"<section><h2>{text(title)}</h2>{table(rows)}{ending}</section>"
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


def title_of(shown: ShownReproduction) -> str:
    return text(sentence(shown.title).removesuffix("."))


def table(rows: Iterable[ReportRow]) -> str:
    listed = list(rows)
    if not any(label for label, _ in listed):
        return "<ul>" + "".join(f"<li>{text(words)}</li>" for _, words in listed) + "</ul>" if listed else ""
    return "<dl>" + "".join(f"<dt>{text(label)}</dt><dd>{text(words)}</dd>" for label, words in listed) + "</dl>"


def reproduction_section(finding: ShownFinding, label: str, report: FindingsReport) -> Iterator[str]:
    """Yield the HTML that introduces one reproduction: its title, its cause, and how to repeat it.

    The page contains such a section for every reproduction, but displays only the one that the reader has selected.
    """
    shown = finding.reproductions[label]
    yield f'<section data-finding="{label}"><h2 class="{shown.found.symptom.kind}">{label}. {title_of(shown)}</h2>'
    begins_with_name = shown.reason[1:2].isdigit()  # such as s1
    yield f'<p class="reason">{text(f"{shown.reason}." if begins_with_name else sentence(shown.reason))}</p>'
    yield re.sub(r"\bstep (\d+)", rf'<a href="#{label}/\1">step \1</a>', table([*shown.loop, *shown.rows]))
    if shown.traceback:
        lines = "".join(f"<span>{text(line)}</span>" for line in shown.traceback)
        caption = "<figcaption>Traceback, most recent call last</figcaption>"
        yield f'<figure class="excerpt">{caption}<pre>{lines}</pre></figure>'
    if others := [(name, other) for name, other in finding.reproductions.items() if name != label]:
        links = "".join(f'<li><a href="#{name}/">{name}</a>: {text(other.summary)}</li>' for name, other in others)
        yield f"<details><summary>{counted(len(others), 'other variant')}</summary><ul>{links}</ul></details>"
    if shown.saved:
        name = shown.file_name(label)
        command = text(report.replay_command(name))
        yield f'<p class="quiet">To repeat <a href="{name}">this schedule</a>: <code>{command}</code></p>'
        if shown.is_unfinished:
            yield f"<p>Shrinking is unfinished. To go on: <code>{command} --shrink</code></p>"
    elif shown.command:
        yield f'<p class="quiet">To repeat it: <code>{text(shown.command)}</code></p>'
    if shown.narration and shown is finding.main:  # many CI systems show their artifacts without scripts
        yield f"<noscript><figure>{svg(shown.narration)}</figure></noscript>"
    yield "</section>"

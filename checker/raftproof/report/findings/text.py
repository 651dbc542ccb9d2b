"""A judgement about an adapter as text for the terminal."""

import re
import shlex
from collections.abc import Iterator, Sequence
from pathlib import Path

from raftproof.adapter.findings.merging import Finding
from raftproof.adapter.findings.reproductions import Reproduction
from raftproof.adapter.verdict import AdapterJudgement
from raftproof.report.findings import facts
from raftproof.report.findings.facts import ReportRow
from raftproof.report.findings.files import PAGE_NAME, schedule_path
from raftproof.report.labels import printable
from raftproof.report.wrapping import wrapped

INDENT = "   "

SHOWN_FIRST = 10
SHOWN_LAST = 40
"""The numbers of requests at the two ends of a long schedule."""

MAX_LABEL_WIDTH = 52


def judgement_text(judgement: AdapterJudgement, directory: Path | None = None) -> str:
    """Return the verdict, the findings, and what was tested. `directory` is that of --save."""
    findings = list(enumerate(judgement.findings, 1))
    blocks = [[judgement.headline]]
    if len(findings) > 1:
        blocks[0] += [line for number, each in findings for line in wrapped(each.title, f"{number:3}. ")]
    if judgement.questions:
        blocks.append([facts.self_check_summary(judgement), *row_lines(list(facts.adapter_facts(judgement)))])
    blocks += [list(finding_lines(number, each, judgement)) for number, each in findings]
    for title, rows, remark in facts.coverage_sections(judgement):
        blocks.append([f"{title}:", *row_lines(rows), *wrapped(remark, INDENT)])
    if judgement.assumptions:
        blocks.append(wrapped(f"Checked against {judgement.against}. Assuming: {'; '.join(judgement.assumptions)}."))
    blocks.append(list(next_steps(judgement, directory)))
    if len(findings) > 1 or judgement.sampled:  # the first line has left the screen
        blocks.append([judgement.headline])
    return "\n\n".join("\n".join(map(printable, block)) for block in blocks if block)


def row_lines(rows: Sequence[ReportRow]) -> Iterator[str]:
    width = min(MAX_LABEL_WIDTH, max((len(label) for label, _ in rows), default=0))
    for label, text in rows:
        prefix = f"{INDENT}{label:{width}}  " if width else f"{INDENT}- "
        first, *others = text.splitlines() or [""]
        yield from wrapped(first, prefix)
        for line in others:  # keep the indentation and the numbers of a list
            start = re.match(r" *(\d+\. )?", line)
            assert start
            yield from wrapped(line[start.end() :], INDENT * 2 + start[0])


def finding_lines(number: int, finding: Finding, judgement: AdapterJudgement) -> Iterator[str]:
    main = finding.main
    yield from wrapped(finding.title, f"{number}. ")
    yield from wrapped(facts.reason_of(main), INDENT)
    also = [ReportRow(f"also {name}", facts.variant_text(each)) for name, each in facts.labelled(number, finding)[1:]]
    yield from row_lines([*facts.reproduction_facts(main, judgement), *also])
    yield from schedule_lines(main)
    if finding.kind in ("safety", "standstill"):
        yield f"{INDENT}At the end (an entry is term:data):"
        for server in main.end:
            yield from wrapped(server, INDENT + "  ", INDENT + "     ")


def schedule_lines(found: Reproduction) -> Iterator[str]:
    headings = facts.schedule_headings(found)
    marks: dict[int, list[str]] = {}
    for request_number, deviation in found.causes:
        marks.setdefault(request_number, []).append(deviation.guard)
    hidden = range(SHOWN_FIRST, found.length - SHOWN_LAST)
    for position, request in enumerate(found.requests):
        yield from wrapped(headings.get(position, ""), INDENT)
        if position not in hidden or position + 1 in marks:
            yield from wrapped(request, f"{INDENT}{position + 1:3}. ")
        elif position == hidden.start:
            yield f"{INDENT}     ... the file of --save has all requests"
        if position + 1 in marks:
            yield f"{INDENT}     ✗ deviates: {', '.join(marks[position + 1])}"
    yield from wrapped(headings.get(len(found.requests), ""), INDENT)
    if found.saved.failed is not None:
        yield f"{INDENT}     ✗ it fails in this request"


def next_steps(judgement: AdapterJudgement, directory: Path | None) -> Iterator[str]:
    if directory is not None:
        yield f"To see the report: open {directory / PAGE_NAME}"
    if directory is not None and judgement.findings:
        first = schedule_path(directory, "1", judgement.findings[0].main)
        command = shlex.join(["raftproof", "judge", "adapter", judgement.command, "--replay", str(first)])
        yield f"To repeat finding 1: {command}"
    elif judgement.findings:
        yield "For pictures, and schedules to replay, give --save DIR."

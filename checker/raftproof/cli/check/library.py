"""The report of `raftproof check --adapter`, and the files of its counterexample."""

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import msgspec

from raftproof.adapter.explore.api import LibraryResult
from raftproof.adapter.explore.capabilities import Capabilities, FittedSuite
from raftproof.adapter.shrinking import SavedSchedule, write_schedule
from raftproof.cli.check.report import SUITE_BOUNDS, ResultReport
from raftproof.engine import Result
from raftproof.files import write_file
from raftproof.raft.bounds import Bounds
from raftproof.report.document import result_document
from raftproof.report.labels import PlainLabels
from raftproof.report.narration.recordings import narrate_schedule
from raftproof.report.steps_text import violation_text
from raftproof.report.svg import svg
from raftproof.report.text import result_text, row
from raftproof.report.web.page import Page, html
from raftproof.report.wrapping import wrapped
from raftproof.wording import counted

NEVER_CHECKED = "progress, timers, and the limits of messages"


def library_total(total: Result, parts: Mapping[str, Result | None]) -> LibraryResult:
    """Return the result of a suite, with the sums of the statistics that only a library has."""
    assert isinstance(total, LibraryResult)
    if total.counterexample:
        return total
    total = with_vacuous_parts(total, parts)
    results = [part for part in parts.values() if isinstance(part, LibraryResult)]
    with_unsound_hash = next((result for result in results if result.doubt), None)
    return replace(
        total,
        hashes=sum(result.hashes for result in results),
        calls=sum(result.calls for result in results),
        audited=sum(result.audited for result in results),
        differences=tuple(sorted({name for result in results for name in result.differences})),
        unsupported={kind: reason for result in results for kind, reason in result.unsupported.items()},
        multiplying=next((result.multiplying for result in results if result.multiplying), ()),
        doubt=with_unsound_hash.doubt if with_unsound_hash else (),
        limit=with_unsound_hash.limit if with_unsound_hash else total.limit,
    )


def with_vacuous_parts(total: LibraryResult, parts: Mapping[str, Result | None]) -> LibraryResult:
    """A witness in one exploration is enough for the sum. But a library must reach those of each exploration."""
    vacuous = {name: part for name, part in parts.items() if part and part.verdict == "vacuous"}
    if not vacuous or not total.complete:
        return total
    missing = {each.name: each for part in vacuous.values() for each in part.properties if each.verdict == "missing"}
    properties = tuple(missing.get(each.name, each) for each in total.properties)
    return replace(total, verdict="vacuous", properties=properties, warning=f"vacuous: {', '.join(vacuous)}")


def library_report(
    result: LibraryResult,
    bounds: Bounds | None,
    capabilities: Capabilities,
    suite: FittedSuite | None,
    command: str,
    directory: Path | None,
) -> ResultReport:
    """Return the report of a result, and save its counterexample in `directory`. Without bounds, it is the suite's."""
    left_out = list(parts_left_out(result, capabilities, suite))
    rows = row("library", result.library) + row("left out", "\n".join(left_out)) + list(library_rows(result))
    lines = [result_text(result, in_words(bounds, capabilities) if bounds else SUITE_BOUNDS, rows)]
    if result.doubt:
        lines += ["", *(part for line in result.doubt for part in unsound_hash_lines(line))]
    counterexample = None
    if result.schedule and result.counterexample:
        name = result.counterexample.violated
        path = save(result.schedule, name, directory) if directory else None
        lines += ["", schedule_text(result.schedule, name), "", *next_steps(path, command)]
        counterexample = {"violated": name, "schedule": msgspec.to_builtins(result.schedule)}
    document = result_document(result, PlainLabels(), counterexample)
    return ResultReport(document | {"library": library_document(result, left_out)}, "\n".join(lines))


def in_words(bounds: Bounds, capabilities: Capabilities) -> str:
    """The options count servers from 0, but an adapter names them from 1."""
    words = re.sub(r"\bs(\d+)\b", lambda found: f"server {int(found[1]) + 1}", bounds.in_words())
    return words if "batch" in capabilities.can else re.sub(r"at most \d+ entr\w+ per message, ", "", words)


def parts_left_out(result: LibraryResult, capabilities: Capabilities, suite: FittedSuite | None) -> Iterator[str]:
    if suite and suite.lacking:
        yield f"all that needs {', '.join(suite.lacking)}: the adapter lacks these"
    if suite and suite.left_out:
        yield f"so {counted(len(suite.left_out), 'exploration')}: {', '.join(suite.left_out)}"
    if "applied" not in capabilities.can:
        yield "the state machine: the adapter does not report it, so committed entries count as applied"
    for kind, reason in result.unsupported.items():
        yield f"the request {kind}: {reason}"
    yield f"as for every library: {NEVER_CHECKED}"


def library_rows(result: LibraryResult) -> Iterator[str]:
    yield from row("asked", f"{counted(result.calls, 'step')} of the library, in {counted(result.hashes, 'state')}")
    if result.verdict in ("holds", "vacuous"):
        audit = f"{counted(result.audited, 'step')} had the same results after other histories"
        yield from row("assumes", f"that equal hashes have equal futures;\naudited: {audit}")
    if result.multiplying:
        advice = "Leave a field out of the hash only if no step depends on it."
        yield from row("hashes", f"states that look alike differ mostly in {', '.join(result.multiplying)}.\n{advice}")
    if result.differences:
        yield from row("deviates", f"harmlessly, or as allowed: {', '.join(result.differences)}")


def unsound_hash_lines(line: str) -> list[str]:
    """Wrap a line below its number or its indentation."""
    prefix = re.match(r" *(\d+\. )?", line)
    assert prefix
    return wrapped(line[prefix.end() :], prefix[0])


def schedule_text(schedule: SavedSchedule, violated: str) -> str:
    narration = narrate_schedule(schedule)
    narration.lanes = [f"server {name}" for name in narration.lanes]
    return violation_text(violated, narration)


def save(schedule: SavedSchedule, violated: str, directory: Path) -> Path:
    """Write NAME.json (to replay), .html and .svg; return the first."""
    path = directory / f"{re.sub(r'[^a-z0-9]+', '-', violated.lower())}.json"
    narration = narrate_schedule(schedule)
    write_schedule(schedule, path)
    write_file(path.with_suffix(".html"), html(Page(narration)))
    write_file(path.with_suffix(".svg"), svg(narration))
    return path


def next_steps(path: Path | None, command: str) -> list[str]:
    repeated = "The library has repeated these steps as a whole cluster, without hashes."
    if path is None:
        return [repeated, "For a picture, and a file to replay with all details, give --save DIR."]
    replay = shlex.join(["raftproof", "judge", "lockstep", "--replay", str(path), "--adapter", command])
    return [repeated, f"To see it: open {path.with_suffix('.html')}", f"To repeat it: {replay}"]


def library_document(result: LibraryResult, left_out: Sequence[str]) -> dict[str, Any]:
    return {
        "name": result.library,
        "states": result.hashes,
        "steps": result.calls,
        "audited_steps": result.audited,
        "unsound_hash": list(result.doubt) or None,
        "multiplying_fields": list(result.multiplying),
        "deviations": list(result.differences),
        "left_out": list(left_out),
    }

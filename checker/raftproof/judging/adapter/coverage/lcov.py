"""Parse LCOV, the tracefile format that the manual page geninfo(1) defines and that most coverage tools write."""

import re
from collections import defaultdict
from collections.abc import Hashable
from dataclasses import dataclass, field
from typing import NamedTuple

from raftproof.judging.adapter.coverage.uncovered_code import NoCoverageError

NUMBER = r"\d{1,9}"
COUNT = r"-?\d+(?:\.\d+)?(?:[eE]\+?\d+)?"
"""A count is negative if gcov has derived it from the counters of a process that crashed."""

RECORDS = {
    "FN": re.compile(rf"(?P<line>{NUMBER}),(?:(?P<end>{NUMBER}),)?(?P<name>.+)"),
    "FNDA": re.compile(rf"(?P<count>{COUNT}),(?P<name>.+)"),
    "FNL": re.compile(rf"(?P<index>{NUMBER}),(?P<line>{NUMBER})(?:,(?P<end>{NUMBER}))?"),
    "FNA": re.compile(rf"(?P<index>{NUMBER}),(?P<count>{COUNT}),(?P<name>.+)"),
    "DA": re.compile(rf"(?P<line>{NUMBER}),(?P<count>{COUNT})(?:,.*)?"),
    "BRDA": re.compile(rf"(?P<line>{NUMBER}),(?P<block>\w+),(?P<branch>.+),(?P<count>-|{COUNT})"),
}
"""The records that we need. Since LCOV 2.2, FNL and FNA replace FN and FNDA."""


class LineRange(NamedTuple):
    """The lines of a function. Most tools do not write the last line, and `end` is then 0."""

    line: int
    end: int


@dataclass
class LcovFile:
    """The coverage of one source file.

    The instances of a template or a generic function share their range, and count as one function.
    """

    names: dict[LineRange, list[str]] = field(default_factory=dict)
    called: set[LineRange] = field(default_factory=set)
    lines: dict[int, bool] = field(default_factory=dict)
    """Whether each measured line has run."""
    branches: dict[tuple[int, Hashable], bool] = field(default_factory=dict)
    """Whether each branch was taken, by its line and its id."""


class Section:
    """Adds the records between an SF record and `end_of_record` to a file, which may have several sections."""

    def __init__(self, file: LcovFile) -> None:
        self._file = file
        self._by_index: dict[str, LineRange] = {}
        # c8 gives the methods of different classes the same name, and writes their counts in the same order.
        self._by_name: dict[str, list[LineRange]] = defaultdict(list)

    def add(self, tag: str, record: re.Match[str]) -> None:
        """Raises LookupError if a count belongs to no function that the section has declared."""
        file = self._file
        fields = record.groupdict()
        line = int(fields.get("line", 0))
        has_run = fields.get("count", "-") != "-" and float(fields["count"]) != 0
        match tag:
            case "FN":
                lines = LineRange(line, int(record["end"] or 0))
                self._by_name[record["name"]].append(lines)
                file.names.setdefault(lines, []).append(record["name"])
            case "FNDA":
                namesakes = self._by_name[record["name"]]
                lines = namesakes.pop(0) if len(namesakes) > 1 else namesakes[0]
                file.called.update([lines] if has_run else [])
            case "FNL":
                self._by_index[record["index"]] = LineRange(line, int(record["end"] or 0))
            case "FNA":
                lines = self._by_index[record["index"]]
                file.names.setdefault(lines, []).append(record["name"])
                file.called.update([lines] if has_run else [])
            case "DA":
                file.lines[line] = has_run or file.lines.get(line, False)
            case "BRDA" if not record["block"].startswith("e"):  # "e" marks the path of an exception
                branch = (line, (record["block"], record["branch"]))
                file.branches[branch] = has_run or file.branches.get(branch, False)


def parse_lcov(text: str) -> dict[str, LcovFile]:
    """Return the coverage of each file, by the path in its SF record. Raises NoCoverageError for invalid LCOV.

    Other records are skipped, such as totals, and so are the messages that some tools print before their report.
    """
    files: dict[str, LcovFile] = {}
    section = None
    for number, line in enumerate(text.split("\n"), 1):
        tag, _, value = line.strip().partition(":")
        problem = ""
        if tag == "SF":
            problem = "expected end_of_record before it" if section else ""
            section = Section(files.setdefault(value, LcovFile()))
        elif tag == "end_of_record":
            section = None
        elif tag in RECORDS:
            problem = add_record(section, tag, value)
        if problem:
            raise NoCoverageError(f"invalid LCOV in line {number}, {line.strip()[:80]!r}: {problem}")
    if section:
        raise NoCoverageError("invalid LCOV: expected end_of_record after the last file")
    return files


def add_record(section: Section | None, tag: str, value: str) -> str:
    """Add a record to its section; return what is wrong with the record, or "" if it is valid."""
    if section is None:
        return "expected an SF record before it"
    if not (record := RECORDS[tag].fullmatch(value)):
        return f"expected the fields of the record {tag}"
    try:
        section.add(tag, record)
    except LookupError:
        return "expected the function's FN or FNL record before it"
    return ""

"""The report of `raftproof judge history` for several files: a summary, and JUnit XML."""

from collections import Counter
from collections.abc import Sequence
from typing import Any, NamedTuple

from raftproof.errors import FormatError
from raftproof.judgement import Judgement, document_of
from raftproof.junit import JunitCase, junit_xml

UNREADABLE = "unreadable"
"""Takes the place of a verdict if a file is invalid. The other files are still judged."""

PARTICIPLES = {"accept": "accepted", "reject": "rejected"}

WORST_FIRST = ("reject", UNREADABLE, "inconclusive", "deviates", "accept")
"""A violation comes first: it is certain, whatever the other files contain."""


class FileReport(NamedTuple):
    """The result for one file, as JSON values and as text."""

    document: dict[str, Any]
    text: str

    @property
    def verdict(self) -> str:
        return str(self.document["verdict"])

    @property
    def has_gaps(self) -> bool:
        return bool(self.document.get("gaps"))

    @property
    def headline(self) -> str:
        return self.text.partition("\n")[0]


def judged_file(judgement: Judgement) -> FileReport:
    return FileReport(document_of(judgement), str(judgement))


def unreadable_file(file: str, error: FormatError) -> FileReport:
    document = {"verdict": UNREADABLE, "subject": file, "inconclusive_reason": str(error), "seconds": 0}
    return FileReport(document, f"UNREADABLE: {error}")


def unfinished_file(file: str, reason: str) -> FileReport:
    document = {"verdict": "inconclusive", "subject": file, "inconclusive_reason": reason, "seconds": 0}
    return FileReport(document, f"INCONCLUSIVE: {file}: {reason}")


def worst_verdict(reports: Sequence[FileReport]) -> str:
    return min((report.verdict for report in reports), key=WORST_FIRST.index)


def progress_line(reports: Sequence[FileReport], total: int) -> str:
    accepted = sum(report.verdict == "accept" for report in reports)
    return f"{len(reports)} of {total} histories judged, {accepted} accepted"


def summary_line(reports: Sequence[FileReport]) -> str:
    counts = Counter(report.verdict for report in reports)
    listed = ", ".join(
        f"{counts[verdict]} {PARTICIPLES.get(verdict, verdict)}" for verdict in WORST_FIRST if verdict in counts
    )
    if with_gaps := sum(report.has_gaps for report in reports):
        listed += f" ({with_gaps} with gaps)"  # only accepts have gaps, and they are listed last
    advice = "\nTo see a counterexample, run the command on a single file." if "reject" in counts else ""
    return f"{len(reports)} histories: {listed}{advice}"


def junit_report(reports: Sequence[FileReport]) -> str:
    """Return a test for each file: a failure if it is rejected, an error if it is inconclusive or unreadable."""
    cases = [
        JunitCase(
            group="history",
            name=report.document["subject"],
            outcome={"accept": "", "reject": "failure"}.get(report.verdict, "error"),
            message=report.headline,
            text=report.text,
            verdict=report.verdict,
            seconds=report.document["seconds"],
            has_gaps=report.has_gaps,
        )
        for report in reports
    ]
    return junit_xml("raftproof judge history", sum(report.document["seconds"] for report in reports), cases)

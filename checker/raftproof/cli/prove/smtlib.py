"""The option --smtlib, which all `prove` commands share."""

from collections.abc import Callable
from pathlib import Path

from raftproof.cli import options as o
from raftproof.common.files import require_directory
from raftproof.common.report.model import Block, Paragraph, Report
from raftproof.common.wording import counted, listed_briefly
from raftproof.proving import collect_queries

SMTLIB = o.OUTPUT.option("DIR", "Export each theorem's queries to this directory in SMT-LIB, for another solver.")


def prove_and_export(prove: Callable[[], Report], directory: Path | None) -> Report:
    """Run a proof. With a directory, also export the queries, and add what was exported to the report."""
    if directory is None:
        return prove()
    require_directory(directory, "--smtlib")
    with collect_queries() as collected:
        report = prove()
    verdicts = {theorem["name"]: theorem["status"] for theorem in report.document["theorems"]}
    files = collected.write(directory, verdicts)
    exported = {file.theorem for file in files}
    without_queries = [name for name, verdict in verdicts.items() if verdict == "proved" and name not in exported]
    other_files = set(directory.glob("*.smt2")) - {file.path for file in files}

    queries = counted(sum(file.queries for file in files), "query", "queries")
    notes: list[Block] = [f"SMT-LIB: wrote {queries} in {counted(len(files), 'file')} to the folder {directory}."]
    if other_files:
        notes.append(f"The directory also contains {counted(len(other_files), '.smt2 file')} from before this run.")
    if not report.conclusion.is_positive:
        notes.append(f"The verdict is {report.conclusion.verdict}, so the exported queries are not a complete proof.")
    if without_queries:
        names = listed_briefly(without_queries)
        notes.append(Paragraph(f"Another solver cannot confirm the theorems that needed no query: {names}."))
    report.add_section(*notes)
    report.document["smtlib"] = {
        "files": [{"theorem": file.theorem, "path": str(file.path), "queries": file.queries} for file in files],
        "proved_without_queries": without_queries,
    }
    return report

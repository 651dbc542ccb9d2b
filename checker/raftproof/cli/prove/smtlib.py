"""The option --smtlib, which all `prove` commands share."""

from collections.abc import Callable
from pathlib import Path

from raftproof.cli import options as o
from raftproof.common.files import require_directory
from raftproof.common.report.wrapping import wrapped
from raftproof.common.wording import counted, listed_briefly
from raftproof.proving import collect_queries
from raftproof.proving.report.document import ProofReport

SMTLIB = o.OUTPUT.option("DIR", "Export each theorem's queries to this directory in SMT-LIB, for another solver.")


def prove_and_export(prove: Callable[[], ProofReport], directory: Path | None) -> ProofReport:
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
    lines = [report.text, "", f"SMT-LIB: wrote {queries} in {counted(len(files), 'file')} to the folder {directory}."]
    if other_files:
        lines.append(f"The directory also contains {counted(len(other_files), '.smt2 file')} from before this run.")
    if not report.conclusion.is_positive:
        lines.append(f"The verdict is {report.conclusion.verdict}, so the exported queries are not a complete proof.")
    if without_queries:
        names = listed_briefly(without_queries)
        lines += wrapped(f"Another solver cannot confirm the theorems that needed no query: {names}.")
    summary = {
        "files": [{"theorem": file.theorem, "path": str(file.path), "queries": file.queries} for file in files],
        "proved_without_queries": without_queries,
    }
    return ProofReport(report.conclusion, report.document | {"smtlib": summary}, "\n".join(lines))

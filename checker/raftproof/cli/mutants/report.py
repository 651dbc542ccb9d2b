"""The report of `raftproof mutants`: the list of mutants, and the table of their results."""

from collections.abc import Iterator, Sequence
from typing import Any

from rich.table import Column

from raftproof.raft.labels import RaftLabels
from raftproof.raft.mutant_checks import CheckedMutant
from raftproof.raft.mutants import Mutant
from raftproof.report.counterexample_file import narrated
from raftproof.report.document import result_document
from raftproof.report.steps_text import counterexample_text
from raftproof.report.tables import plain_table, table_text
from raftproof.wrapping import wrapped

HARMLESS = "nothing: harmless"

LEGEND = """\
Violated action: the first action of the specification that the implementation takes, and must not take.
Bounds: servers/terms/writes/crashes/reads; + also has heartbeats, compactions, transfers, quorum timeouts; * also \
limits who may be elected or which links work."""


def mutant_list(mutants: Sequence[Mutant]) -> str:
    name = Column("mutant", no_wrap=True)
    table = plain_table(name, "change", "violates", "violated action", "source")
    for mutant in mutants:
        action = mutant.action or mutant.invisible or "nothing"
        table.add_row(mutant.name, mutant.description, mutant.violates or HARMLESS, action, mutant.source)
    return table_text(table)


def mutants_text(rows: Sequence[CheckedMutant], unchecked: Sequence[str]) -> str:
    """Return the table of results, its notes, and a last line with the verdict. One mutant alone is explained, too."""
    lines = [results_table(rows)]
    for note in (*invisible_notes(rows), LEGEND):
        lines += wrapped(note)
    if len(rows) == 1 and rows[0].result.counterexample:
        mutant = rows[0].mutant
        found = rows[0].result.counterexample
        lines += ["", counterexample_text(found, narrated(found, mutant.bounds, mutant.name)), ""]
    return "\n".join([*lines, *wrapped(last_line(rows, unchecked))])


def results_table(rows: Sequence[CheckedMutant]) -> str:
    name = Column("mutant", no_wrap=True)
    action = Column("violated action", no_wrap=True)
    table = plain_table("", name, "must violate", "bounds", "verdict", "steps", action, "states", "seconds")
    for row in rows:
        result = row.result
        found = result.counterexample
        verdict: str = result.verdict
        if found and found.violated != row.mutant.violates:  # otherwise the row names the property already
            verdict += f": {found.violated}"
        table.add_row(
            "✓" if row.is_as_expected else "✗",
            row.mutant.name,
            row.mutant.violates or HARMLESS,
            row.mutant.bounds.in_short(),
            verdict,
            str(found.length) if found else "",
            row.violated_action or "",
            f"{result.states:,}",
            f"{result.seconds:.1f}",
        )
    return table_text(table)


def invisible_notes(rows: Sequence[CheckedMutant]) -> Iterator[str]:
    """Yield a line for each reason why the specification allows all steps of a harmful mutant."""
    names_by_reason: dict[str, list[str]] = {}
    for row in rows:
        if row.mutant.invisible:
            names_by_reason.setdefault(row.mutant.invisible, []).append(row.mutant.name)
    for reason, names in names_by_reason.items():
        yield f"Not seen by the specification: {', '.join(names)}: {reason}."


def last_line(rows: Sequence[CheckedMutant], unchecked: Sequence[str]) -> str:
    wrong = [row.mutant.name for row in rows if row.is_wrong]
    if wrong:
        return f"Not as the table says: {', '.join(wrong)}"
    inconclusive = [row.mutant.name for row in rows if row.is_inconclusive]
    if inconclusive:
        return f"Inconclusive: {', '.join(inconclusive)}"
    if unchecked:
        return f"Interrupted. Not checked: {', '.join(unchecked)}"
    return "The row is as the table says." if len(rows) == 1 else f"All {len(rows)} rows are as the table says."


def mutant_document(row: CheckedMutant, counterexample: dict[str, Any] | None) -> dict[str, Any]:
    """Return a row as JSON values. `counterexample` is its counterexample in the form of a saved file."""
    mutant = row.mutant
    violation = row.refined.counterexample
    return {
        "mutant": mutant.name,
        "description": mutant.description,
        "source": mutant.source,
        "violates": mutant.violates,
        "action": mutant.action,
        "invisible": mutant.invisible or None,
        "as_expected": row.is_as_expected,
        "violated_action": row.violated_action,
        "explanation": violation.explanation if violation else None,
        "result": result_document(row.result, RaftLabels(), counterexample),
    }

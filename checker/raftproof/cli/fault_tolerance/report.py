"""The text and JSON reports of `raftproof fault-tolerance`, which compare the results with the specification."""

from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

from raftimpl.core.raft import Raft
from raftimpl.core.types import DurableState
from raftproof.engine import Counterexample
from raftproof.raft.fault_tolerance import Cell, CellExample, FailureRow, FailureTable
from raftproof.raft.labels import RaftLabels
from raftproof.raft.process import ModelNode
from raftproof.raft.properties.availability import FAILED, MORE_TERMS, more_terms
from raftproof.report.document import counterexample_document
from raftproof.report.narration.behaviour import Behaviour
from raftproof.report.narration.narrator import Narrator
from raftproof.report.narration.records import Narration
from raftproof.report.steps_text import step_lines
from raftproof.report.tables import number_column, plain_table, table_text
from raftproof.verdict import Verdict
from raftproof.wording import counted
from raftspec.quorum import fault_tolerance

LABELS = RaftLabels()

FORMULA = "raftspec.quorum.fault_tolerance"

MAJORITY_RULE = "the rule that any majority can commit a new write"
"""Expected when members change."""

EXPLANATION = f"""\
yes   in every situation the others can elect a leader, or still have one, and commit a new write;
      an execution was found for each situation
no    in no situation can they do so: all their behaviours with {MORE_TERMS} more terms, one new write and any
      number of heartbeats were explored
some  in some situations they can, in others not

A situation: a run of the cluster has reached a vector of local states; then any subset of the
servers fails permanently, and all messages in flight are lost. All runs with these terms and client
writes were explored, without crashes, reads and heartbeats, on a network that loses, repeats and
reorders messages; situations that differ only in the servers' names count once. `different`
situations differ in the survivors' states; `longest` is the number of events of the longest
execution; `hopeless` states were visited for the answers no. The table shows possible behaviour; it
does not guarantee that an election ends in time.

With --changes, one more server can join, also as a learner, and any server can be removed. Then only
failures count that leave a majority of the last committed configuration and of each pending one, and
the survivors have one more term."""


def is_expected(row: FailureRow, cell: Cell) -> bool:
    """Return whether the survivors should commit a new write. If members change, a majority is always left."""
    return row.bounds.changes > 0 or cell.failures <= fault_tolerance(row.bounds.servers)


class WrongCell(NamedTuple):
    """A cell that contradicts the specification, and a situation that shows it."""

    row: FailureRow
    cell: Cell
    example: CellExample


def wrong_cells(table: FailureTable) -> list[WrongCell]:
    wrong = []
    for row in table.rows:
        for cell in row.cells:
            example = cell.impossible_example if is_expected(row, cell) else cell.possible_example
            if example:
                wrong.append(WrongCell(row, cell, example))
    return wrong


def verdict_of(table: FailureTable) -> Verdict:
    if wrong_cells(table):
        return "violated"
    return "inconclusive" if table.limit else "holds"


# Text


def fault_tolerance_text(table: FailureTable, sizes: Sequence[int], variant: str | None) -> str:
    """Return the verdict, both tables, and an example for each cell that differs from the specification."""
    paragraphs = [headline(table, variant), answers_table(table, sizes), statistics_table(table), EXPLANATION]
    for row, cell, example in wrong_cells(table):
        paragraphs.append("\n".join(example_lines(row, cell, example)))
    return "\n\n".join(
        [*paragraphs, "For any size, and for zones: raftproof prove quorum --servers 4, or --zones 2,2,1"]
    )


def answers_table(table: FailureTable, sizes: Sequence[int]) -> str:
    """Return a line for each cluster size, with a column for each number of failures."""
    explored_failures = [cell.failures for row in table.rows for cell in row.cells]
    columns = range(1 + max([*sizes, *explored_failures]))
    titles = [f"{failures} fail" for failures in columns]
    shown = plain_table(number_column("servers"), *titles, number_column("survives"))
    for row in table.rows:
        answers = {cell.failures: cell.answer for cell in row.cells}
        shown.add_row(str(row.bounds.servers), *(answers.get(failures, "") for failures in columns), survives_text(row))
    for servers in sizes[len(table.rows) :]:  # a limit was reached before these sizes
        shown.add_row(str(servers), *("?" if failures <= servers else "" for failures in columns), "unknown")
    return table_text(shown)


def survives_text(row: FailureRow) -> str:
    if row.bounds.changes:
        return "any minority" if {cell.answer for cell in row.cells} == {"yes"} else "not any minority"
    return "nothing" if row.survives is None else counted(row.survives, "failure")


def row_summary(row: FailureRow) -> str:
    """Return a row as one line that can be read without the table's header."""
    answers = ", ".join(f"{cell.failures} fail: {cell.answer}" for cell in row.cells)
    return f"a cluster of {row.bounds.servers} survives {survives_text(row)} ({answers})"


def statistics_table(table: FailureTable) -> str:
    titles = ("servers", "terms", "writes", "states", "vectors", "situations", "different", "longest", "hopeless")
    shown = plain_table(*map(number_column, titles), number_column("took"))
    for row in table.rows:
        numbers = (
            row.bounds.servers,
            row.bounds.terms,
            row.bounds.writes,
            row.states,
            row.vectors,
            sum(cell.situations for cell in row.cells),
            sum(cell.different for cell in row.cells),
            max(cell.longest for cell in row.cells),
            row.hopeless,
        )
        shown.add_row(*(f"{number:,}" for number in numbers), f"{row.seconds:.1f} s")
    return table_text(shown)


def headline(table: FailureTable, mutant: str | None) -> str:
    of = f" of mutant {mutant}" if mutant else ""
    rule = rule_of(table.rows[0]) if table.rows else FORMULA
    wrong = wrong_cells(table)
    if wrong:
        cells = "; ".join(title_of(row, cell) for row, cell, _ in wrong)
        return f"VIOLATED: the table{of} differs from {rule} ({cells})."
    if table.limit:
        return f"INCONCLUSIVE: the table{of} is not complete ({table.limit})."
    return f"HOLDS: every cell{of} agrees with {rule}."


def rule_of(row: FailureRow) -> str:
    return MAJORITY_RULE if row.bounds.changes else FORMULA


def title_of(row: FailureRow, cell: Cell) -> str:
    return f"{counted(row.bounds.servers, 'server')}, {cell.failures} failed: {cell.answer}"


def example_lines(row: FailureRow, cell: Cell, example: CellExample) -> Iterator[str]:
    """Yield an example that contradicts the specification: a situation and its continuation."""
    expected = "yes" if is_expected(row, cell) else "no"
    yield f"{title_of(row, cell)}, where {rule_of(row)} says {expected}. The survivors' states in one situation:"
    yield from (f"  {line}" for line in survivors(example))
    if example.continuation is None:
        yield "No behaviour of these servers commits a new write."
    else:
        yield "How they commit a new write:"
        yield from step_lines(narrated(example.continuation))


def narrated(continuation: Counterexample) -> Narration:
    """Narrate the steps of the survivors. The narrator of Raft does not know failed servers."""
    return Narrator(labels=LABELS).behaviour(Behaviour.of(continuation))


def survivors(example: CellExample) -> list[str]:
    """Return, for each survivor, its differences from a newly started server."""
    raft = Raft(len(example.situation))  # of the members, only the ids matter here
    lines = []
    for pid, node in enumerate(example.situation):
        if node is not FAILED:
            changes = LABELS.changes(ModelNode(raft.start(pid), DurableState()), node)
            lines.append(f"{LABELS.process(pid)} | {'; '.join(changes) or 'as at the start'}")
    return lines or ["none is left"]


# JSON


def document_of(table: FailureTable, max_servers: int, mutant: str | None) -> dict[str, Any]:
    return {
        "verdict": verdict_of(table),
        "limit": table.limit,
        "mutant": mutant,
        "max_servers": max_servers,
        "more_terms": max((more_terms(row.bounds) for row in table.rows), default=MORE_TERMS),
        "seconds": round(table.seconds, 3),
        "rows": [
            {
                "bounds": row.bounds.to_dict(),
                "survives": row.survives,
                "states": row.states,
                "vectors": row.vectors,
                "hopeless": row.hopeless,
                "seconds": round(row.seconds, 3),
                "cells": [cell_document(row, cell) for cell in row.cells],
            }
            for row in table.rows
        ],
    }


def cell_document(row: FailureRow, cell: Cell) -> dict[str, Any]:
    return {
        "failures": cell.failures,
        "answer": cell.answer,
        "expected": "yes" if is_expected(row, cell) else "no",
        **vars(cell),
        "possible_example": cell.possible_example and example_document(cell.possible_example),
        "impossible_example": cell.impossible_example and example_document(cell.impossible_example),
    }


def example_document(example: CellExample) -> dict[str, Any]:
    found = example.continuation
    events = None if found is None else counterexample_document(found, narrated(found))["events"]
    return {"survivors": survivors(example), "events": events}

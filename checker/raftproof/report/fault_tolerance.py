"""Compares the table of failures with the specification; reports as text and JSON."""

from collections.abc import Iterator
from typing import Any, NamedTuple

from raftimpl.core.raft import Raft
from raftimpl.core.types import DurableState
from raftproof.engine import Counterexample
from raftproof.raft.bounds import counted
from raftproof.raft.fault_tolerance import Cell, Example, FailureRow, FailureTable
from raftproof.raft.labels import RaftLabels
from raftproof.raft.process import Node
from raftproof.raft.properties.availability import FAILED, MORE_TERMS
from raftproof.report.document import counterexample_document
from raftproof.report.narration.behaviour import Behaviour
from raftproof.report.narration.narrator import Narrator
from raftproof.report.narration.records import Narration
from raftproof.report.steps_text import step_lines
from raftproof.verdict import Verdict
from raftspec.quorum import fault_tolerance

LABELS = RaftLabels()

FORMULA = "raftspec.quorum.fault_tolerance"

MAJORITY_RULE = "the rule that any majority can commit a new write"
"""Expected when members change."""


def is_expected(row: FailureRow, cell: Cell) -> bool:
    """Return whether the survivors should commit a new write. If members change, a majority is always left."""
    return row.bounds.changes > 0 or cell.failures <= fault_tolerance(row.bounds.servers)


class WrongCell(NamedTuple):
    """A cell that contradicts the specification, and a situation that shows it."""

    row: FailureRow
    cell: Cell
    example: Example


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
    return f"{counted(row.bounds.servers, 'server', 'servers')}, {cell.failures} failed: {cell.answer}"


def example_lines(row: FailureRow, cell: Cell, example: Example) -> Iterator[str]:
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


def survivors(example: Example) -> list[str]:
    """Return, for each survivor, its differences from a newly started server."""
    raft = Raft(len(example.situation))  # of the members, only the ids matter here
    lines = []
    for pid, node in enumerate(example.situation):
        if node is not FAILED:
            changes = LABELS.changes(Node(raft.start(pid), DurableState()), node)
            lines.append(f"{LABELS.process(pid)} | {'; '.join(changes) or 'as at the start'}")
    return lines or ["none is left"]


# JSON


def document_of(table: FailureTable, max_servers: int, mutant: str | None) -> dict[str, Any]:
    return {
        "verdict": verdict_of(table),
        "limit": table.limit,
        "mutant": mutant,
        "max_servers": max_servers,
        "more_terms": MORE_TERMS,
        "seconds": round(table.seconds, 3),
        "rows": [
            {
                "bounds": row.bounds.to_dict(),
                "survives": row.survives,
                "states": row.states,
                "combinations": row.combinations,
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


def example_document(example: Example) -> dict[str, Any]:
    found = example.continuation
    events = None if found is None else counterexample_document(found, narrated(found))["events"]
    return {"survivors": survivors(example), "events": events}

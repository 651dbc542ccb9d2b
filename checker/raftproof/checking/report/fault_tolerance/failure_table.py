"""The text and JSON reports of `raftproof fault-tolerance`, which compare the results with the specification."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any

from raftimpl.core.raft import Raft
from raftimpl.core.types import DurableState
from raftimpl.description import Description
from raftproof.checking.engine import Counterexample
from raftproof.checking.raft.fault_tolerance import NO_EFFECT, Cell, CellExample, FailureRow, FailureTable, cluster_text
from raftproof.checking.raft.liveness.survivors import FAILED, MORE_TERMS, more_terms
from raftproof.checking.raft.notation import RaftLabels
from raftproof.checking.raft.process import ModelNode
from raftproof.checking.raft.rules_loader import command_for, design_text
from raftproof.checking.report.behaviour import Behaviour
from raftproof.checking.report.json_and_itf import counterexample_document
from raftproof.checking.report.model_narrator import Narrator
from raftproof.common.report.model import Block, Paragraph, render
from raftproof.common.report.tables import number_column, plain_table, table_text
from raftproof.common.report.wrapping import keep_verdict_on_screen
from raftproof.common.wording import counted, listed, sentence
from raftproof.narration.records import Narration
from raftproof.narration.terminal_layout import step_lines

LABELS = RaftLabels()

QUESTION = "Can the surviving servers commit a new write?"

ANSWER_MEANINGS = {
    "yes": "In every situation, an execution was found in which the survivors keep or elect a leader, and commit a "
    "new write.",
    "no": f"The survivors cannot commit a write in any situation. All their behaviours with {MORE_TERMS} more terms, "
    "one new write and any number of heartbeats were explored.",
    "some": "The survivors can commit a write in some situations, but not in others.",
}

METHOD = (
    "A situation is a reachable state of the cluster, in which some servers then fail permanently and all messages in "
    "flight are lost. Situations are counted up to symmetry, and may include some unreachable ones, which are never "
    "reported as wrong. All runs within the bounds were explored, without "
    "crashes, reads or heartbeats, on a network that loses, duplicates and reorders messages. The table shows what is "
    "possible; it does not guarantee that an election ends in time."
)

METHOD_WITH_CHANGES = (
    "Before the failures, one more server can join as a voter or a learner, and any server can be removed. The table "
    "includes only failures that leave a majority of the last committed configuration and of each pending one. The "
    "survivors may use one more term."
)


# Text


def fault_tolerance_text(table: FailureTable, sizes: Sequence[int], design: Description, verbose: bool) -> str:
    """Return the verdict, the table, and an example for each cell that differs from the specification."""
    sections: list[Iterable[Block]] = [[Paragraph(headline(table, design))], [QUESTION, answers_table(table, sizes)]]
    if table.rows:
        sections.append(detail_blocks(table) if verbose else coverage_blocks(table))
    sections += [example_blocks(row, cell, example) for row, cell, example in table.wrong_cells]
    if unsafe := table.unsafe_row:
        command = command_for(design, "check", *unsafe.bounds.as_arguments())
        sections.append([f"To see the violation of {unsafe.violated}:", f"  {command}"])
    if design.is_standard:  # that proof is about majorities, and would say nothing about changed rules
        sections.append([Paragraph("For other sizes, or for availability zones, use `raftproof prove quorum`.")])
    return keep_verdict_on_screen(render(*sections))


def coverage_blocks(table: FailureTable) -> Iterator[Block]:
    """Yield the bounds, and a summary of what the table does not cover."""
    yield "Before the servers fail, each explored run has at most:"
    for row in {row.bounds.servers: row for row in table.rows}.values():
        amounts = f"{counted(row.bounds.terms, 'term')} and {counted(row.bounds.writes, 'write')}"
        yield f"  {amounts} in a cluster of {counted(row.bounds.servers, 'server')}"
    first = table.rows[0].bounds
    excluded = "membership changes"
    if first.changes:
        yield Paragraph(f"Each run also includes up to {counted(first.changes, 'membership change')}.")
        excluded = "failures of a majority"
    terms = counted(more_terms(first), "new term")
    yield Paragraph(
        f"Not covered: safety in larger runs, restarts, {excluded}, timers, how long an outage lasts, and elections "
        f"that need more than {terms}. For details, add --verbose."
    )


def detail_blocks(table: FailureTable) -> Iterator[Block]:
    for answer, meaning in ANSWER_MEANINGS.items():
        yield Paragraph(meaning, f"{answer:6}")
    yield from ("", statistics_table(table), "", Paragraph(METHOD))
    if table.rows[0].bounds.changes:
        yield from ("", Paragraph(METHOD_WITH_CHANGES))


def answers_table(table: FailureTable, sizes: Sequence[int]) -> str:
    """Return a column for each number of failures. Settings of PreVote with the same answers share a line."""
    explored_failures = [cell.failures for row in table.rows for cell in row.cells]
    columns = range(1 + max([*sizes, *explored_failures]))
    titles = [f"{failures} down" for failures in columns]
    settings = defaultdict(list)
    for row in table.rows:
        answers = {cell.failures: cell.answer for cell in row.cells}
        line = (str(row.bounds.servers), *(answers.get(failures, "") for failures in columns), survives_text(row))
        settings[line].append(setting_text(row))
    shown = plain_table(number_column("servers"), "PreVote", *titles, number_column("survives"))
    for (size, *cells), names in settings.items():
        shown.add_row(size, "/".join(names), *cells)
    for servers in sorted(set(sizes) - {row.bounds.servers for row in table.rows}):  # a limit was reached before them
        shown.add_row(str(servers), "", *("?" if failures <= servers else "" for failures in columns), "unknown")
    return table_text(shown)


def setting_text(row: FailureRow) -> str:
    return "on" if row.bounds.pre_vote else "off"


def survives_text(row: FailureRow) -> str:
    if not row.cells:
        return "unknown"
    if row.bounds.changes:
        return "any minority" if {cell.answer for cell in row.cells} == {"yes"} else "not every minority"
    return "not even 0 failures" if row.survives is None else counted(row.survives, "failure")


def row_summary(row: FailureRow) -> str:
    """Return a row as one line that can be read without the table's header."""
    if row.violated:
        return f"a cluster of {cluster_text(row.bounds)} violates {row.violated}"
    return f"a cluster of {cluster_text(row.bounds)} survives {survives_text(row)}"


def statistics_table(table: FailureTable) -> str:
    titles = ("servers", "PreVote", "terms", "writes", "abstract states", "situations", "to commit")
    shown = plain_table(*map(number_column, titles), number_column("took"))
    for row in table.rows:
        numbers = (
            row.bounds.terms,
            row.bounds.writes,
            row.states,
            sum(cell.situations for cell in row.cells),
        )
        longest = counted(max((cell.longest for cell in row.cells), default=0), "step")
        shown.add_row(
            str(row.bounds.servers),
            setting_text(row),
            *(f"{number:,}" for number in numbers),
            longest,
            f"{row.seconds:.1f} s",
        )
    return table_text(shown)


def headline(table: FailureTable, design: Description) -> str:
    subject = "" if design.is_standard else f" ({design_text(design)})"
    if table.verdict == "violated":
        return f"VIOLATED{subject}: {violations_text(table)}"
    conclusion = table.conclusion
    if conclusion.verdict == "vacuous":
        return f"VACUOUS{subject}: {NO_EFFECT}."
    if not conclusion.is_positive:
        return f"INCONCLUSIVE{subject}: {'; '.join(conclusion.open_conditions)}."
    return f"HOLDS{subject}: {conclusion.claim}.\nCluster sizes checked: {sizes_text(table)}."


def violations_text(table: FailureTable) -> str:
    """Return what is wrong, with safety first. A single server is mentioned only if no larger cluster is wrong."""
    larger = replace(table, rows=tuple(row for row in table.rows if row.bounds.servers > 1))
    shown = larger if larger.verdict == "violated" else table
    clauses = [describe_cell(row, cell) for row, cell, _ in shown.wrong_cells]
    if unsafe := shown.unsafe_row:
        clauses.insert(0, f"{unsafe.violated}, in a cluster of {counted(unsafe.bounds.servers, 'server')}")
    if shown is larger or not larger.rows:
        return f"{'; '.join(clauses)}."
    return f"{'; '.join(clauses)}. No fault was found with {sizes_text(larger)} servers."


def sizes_text(table: FailureTable) -> str:
    return listed([str(servers) for servers in sorted({row.bounds.servers for row in table.rows})])


def describe_cell(row: FailureRow, cell: Cell) -> str:
    """Return a clause that says how a cell contradicts the specification."""
    setting = "PreVote and " if row.bounds.pre_vote else ""
    situation = f"with {setting}{cell.failures} of {counted(row.bounds.servers, 'server')} down"
    if not row.should_survive(cell):
        return f"{situation}, the cluster can commit a write without a majority"
    return f"{situation}, the cluster {'may be unable to' if cell.possible else 'cannot'} commit a write"


def example_blocks(row: FailureRow, cell: Cell, example: CellExample) -> Iterator[Block]:
    """Yield an example that contradicts the specification: a situation and its continuation."""
    yield Paragraph(f"{sentence(describe_cell(row, cell))} For example, the survivors may be in these states:")
    for state in survivors(example):
        yield Paragraph(state, "  ", "      ")
    if example.continuation is None:
        yield "No behaviour of these servers commits a new write."
    else:
        yield "They commit a new write like this:"
        yield from step_lines(narrated(example.continuation))


def narrated(continuation: Counterexample) -> Narration:
    """Narrate the steps of the survivors. The narrator of Raft does not know failed servers."""
    return Narrator(labels=LABELS).behaviour(Behaviour.of(continuation))


def survivors(example: CellExample) -> list[str]:
    """Return a line for each surviving server that says how its state differs from that of a newly started server."""
    raft = Raft(len(example.situation))  # of the members, only the ids matter here
    lines = []
    for pid, node in enumerate(example.situation):
        if node is not FAILED:
            changes = LABELS.changes(ModelNode(raft.start(pid), DurableState()), node)
            lines.append(f"{LABELS.process(pid)} | {'; '.join(changes) or 'as at the start'}")
    return lines or ["none is left"]


# JSON


def document_of(table: FailureTable, max_servers: int, design: Description) -> dict[str, Any]:
    return {
        **table.conclusion.to_dict(),
        "limit": table.limit,
        "mutant": design.name,
        "max_servers": max_servers,
        "more_terms": max((more_terms(row.bounds) for row in table.rows), default=MORE_TERMS),
        "seconds": round(table.seconds, 3),
        "rows": [
            {
                "bounds": row.bounds.to_dict(),
                "survives": row.survives,
                "violated": row.violated,
                "abstract": True,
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
        "expected": "yes" if row.should_survive(cell) else "no",
        **vars(cell),
        "possible_example": cell.possible_example and example_document(cell.possible_example),
        "impossible_example": cell.impossible_example and example_document(cell.impossible_example),
    }


def example_document(example: CellExample) -> dict[str, Any]:
    found = example.continuation
    events = None if found is None else counterexample_document(found, narrated(found))["events"]
    return {"survivors": survivors(example), "events": events}

"""The report of `raftproof mutants`: the list of mutants, and their results."""

from collections.abc import Iterator, Sequence
from typing import Any

from raftproof.checking.raft.mutant_checks import CheckedMutant, MutantsResult
from raftproof.checking.raft.mutants import Mutant
from raftproof.checking.raft.notation import RaftLabels
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.report.counterexample_file import narrated
from raftproof.checking.report.counterexample_text import counterexample_text
from raftproof.checking.report.json_and_itf import result_document
from raftproof.common.report.model import Block, Paragraph, render
from raftproof.common.wording import counted, counted_states, listed

MAX_DETAILED_MUTANTS = 2
"""The most mutants that the short report describes individually. Beyond it, only unexpected results are described."""

INDENT = "    "


def mutant_list(mutants: Sequence[Mutant]) -> str:
    sections: list[list[Block]] = []
    for mutant in mutants:
        effect = f'Violates the property "{mutant.violates}"' if mutant.violates else "Harmless: violates no property"
        if mutant.action:
            effect += f". It also takes a step that the specification forbids (see its action {mutant.action})"
        facts = [mutant.description, f"{effect}.", *invisibility_note(mutant), f"Source: {mutant.source}"]
        sections.append([mutant.name, Paragraph("\n".join(facts), INDENT)])
    return render(*sections)


def invisibility_note(mutant: Mutant) -> Iterator[str]:
    if mutant.invisible:
        yield f"No step is forbidden, because {mutant.invisible}."


def result_summary(row: CheckedMutant) -> str:
    found = row.result.counterexample
    if found:
        outcome = f"violates {found.violated} after {counted(found.length, 'step')}"
    else:
        outcome = "passes" if row.result.verdict == "holds" else f"is {row.result.verdict}"
    symbol = "✓" if row.is_as_expected else "?" if row.is_inconclusive else "✗"
    return f"{symbol} {row.mutant.name} {outcome}"


def result_blocks(row: CheckedMutant) -> Iterator[Block]:
    mutant, result = row.mutant, row.result
    facts = [mutant.description]
    if row.violated_action:
        facts.append(f"The first incorrect step violates the specification's action {row.violated_action}.")
    if row.is_as_expected:
        facts += invisibility_note(mutant)
    else:
        action = f"the action {mutant.action}" if mutant.action else "no action"
        facts.append(f"Expected: it violates {mutant.violates or 'no property'}, and {action} of the specification.")
    facts.append(f"Bounds: {row.bounds.as_options()}")
    facts.append(f"Explored {counted_states(result.states, result.is_abstract)} in {result.seconds:.1f} s.")
    yield Paragraph(result_summary(row) + (", as expected" if row.is_as_expected else ""), "", INDENT)
    yield Paragraph("\n".join(facts), INDENT)


def mutants_text(rows: Sequence[CheckedMutant], unchecked: Sequence[str], verbose: bool) -> str:
    """Return the report, which ends with the verdict. For a single mutant, `verbose` adds the counterexample."""
    shows_all = verbose or len(rows) <= MAX_DETAILED_MUTANTS
    sections = [list(result_blocks(row)) for row in rows if shows_all or not row.is_as_expected]
    found = rows[0].result.counterexample if len(rows) == 1 else None
    if verbose and found:
        mutant = rows[0].mutant
        sections.append([counterexample_text(found, narrated(found, rows[0].bounds, design_of(mutant.name)))])
    if not verbose and rows:
        details = "the counterexample" if found else "each mutant's result and bounds"
        is_complete = not found and len(rows) <= MAX_DETAILED_MUTANTS
        hint = "" if is_complete else f" To see {details}, add --verbose."
        sections.append([Paragraph(f"Not covered: behaviours beyond the bounds used to check each mutant.{hint}")])
    return render(*sections, [Paragraph(verdict_line(rows, unchecked))])


def verdict_line(rows: Sequence[CheckedMutant], unchecked: Sequence[str]) -> str:
    conclusion = MutantsResult(rows, unchecked).conclusion
    clauses = []
    if wrong := [row.mutant.name for row in rows if row.is_wrong]:
        clauses.append(f"{listed(wrong)} did not behave as expected")
    clauses += conclusion.open_conditions
    expected = [row.mutant for row in rows if row.is_as_expected]
    bugs = sum(mutant.violates is not None for mutant in expected)
    successes = []
    if bugs:
        successes.append(f"caught {counted(bugs, 'planted bug')}")
    if len(expected) > bugs:
        successes.append(f"accepted {counted(len(expected) - bugs, 'harmless change')}")
    if successes:
        clauses.append(f"the checker {listed(successes)}, as expected")
    return f"{conclusion.verdict.upper()}: {'; '.join(clauses)}."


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

"""The report on a list of theorems: each theorem's line, the counterexamples, and the verdict."""

from collections.abc import Iterable, Iterator, Sequence

import z3

from raftproof.common.report.model import Block, Paragraph, render
from raftproof.common.report.wrapping import wrapped
from raftproof.common.verdict import Conclusion
from raftproof.common.wording import counted, listed, sentence
from raftproof.proving.code.counterexamples import Refutation
from raftproof.proving.code.theorems import CLAIM as CODE_CLAIM
from raftproof.proving.code.theorems import CodeProofData, theorem_phrase
from raftproof.proving.liveness.theorems import CLAIM as LIVENESS_CLAIM
from raftproof.proving.report.assumptions import PREMISES, scope_lines
from raftproof.proving.report.document import SYMBOLS
from raftproof.proving.report.refutation import refutation_blocks
from raftproof.proving.results import TheoremResult

INDENT = " " * 4

INVARIANTS = "The proof has guessed these invariants, and proved them:"


def code_proof_text(proof: CodeProofData) -> str:
    """Return the report on a result of `prove_code` or `prove_liveness`."""
    subject = "liveness" if proof.claim.startswith(LIVENESS_CLAIM) else "code"
    is_design = not proof.claim.startswith((LIVENESS_CLAIM, CODE_CLAIM))
    return theorems_text(subject, proof.conclusion, proof.outcomes, proof.refutation, is_design, proof.invariants)


def theorems_text(
    subject: str,
    conclusion: Conclusion,
    outcomes: Sequence[TheoremResult],
    refutation: Refutation | None = None,
    is_design: bool = False,
    invariants: Sequence[str] = (),
) -> str:
    """Return the report for Python. `subject` is the argument with which `raftproof prove` runs the same proof."""
    theorems: list[Block] = []
    for outcome in outcomes:
        if outcome.is_positive:
            theorems.append(Paragraph(outcome.name, f"{SYMBOLS[outcome.verdict]} ", INDENT))
        else:
            theorems += theorem_lines(outcome, refutation, verbose=False)
    sections = [theorems, *counterexample_sections(outcomes)]
    if refutation:
        sections.append(list(refutation_blocks(refutation)))
    if conclusion.is_positive:
        premise = PREMISES["raft" if is_design else subject]
        if invariants:
            sections.append([INVARIANTS, *(Paragraph(text, "- ") for text in invariants)])
        sections.append(
            [Paragraph(sentence(conclusion.claim)), *scope_lines(premise, [subject], False, None, is_design)]
        )
    return render([Paragraph(verdict_sentence(conclusion, outcomes, refutation))], *sections)


def theorem_lines(outcome: TheoremResult, refutation: Refutation | None, verbose: bool) -> list[str]:
    """Return the statement of a theorem, and why it is not proved. `refutation` is the step that the report shows."""
    # A statement on its own would read as a success.
    statement = outcome.meaning if outcome.verdict == "proved" else f'could not prove "{outcome.meaning}"'
    text = f"{outcome.name}: {statement}"
    if verbose:
        queries = f"{counted(outcome.queries, 'query', 'queries')}, " if outcome.queries else ""
        text += f" ({queries}{outcome.seconds:.2f} s)"
    lines = wrapped(text, f"{SYMBOLS[outcome.verdict]} ", INDENT)
    if refutation and outcome.detail == refutation.condition:
        return lines  # the counterexample follows, and starts with this condition
    return [*lines, *wrapped(outcome.detail, f"{INDENT}→ ")]


def counterexample_sections(outcomes: Iterable[TheoremResult]) -> Iterator[list[Block]]:
    """Yield the counterexamples that are too long for the line of their theorem."""
    for outcome in outcomes:
        if outcome.counterexample:
            finding = "refuted" if outcome.verdict == "refuted" else "the induction fails"
            yield [Paragraph(f"{outcome.name}: {finding}."), *map(hanging, outcome.counterexample.splitlines())]


def hanging(line: str) -> Paragraph:
    """Return a line as a paragraph. If the line is an indented list item, its continuations are indented further."""
    indent = line.removesuffix(line.lstrip())
    return Paragraph(line.lstrip(), indent, indent + INDENT if indent else "")


def verdict_sentence(conclusion: Conclusion, outcomes: Sequence[TheoremResult], refutation: Refutation | None) -> str:
    if conclusion.verdict == "proved":
        seconds = sum(outcome.seconds for outcome in outcomes)
        return f"PROVED: all {len(outcomes)} theorems, by Z3 {z3.get_version_string()} in {seconds:.1f} s."
    vacuous = [outcome.detail for outcome in outcomes if outcome.verdict == "vacuous"]
    if conclusion.verdict == "vacuous" and vacuous:
        return f"VACUOUS: {vacuous[0]}."
    if conclusion.verdict in ("inconclusive", "vacuous"):
        return conclusion.headline
    names = [outcome.name for outcome in outcomes if outcome.verdict == conclusion.verdict]
    failure = listed(names)
    if refutation:
        theorems = listed([theorem_phrase(name) for name in names])
        failure = f"the code violates {theorems} (see {refutation.place.function})"
    if conclusion.verdict == "deviates":
        return f"DEVIATES: {failure}. The proof does not apply to the changed rules."
    return f"REFUTED: {failure}."

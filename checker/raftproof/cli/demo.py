"""`raftproof demo`: check, prove and judge, on one screen. `make run` runs it."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from operator import call
from typing import NamedTuple

import typer

from raftimpl.description import STANDARD
from raftproof.checking.engine import PropertyResult
from raftproof.checking.engine.case_split import WHOLE
from raftproof.checking.raft import Bounds
from raftproof.checking.raft.coverage.result import with_coverage
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.raft.stages.pipeline import LevelResult
from raftproof.checking.raft.stages.raft_check import new_check
from raftproof.checking.report.commands.levels import level_words
from raftproof.cli import options as o
from raftproof.cli.exit_codes import INCONCLUSIVE, SUCCESS, VIOLATED, exit_code
from raftproof.cli.progress import status_on_stderr
from raftproof.cli.prove.interrupts import interruptible_z3
from raftproof.common.report.wrapping import abridged, wrapped
from raftproof.common.worker_pool import tasks_on
from raftproof.judging.adapter.reference import ReferenceAdapter
from raftproof.judging.api.adapter import judge_adapter
from raftproof.judging.judgement import deviation_text
from raftproof.model import PropertyKind
from raftproof.proving import TheoremResult, conclusion_of, prove_quorums, prove_raft
from raftproof.proving.quorum.theorems import TWO_QUORUMS_SHARE_A_SERVER
from raftspec import properties

CLUSTERS = (Bounds(servers=5, terms=2, writes=0, crashes=1), Bounds(servers=3, terms=2, writes=1, crashes=1))
"""The bounds of the clusters that the demo checks. Even with `writes=0`, each leader commits an entry of its own."""

VACUOUS_PROPERTIES = (
    properties.SNAPSHOTS_ONLY_ADVANCE,
    properties.SNAPSHOTS_MATCH_THEIR_ENTRIES,
    properties.ONLY_CURRENT_ANSWERS_CONFIRM_READS,
)
"""The properties that the demo does not count, because they concern snapshots and reads, which it never exercises."""

FAULTY_RAFT = "commit-old-terms"

PAPER_PROPERTIES = (
    "Election Safety",
    "Leader Append-Only",
    "Log Matching",
    "Leader Completeness",
    "State Machine Safety",
)
"""The properties in Figure 3 of the Raft paper."""

FAULT_TOLERANCE = ("2k+1 servers survive k failures", "2k servers survive k-1 failures")

SUBJECTS = {
    "check": "every behaviour of our Raft code on a faulty network",
    "prove": "the quorum rules and the specification, for every cluster size",
    "judge": "a faulty Raft, which commits old entries by counting replicas",
}

NEXT_COMMANDS = """\
Try next, each within a minute (in a clone, after `source .venv/bin/activate`):
  raftproof check --reads 1      or      raftproof prove election-safety
Without arguments, they run the whole suite or all proofs: 10 CPU minutes each."""

INDENT = "  "


class Section(NamedTuple):
    """The report on one of the three uses. Its exit code is 0 only if the verdict is the expected one."""

    lines: list[str]
    exit_code: int


def demo(workers: int | None = o.WORKERS) -> int:
    """Show in under a minute how raftproof checks, proves and judges Raft.

    The demo first explores every behaviour of a five-server and a three-server cluster, with two terms and any number
    of crashes. It then proves, for every cluster size, that quorums overlap and that the specification is safe.
    Finally, it judges a deliberately faulty Raft, which has the bug from Figure 8 of the Raft paper. The verdicts are
    computed live, not prerecorded.

    Exit codes:
      0  the check holds, the theorems are proved, and the faulty Raft is rejected
      1  one of the three verdicts is not the expected one
      2  invalid options
      3  inconclusive: Z3 gave up, or you pressed Ctrl-C

    Examples:
      raftproof demo
    """
    uses: dict[str, Callable[[], Section]] = {
        "check": check_cluster,
        "prove": prove_theorems,
        "judge": judge_faulty_raft,
    }
    exit_codes = []
    with interruptible_z3(), tasks_on(workers) as tasks:
        sections = tasks.map(call, uses.values())
        for use in uses:
            typer.echo("\n".join(wrapped(SUBJECTS[use], f"{use}: ")))
            with status_on_stderr(use) as status:
                status.show("working ...")
                section = next(sections)
            typer.echo("\n".join(section.lines) + "\n")
            exit_codes.append(section.exit_code)
    typer.echo(NEXT_COMMANDS)
    return min(filter(None, exit_codes), default=SUCCESS)  # a wrong verdict counts more than a missing one


def check_cluster() -> Section:
    lines = []
    for bounds in CLUSTERS:
        result = with_coverage(replace(new_check(bounds), traces_code=False).check(WHOLE), bounds, STANDARD)
        lines += wrapped(level_words(LevelResult(bounds, result)), f"{INDENT}{result.verdict.upper()}: ")
        if result.verdict != "holds":
            break
    vacuous = {known.name for known in VACUOUS_PROPERTIES}
    invariants = [checked.name for checked in result.properties if checked.kind is PropertyKind.ALWAYS]
    others = [name for name in invariants if name not in {*vacuous, *PAPER_PROPERTIES}]
    lines += verdict_lines(result.properties, [[*PAPER_PROPERTIES, *others]])
    lines += abridged(result.not_covered, f"{INDENT}Not covered: ", ".")
    return Section(lines, exit_code(result.conclusion))


def prove_theorems() -> Section:
    quorums = prove_quorums().outcomes
    safety = prove_raft().outcomes
    theorems = [*quorums, *safety]
    conclusion = conclusion_of("quorums overlap, and the specification is safe", theorems)
    size = f"{len(quorums)} theorems about quorums, and {len(safety)} about the specification"
    lines = wrapped(size, f"{INDENT}{conclusion.verdict.upper()}: ")
    lines += verdict_lines(theorems, [[TWO_QUORUMS_SHARE_A_SERVER], FAULT_TOLERANCE, PAPER_PROPERTIES])
    return Section(lines, exit_code(conclusion))


def verdict_lines(results: Sequence[PropertyResult | TheoremResult], rows: Sequence[Sequence[str]]) -> list[str]:
    """Return the demo's result lines: each of `rows` with a check mark if everything passed, or else the failures."""
    failed = [result for result in results if result.verdict not in ("holds", "proved")]
    if failed:
        return [f"{INDENT}{result.name}: {result.verdict}" for result in failed]
    assert {name for row in rows for name in row} <= {result.name for result in results}
    return [line for row in rows for line in abridged(row, f"{INDENT}✓ ")]


def judge_faulty_raft() -> Section:
    judgement = judge_adapter(
        ReferenceAdapter(design_of(FAULTY_RAFT).rules), only=["scripts"], servers=5, fail_fast=True
    )
    if judgement.violation is None:
        code = INCONCLUSIVE if judgement.verdict == "inconclusive" else VIOLATED
        return Section(wrapped(f"{judgement.verdict.upper()}: the oracle has not found the bug", INDENT), code)
    found = judgement.findings[0].main
    lines = wrapped("REJECT, as expected: it loses a committed entry, as in the paper's Figure 8", INDENT)
    for step, deviation in found.causes:
        cause = deviation_text(deviation.first, f"In step {step}, server {found.server_of(step)}")
        lines += wrapped(cause, f"{INDENT}cause   ")
    effect = f"Step {len(found.saved.numbered_steps)} violates {found.violation.requirement}: {found.violation.reason}."
    lines += wrapped(effect, f"{INDENT}effect  ")
    return Section(lines, SUCCESS)

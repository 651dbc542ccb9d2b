"""`raftproof demo`: check, prove and judge, on one screen. `make run` runs it."""

import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from operator import call
from typing import NamedTuple

import typer

from raftproof.adapter.api import judge_adapter
from raftproof.adapter.reference import ReferenceAdapter
from raftproof.cli import options as o
from raftproof.cli.check.levels import LevelResult
from raftproof.cli.check.levels_report import level_words
from raftproof.cli.exits import EXIT_CODES, INCONCLUSIVE, SUCCESS, VIOLATED
from raftproof.cli.progress import status_on_stderr
from raftproof.engine import PropertyResult
from raftproof.engine.checking import run_check
from raftproof.model import PropertyKind
from raftproof.prove import TheoremResult, prove_quorums, prove_raft, verdict_of
from raftproof.raft import Bounds, raft_properties, raft_system
from raftproof.raft.rules import needs_full_audit, variant_named
from raftproof.raft.terms import by_terms
from raftproof.tasks import tasks_on
from raftproof.wrapping import wrapped
from raftspec import properties

CLUSTERS = (Bounds(servers=5, terms=2, writes=0, crashes=1), Bounds(servers=3, terms=2, writes=1, crashes=1))
"""Even without a client's write, each leader replicates and commits an entry."""

EXCLUDED = "excluded here: heartbeats, reads, snapshots, PreVote, transfers, membership changes, liveness"

ABOUT_EXCLUDED = (
    properties.SNAPSHOTS_ONLY_ADVANCE,
    properties.SNAPSHOTS_MATCH_THEIR_ENTRIES,
    properties.ONLY_CURRENT_ANSWERS_CONFIRM_READS,
)
"""These properties are true only because their subject never occurs, so they are not counted."""

FAULTY_RAFT = "commit-old-terms"

PAPER_PROPERTIES = (
    "Election Safety",
    "Leader Append-Only",
    "Log Matching",
    "Leader Completeness",
    "State Machine Safety",
)
"""Those of Figure 3."""

FAULT_TOLERANCE = (
    "Any two quorums share a server",
    "2k+1 servers survive k failures",
    "2k servers survive k-1 failures",
)

SUBJECTS = {
    "check": "every behaviour of our code on a faulty network",
    "prove": "the quorum rules and the specification, for every cluster size",
    "judge": "a faulty Raft in another process, whose leader commits entries of earlier terms",
}

NEXT_COMMANDS = """\
Next, after `source .venv/bin/activate` in a clone:
  raftproof check            the whole suite: also reads, snapshots, membership changes and liveness
  raftproof prove code       the proof that the Python code of the core refines the specification
  raftproof prove liveness   the proof that it elects a leader and answers all requests"""

INDENT = "  "


class Section(NamedTuple):
    """The report on one use. Its exit code is 0 only for the expected verdict."""

    lines: list[str]
    exit_code: int


def demo(workers: o.WorkersOption = None) -> int:
    """Show the three uses in under a minute: check, prove and judge.

    It explores every behaviour of five and of three servers in two terms, with any number of crashes. It proves the
    quorum rules and the safety of the specification, for every cluster size. And it drives a Raft with the bug of the
    paper's Figure 8, which the oracle must reject. Nothing is cached: each verdict is computed anew.

    Exit codes:
      0  the cluster holds, the theorems are proved, and the faulty Raft is rejected
      1  one of them is not
      2  invalid options
      3  inconclusive: Z3 gave up, or Ctrl-C

    Examples:
      raftproof demo
    """
    uses: dict[str, Callable[[], Section]] = {
        "check": check_cluster,
        "prove": prove_theorems,
        "judge": judge_faulty_raft,
    }
    exit_codes = []
    with tasks_on(workers) as tasks:
        sections = tasks.map(call, uses.values())
        for use in uses:
            typer.echo(f"{use}: {SUBJECTS[use]}")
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
        system = replace(raft_system(bounds), audit=needs_full_audit(None))
        result = run_check(system, raft_properties(bounds), relaxed=by_terms(system, bounds))
        applying = {checked.name for checked in result.properties if checked.kind is PropertyKind.ALWAYS}
        applying -= {idle.name for idle in ABOUT_EXCLUDED}
        size = f"{len(applying)} properties, {result.states:,} states ({result.seconds:.1f} s)"
        lines.append(f"{INDENT}{result.verdict.upper()}: {level_words(LevelResult(bounds, result))}; {size}")
        if result.verdict != "holds":
            break
    lines += verdict_lines(result.properties, [PAPER_PROPERTIES])
    return Section([*lines, INDENT + EXCLUDED], EXIT_CODES[result.verdict])


def prove_theorems() -> Section:
    started = time.monotonic()
    quorums = prove_quorums()
    safety = prove_raft().outcomes
    theorems = [*quorums, *safety]
    verdict = verdict_of(theorems)
    size = f"{len(quorums)} theorems about quorums, {len(safety)} about the specification"
    lines = [f"{INDENT}{verdict.upper()}: {size} ({time.monotonic() - started:.1f} s)"]
    lines += verdict_lines(theorems, [*([name] for name in FAULT_TOLERANCE), PAPER_PROPERTIES])
    return Section(lines, EXIT_CODES[verdict])


def verdict_lines(results: Sequence[PropertyResult | TheoremResult], rows: Sequence[Sequence[str]]) -> list[str]:
    """Return a line for each row of names if all results are true; otherwise one for each result that is not."""
    failed = [each for each in results if each.verdict not in ("holds", "proved")]
    if failed:
        return [f"{INDENT}{each.name}: {each.verdict}" for each in failed]
    assert {name for row in rows for name in row} <= {each.name for each in results}
    return [f"{INDENT}✓ {', '.join(row)}" for row in rows]


def judge_faulty_raft() -> Section:
    judgement = judge_adapter(ReferenceAdapter(variant_named(FAULTY_RAFT)), only=["scripts"], servers=5, fail_fast=True)
    if judgement.violation is None:
        exit_code = INCONCLUSIVE if judgement.verdict == "inconclusive" else VIOLATED
        return Section(wrapped(f"{judgement.verdict.upper()}: the oracle has not found the bug", INDENT), exit_code)
    found = judgement.findings[0].main
    lines = [f"{INDENT}REJECT, as expected: in the schedule of the paper's Figure 8, it loses committed entries"]
    for request, deviation in found.causes:
        lines += wrapped(f"request {request}, {deviation.first.rule}: {deviation.first.reason}", f"{INDENT}cause   ")
    lines += wrapped(f"request {found.length}, {found.violation.rule}: {found.violation.reason}", f"{INDENT}effect  ")
    return Section(lines, SUCCESS)

"""Reports of `raftproof prove`, as text and JSON."""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple

import typer
import z3
from rich.table import Column, Table
from rich.text import Text

from raftproof.cli.output import stdout
from raftproof.prove import DisjointQuorums, Outcome, RuleResult, WeightsResult, verdict_of
from raftproof.prove.quorum.rule_tolerance import Tolerance
from raftproof.prove.quorum.weights import HeavyQuorums
from raftproof.prove.results import in_words
from raftproof.raft.bounds import counted
from raftproof.verdict import Verdict

SYMBOLS = {"proved": "✓", "refuted": "✗", "inconclusive": "?"}

RAFT_ASSUMPTION = "quorums at most one configuration change apart share a server; raftproof prove quorum proves this"
"""The assumption of the proof of Raft's safety."""

MAX_LISTED_SERVERS = 1_000
"""Larger quorums are null in JSON documents."""


class ProofReport(NamedTuple):
    """A verdict, its JSON document, and a function that prints it."""

    verdict: Verdict
    document: dict[str, Any]
    show: Callable[[], None]


def document_of(what: str, verdict: Verdict, outcomes: Iterable[Outcome], **more: Any) -> dict[str, Any]:
    """Return the fields of all documents, and more."""
    theorems = [outcome.to_dict() for outcome in outcomes]
    return {
        "solver": f"Z3 {z3.get_version_string()}",
        "what": what,
        "verdict": verdict,
        "seconds": round(sum(theorem["seconds"] for theorem in theorems), 3),
        "theorems": theorems,
        **more,
    }


# Theorems


def report_of_theorems(what: str, outcomes: Sequence[Outcome]) -> ProofReport:
    verdict = verdict_of(outcomes)
    assumption = RAFT_ASSUMPTION if what == "raft" else None

    def show() -> None:
        numbers = (Column(name, justify="right") for name in ("queries", "seconds"))
        table = Table("", "theorem", "meaning", *numbers, box=None, pad_edge=False)
        for outcome in outcomes:
            symbol, queries, seconds = SYMBOLS[outcome.verdict], str(outcome.queries or ""), f"{outcome.seconds:.3f}"
            meaning = outcome.meaning + (f"\n→ {outcome.detail}" if outcome.detail else "")
            table.add_row(symbol, Text(outcome.name), Text(meaning), queries, seconds)
        stdout().print(table)
        for outcome in outcomes:
            if outcome.counterexample:
                typer.echo(f"\n{outcome.name}: refuted.\n{outcome.counterexample}\n")
        typer.echo(last_line(verdict, outcomes))
        if assumption:
            typer.echo(f"Assumed: {assumption}.")

    return ProofReport(verdict, document_of(what, verdict, outcomes, assumption=assumption), show)


def last_line(verdict: Verdict, outcomes: Sequence[Outcome]) -> str:
    if verdict == "proved":
        seconds = sum(outcome.seconds for outcome in outcomes)
        return f"PROVED: all {len(outcomes)} theorems, by Z3 {z3.get_version_string()} in {seconds:.1f} s."
    wanted = "refuted" if verdict == "refuted" else "inconclusive"
    names = ", ".join(outcome.name for outcome in outcomes if outcome.verdict == wanted)
    return f"REFUTED: {names}." if verdict == "refuted" else f"INCONCLUSIVE: not proved: {names}."


# Rules


def report_of_rule(result: RuleResult) -> ProofReport:
    progress, tolerance = result.progress, result.tolerance
    document = document_of(
        "quorum",
        result.verdict,
        result.outcomes,
        rule={"election": result.election, "commit": result.commit},
        counterexample=result.counterexample and quorums_document(result.counterexample),
        counterexample_without_empty_quorums=result.without_empty and quorums_document(result.without_empty),
        fixed_members=result.fixed_members,
        checked_up_to=result.checked_up_to,
        progress={"clusters": progress.sizes, "without_quorum": progress.without, "always_from": progress.from_on},
        tolerance=tolerance,
    )

    def show() -> None:
        typer.echo(headline_of_rule(result))
        show_outcomes(result.outcomes)
        if result.without_empty:
            pair = f"With {result.without_empty.servers:,} servers, {result.without_empty.in_words()} are disjoint"
            typer.echo(f"\n{pair}: the smallest cluster with disjoint quorums that are not empty.")
        if tolerance:
            typer.echo()
            stdout().print(tolerance_table(tolerance, result.same_rule))
            typer.echo(f"\n{tolerance.in_words()}")
        if progress.in_words():
            typer.echo(("" if tolerance else "\n") + progress.in_words())

    return ProofReport(result.verdict, document, show)


def headline_of_rule(result: RuleResult) -> str:
    rule = f"quorums of {result.election}"
    if not result.same_rule:
        rule = f"election quorums of {result.election} and commit quorums of {result.commit}"
    if result.counterexample:
        pair = result.counterexample
        count = counted(pair.servers, "server", "servers")
        return f"REFUTED: {rule} need not overlap; with {count}, {pair.in_words()} are disjoint."
    if result.verdict == "inconclusive":
        return f"INCONCLUSIVE: {rule} overlap for n <= {result.checked_up_to:,}; beyond that, Z3 does not know."
    if result.verdict == "vacuous":
        return f"VACUOUS: {rule} overlap, but only because no cluster has one: it is safe, but useless."
    if result.fixed_members:
        return f"PROVED for fixed members only: {rule} overlap in clusters of every size n."
    return f"PROVED: {rule} overlap as Raft needs it, in clusters of every size n."


def show_outcomes(outcomes: Iterable[Outcome]) -> None:
    for outcome in outcomes:
        detail = f" ({outcome.detail})" if outcome.detail else ""
        typer.echo(f"  {SYMBOLS[outcome.verdict]} {outcome.name}: {outcome.verdict}{detail}, {outcome.seconds:.3f} s")


def tolerance_table(tolerance: Tolerance, same_rule: bool) -> Table:
    titles = ["servers", "quorum", "survives"]
    if not same_rule:
        titles = ["servers", "election quorum", "elections survive", "commit quorum", "commits survive", "both survive"]
    columns = (Column(title, justify="right") for title in (*titles, "a majority would"))
    table = Table(*columns, box=None, pad_edge=False)
    for row in tolerance.rows:
        numbers = [row.servers, row.election, row.survives, row.majority_survives]
        if not same_rule:
            numbers[2:3] = [row.elections_survive, row.commit, row.commits_survive, row.survives]
        table.add_row(*("no quorum" if number is None else str(number) for number in numbers))
    return table


def quorums_document(pair: DisjointQuorums) -> dict[str, Any]:
    sets = {"first": names(pair.first), "second": names(pair.second)}
    return {"servers": pair.servers, "added": pair.added, **sets, "text": pair.in_words()}


def names(servers: Sequence[int]) -> list[str] | None:
    """Return the names of servers, None if there are too many."""
    return [f"s{server}" for server in servers] if len(servers) <= MAX_LISTED_SERVERS else None


# Weights


def report_of_weights(result: WeightsResult) -> ProofReport:
    kinds = {"quorum": result.election}
    if result.election.threshold != result.commit.threshold:
        kinds = {"election quorum": result.election, "commit quorum": result.commit}
    pair = result.counterexample
    document = document_of(
        "quorum",
        result.verdict,
        result.outcomes,
        rule={"election": result.election.rule, "commit": result.commit.rule},
        weights=result.weights,
        counterexample=pair and {"first": names(pair[0]), "second": names(pair[1])},
        survives=result.survives,
        equal_weights_survive=result.equal_weights_survive,
        minimal_quorums={
            kind: {"threshold": one.threshold, "count": one.count, "first": [*map(names, one.minimal)]}
            for kind, one in kinds.items()
        },
    )

    def show() -> None:
        typer.echo(headline_of_weights(result))
        show_outcomes(result.outcomes)
        typer.echo()
        for kind, quorums in kinds.items():
            typer.echo(quorums_line(kind, quorums, result.total))
        if result.verdict == "proved":
            survived, usual = counted(result.survives or 0, "failure", "failures"), result.equal_weights_survive
            typer.echo(f"It survives {survived} in the worst case; equal weights would survive {usual}.")

    return ProofReport(result.verdict, document, show)


def headline_of_weights(result: WeightsResult) -> str:
    cluster = f"with weights {', '.join(map(str, result.weights))}"
    if result.counterexample:
        first, second = map(in_words, result.counterexample)
        return f"REFUTED: {cluster}, quorums need not overlap: {first} and {second} are disjoint."
    if result.verdict == "vacuous":
        return f"VACUOUS: {cluster}, all servers together have less weight than a quorum: safe, but useless."
    return f"PROVED: {cluster}, quorums overlap. This proves nothing about other clusters or changes of members."


def quorums_line(kind: str, quorums: HeavyQuorums, total: int) -> str:
    """Return the weight of a quorum, and the minimal quorums."""
    article = "An" if kind.startswith("e") else "A"
    needed = f"{article} {kind} has at least weight {quorums.threshold:,} of {total:,}"
    if not quorums.count:
        return f"{needed}; there is none."
    others = quorums.count - len(quorums.minimal)
    listed = ", ".join(map(in_words, quorums.minimal)) + (f" and {others:,} more" if others else "")
    return f"{needed}; minimal: {listed}."

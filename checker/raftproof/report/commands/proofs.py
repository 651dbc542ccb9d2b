"""The reports of `raftproof prove`: for theorems, for the code, for a quorum rule, and for weighted quorums."""

import linecache
from collections.abc import Iterable, Iterator, Sequence
from enum import Enum
from pathlib import Path
from textwrap import wrap
from typing import Any, NamedTuple

import msgspec
import z3
from rich.text import Text

from raftimpl.core import types as core
from raftproof.prove import CodeProof, DisjointQuorums, Outcome, RuleResult, WeightsResult, verdict_of
from raftproof.prove.code.replay import Refutation
from raftproof.prove.quorum.rule_tolerance import Tolerance
from raftproof.prove.quorum.weights import WeightedQuorums
from raftproof.prove.results import in_words
from raftproof.report.commands.tables import number_column, plain_table, table_text
from raftproof.verdict import Verdict
from raftproof.wording import counted

SYMBOLS = {"proved": "✓", "refuted": "✗", "inconclusive": "?"}

RAFT_ASSUMPTION = "quorums at most one configuration change apart share a server; raftproof prove quorum proves this"
"""The assumption of the proof of Raft's safety."""

CODE_ASSUMPTION = "the specification is safe; raftproof prove raft proves this"

MAX_LISTED_SERVERS = 1_000
"""Larger quorums are null in JSON documents."""


class ProofReport(NamedTuple):
    """A verdict, with its report as JSON values and as text."""

    verdict: Verdict
    document: dict[str, Any]
    text: str


def proof_document(subject: str, verdict: Verdict, outcomes: Iterable[Outcome], **more: Any) -> dict[str, Any]:
    """Return the fields that all three reports have, and `more`."""
    theorems = [outcome.to_dict() for outcome in outcomes]
    return {
        "solver": f"Z3 {z3.get_version_string()}",
        "what": subject,
        "verdict": verdict,
        "seconds": round(sum(theorem["seconds"] for theorem in theorems), 3),
        "theorems": theorems,
        **more,
    }


def outcome_lines(outcomes: Iterable[Outcome]) -> Iterator[str]:
    for outcome in outcomes:
        detail = f" ({outcome.detail})" if outcome.detail else ""
        yield f"  {SYMBOLS[outcome.verdict]} {outcome.name}: {outcome.verdict}{detail}, {outcome.seconds:.3f} s"


def server_names(servers: Sequence[int]) -> list[str] | None:
    """Return the names of servers, or None if there are too many."""
    return [f"s{server}" for server in servers] if len(servers) <= MAX_LISTED_SERVERS else None


# Theorems


def theorems_report(subject: str, outcomes: Sequence[Outcome]) -> ProofReport:
    """Return the report on the theorems of a subject: "quorum" or "raft"."""
    verdict = verdict_of(outcomes)
    lines = [theorems_table(outcomes)]
    lines += counterexample_lines(outcomes)
    lines.append(theorems_verdict_line(verdict, outcomes))
    assumption = RAFT_ASSUMPTION if subject == "raft" else None
    if assumption:
        lines.append(f"Assumed: {assumption}.")
    return ProofReport(verdict, proof_document(subject, verdict, outcomes, assumption=assumption), "\n".join(lines))


def counterexample_lines(outcomes: Sequence[Outcome]) -> list[str]:
    return [f"\n{each.name}: refuted.\n{each.counterexample}\n" for each in outcomes if each.counterexample]


def theorems_table(outcomes: Sequence[Outcome]) -> str:
    table = plain_table("", "theorem", "meaning", number_column("queries"), number_column("seconds"))
    for outcome in outcomes:
        meaning = f"{outcome.meaning}\n→ {outcome.detail}" if outcome.detail else outcome.meaning
        table.add_row(
            SYMBOLS[outcome.verdict],
            Text(outcome.name),  # in a plain string, rich would read brackets as markup
            Text(meaning),
            str(outcome.queries or ""),
            f"{outcome.seconds:.3f}",
        )
    return table_text(table)


def theorems_verdict_line(verdict: Verdict, outcomes: Sequence[Outcome]) -> str:
    if verdict == "proved":
        seconds = sum(outcome.seconds for outcome in outcomes)
        return f"PROVED: all {len(outcomes)} theorems, by Z3 {z3.get_version_string()} in {seconds:.1f} s."
    names = ", ".join(outcome.name for outcome in outcomes if outcome.verdict == verdict)
    return f"REFUTED: {names}." if verdict == "refuted" else f"INCONCLUSIVE: not proved: {names}."


# The code


def code_report(subject: str, earlier: Sequence[Outcome], proof: CodeProof, rules: str | None) -> ProofReport:
    """Return the report on the code of some rules. If the subject is "all", `earlier` has the other theorems."""
    outcomes = [*earlier, *proof.outcomes]
    verdict = verdict_of(outcomes)
    paths = sum(result.paths for result in proof.results)
    examples = sum(result.examples for result in proof.results)
    lines = [theorems_table(outcomes), *counterexample_lines(earlier)]
    if proof.refutation:
        lines += ["", *refutation_lines(proof.refutation), ""]
    lines.append(theorems_verdict_line(verdict, outcomes))
    if verdict == "proved":
        lines.append(f"The code of {rules or 'the core'} has {paths:,} paths.")
        if examples:
            lines.append(f"CPython agrees on an example of {examples:,} of them; the others are proved impossible.")
    assumption = CODE_ASSUMPTION if subject == "code" else None
    if assumption and verdict == "proved":
        lines.append(f"Assumed: {assumption}.")
    found = proof.refutation and refutation_document(proof.refutation)
    more = {"assumption": assumption, "rules": rules, "paths": paths, "compared_paths": examples, "refutation": found}
    return ProofReport(verdict, proof_document(subject, verdict, outcomes, **more), "\n".join(lines))


def refutation_lines(found: Refutation) -> Iterator[str]:
    replay = found.replay
    yield f"{shown_path(found.place.file)}:{found.place.line}: in {found.place.function}"
    yield f"    {linecache.getline(found.place.file, found.place.line).strip()}"
    yield from labelled("Broken", found.condition)
    yield ""
    yield "This step was replayed on CPython. Its state satisfies the invariant, but may be unreachable."
    yield from labelled("Options", ", ".join(f"{name}={value}" for name, value in replay.options.items()))
    yield from labelled("State", brief(replay.before))
    yield from labelled("Input", brief(replay.given) if replay.given else "a crash and a restart")
    decisions = [call for call in replay.calls if type(call.result) in (bool, int)]
    if decisions:
        texts = (f"{call.place.function.rpartition('.')[2]} → {call.result}" for call in decisions)
        yield from labelled("Rules", ", ".join(dict.fromkeys(texts)))
    if isinstance(replay.result, core.Step) and isinstance(replay.result.state, core.ServerState):
        after = msgspec.structs.asdict(replay.result.state)
        changes = [f"{name}={brief(value)}" for name, value in after.items() if value != getattr(replay.before, name)]
        yield from labelled("Changes", ", ".join(changes) or "none")
        yield from labelled("Outputs", brief(replay.result.outputs))
    elif not replay.error:
        yield from labelled("Result", brief(replay.result))


def labelled(label: str, text: str) -> list[str]:
    return wrap(text, 100, initial_indent=f"  {label + ':':11}", subsequent_indent=" " * 13, break_on_hyphens=False)


def brief(value: Any) -> str:
    """Return a value of the core as Python code, without the fields that have their default."""
    if isinstance(value, msgspec.Struct):
        fields = [each for each in msgspec.structs.fields(value) if getattr(value, each.name) != each.default]
        return (
            f"{type(value).__name__}({', '.join(f'{each.name}={brief(getattr(value, each.name))}' for each in fields)})"
        )
    if isinstance(value, frozenset) and value:
        return "{" + ", ".join(map(str, sorted(value))) + "}"
    if type(value) is tuple:
        return f"({', '.join(map(brief, value))}{',' if len(value) == 1 else ''})"
    return str(value) if isinstance(value, Enum) else repr(value)


def shown_path(file: str) -> str:
    return str(Path(file).relative_to(Path.cwd())) if Path(file).is_relative_to(Path.cwd()) else file


def refutation_document(found: Refutation) -> dict[str, Any]:
    replay = found.replay
    return {
        "condition": found.condition,
        **found.place._asdict(),
        "options": replay.options,
        "state": repr(replay.before),
        "input": replay.given and repr(replay.given),
        "result": None if replay.error else repr(replay.result),
        "error": replay.error or None,
    }


# Quorum rules


def rule_report(result: RuleResult) -> ProofReport:
    progress = result.progress
    document = proof_document(
        "quorum",
        result.verdict,
        result.outcomes,
        rule={"election": result.election, "commit": result.commit},
        counterexample=disjoint_quorums_document(result.counterexample),
        counterexample_without_empty_quorums=disjoint_quorums_document(result.without_empty),
        fixed_members=result.fixed_members,
        checked_up_to=result.checked_up_to,
        progress={"clusters": progress.sizes, "without_quorum": progress.without, "always_from": progress.from_on},
        tolerance=result.tolerance,
    )
    return ProofReport(result.verdict, document, "\n".join(rule_lines(result)))


def rule_lines(result: RuleResult) -> Iterator[str]:
    yield rule_headline(result)
    yield from outcome_lines(result.outcomes)
    if result.without_empty:
        pair = f"With {result.without_empty.servers:,} servers, {result.without_empty.in_words()} are disjoint"
        yield f"\n{pair}: the smallest cluster with disjoint quorums that are not empty."
    if result.tolerance:
        yield f"\n{tolerance_table(result.tolerance, result.same_rule)}"
        yield f"\n{result.tolerance.in_words()}"
    progress = result.progress.in_words()
    if progress:
        yield progress if result.tolerance else f"\n{progress}"


def rule_headline(result: RuleResult) -> str:
    rule = f"quorums of {result.election}"
    if not result.same_rule:
        rule = f"election quorums of {result.election} and commit quorums of {result.commit}"
    if result.counterexample:
        pair = result.counterexample
        count = counted(pair.servers, "server")
        return f"REFUTED: {rule} need not overlap; with {count}, {pair.in_words()} are disjoint."
    if result.verdict == "inconclusive":
        return f"INCONCLUSIVE: {rule} overlap for n <= {result.checked_up_to:,}; beyond that, Z3 does not know."
    if result.verdict == "vacuous":
        return f"VACUOUS: {rule} overlap, but only because no cluster has one: it is safe, but useless."
    if result.fixed_members:
        return f"PROVED for fixed members only: {rule} overlap in clusters of every size n."
    return f"PROVED: {rule} overlap as Raft needs it, in clusters of every size n."


def tolerance_table(tolerance: Tolerance, same_rule: bool) -> str:
    """Return the quorum sizes of small clusters, and the number of failures that each survives."""
    if same_rule:
        titles = ["quorum", "survives"]
    else:
        titles = ["election quorum", "elections survive", "commit quorum", "commits survive", "both survive"]
    table = plain_table(*map(number_column, ["servers", *titles, "a majority would"]))
    for row in tolerance.rows:
        if same_rule:
            numbers = [row.election, row.survives]
        else:
            numbers = [row.election, row.elections_survive, row.commit, row.commits_survive, row.survives]
        cells = [row.servers, *numbers, row.majority_survives]
        table.add_row(*("no quorum" if cell is None else str(cell) for cell in cells))
    return table_text(table)


def disjoint_quorums_document(pair: DisjointQuorums | None) -> dict[str, Any] | None:
    if pair is None:
        return None
    return {
        "servers": pair.servers,
        "added": pair.added,
        "first": server_names(pair.first),
        "second": server_names(pair.second),
        "text": pair.in_words(),
    }


# Weighted quorums


def weights_report(result: WeightsResult) -> ProofReport:
    counterexample = None
    if result.counterexample:
        first, second = result.counterexample
        counterexample = {"first": server_names(first), "second": server_names(second)}
    minimal_quorums = {}
    for kind, quorums in quorums_by_kind(result).items():
        listed = [server_names(quorum) for quorum in quorums.minimal]
        minimal_quorums[kind] = {"threshold": quorums.threshold, "count": quorums.count, "first": listed}
    document = proof_document(
        "quorum",
        result.verdict,
        result.outcomes,
        rule={"election": result.election.rule, "commit": result.commit.rule},
        weights=result.weights,
        counterexample=counterexample,
        survives=result.survives,
        equal_weights_survive=result.equal_weights_survive,
        minimal_quorums=minimal_quorums,
    )
    return ProofReport(result.verdict, document, "\n".join(weights_lines(result)))


def quorums_by_kind(result: WeightsResult) -> dict[str, WeightedQuorums]:
    if result.election.threshold == result.commit.threshold:
        return {"quorum": result.election}
    return {"election quorum": result.election, "commit quorum": result.commit}


def weights_lines(result: WeightsResult) -> Iterator[str]:
    yield weights_headline(result)
    yield from outcome_lines(result.outcomes)
    yield ""
    for kind, quorums in quorums_by_kind(result).items():
        yield minimal_quorums_line(kind, quorums, result.total)
    if result.verdict == "proved":
        survived = counted(result.survives or 0, "failure")
        yield f"It survives {survived} in the worst case; equal weights would survive {result.equal_weights_survive}."


def weights_headline(result: WeightsResult) -> str:
    cluster = f"with weights {', '.join(map(str, result.weights))}"
    if result.counterexample:
        first, second = map(in_words, result.counterexample)
        return f"REFUTED: {cluster}, quorums need not overlap: {first} and {second} are disjoint."
    if result.verdict == "vacuous":
        return f"VACUOUS: {cluster}, all servers together have less weight than a quorum: safe, but useless."
    return f"PROVED: {cluster}, quorums overlap. This proves nothing about other clusters or changes of members."


def minimal_quorums_line(kind: str, quorums: WeightedQuorums, total: int) -> str:
    """Return the weight that a quorum needs, and the first minimal quorums."""
    article = "An" if kind.startswith("e") else "A"
    needed = f"{article} {kind} has at least weight {quorums.threshold:,} of {total:,}"
    if not quorums.count:
        return f"{needed}; there is none."
    listed = ", ".join(map(in_words, quorums.minimal))
    others = quorums.count - len(quorums.minimal)
    if others:
        listed += f" and {others:,} more"
    return f"{needed}; minimal: {listed}."

"""The reports of `raftproof prove`: for theorems and for the code."""

import linecache
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import Enum
from pathlib import Path
from textwrap import wrap
from typing import Any, NamedTuple

import msgspec
import z3
from rich.text import Text

from raftimpl.core import types as core
from raftproof.prove import CodeProof, TheoremResult, verdict_of
from raftproof.prove.code.assumptions import ASSUMPTIONS as SAFETY_ASSUMPTIONS
from raftproof.prove.code.assumptions import OPTIONS
from raftproof.prove.code.replay import Refutation
from raftproof.prove.liveness.assumptions import ASSUMPTIONS as LIVENESS_ASSUMPTIONS
from raftproof.prove.liveness.assumptions import SCOPE as LIVENESS_SCOPE
from raftproof.raft.rules import variant_options
from raftproof.report.tables import number_column, plain_table, table_text
from raftproof.verdict import Verdict
from raftproof.wording import counted
from raftproof.wrapping import wrapped

SYMBOLS = {"proved": "✓", "refuted": "✗", "deviates": "≠", "inconclusive": "?"}

RAFT_ASSUMPTION = (
    "quorums at most one configuration change apart share a server, unless both only commit; "
    "raftproof prove quorum proves this"
)
"""The assumption of the proof of Raft's safety."""

QUORUM_ASSUMPTION = "each voter has one vote, and servers may crash, but are not Byzantine"

EARLIER_PROOF = {
    "code": "the specification is safe; raftproof prove raft proves this",
    "liveness": "the rules refine the specification; raftproof prove code proves this",
}


class ProofReport(NamedTuple):
    """A verdict, with its report as JSON values and as text."""

    verdict: Verdict
    document: dict[str, Any]
    text: str


def proof_document(subject: str, verdict: Verdict, outcomes: Iterable[TheoremResult], **more: Any) -> dict[str, Any]:
    """Return the fields that all reports of proofs have, and `more`."""
    theorems = [outcome.to_dict() for outcome in outcomes]
    return {
        "solver": f"Z3 {z3.get_version_string()}",
        "what": subject,
        "verdict": verdict,
        "seconds": round(sum(theorem["seconds"] for theorem in theorems), 3),
        "theorems": theorems,
        **more,
    }


# Theorems


def theorems_report(subject: str, outcomes: Sequence[TheoremResult]) -> ProofReport:
    """Return the report on the theorems of a subject: "quorum" or "raft"."""
    verdict = verdict_of(outcomes)
    lines = [theorems_table(outcomes)]
    lines += counterexample_lines(outcomes)
    lines.append(theorems_verdict_line(verdict, outcomes))
    assumption = RAFT_ASSUMPTION if subject == "raft" else QUORUM_ASSUMPTION
    lines.append(f"Assumed: {assumption}.")
    return ProofReport(
        verdict,
        proof_document(subject, verdict, outcomes, assumption=assumption, assumptions=[assumption]),
        "\n".join(lines),
    )


def counterexample_lines(outcomes: Sequence[TheoremResult]) -> list[str]:
    return [f"\n{each.name}: refuted.\n{each.counterexample}\n" for each in outcomes if each.counterexample]


def theorems_table(outcomes: Sequence[TheoremResult]) -> str:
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


def theorems_verdict_line(verdict: Verdict, outcomes: Sequence[TheoremResult]) -> str:
    if verdict == "proved":
        seconds = sum(outcome.seconds for outcome in outcomes)
        return f"PROVED: all {len(outcomes)} theorems, by Z3 {z3.get_version_string()} in {seconds:.1f} s."
    names = ", ".join(outcome.name for outcome in outcomes if outcome.verdict == verdict)
    if verdict == "deviates":
        return f"DEVIATES: {names}. The proof does not cover these rules."
    return f"REFUTED: {names}." if verdict == "refuted" else f"INCONCLUSIVE: not proved: {names}."


# The code


def code_report(
    subject: str,
    earlier: Sequence[TheoremResult],
    proofs: Mapping[str, CodeProof],
    rules: str | None,
    quorums: str = "",
) -> ProofReport:
    """Return the report on the proofs "code" and "liveness" of some rules. `earlier` has the theorems before them."""
    results = [result for proof in proofs.values() for result in proof.results]
    outcomes = [*earlier, *(result.outcome for result in results)]
    verdict = verdict_of(outcomes)
    lines = [theorems_table(outcomes), *counterexample_lines(earlier)]
    for name, proof in proofs.items():
        if proof.refutation:
            advice = advice_lines(name, proof.refutation, rules)
            lines += ["", *refutation_lines(proof.refutation), *advice, ""]
    extensions = next(iter(proofs.values())).extensions
    if extensions:
        lines += ["The theorems are about:", *(line for text in extensions for line in wrapped(text, "- ")), ""]
    lines.append(theorems_verdict_line(verdict, outcomes))
    first = next(iter(proofs.values())).results  # both proofs follow the same code
    paths = sum(result.paths for result in first)
    examples = sum(result.examples for result in first)
    if verdict == "proved":
        lines += wrapped(LIVENESS_SCOPE) if "liveness" in proofs else []
        lines.append(f"The code of {rules or 'the core'}{quorums} has {counted(paths, 'path')}.")
        if examples:
            lines.append(f"CPython agrees on an example of {examples:,} of them; the others are proved impossible.")
    assumptions = assumptions_of(subject)
    found = next(filter(None, (proof.refutation for proof in proofs.values())), None)
    if verdict != "refuted" and not found:
        for heading, texts in assumptions.items():
            lines += ["", f"Assumed {heading}:", *(line for text in texts for line in wrapped(text, "- "))]
    more = {
        "assumption": EARLIER_PROOF.get(subject),
        "assumptions": [text for texts in assumptions.values() for text in texts],
        "rules": rules,
        "extensions": extensions,
        "paths": paths,
        "compared_paths": examples,
        "refutation": found and refutation_document(found),
    }
    return ProofReport(verdict, proof_document(subject, verdict, outcomes, **more), "\n".join(lines))


def assumptions_of(subject: str) -> dict[str, list[str]]:
    """Return the assumptions of "code", "liveness" or "all", under their headings."""
    of_safety = [EARLIER_PROOF.get(subject, QUORUM_ASSUMPTION)]
    of_safety += [f"{name}: {text}" for name, text in SAFETY_ASSUMPTIONS.items()]
    of_liveness = [f"{each.name}: {each.text}" for each in LIVENESS_ASSUMPTIONS]
    return {"for safety": of_safety} | ({} if subject == "code" else {"for liveness, too": of_liveness})


def advice_lines(proof: str, found: Refutation, rules: str | None) -> list[str]:
    """Return the limits of a counterexample, and the command that searches for a real bug."""
    if found.rests_on:
        advice = [
            f"The step depends on {' and '.join(found.rests_on)}.",
            "The proof allows any value there, also one that no cluster reaches. To search for a real bug:",
        ]
    elif proof == "liveness":
        advice = ["The law is sufficient for liveness, not necessary. To search for a real standstill:"]
    elif found.is_deviation:
        advice = ["A deviation may be safe for another reason than Raft's. To search for a violated property:"]
    else:
        return []
    advice.append("  " + shlex.join(["raftproof", "check", *variant_options(rules)]))
    if own := [f"{name}={value!r}" for name, value in found.replay.options.items() if name not in OPTIONS]:
        advice.append(f"That command uses the defaults of your options. This step has {', '.join(own)}.")
    return ["", *advice]


def refutation_lines(found: Refutation) -> Iterator[str]:
    replay = found.replay
    yield f"{shown_path(found.place.file)}:{found.place.line}: in {found.place.function}"
    yield f"    {linecache.getline(found.place.file, found.place.line).strip()}"
    yield from labelled("Broken", found.condition)
    yield ""
    yield "This step was replayed on CPython. Its state satisfies the invariant, but may be unreachable."
    yield from labelled("Options", ", ".join(f"{name}={value}" for name, value in replay.options.items()))
    yield from labelled("State", brief(replay.before))
    label = "Disk" if isinstance(replay.given, core.DurableState) else "Input"
    yield from labelled(label, brief(replay.given) if replay.given else "a crash and a restart")
    decisions = [call for call in replay.calls if type(call.result) in (bool, int)]
    if decisions:
        texts = (f"{call.place.function.rpartition('.')[2]} → {call.result}" for call in decisions)
        yield from labelled("Rules", ", ".join(dict.fromkeys(texts)))
    if isinstance(replay.result, core.Step) and isinstance(replay.result.state, core.ServerState):
        after = msgspec.structs.asdict(replay.result.state)
        before = msgspec.structs.asdict(replay.before)
        changes = [f"{name}={brief(value)}" for name, value in after.items() if (name, value) not in before.items()]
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
        "rests_on": list(found.rests_on),
        **found.place._asdict(),
        "options": {
            name: each if isinstance(each, int | None) else repr(each) for name, each in replay.options.items()
        },
        "state": repr(replay.before),
        "input": replay.given and repr(replay.given),
        "result": None if replay.error else repr(replay.result),
        "error": replay.error or None,
    }

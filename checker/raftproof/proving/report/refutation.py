"""The step that refutes a theorem about the code, as text and as JSON values."""

import linecache
import shlex
from collections.abc import Iterator
from enum import Enum
from pathlib import Path
from typing import Any

import msgspec

from raftimpl.core import types as core
from raftproof.common.report.model import Block, Paragraph
from raftproof.proving.code.assumptions import OPTIONS
from raftproof.proving.code.counterexamples import Refutation


def advice_blocks(subject: str, found: Refutation, check_options: list[str]) -> list[Block]:
    """Return the limits of a counterexample, and the command that searches for a real bug."""
    if found.guess:
        advice = (
            f"The prover has guessed {found.guess}, and your action may allow the step with other arguments. "
            "To search for a real bug:"
        )
    elif found.rests_on:
        advice = (
            f"The step depends on {' and '.join(found.rests_on)}. The proof has found no invariant that rules out such "
            "values, but perhaps no cluster reaches them. To search for a real bug:"
        )
    elif subject == "liveness":
        advice = "The proof needs this lemma, but the cluster may still make progress. To search for a liveness bug:"
    elif found.is_deviation:
        advice = "Rules that deviate from Raft may still be safe for another reason. To search for a violated property:"
    else:
        advice = "To search for a run in which a whole cluster fails:"
    blocks: list[Block] = [Paragraph(advice), "  " + shlex.join(["raftproof", "check", *check_options])]
    if custom := [f"{name}={value!r}" for name, value in found.replay.options.items() if name not in OPTIONS]:
        blocks.append(
            Paragraph(f"That command uses the defaults of your options, whereas this step has {', '.join(custom)}.")
        )
    return blocks


def refutation_blocks(found: Refutation) -> Iterator[Block]:
    replay = found.replay
    yield f"{shown_path(found.place.file)}:{found.place.line}: in {found.place.function}"
    yield f"    {linecache.getline(found.place.file, found.place.line).strip()}"
    yield labelled("Unproved" if found.verdict == "inconclusive" else "Violates", found.condition)
    yield ""
    yield Paragraph(
        "The step below was confirmed by running the code, but a real cluster may never reach its starting state."
    )
    yield labelled("Options", ", ".join(f"{name}={value}" for name, value in replay.options.items()))
    yield labelled("State", brief(replay.before))
    label = "Disk" if isinstance(replay.given, core.DurableState) else "Input"
    yield labelled(label, brief(replay.given) if replay.given else "a crash and a restart")
    decisions = [call for call in replay.calls if type(call.result) in (bool, int)]
    if decisions:
        texts = (f"{call.place.function.rpartition('.')[2]} → {call.result}" for call in decisions)
        yield labelled("Calls", ", ".join(dict.fromkeys(texts)))
    if isinstance(replay.result, core.Step) and isinstance(replay.result.state, core.ServerState):
        after = msgspec.structs.asdict(replay.result.state)
        before = msgspec.structs.asdict(replay.before)
        changes = [f"{name}={brief(value)}" for name, value in after.items() if (name, value) not in before.items()]
        yield labelled("Changes", ", ".join(changes) or "none")
        yield labelled("Outputs", brief(replay.result.outputs))
    elif not replay.error:
        yield labelled("Result", brief(replay.result))


def labelled(label: str, text: str) -> Paragraph:
    return Paragraph(text, f"  {label + ':':11}")


def brief(value: Any) -> str:
    """Return a value of the core as Python code, without the fields that have their default."""
    if isinstance(value, msgspec.Struct):
        names = [field.name for field in msgspec.structs.fields(value) if getattr(value, field.name) != field.default]
        arguments = ", ".join(f"{name}={brief(getattr(value, name))}" for name in names)
        return f"{type(value).__name__}({arguments})"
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
            name: value if isinstance(value, int | None) else repr(value) for name, value in replay.options.items()
        },
        "state": repr(replay.before),
        "input": replay.given and repr(replay.given),
        "result": None if replay.error else repr(replay.result),
        "error": replay.error or None,
    }

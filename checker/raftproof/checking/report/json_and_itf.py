"""Results and counterexamples as JSON documents; counterexamples also in the format of Quint and Apalache (ITF)."""

import enum
from dataclasses import asdict
from typing import Any

import msgspec

from raftproof.checking.engine import Counterexample, PropertyResult, ResultData, SimulatedProperty, SimulationData
from raftproof.checking.report.labels import Labels, fields_of
from raftproof.checking.report.result_narration import narration_of
from raftproof.checking.report.text import limit_text
from raftproof.common.saved_files import FileKind
from raftproof.common.version import __version__
from raftproof.model import PropertyKind
from raftproof.narration.records import Narration

SCHEMA = FileKind.REPORT.format


def result_document(
    result: ResultData | SimulationData, labels: Labels, counterexample: dict[str, Any] | None = None
) -> dict[str, Any]:
    """Return the result of an exploration or a simulation as plain JSON values.

    Args:
        result: The result of `check` or `simulate`.
        labels: Formats the model's states, inputs and messages as text.
        counterexample: Your own JSON representation of the counterexample, which replaces the default one. Pass this
            argument if your model saves and replays counterexamples in its own format.
    """
    found = result.counterexample
    if counterexample is None and found is not None:
        counterexample = counterexample_document(found, narration_of(result, found, labels))
    return {
        "schema": SCHEMA,
        "kind": "simulation" if isinstance(result, SimulationData) else "check",
        "version": __version__,
        **result.conclusion.to_dict(),
        "seconds": round(result.seconds, 3),
        **(_simulation_fields(result) if isinstance(result, SimulationData) else _exploration_fields(result)),
        **({"state_constraint": result.state_constraint} if result.state_constraint else {}),
        "counterexample": counterexample,
        "properties": [property_document(checked) for checked in result.properties],
    }


def _exploration_fields(result: ResultData) -> dict[str, Any]:
    fields: dict[str, Any] = {
        "complete": result.complete,
        "limit": limit_text(result),
        "bounds": result.bounds,
        "mode": result.mode,
        "by_epochs": result.by_epochs,
        "clock_failure": result.clock_failure and str(result.clock_failure),
        "symmetry": result.symmetry,
        "loses_messages": result.loses_messages,
        "abstract": result.is_abstract,
        "states": result.states,
        "transitions": result.transitions,
        "depth": result.depth,
        "local_states": result.local_states,
        "local_transitions": result.local_transitions,
        "local_vectors": result.local_vectors,
        "peak_memory": result.peak_memory,
        "stuck": result.stuck,
        "warning": result.warning,
        "cases": result.cases,
    }
    if result.state_constraint:
        fields["cut_off"] = result.cut_off
    if result.assumes_symmetry:
        fields["assumes_symmetry"] = True
    if result.sampled_runs:
        fields["sampled_runs"] = result.sampled_runs
    if result.counts:
        fields["counts"] = result.counts
    if result.unused is not None:
        fields["unused"] = [asdict(unused) for unused in result.unused]
    return fields


def _simulation_fields(result: SimulationData) -> dict[str, Any]:
    return {
        "limit": limit_text(result),
        "bounds": result.bounds,
        "seed": result.seed,
        "steps_per_walk": result.steps_per_walk,
        "walks": result.walks,
        "ended_early": result.ended_early,
        "steps": result.steps,
        "changes": result.changes,
        "peak_memory": result.peak_memory,
        "walk": result.walk,
        "walk_seed": result.walk_seed,
        "found_after": result.found_after,
        "exhaustive": False,
        "steps_per_second": round(result.steps_per_second),
        "statistics": {name: statistic._asdict() for name, statistic in result.statistics.items()},
    }


def property_document(checked: PropertyResult | SimulatedProperty) -> dict[str, Any]:
    fields = {"name": checked.name, "kind": checked.kind.value, "status": checked.verdict, "source": checked.source}
    if isinstance(checked, PropertyResult):
        scope = {"goal_scope": checked.goal_scope} if checked.goal_scope else {}
        return {**fields, "witness_depth": checked.witness_depth, **scope}
    return {**fields, "walks": checked.walks if checked.kind is PropertyKind.SOMETIMES else None}


def counterexample_document(found: Counterexample, narration: Narration) -> dict[str, Any]:
    """Return a counterexample as plain JSON values.

    `explanation` is the property's own; `summary` and `cause` are those that the terminal shows. Of each event, `text`
    is the exact input, and `sentence` its effect. An event has `differences` if only a design's terms allow it.
    """
    events = []
    for step in narration.steps:
        texts = {"text": narration.sentence(step, step.input), "sentence": narration.sentence(step)}
        events.append({"pid": step.lane, **texts, "changes": step.changes})
        if step.differences:
            events[-1]["differences"] = [difference.summary for difference in step.differences]
    return {
        "property": found.violated,
        "error": found.error,
        "explanation": found.explanation,
        "summary": narration.explanation or None,
        "cause": msgspec.to_builtins(narration.cause),
        **({"stuck_run": narration.stuck_run} if narration.stuck_run else {}),
        "length": found.length,
        **({} if found.loop_start is None else {"loop_start": found.loop_start}),
        **({"initial": narration.start[0].fields} if narration.has_variables else {}),
        "events": events,
    }


def itf_document(found: Counterexample, narration: Narration) -> dict[str, Any]:
    """Return the states of a counterexample in ITF, the JSON trace format of Apalache and Quint.

    Each state in the trace has four variables: `processes` (a map from each pid to that process's state), `network`,
    `ghost` (the history variables) and `event` (a description of the event that led to the state). If the last step of
    the counterexample raised an exception, the trace ends with the state before that step.
    """
    reached = ["initial state", *(narration.sentence(step, step.input) for step in narration.steps)]
    return {
        "#meta": {
            "format": "ITF",
            "format-description": "https://apalache-mc.org/docs/adr/015adr-trace.html",
            "description": f"{found.violated} is violated" + (f": {found.error}" if found.error else ""),
        },
        **({} if found.loop_start is None else {"loop": min(found.loop_start + 1, found.length)}),
        "vars": ["processes", "network", "ghost", "event"],
        "states": [
            {
                "#meta": {"index": index},
                "processes": {"#map": [[itf_value(pid), itf_value(p)] for pid, p in enumerate(state.processes)]},
                "network": itf_value(state.network),
                "ghost": itf_value(state.ghost),
                "event": event,
            }
            for index, (state, event) in enumerate(zip(found.states, reached, strict=False))
        ],
    }


def itf_value(value: Any) -> Any:
    """Return a value in ITF's JSON: #bigint for integers, objects for records, Nil for None."""
    fields = fields_of(value)
    match value:
        case None:
            return {"tag": "Nil", "value": {}}
        case enum.Enum() if not isinstance(value, int | bytes):
            return value.name
        case bool() | str():
            return value if isinstance(value, bool) else str(value)  # JSON cannot encode a subclass of str
        case int():
            return {"#bigint": str(value)}
        case bytes():
            return value.decode("utf-8", "backslashreplace")
        case _ if fields is not None:
            return {name: itf_value(item) for name, item in {"type": type(value).__name__, **fields}.items()}
        case tuple() | list():
            return [itf_value(item) for item in value]
        case frozenset() | set():
            return {"#set": sorted((itf_value(item) for item in value), key=repr)}
        case dict():
            return {"#map": [[itf_value(key), itf_value(item)] for key, item in value.items()]}
        case _:
            return {"#unserializable": repr(value)}

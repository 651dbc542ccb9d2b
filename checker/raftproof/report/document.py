"""Results and counterexamples as JSON documents; counterexamples also in the format of Quint and Apalache (ITF)."""

import enum
from dataclasses import asdict
from typing import Any

from raftproof.engine import Counterexample, PropertyResult, Result, SimulatedProperty, Simulation
from raftproof.model import Kind
from raftproof.report.labels import Labels, event_text, fields_of
from raftproof.report.text import changes
from raftproof.version import __version__

SCHEMA = "raftproof/1"


EXPLORATION_FIELDS: tuple[str, ...] = (
    "complete", "limit", "bounds", "mode", "symmetry", "loses_messages", "states", "transitions", "depth",
    "local_states", "local_transitions", "local_tuples", "peak_memory", "stuck", "warning",
)  # fmt: skip
SIMULATION_FIELDS: tuple[str, ...] = (
    "limit", "bounds", "seed", "steps_per_walk", "walks", "ended_early", "steps", "changes", "peak_memory", "walk",
    "walk_seed", "found_after",
)  # fmt: skip


def result_document(
    result: Result | Simulation, labels: Labels, counterexample: dict[str, Any] | None = None
) -> dict[str, Any]:
    """Return the result of an exploration or a simulation as plain JSON values.

    `counterexample` replaces the generic form of the counterexample, for models that can read their inputs back.
    """
    kind, fields = "check", EXPLORATION_FIELDS
    more: dict[str, Any]
    if isinstance(result, Simulation):
        kind, fields = "simulation", SIMULATION_FIELDS
        figures = {name: figure._asdict() for name, figure in result.figures.items()}
        more = {"exhaustive": False, "steps_per_second": round(result.steps_per_second), "figures": figures}
    else:
        more = {"cells": result.partitions}  # the key is older than the name "partition"
        if result.unused is not None:
            more["unused"] = [asdict(each) for each in result.unused]
    if counterexample is None and result.counterexample is not None:
        counterexample = counterexample_document(result.counterexample, labels)
    return {
        "schema": SCHEMA,
        "kind": kind,
        "version": __version__,
        "verdict": result.verdict,
        "seconds": round(result.seconds, 3),
        **{name: getattr(result, name) for name in fields},
        **more,
        "counterexample": counterexample,
        "properties": [property_document(each) for each in result.properties],
    }


def property_document(checked: PropertyResult | SimulatedProperty) -> dict[str, Any]:
    fields = {"name": checked.name, "kind": checked.kind.value, "status": checked.verdict, "source": checked.source}
    if isinstance(checked, PropertyResult):
        scope = {"goal_scope": checked.goal_scope} if checked.goal_scope else {}
        return {**fields, "witness_depth": checked.witness_depth, **scope}
    return {**fields, "walks": checked.walks if checked.kind is Kind.SOMETIMES else None}


def counterexample_document(found: Counterexample, labels: Labels) -> dict[str, Any]:
    """Return a counterexample as plain JSON values: each event in words, and its changes."""
    return {
        "property": found.violated,
        "error": found.error,
        "explanation": found.explanation,
        "length": found.length,
        **({} if found.loop_start is None else {"loop_start": found.loop_start}),
        "events": [
            {"pid": event.pid, "text": event_text(labels, event), "changes": changes(found, number, labels)}
            for number, event in enumerate(found.events, 1)
        ],
    }


def itf_document(found: Counterexample, labels: Labels) -> dict[str, Any]:
    """Return the states of a counterexample as an ITF trace.

    The variables are `processes` (a map from pid to state), `network`, `ghost` and `event` (in words, the event that
    led to the state). A step that raised has no state of its own.
    """
    reached = ["initial state", *(event_text(labels, event) for event in found.events)]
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
        case bool() | str():
            return value
        case int():
            return {"#bigint": str(value)}
        case bytes():
            return value.decode("utf-8", "backslashreplace")
        case enum.Enum():
            return value.name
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

"""Counterexamples to induction as text: state, action, changes and broken propositions."""

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from raftproof.proving.results import in_words
from raftproof.proving.safety.counterexamples import InductionCounterexample
from raftspec.logic import BOOLEAN, Function, Sort
from raftspec.logic.evaluator import State, Value, Values
from raftspec.raft import CONFIGURATION, ENTRY, MESSAGE, QUORUM, READ, SERVER, when_appended
from raftspec.universe import Entry

FORMATS: Mapping[Sort, Callable[[Any], str]] = {
    SERVER: lambda server: f"s{server}",
    QUORUM: lambda quorum: in_words(sorted(quorum)),
    ENTRY: lambda entry: entry_text(entry),
    CONFIGURATION: lambda members: " and ".join(in_words(sorted(part)) for part in members if part),
    MESSAGE: lambda message: f"m{message}",
    READ: lambda read: f"r{read}",
    BOOLEAN: lambda truth: str(truth).lower(),
}
"""The function that formats the values of each sort. Sorts without one, such as numbers, use `str`."""


def entry_text(entry: Entry) -> str:
    """Return an entry's term and a letter, and the last configuration change up to it."""
    text = f"{entry.term}:{'abcdefgh'[entry.value]}"
    if entry.members is None or not entry.changed_at:
        return text
    return f"{text} (voters {value_text(CONFIGURATION, entry.members)} from {entry.changed_at} on)"


def value_text(sort: Sort, value: Value) -> str:
    return FORMATS.get(sort, str)(value)


def summary(found: InductionCounterexample) -> str:
    """Return one line: the action and the propositions that it breaks."""
    broken = ", ".join(f'"{name}"' for name in found.broken)
    if found.action:
        return f"{found.action.name} breaks {broken}"
    return f"{'the initial state breaks' if found.is_initial else 'it does not follow:'} {broken}"


def counterexample_text(found: InductionCounterexample) -> str:
    """Return a counterexample in several lines. Default values (false, 0, s0 ...) are omitted."""
    specification = found.specification
    action = found.action
    before = found.before
    after = found.after
    servers = len(found.universe.domain(SERVER))
    cluster = f"{servers} {'server' if servers == 1 else 'servers'}"
    lines = [f"A state of {cluster} in which every invariant is true (unlisted values are false, 0, s0 ...):"]
    if found.is_initial:
        lines = [f"The initial state of {cluster}:"]
    if found.universe.constants[when_appended.name]():
        lines += [f"  {when_appended.name}: true"]
    lines += [f"  {f.name}: {values_text(f, before)}" for f in specification.state if before[f.name]]
    if action:
        given = ", ".join(f"{p.name} = {value_text(p.sort, found.arguments[p.name])}" for p in action.parameters)
        lines += [f"In this state, {action.name}({given}) is enabled. It changes"]
        for f in specification.state:
            default = found.universe.domain(f.result)[0]
            lines += [f"  {change}" for change in changes(f, before[f.name], after[f.name], default)]
    lines += ["That breaks" if action else "In this state, the following are false:"]
    propositions = (*specification.safety, *specification.steps, *specification.invariants)
    lines += [
        f"  {proposition.name}: {proposition.meaning}"
        for proposition in propositions
        if proposition.name in found.broken
    ]
    return "\n".join(lines)


def values_text(function: Function, state: State) -> str:
    """Return the arguments where a function does not have its default value, with the value unless it is true."""
    texts = {point: arguments_text(function, point) for point in sorted(state[function.name], key=str)}
    if function.result == BOOLEAN:
        return ", ".join(texts.values())
    values = state[function.name]
    return ", ".join(f"{text} is {value_text(function.result, values[point])}" for point, text in texts.items())


def arguments_text(function: Function, arguments: tuple[Value, ...]) -> str:
    words = [value_text(sort, value) for sort, value in zip(function.arguments, arguments, strict=True)]
    return words[0] if len(words) == 1 else f"[{', '.join(words)}]"


def changes(function: Function, before: Values, after: Values, default: Value) -> Iterator[str]:
    for point in sorted({*before, *after}, key=str):
        if before.get(point) != after.get(point):
            value = value_text(function.result, after.get(point, default))
            yield f"{function.name}[{arguments_text(function, point).strip('[]')}] to {value}"

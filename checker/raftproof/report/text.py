"""Results as text: the verdict with its statistics and properties. `steps_text` formats the counterexample."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TypeVar

from raftproof.budget import INTERRUPTED
from raftproof.engine import PropertyResult, Result, SimulatedProperty, Simulation, Unused
from raftproof.model import PropertyKind
from raftproof.model.actions import SharedVariables
from raftproof.report.wrapping import wrapped, wrapped_list
from raftproof.wording import counted

Checked = TypeVar("Checked", PropertyResult, SimulatedProperty)

EXPLANATIONS = {
    "holds": "every behaviour within the bounds was explored, and all properties are true of all of them",
    "violated": "a property is violated",
    "inconclusive": "a limit was reached before everything was explored",
    "vacuous": "no property is violated, but a situation that should occur never did",
    "deviates": "the specification forbids a step, but no violated property was found",
}

HOLDS_WITH_TOURS = "all properties are true in all explorations; a tour has only one run, and the steps off it"

MAX_UNUSED_LINES = 10

MAX_UNDECIDED_LINES = 3
"""If a stopped search leaves more properties undecided, the report only counts them."""

MARKS = {
    # of explorations
    "holds": "✓",
    "violated": "✗",
    "missing": "✗",
    "inconclusive": "?",
    "deviates": "≠",
    # of simulations
    "not violated": "-",
    "met": "✓",
    "never met": "✗",
}
"""The marks of properties, by their verdicts."""


def result_text(result: Result | Simulation, bounds: str, rows: Sequence[str] = (), condition: str = "") -> str:
    """Return a result as text, without its counterexample.

    `bounds` is a description of the model's bounds. For an exploration, `rows` are extra lines to show after the
    bounds, and `condition` qualifies a "holds" verdict, as in "provided that the cut links heal".
    """
    if isinstance(result, Simulation):
        return "\n".join(_simulation_lines(result, bounds))
    return "\n".join(_exploration_lines(result, bounds, rows, condition))


def row(title: str, text: str | None) -> list[str]:
    """Return the lines of a row below the verdict; none without a text."""
    return wrapped(text or "", f"  {title:10}")


def limit_text(result: Result | Simulation) -> str | None:
    return result.limit.text if result.limit else None


def _bounds_row(bounds: str) -> list[str]:
    return wrapped_list(bounds.split(", "), ",", f"  {'bounds':10}")


def _exploration_lines(result: Result, bounds: str, rows: Sequence[str], condition: str) -> Iterator[str]:
    is_interrupted = result.limit == INTERRUPTED
    explanation = "the exploration was interrupted" if is_interrupted else EXPLANATIONS[result.verdict]
    if result.verdict == "holds" and result.has_tour:
        explanation = HOLDS_WITH_TOURS
    if result.verdict == "holds" and (condition or result.state_constraint):
        scope = f"bounds, {condition}" if condition else f"state constraint {result.state_constraint}"
        explanation = f"all properties are true within the {scope}"
    yield f"{result.verdict.upper()}: {explanation}."
    yield from row("limit", limit_text(result))
    yield from row("warning", result.warning)
    if result.clock_failure:
        yield from row("fallback", f"the search round by round gave up, because {result.clock_failure}")
    yield from _bounds_row(bounds)
    yield from row("cut off", _constraint_text(result))
    yield from rows
    if not result.mode:  # it was stopped before any search had reported its statistics
        return
    if result.cases > 1:
        yield from row("split", f"into {result.cases:,} cases; states and steps are sums, memory is the maximum")
    yield from row("explored", _explored_text(result))
    if result.stuck:
        nothing = "no action changes the state" if result.mode == "variables" else "no process can do anything"
        yield from row("ends", f"{nothing} in {counted(result.stuck, 'state')}")
    yield from row("unused", _unused_text(result.unused or ()))
    steps = counted(result.local_transitions, "different step")
    if result.mode != "variables":
        yield from row("executed", f"{steps} of {counted(result.local_states, 'process state')}")
    yield from row("took", f"{result.seconds:.1f} s, {_memory_text(result)}")
    recoverable = "recoverable, even if all messages are lost" if result.loses_messages else "recoverable"
    titles = {kind: kind.value for kind in PropertyKind} | {
        PropertyKind.RECOVERABLE: recoverable,
        PropertyKind.LIVENESS: f"eventually, assuming {result.fairness}",
    }
    undecided = sum(each.verdict == "inconclusive" for each in result.properties)
    if result.counterexample and (not result.complete or undecided > 1):
        yield from _violated_lines(result.properties, titles)
    elif undecided > MAX_UNDECIDED_LINES:
        yield from row("undecided", f"{undecided} properties, none of which was found to be violated")
    else:
        yield from _property_lines(result.properties, titles, _status_text)


def _constraint_text(result: Result | Simulation) -> str | None:
    """Return what the state constraint kept the search from exploring, or None if the model has no such constraint."""
    if result.state_constraint is None:
        return None
    constraint = f"the state constraint {result.state_constraint}"
    if isinstance(result, Simulation) or result.cut_off is None:
        return f"behaviours beyond {constraint} were not explored"
    if result.cut_off == 0:
        return f"nothing: every reachable state satisfies {constraint}"
    text = f"at {counted(result.cut_off, 'state')}: behaviours beyond {constraint} were not explored"
    if any(checked.kind is PropertyKind.LIVENESS for checked in result.properties):
        text += ", so liveness was checked only for behaviours that always satisfy it"
    return text


def _explored_text(result: Result) -> str:
    mode = f"{result.mode} mode, symmetric ones once" if result.symmetry else f"{result.mode} mode"
    statistics = [f"depth {result.depth}"]
    if result.by_rounds:
        statistics.append("one round (term) at a time")
    if result.symmetry and result.all_states:
        statistics.append(f"{counted(result.all_states, 'state')} with their permutations")
    if result.local_vectors is not None and result.mode != "variables":
        statistics.append(f"{counted(result.local_vectors, 'vector')} of local states")
    size = f"{counted(result.states, 'state')} ({mode}), {counted(result.transitions, 'transition')}"
    return f"{size},\n{'; '.join(statistics)}"


def _memory_text(result: Result | Simulation) -> str:
    return f"peak memory {result.peak_memory / 2**20:.0f} MiB"


def _status_text(checked: PropertyResult) -> str:
    scope = f" (in {checked.goal_scope})" if checked.goal_scope else ""
    return scope if checked.verdict == "holds" else f"{scope}: {checked.verdict}"


def _unused_text(unused: Sequence[Unused]) -> str:
    shown = unused[:MAX_UNUSED_LINES]
    lines = [
        f"the action {each.name} never changed the state"
        if each.process == SharedVariables.__name__
        else f"the {each.role} {each.name} never had an effect on {each.process}"
        for each in shown
    ]
    if len(unused) > len(shown):
        lines.append(f"and {len(unused) - len(shown):,} more")
    return "\n".join(lines)


def _property_lines(
    properties: Sequence[Checked], titles: Mapping[PropertyKind, str], status_text: Callable[[Checked], str]
) -> Iterator[str]:
    for kind, title in titles.items():
        of_kind = [checked for checked in properties if checked.kind is kind]
        if of_kind:
            yield from wrapped(title, "  ")
        for checked in of_kind:
            yield from wrapped(checked.name + status_text(checked), f"    {MARKS[checked.verdict]} ")


def _violated_lines(properties: Sequence[Checked], titles: Mapping[PropertyKind, str]) -> Iterator[str]:
    """Yield only the violated property. The others say nothing, and would push the counterexample off the screen."""
    violated = [checked for checked in properties if checked.verdict == "violated"]
    yield from _property_lines(violated, titles, lambda _: ": violated")
    if len(properties) > len(violated):
        yield "  the search ended at this violation, before it had checked the other properties"


def _simulation_lines(found: Simulation, bounds: str) -> Iterator[str]:
    walks = counted(found.walks, "walk")
    explanation = f"no violation found in {walks}; a simulation proves nothing"
    if found.verdict in ("violated", "deviates"):
        explanation = EXPLANATIONS[found.verdict]
    elif found.verdict == "inconclusive":
        explanation = f"the simulation was cut short; {explanation}"
    yield from wrapped(f"{found.verdict.upper()}: {explanation}.")
    yield from row("limit", limit_text(found))
    yield from _bounds_row(bounds)
    yield from row("cut off", _constraint_text(found))
    early = f"; in {found.ended_early:,}, nothing new could happen at the end" if found.ended_early else ""
    yield from row("walked", f"{walks} of at most {counted(found.steps_per_walk, 'step')}{early}")
    yield from row("", f"{counted(found.steps, 'step')} in all, of which {found.changes:,} changed something")
    yield from row("seed", str(found.seed))
    rate = f"{found.steps_per_second:,.0f} steps per second"
    yield from row("took", f"{found.seconds:.1f} s, {rate}, {_memory_text(found)}")
    if found.walk is not None:
        needed = f"; {found.counterexample.length} are enough" if found.counterexample else ""
        yield from row("found", f"in walk {found.walk}, after {counted(found.found_after or 0, 'step')}{needed}")
        yield from row("", f"(--seed {found.walk_seed} --walks 1 is this walk alone)")
    titles = {PropertyKind.ALWAYS: "always", PropertyKind.SOMETIMES: "sometimes"}
    if found.verdict == "violated":
        yield from _violated_lines(found.properties, titles)
        return
    if found.statistics:
        yield "  happened"
    for name, statistic in found.statistics.items():
        yield from wrapped(f"{name}, at most {statistic.greatest:,} in one walk", f"    {statistic.total:7,} ")
    statuses = {"not violated": "", "never met": ": never met"}
    yield from _property_lines(
        found.properties,
        titles,
        lambda checked: statuses.get(checked.verdict, f": in {checked.walks:,} of {walks}"),
    )

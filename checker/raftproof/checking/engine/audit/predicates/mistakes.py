"""Refuses a property whose predicate tests for a class, a name or a process that can never occur where it looks.

If a model declares its types, its predicates are examined before the search. Those of any other model are
examined after a search without a counterexample, with the values that this search has produced.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial
from typing import Any, NamedTuple

from raftproof.checking import OWN_PACKAGES
from raftproof.checking.engine.audit.determinism import ActionCalls
from raftproof.checking.engine.audit.predicates.bytecode import Interpreter
from raftproof.checking.engine.audit.predicates.calls import Operations, package_of
from raftproof.checking.engine.audit.predicates.comparisons import Answer
from raftproof.checking.engine.audit.predicates.observed_places import OUTPUT, PIDS, SEND, Observations, StatePlace
from raftproof.checking.engine.audit.predicates.places import (
    ITEMS,
    DeclaredPlace,
    Place,
    is_builtin,
    process_number,
)
from raftproof.checking.engine.audit.predicates.questions import EqualsInstance, HasAttribute, label_of
from raftproof.checking.engine.audit.predicates.values import Heap, Record, Value, constant, of_place
from raftproof.checking.engine.semantics import Semantics
from raftproof.common.errors import ModelError
from raftproof.model import DEFER, Property, Step, System
from raftproof.model.system import DeclaredTypes

NOTHING = (-1, "", b"", "none", "None", "null", "nobody", DEFER)
"""The values that a cautious predicate may test for besides None."""

STEP = DeclaredPlace.of("step", [Step])


class Arguments(NamedTuple):
    """The places from which the arguments of all predicates are made."""

    state: Place | None
    input: Place | None
    send: Place | None
    output: Place | None
    ghost: Place | None
    states: Sequence[Place] = ()
    """The state of each process, if they differ."""

    def similar_places(self) -> Iterator[Place]:
        """Yield the places of inputs, messages, outputs and states, which are easily confused."""
        for place in filter(None, (self.input, self.output, self.send, *self.states, self.state)):
            yield from filter(None, (place, place.attribute("message")))


def declared_types(system: System) -> DeclaredTypes | None:
    """Return the types that all processes of a system declare, if they do."""
    types, *others = (vars(type(process)).get("declared_types") for process in system.processes)
    return types if isinstance(types, DeclaredTypes) and all(other is types for other in others) else None


def declared_arguments(types: DeclaredTypes, ghost: Any = Any) -> Arguments:
    hints = {"state": types.state, "input": types.input, SEND: types.send, OUTPUT: types.output, "ghost": ghost}
    state, input, send, output, history = (DeclaredPlace.of(path, [hint], types) for path, hint in hints.items())
    return Arguments(state, input, send, output, history)


def refuse_declared_mistakes(properties: Iterable[Property], system: System) -> None:
    """Raise ModelError if a user's predicate tests for something that the declared types, if any, rule out."""
    types = declared_types(system)
    if types is not None and (own := list(filter(is_users, properties))):
        constraint = system.constraint
        ghost = type(constraint.initial) if constraint and package_of(constraint) in OWN_PACKAGES else Any
        refuse_mistakes(own, declared_arguments(types, ghost))


def refuse_observed_mistakes(
    properties: Iterable[Property], semantics: Semantics, actions: Callable[[], ActionCalls] = ActionCalls
) -> None:
    """Raise ModelError if the values of a search show that a user's predicate tests for the wrong thing.

    `actions` returns the calls of a model of `shared_variables` that have bypassed `semantics`.
    """
    if declared_types(semantics.system) is None:
        seen = Observations(semantics, actions)
        arguments = Arguments(seen.state, seen.input, seen.send, seen.output, seen.ghost, seen.states)
        refuse_mistakes(list(filter(is_users, properties)), arguments)


def is_users(checked: Property) -> bool:
    return package_of(checked.function) not in OWN_PACKAGES


def refuse_mistakes(properties: Sequence[Property], arguments: Arguments) -> None:
    """Raise ModelError for the first test that is a mistake for these arguments."""
    for checked in properties:
        heap = Heap()
        answers = Interpreter(checked.function, heap).answers(partial(evaluate, checked, arguments, heap))
        possible = [answer for answer in answers if answer.is_possible]
        for group in groups_without(possible, answers):
            if text := describe_mistake(group, possible, arguments):
                site = group[0].site
                where = f"{site.code.co_filename}:{site.line}: " if site.line else ""
                raise ModelError(f"{where}the predicate of {checked.name!r} {text}")


def evaluate(checked: Property, arguments: Arguments, heap: Heap, operations: Operations) -> None:
    """Call each function of a property on the places of its arguments."""
    state, input, send, output, ghost = map(of_place, arguments[:5])

    def tuple_of(path: str, members: Value, positions: Sequence[Place] = ()) -> Value:
        bag = heap.bag(path, members, tuple)
        bag.place = bag.place or DeclaredPlace.of(path, [tuple])
        bag.positions = positions
        return (bag,)

    if checked.view:
        state = operations.call(constant(checked.view), [state])
    if checked.ghost_view:
        ghost = operations.call(constant(checked.ghost_view), [ghost])
    fields = (state, tuple_of("step.sends", send), tuple_of("step.outputs", output))
    step = (Record(Step, fields, Step._fields, place=STEP),)
    by_scope = {
        "process": [state],
        "pair": [state, state],
        "cluster": [tuple_of("states", state, () if checked.view else arguments.states), ghost],
        "step": [state, input, step],
    }
    for predicate in filter(None, (checked.function, checked.trigger)):
        operations.call(constant(predicate), by_scope[checked.over])
    if checked.unfair:
        operations.call(constant(checked.unfair), [input])


def groups_without(possible: Collection[Answer], answers: Iterable[Answer]) -> Iterable[list[Answer]]:
    """Return the answers of each test that cannot succeed in any place."""
    succeeding = {answer.group for answer in possible}
    groups: dict[Any, list[Answer]] = {}
    for answer in answers:
        if answer.place is not None and answer.group not in succeeding:
            groups.setdefault(answer.group, []).append(answer)
    return groups.values()


def describe_mistake(group: Sequence[Answer], possible: Collection[Answer], arguments: Arguments) -> str | None:
    """Describe a test that never succeeds and its correction. Return None unless it is a mistake in all its places."""
    corrections = [answer.place and answer.place.correction(answer.question) for answer in group]
    if not all(corrections) or any(is_precaution(answer, possible, arguments) for answer in group):
        return None
    _, _, question, place, *_ = group[0]
    assert place is not None
    correction = corrections[0]
    is_class = isinstance(question.wanted, type) and not is_builtin(question.wanted)
    if is_class and question.is_about_class and not place.field_that_allows(question):
        others = (other for other in arguments.similar_places() if other.allows(question))
        if (other := next(others, None)) and other.path.removesuffix(ITEMS) not in str(correction):
            correction = f"{correction}; {question.wanted.__name__} occurs in {other.path}"
    return f"tests whether {place.path} {question}, which is never true: {correction}"


def is_precaution(answer: Answer, possible: Collection[Answer], arguments: Arguments) -> bool:
    """Return whether a test that never succeeds only accompanies the right one, and so hides nothing."""
    site = answer.site
    question = answer.question
    place = answer.place
    neighbours = [other for other in possible if other.place is place and other.site.code is site.code]
    if any(is_alternative(answer, other) for other in neighbours):
        return True
    if place is None or not question.is_about_class or place.field_that_allows(question):
        return False
    # The value is converted if necessary, as in `int(pid) if isinstance(pid, str) else pid`.
    is_builtin_class = is_builtin(question.wanted) and not isinstance(question, EqualsInstance)
    if answer.has_fallback and (is_builtin_class or isinstance(question, HasAttribute)):
        return True
    # A helper may distinguish more kinds of argument than this predicate gives it. A state may be its only argument.
    has_other_cases = answer.has_fallback or any(other.question.is_about_class for other in neighbours)
    is_elsewhere = is_builtin(question.wanted) or any(other.allows(question) for other in arguments.similar_places())
    return (place in site.helper_arguments or isinstance(place, StatePlace)) and has_other_cases and is_elsewhere


def is_alternative(answer: Answer, other: Answer) -> bool:
    """Return whether a test looks for another form of what `other` finds, as in `phase in ("done", "Done")`."""
    wanted = answer.question.wanted
    found = other.question.wanted
    if found is None:
        return not answer.question.is_about_class and answer.question.passes_any(NOTHING)
    one = answer.site
    another = other.site
    if one != another and not (one.variable and (one.line, one.variable) == (another.line, another.variable)):
        return False  # they may test the same field of two processes
    if type(found) is int:
        is_pid = answer.place is not None and answer.place.path in PIDS and type(wanted) is int and wanted >= 0
        return found == process_number(wanted) or is_pid  # a list of pids may be written for a larger system
    is_namesake = label_of(wanted) is not None and label_of(wanted) == label_of(found)
    return is_namesake or (is_builtin(wanted) and (one == another or is_builtin(found)))

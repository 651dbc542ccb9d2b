"""Refuses a property whose predicate tests for a class, a name or a process that can never occur where it looks.

If a model declares its types, its predicates are examined before the search. Those of any other model are
examined after a search without a counterexample, with the values that this search has produced.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial
from itertools import cycle
from typing import Any, NamedTuple

from raftproof.checking import OWN_PACKAGES
from raftproof.checking.engine.audit.determinism import ActionCalls
from raftproof.checking.engine.audit.predicates.bytecode import Interpreter
from raftproof.checking.engine.audit.predicates.calls import Operations, package_of
from raftproof.checking.engine.audit.predicates.comparisons import Answer
from raftproof.checking.engine.audit.predicates.mentions import Mentions
from raftproof.checking.engine.audit.predicates.places import (
    ITEMS,
    DeclaredPlace,
    ObservedPlace,
    Place,
    is_builtin,
)
from raftproof.checking.engine.audit.predicates.questions import label_of
from raftproof.checking.engine.audit.predicates.values import Heap, Value, constant, of_place, record
from raftproof.checking.engine.semantics import Semantics
from raftproof.common.errors import ModelError
from raftproof.model import START, Deliver, Property, Send, Step, System
from raftproof.model.process import as_named
from raftproof.model.system import DeclaredTypes

SEND = f"step.sends{ITEMS}"
OUTPUT = f"step.outputs{ITEMS}"


class Arguments(NamedTuple):
    """The places from which the arguments of all predicates are made."""

    state: Place | None
    input: Place | None
    send: Place | None
    output: Place | None
    ghost: Place | None

    def places_of_a_step(self) -> Iterator[Place]:
        """Yield the places of inputs, messages and outputs, which are easily confused."""
        for place in filter(None, (self.input, self.output, self.send)):
            yield from filter(None, (place, place.attribute("message")))


def declared_types(system: System) -> DeclaredTypes | None:
    """Return the types that all processes of a system declare, if they do."""
    types, *others = (vars(type(process)).get("declared_types") for process in system.processes)
    return types if isinstance(types, DeclaredTypes) and all(other is types for other in others) else None


def declared_arguments(types: DeclaredTypes, ghost: Any = Any) -> Arguments:
    hints = {"state": types.state, "input": types.input, SEND: types.send, OUTPUT: types.output, "ghost": ghost}
    return Arguments(*(DeclaredPlace.of(path, [hint], types) for path, hint in hints.items()))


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
    if declared_types(semantics.system) is not None:
        return
    pids = range(len(semantics.system.processes))

    def addressed(kind: Callable[[int, Any], Any]) -> list[Any]:
        """Return deliveries or sends in which every pid and every message occurs. Their pairing does not matter."""
        messages = semantics.known_messages()
        return [*map(kind, cycle(pids), messages), *(kind(pid, message) for pid in pids for message in messages[:1])]

    def inputs() -> list[Any]:
        return [START, *map(as_named, semantics.known_inputs()), *actions().names, *addressed(Deliver)]

    def outputs() -> list[Any]:
        steps = (*semantics.cached_steps.values(), *(step for _, step in semantics.first_steps))
        return [output for step in steps if isinstance(step, Step) for output in step.outputs]

    observed = partial(ObservedPlace, mentions=Mentions(semantics.system))
    arguments = Arguments(
        state=observed("state", lambda: actions().states or semantics.known_states()),
        input=observed("input", inputs),
        send=observed(SEND, lambda: addressed(Send), declare=lambda: DeclaredPlace.of(SEND, [Send])),
        output=observed(OUTPUT, outputs),
        ghost=observed("ghost", lambda: list(semantics.ghosts)),
    )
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
    state, input, send, output, ghost = map(of_place, arguments)

    def tuple_of(name: str, members: Value) -> Value:
        return (heap.bag(name, members, tuple),)

    if checked.view:
        state = operations.call(constant(checked.view), [state])
    if checked.ghost_view:
        ghost = operations.call(constant(checked.ghost_view), [ghost])
    step = record(Step, [state, tuple_of("sends", send), tuple_of("outputs", output)], Step._fields)
    by_scope = {
        "process": [state],
        "pair": [state, state],
        "cluster": [tuple_of("states", state), ghost],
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
    _, _, question, place, _ = group[0]
    assert place is not None
    correction = corrections[0]
    if isinstance(question.wanted, type) and question.is_about_class and not place.field_that_allows(question):
        others = (other for other in arguments.places_of_a_step() if other.allows(question))
        if (other := next(others, None)) and other.path.removesuffix(ITEMS) not in str(correction):
            correction = f"{correction}; {question.wanted.__name__} occurs in {other.path}"
    return f"tests whether {place.path} {question}, which is never true: {correction}"


def is_precaution(answer: Answer, possible: Collection[Answer], arguments: Arguments) -> bool:
    """Return whether a test that never succeeds only accompanies the right one, and so hides nothing."""
    site, _, question, place, _ = answer
    wanted = question.wanted
    neighbours = [other for other in possible if other.place is place and other.site.code is site.code]
    for other in neighbours:  # as in `phase in ("done", "Done")`, or `isinstance(log, (list, tuple))`
        is_namesake = label_of(wanted) is not None and label_of(other.question.wanted) == label_of(wanted)
        if other.site == site and (is_builtin(wanted) or is_namesake):
            return True
    # A helper may distinguish more kinds of argument than this predicate gives it.
    is_dispatch = place in site.helper_arguments and any(other.question.is_about_class for other in neighbours)
    if place is None or not (is_dispatch and question.is_about_class) or place.field_that_allows(question):
        return False
    return is_builtin(wanted) or any(other.allows(question) for other in arguments.places_of_a_step())

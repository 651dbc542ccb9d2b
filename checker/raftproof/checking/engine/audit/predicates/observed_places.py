"""The places of a model without declared types, which hold the values of one search.

Larger bounds may produce other values, so a test that none of these passes needs further evidence to be a mistake.
"""

import enum
import operator
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cached_property, partial
from itertools import chain, cycle
from types import NoneType
from typing import Any

from raftproof.checking.engine.audit.determinism import ActionCalls
from raftproof.checking.engine.audit.predicates.mentions import Mentions, refers_to
from raftproof.checking.engine.audit.predicates.places import (
    ITEMS,
    DeclaredPlace,
    Place,
    attribute_hint,
    is_builtin,
    is_users,
    namesakes_among,
    process_number,
)
from raftproof.checking.engine.audit.predicates.questions import (
    Equals,
    HasAttribute,
    HasTypeName,
    IsInstance,
    Question,
    text_of,
)
from raftproof.checking.engine.semantics import Semantics
from raftproof.common.wording import listed
from raftproof.model import START, Deliver, Send, Step
from raftproof.model.process import as_named
from raftproof.model.system import METHODS

SEND = f"step.sends{ITEMS}"
OUTPUT = f"step.outputs{ITEMS}"
PIDS = ("input.sender", f"{SEND}.to", f"{SEND}[0]")


class Observations:
    """The places of the values that a search has produced.

    `actions` returns the calls of a model of `shared_variables` that have bypassed `semantics`.
    """

    def __init__(self, semantics: Semantics, actions: Callable[[], ActionCalls]) -> None:
        self._semantics = semantics
        self._actions = actions
        self.processes = semantics.system.processes
        self.mentions = Mentions(semantics.system)
        self.state = StatePlace("state", lambda: actions().states or semantics.known_states(), self)
        self.input = ObservedPlace("input", self._inputs, self)
        self.message = ObservedPlace("input.message", semantics.known_messages, self)
        self.send = ObservedPlace(SEND, lambda: self._addressed(Send), self, lambda: DeclaredPlace.of(SEND, [Send]))
        self.output = ObservedPlace(OUTPUT, self._outputs, self)
        self.ghost = ObservedPlace("ghost", lambda: list(semantics.ghosts), self)
        pids = range(len(self.processes)) if len(set(map(type, self.processes))) > 1 else ()
        self.states = [StateOfProcess(pid, partial(semantics.known_states, pid), self) for pid in pids]
        """The state of each process, if the processes are of several classes."""

    def _addressed(self, kind: Callable[[int, Any], Any]) -> list[Any]:
        """Return deliveries or sends in which every pid and every message occurs. Their pairing does not matter."""
        pids = range(len(self.processes))
        messages = self._semantics.known_messages()
        return [*map(kind, cycle(pids), messages), *(kind(pid, message) for pid in pids for message in messages[:1])]

    def _inputs(self) -> list[Any]:
        inputs = map(as_named, self._semantics.known_inputs())
        return [START, *inputs, *self._actions().names, *self._addressed(Deliver)]

    def _outputs(self) -> list[Any]:
        steps = (*self._semantics.cached_steps.values(), *(step for _, step in self._semantics.first_steps))
        return [output for step in steps if isinstance(step, Step) for output in step.outputs]


class ObservedPlace(Place):
    """A place that holds the values of a search. They are collected only if a predicate tests them.

    Args:
        path: The expression.
        collect: Returns the values.
        search: The other places of the search.
        declare: Returns what the annotations say about this place, if anything.
    """

    def __init__(
        self,
        path: str,
        collect: Callable[[], Collection[Any]],
        search: Observations,
        declare: Callable[[], Place | None] = lambda: None,
    ) -> None:
        super().__init__(path)
        self._collect = collect
        self._search = search
        self._mentions = search.mentions
        self._declare = declare

    @cached_property
    def _values(self) -> list[Any]:
        # A set would merge equal values of different classes.
        values = self._collect()
        return list(dict(zip(map(id, values), values, strict=True)).values())

    @cached_property
    def _samples(self) -> dict[type, Any]:
        """One value of each class."""
        return dict(zip(map(type, self._values), self._values, strict=True))

    @cached_property
    def _declared(self) -> DeclaredPlace | None:
        """What the annotations say, unless a value of the search contradicts them. Python does not enforce them."""
        declared = self._declare()
        if not isinstance(declared, DeclaredPlace):
            return None
        others = {kind for kind in self._samples if not issubclass(kind, (NoneType, *declared.classes))}
        is_true = all(value in declared.constants for value in self._values if type(value) in others)
        return declared if is_true else None

    @property
    def classes(self) -> Collection[type]:
        return self._samples

    def allows(self, question: Question) -> bool:
        return question.passes_any(list(self._samples.values()) if question.is_about_class else self._values)

    def correction(self, question: Question) -> str | None:
        if self._is_ruled_out(question):
            assert self._declared is not None
            return self._declared.correction_with(question, self.field_that_allows(question))
        # Code can build a tuple or a string without mentioning its class.
        if self.path == "input" and not is_builtin(question.wanted) and (message := self.field_that_allows(question)):
            return None if self._mentions.is_in_inputs(question.wanted) else f"test {message.path} instead"
        if self.path == "input" and self._search.message.allows(HasTypeName(question.wanted)):
            return None if self._mentions.is_in_inputs(question.wanted) else "use isinstance with input.message"
        if self.path == OUTPUT and question.wanted is Send:
            return "the messages of a step are in step.sends"
        if self.path in PIDS and type(question.wanted) is int:
            return self._likely_pid(question.wanted)
        if isinstance(question, HasAttribute):
            names = self._records.similar_fields(question.wanted) if self._records else ()
            return f"expected {names[0]!r}" if names and not self._mentions.is_in_model(question) else None
        return self._likely_spelling(question) or self._likely_place(question)

    def _likely_pid(self, pid: int) -> str | None:
        processes = self._search.processes
        is_bound = hasattr(processes[0], "declared_types")  # such a model's size is one of its bounds
        is_possible = pid >= 0 and (pid < len(processes) or is_bound)
        return None if is_possible else f"expected a process number from 0 to {len(processes) - 1}"

    @cached_property
    def _records(self) -> DeclaredPlace | None:
        """The classes of the values, if the user has defined them all. Such a place hardly ever holds a bare name."""
        kinds = [kind for kind in self._samples if kind is not NoneType]
        are_records = all(is_users(kind) and not issubclass(kind, enum.Enum | str) for kind in kinds)
        return DeclaredPlace.of(self.path, kinds) if are_records else None

    def _likely_place(self, question: Question) -> str | None:
        """Return the correction of a test that takes a record for a name: of its class, in a field, or of an input."""
        wanted = question.wanted
        kind = wanted if isinstance(wanted, type) else type(wanted)
        if self._records is None or not issubclass(kind, str | enum.Enum):
            return None
        if kind is not wanted and (namesakes := namesakes_among(self._samples, question)):
            return f"use isinstance with {text_of(namesakes[0])}"
        if self.path.endswith(".message") and type(wanted) is str and self._search.input.allows(question):
            return "test input instead"
        return self._likely_field(question)

    def _likely_field(self, question: Question) -> str | None:
        if self._records is None or is_builtin(question.wanted):
            return None
        # The annotations come first, because it would take long to collect the values of every field.
        for declared in self._records.fields_that_allow(question):
            field = self.attribute(declared.name)
            if field and (question.passes_any(getattr(declared, "constants", ())) or field.allows(question)):
                return f"test {field.path} instead"
        return None

    def _is_ruled_out(self, question: Question) -> bool:
        if self._declared is None or self._declared.allows(question):
            return False
        if question.is_about_class or self._has_only_enums:
            return True
        # The annotation may be out of date, or a class that the search has not produced may have a field of this name.
        return not self._mentions.is_in_model(question.wanted)

    @property
    def _has_only_enums(self) -> bool:
        return all(issubclass(kind, enum.Enum | NoneType) for kind in self._samples)

    def _likely_spelling(self, question: Question) -> str | None:
        """Return the correction of a value that the model never mentions, if the model has another of that name."""
        wanted = question.wanted
        if isinstance(wanted, type) and self.allows(IsInstance(wanted)):
            return None if question.is_about_class else "use isinstance"
        enums = [kind for kind in self._samples if issubclass(kind, enum.Enum)]
        named = self._values if any(issubclass(kind, str | bytes) for kind in self._samples) else ()
        candidates = [*self._samples] if question.is_about_class else [*chain(*enums), *named]
        namesakes = namesakes_among(candidates, question)
        if namesakes and self._has_only_enums and type(wanted) is str:
            # The model may well mention the same word, for example as the name of an input.
            return None if Equals(wanted).passes_any(namesakes) else f"expected {text_of(namesakes[0])}"
        number = process_number(wanted) if int in self._samples and str not in self._samples else None
        if (not namesakes and number is None) or self._mentions.is_in_model(wanted):
            return None
        return f"expected {text_of(namesakes[0])}" if namesakes else f"expected the number {number}"

    def _attribute(self, path: str, name: str) -> Place:
        def declare() -> Place | None:
            owners = [kind for kind, value in self._samples.items() if HasAttribute(name).passes(value)]
            return DeclaredPlace.of(path, [attribute_hint(kind, name) for kind in owners])

        return ObservedPlace(path, lambda: results(operator.attrgetter(name), self._values), self._search, declare)

    def _item(self, path: str, index: int | None) -> Place | None:
        def collect() -> list[Any]:
            if index is not None:
                return results(operator.itemgetter(index), self._values)
            # An unknown subscript selects a value of a mapping, whereas iteration yields its keys.
            kinds = {kind for kind in self._samples if issubclass(kind, Collection)}
            mappings = {kind for kind in kinds if issubclass(kind, Mapping)}
            collections = [value for value in self._values if type(value) in kinds]
            collections += [value.values() for value in collections if type(value) in mappings]
            return list(chain.from_iterable(collections))

        return ObservedPlace(path, collect, self._search, lambda: self._declared and self._declared.item(index))

    def _field_names(self) -> Iterable[str]:
        if self._declared:
            return self._declared._field_names()
        return ["message"] if Deliver in self._samples else []


class StatePlace(ObservedPlace):
    """The states of all processes."""

    def correction(self, question: Question) -> str | None:
        found = super().correction(question)
        test = class_test_in(question)
        if found or test is None:
            return found
        if test.passes_any(self._search.processes):
            return f"a predicate sees the state of a process: {self._expected}"
        # A process may keep a message as its state, but then its states and messages have some class in common.
        messages = self._search.message
        if self._records and messages.allows(test) and set(self.classes).isdisjoint(messages.classes):
            return self._expected
        return self._likely_field(test)

    @property
    def _expected(self) -> str:
        return f"expected {listed([kind.__name__ for kind in self._samples], 'or')}"


class StateOfProcess(StatePlace):
    """The states of one process. For anything but their class, the states of all processes are better evidence."""

    def __init__(self, pid: int, collect: Callable[[], Collection[Any]], search: Observations) -> None:
        super().__init__(f"states[{pid}]", collect, search)
        self._process = search.processes[pid]

    def attribute(self, name: str) -> Place | None:
        return self._search.state.attribute(name)

    def item(self, index: int | None = None) -> Place | None:
        return self._search.state.item(index)

    def correction(self, question: Question) -> str | None:
        states = self._search.state
        if not states.allows(question):
            return states.correction(question)
        test = class_test_in(question)
        if test is None or not states.allows(test) or self._search.message.allows(test):
            return None
        return None if refers_to(test.wanted, self._process, METHODS) else self._expected


def class_test_in(question: Question) -> IsInstance | None:
    """Return the test for the user's class that a question names. Unlike `==`, it tells named tuples apart."""
    wanted = question.wanted
    return IsInstance(wanted) if question.is_about_class and isinstance(wanted, type) and is_users(wanted) else None


def results(function: Callable[[Any], Any], values: Sequence[Any]) -> list[Any]:
    """Return the results of a function for the values to which it applies."""
    with suppress(Exception):
        return list(map(function, values))
    applied = []
    for value in values:
        try:  # noqa: SIM105 - `suppress` would take longer than the rest of the loop
            applied.append(function(value))
        except Exception:
            pass
    return applied

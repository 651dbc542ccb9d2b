"""Guesses when, and with which arguments, a step takes the actions that a design has added or replaced.

Like the guesses of `matching_actions`, these need not be trusted, because `SpecState` requires every guard.

An added action is taken if the step has changed a field that the action assigns, and Raft's actions do not explain the
change. An argument that the action assigns to such a field is the field's new value. A quorum is the largest set that
the action's guards allow. All other arguments come from the step's input.
"""

from collections.abc import Iterator, Mapping
from functools import partial
from itertools import islice, product
from typing import Any

from raftimpl.core import types as core
from raftproof.common.wording import requirement_text
from raftproof.proving.code.assumptions import RECEIVED, SENDER
from raftproof.proving.code.refinement_relation import APPENDS, last_index
from raftproof.proving.code.spec_state import READ_OF, TARGET, SpecState, has_action, is_id
from raftproof.proving.interpreter.operators import equal
from raftproof.proving.interpreter.path import Effort, path
from raftproof.proving.interpreter.terms import Term, all_of, any_of, as_z3, if_else, negation
from raftproof.proving.interpreter.values import RecordValue, Set, kind, merged, set_of
from raftspec import raft
from raftspec.logic import BOOLEAN, Action, Application, ForAll, Function, Operator, Variable, free_variables, parts

MAX_GUESSES = 16
"""The maximum number of argument lists that are tried for one action. Each costs a query."""

Arguments = dict[str, Any]


class DesignActions:
    """Takes a design's own actions on `spec`, for a step with the input `given` that ends in the state `after`.

    Attributes:
        taken: The names of the added actions that this step has taken.
        guessed: For the name of a goal, the arguments in it that the step does not determine.
    """

    def __init__(self, spec: SpecState, given: RecordValue, after: RecordValue) -> None:
        self.taken: list[str] = []
        self.guessed: dict[str, Arguments] = {}
        self._spec = spec
        self._is_received = given.cls is core.Receive
        self._input: RecordValue = given.message if self._is_received else given
        self._after = after

    def take_instead_of(self, usual: Action, field: Function) -> None:
        """Take an added action that explains a change of `field`, if there is one, before `usual` gets its turn."""
        added = [action for action in TARGET.get().added_actions if field in assigned_by(action)]
        for action in added:
            is_last_chance = action is added[-1] and not TARGET.get().specification.has_action(usual.name)
            self._take(action, self._differences()[field], is_last_chance)

    def take_remaining(self) -> None:
        """Take the added actions that explain the remaining changes, and the enabled ones that only send messages."""
        added = TARGET.get().added_actions
        for position, action in enumerate(added):
            fields = assigned_by(action)
            differences = self._differences()
            later = set().union(*map(assigned_by, added[position + 1 :]))
            if fields & differences.keys():
                is_needed = any_of(*(differs for field, differs in differences.items() if field in fields))
                self._take(action, is_needed, is_last_chance=not fields & later & differences.keys())
            elif not any(field.is_of_server and field in raft.FUNCTIONS for field in fields):
                self._take(action, True, is_last_chance=False)

    def completed(self, action: Action, usual: Arguments) -> Arguments:
        """Return the arguments of a replaced action, given those that Raft's action of that name would get."""
        return self._best_arguments(action, usual) or usual

    def _take(self, action: Action, is_needed: Term, is_last_chance: bool) -> None:
        """Take an action where it is needed and enabled. On the last chance, require that it is enabled."""
        if path.settled(is_needed) is False or not path.fork(is_needed):
            return
        arguments = self._best_arguments(action, {})
        if arguments is not None and (is_last_chance or path.fork(self._is_enabled(action, arguments))):
            self._note_guesses(action, arguments)
            self._spec.take_with(action.name, True, lambda: arguments)
            self.taken.append(action.name)

    def _note_guesses(self, action: Action, arguments: Arguments) -> None:
        """Record the guards that might hold for other arguments than these, so that the code is not blamed for them."""
        guessed = {
            parameter.name: arguments[parameter.name]
            for parameter in action.parameters[1:]
            if parameter.sort.is_number or parameter.sort in (raft.SERVER, BOOLEAN)
            if action.name in self.taken
            or parameter.sort != raft.INDEX
            or len(self._candidates(action, {}, parameter)) > 1
        }
        for guard in action.guards:
            if used := {name: guessed[name] for name in free_variables(guard.formula) if name in guessed}:
                self.guessed[requirement_text(action.name, guard.meaning)] = used

    def _differences(self) -> dict[Function, Term]:
        """Return, for each field that can reveal an action, whether the step's result differs from `spec` so far."""
        spec = self._spec
        n = spec.n
        after = self._after
        has_other_vote = negation(equal(after.voted_for, merged(spec.voted(n), spec.voted_for(n), None)))
        return {
            **{field: value != spec.functions[field.name](n) for field, value in self._new_numbers().items()},
            raft.voted: has_other_vote,
            raft.voted_for: has_other_vote,
            raft.leader: all_of(after.role is core.Role.LEADER, negation(spec.leader(n))),
        }

    def _new_numbers(self) -> dict[Function, Term]:
        after = self._after
        return {
            raft.current_term: as_z3(after.current_term),
            raft.commit_index: as_z3(after.commit_index),
            raft.last_index: as_z3(last_index(after.log)),
        }

    def _is_enabled(self, action: Action, arguments: Arguments) -> Term:
        return all_of(*(self._spec.value(guard, **arguments) for guard in action.preconditions))

    def _best_arguments(self, action: Action, usual: Arguments) -> Arguments | None:
        """Return arguments that provably enable an action, or else the likeliest ones; None if the step has none."""
        guesses = list(islice(self._guesses(action, usual), MAX_GUESSES))
        if len(guesses) <= 1:
            return next(iter(guesses), None)
        enabling = (guess for guess in guesses if path.proves(self._is_enabled(action, guess), Effort.QUICK))
        return next(enabling, guesses[0])

    def _guesses(self, action: Action, usual: Arguments) -> Iterator[Arguments]:
        quorums = [parameter for parameter in action.parameters if parameter.sort == raft.QUORUM]
        others = [parameter for parameter in action.parameters[1:] if parameter.sort != raft.QUORUM]
        for values in product(*map(partial(self._candidates, action, usual), others)):
            arguments = {parameter.name: as_z3(value) for parameter, value in zip(others, values, strict=True)}
            sets = {q.name: self._largest_quorum(action, q, arguments) or usual.get(q.name) for q in quorums}
            if all(members is not None for members in sets.values()):
                yield arguments | sets

    def _candidates(self, action: Action, usual: Arguments, parameter: Variable) -> list[Term]:
        """Return the values that a parameter may have in this step, the likeliest first."""
        first = [usual[parameter.name]] if parameter.name in usual else []
        numbers = self._new_numbers()
        for assignment in action.update:
            is_parameter = isinstance(assignment.value, Variable) and assignment.value.name == parameter.name
            if is_parameter and assignment.function in numbers:
                is_early = assignment.function is raft.current_term and precedes_timeout(action)
                return first or [
                    term_before_campaign(self._spec, self._after) if is_early else numbers[assignment.function]
                ]
        fields = self._input.fields
        origin = SENDER if self._is_received else self._spec.n
        by_sort = {
            raft.TERM: [numbers[raft.current_term], *numbers_named(fields, "term")],
            raft.INDEX: [
                numbers[raft.commit_index],
                numbers[raft.last_index],
                *numbers_named(fields, "index", "commit"),
            ],
            raft.SERVER: [origin],
            raft.MESSAGE: [RECEIVED] if self._input.cls in APPENDS else [],
            raft.READ: [READ_OF(origin, fields["request_id"])] if "request_id" in fields else [],
            BOOLEAN: [True, False],
        }
        return [*first, *([] if first and not parameter.sort.is_number else by_sort.get(parameter.sort, []))]

    def _largest_quorum(self, action: Action, quorum: Variable, arguments: Arguments) -> Set | None:
        """Return the servers that satisfy a guard of the form `for_all([p], implies(member[p, quorum], ...))`."""
        for part in (part for guard in action.preconditions for part in parts(guard)):
            match part:
                case ForAll(
                    (Variable(server),),
                    Operator("implies", (Application(raft.member, (_, Variable(quorum.name))), condition)),
                ):
                    value = partial(self._spec.value, condition, **arguments)
                    return set_of(lambda p: all_of(is_id(p), value(**{server: p})))  # noqa: B023
        return None


def precedes_timeout(action: Action) -> bool:
    """Return whether an action leaves it to Raft's Timeout to start an election."""
    return has_action(raft.TIMEOUT) and raft.vote not in assigned_by(action)


def term_before_campaign(spec: SpecState, after: RecordValue) -> Term:
    """Return the term from which the action Timeout leads to `after`, or its own term if it has not just campaigned."""
    campaigns = all_of(after.current_term > spec.term, equal(after.voted_for, spec.n))
    return as_z3(after.current_term - if_else(campaigns, 1, 0))


def assigned_by(action: Action) -> set[Function]:
    return {assignment.function for assignment in action.update}


def numbers_named(fields: Mapping[str, Any], *endings: str) -> list[Term]:
    return [value for name, value in fields.items() if name.endswith(endings) and kind(value) is int]

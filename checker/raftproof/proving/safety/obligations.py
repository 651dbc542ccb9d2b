"""Proof obligations of a specification: one for each action and proposition.

Each obligation is of one of these kinds:

- "initial": The initial state satisfies an invariant.
- "preserved": An action preserves an invariant.
- "derived": A proposition follows from the invariants in every state.
- "follows": A safety property follows from the invariants and the derived propositions.
- "step": An action satisfies a proposition about steps.
- "lemma": A lemma follows from the invariants, the action's guard and the earlier lemmas. The action's later
  obligations may assume the lemma.

A derivation by induction is encoded as an action that changes nothing. The action's guard contains the proposition's
premise and the induction hypothesis (`Derivation.smaller_cases`). The induction is sound because its measure is a tuple
of natural numbers in lexicographic order. A separate obligation shows that these numbers are not negative.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any, Literal, NamedTuple

from raftproof.proving.safety.z3_encoding import State, Symbolic, SymbolicScope, conjunction, formula_of
from raftspec.logic import (
    Action,
    Derivation,
    Function,
    Guard,
    Proposition,
    Specification,
    Variable,
    all_of,
    for_all,
    functions_in,
)

ObligationKind = Literal["initial", "derived", "follows", "preserved", "step", "lemma"]

GUARD = "guard"
INITIAL_STATE = "initial state"


NO_CHANGE = Action("NoChange", "Nothing that a proposition mentions changes.", "", (), (), ())


@dataclass(frozen=True)
class Obligation:
    """A proposition to prove about the initial state, about every state, or about an action.

    `known` lists the propositions about the same state that may be assumed besides the invariants. `part_of` is the
    name of the derivation or action that the obligation belongs to, if there is one.
    """

    kind: ObligationKind
    proposition: Proposition
    action: Action | None = None
    known: tuple[Proposition, ...] = ()
    part_of: str = ""

    @property
    def key(self) -> str:
        """A unique name."""
        return "/".join((self.kind, *((self.action.name,) if self.action else ()), self.proposition.name))


def name_as_known(proposition: Proposition) -> str:
    """Return the name under which a lemma or a derived proposition appears among the hypotheses."""
    return f"known: {proposition.name}"


def nearby_hypotheses(specification: Specification, obligation: Obligation) -> tuple[str, ...]:
    """Return the names of the hypotheses that are closely related to an obligation.

    A hypothesis qualifies if each function that it mentions also occurs in the obligation's proposition or action.
    """
    if obligation.kind == "initial":
        return (INITIAL_STATE,)
    action = obligation.action or NO_CHANGE
    assigned = (
        part
        for assignment in action.update
        for part in (assignment.function[assignment.arguments], assignment.value, assignment.where)
    )
    nearby = set().union(*map(functions_in, (obligation.proposition.formula, *action.preconditions, *assigned)))
    named = {invariant.name: invariant for invariant in specification.invariants}
    named |= {name_as_known(known): known for known in obligation.known}
    return (*(name for name, hypothesis in named.items() if functions_in(hypothesis.formula) <= nearby), GUARD)


def obligations(specification: Specification) -> Iterator[Obligation]:
    """Yield all obligations, with each lemma before the obligations that use it.

    An action needs no obligation for a proposition if it changes nothing that the proposition mentions. To cover all
    such actions, each proposition about steps is proved once for `NO_CHANGE`.
    """
    for proposition in specification.invariants:
        yield Obligation("initial", proposition)
    known: tuple[Proposition, ...] = ()
    for derivation in specification.derived:
        yield from derived(derivation, "derived", known)
        known = (*known, derivation.proposition)
    for proposition in specification.safety:
        yield Obligation("follows", proposition, known=known)
    yield from (Obligation("step", proposition, NO_CHANGE, known) for proposition in specification.steps)
    yield from obligations_of_actions(specification, known)


def obligations_of_actions(specification: Specification, known: tuple[Proposition, ...]) -> Iterator[Obligation]:
    """Yield the obligations of each action: first its lemmas, then the invariants and the propositions about steps.

    `known` lists the derived propositions, which all of these obligations may assume.
    """
    goals: dict[ObligationKind, tuple[Proposition, ...]] = {
        "preserved": specification.invariants,
        "step": specification.steps,
    }
    mentioned = {goal.name: functions_in(goal.formula) for goal in (*specification.invariants, *specification.steps)}
    for action in specification.actions:
        lemmas = known
        for lemma in specification.lemmas.get(action.name, ()):
            if isinstance(lemma, Derivation):
                yield from derived(lemma, "lemma", lemmas, action)
                lemmas = (*lemmas, lemma.proposition)
            else:
                yield Obligation("lemma", lemma, action, lemmas, action.name)
                lemmas = (*lemmas, lemma)
        for kind, propositions in goals.items():
            for proposition in propositions:
                if is_affected(mentioned[proposition.name], action):
                    yield Obligation(kind, proposition, action, lemmas, action.name)


def is_affected(mentioned: set[Function], action: Action) -> bool:
    """Return whether an action changes one of the functions."""
    return not mentioned.isdisjoint(assignment.function for assignment in action.update)


def derived(
    derivation: Derivation, kind: ObligationKind, known: tuple[Proposition, ...], action: Action | None = None
) -> Iterator[Obligation]:
    """Yield the obligations of a derivation.

    They show that the measure, if there is one, is not negative, that each step holds, and that the conclusion holds.
    """
    formula, premise, conclusion = derivation.parts()
    case = Action(
        f"{action.name}: {derivation.name}" if action else derivation.name,
        derivation.proposition.meaning,
        "",
        (*(action.parameters if action else ()), *formula.variables),
        (
            *(action.guards if action else ()),
            Guard("the premise is true", premise, name="premise"),
            Guard("the proposition is true of all smaller values", derivation.smaller_cases(), name="hypothesis"),
        ),
        (),
    )
    end = Proposition("conclusion", conclusion, derivation.proposition.meaning)
    measure = [
        Proposition("measure", all_of(*(number >= 0 for number in derivation.measure)), "The measure is natural.")
    ]
    for step in (*(measure if derivation.measure else ()), *derivation.steps, end):
        yield Obligation(kind, step, case, known, action.name if action else derivation.name)
        known = (*known, step)


class EncodedObligation(NamedTuple):
    """An obligation as Z3 formulas: the axioms and the named hypotheses must imply the goal.

    `constants` pairs the action's parameters, and then the goal's variables, with the Z3 constants that stand for them.
    `title` is the name of the proposition.
    """

    axioms: tuple[Any, ...]
    hypotheses: Mapping[str, Any]
    goal: Any
    constants: tuple[tuple[Variable, Any], ...]
    title: str


class Encoding:
    """A specification as Z3 formulas, with or without instantiation patterns."""

    def __init__(self, specification: Specification, symbolic: Symbolic) -> None:
        self.specification = specification
        self.symbolic = symbolic
        self.state: State = symbolic.state(specification.functions)
        scope = SymbolicScope(self.state)
        self.axioms = tuple(symbolic.value(proposition.formula, scope) for proposition in specification.axioms)
        self.invariants = {
            proposition.name: symbolic.value(proposition.formula, scope) for proposition in specification.invariants
        }
        self._scope_and_guard = cache(self._encode_action)
        self._known = cache(self._value)

    def posed(self, obligation: Obligation) -> EncodedObligation:
        kind = obligation.kind
        proposition = obligation.proposition
        action = obligation.action
        if kind == "initial":
            return self._pose({INITIAL_STATE: self.initial_state()}, proposition, SymbolicScope(self.state))
        scope, guard = self._scope_and_guard(action) if action else (SymbolicScope(self.state), True)
        hypotheses = {**self.invariants, GUARD: guard}
        for known in obligation.known:
            hypotheses[name_as_known(known)] = self._known(action, known)
        parameters = tuple((p, scope.bindings[p.name]) for p in action.parameters) if action else ()
        return self._pose(
            hypotheses, proposition, SymbolicScope(scope.after) if kind == "preserved" else scope, parameters
        )

    def initial_state(self) -> Any:
        formulas = []
        for function in self.specification.state:
            if function.initially is not None:
                variables = tuple(Variable(f"x{i}", sort) for i, sort in enumerate(function.arguments))
                formulas.append(for_all(variables, function[variables] == function.initially))
        return conjunction([self.symbolic.value(formula, SymbolicScope(self.state)) for formula in formulas])

    def _value(self, action: Action | None, proposition: Proposition) -> Any:
        scope = SymbolicScope(self.state)
        if action:
            scope, _ = self._scope_and_guard(action)
        return self.symbolic.value(proposition.formula, scope)

    def _encode_action(self, action: Action) -> tuple[SymbolicScope, Any]:
        """Return a scope with an action's parameters and the states before and after it, and the action's guard."""
        before = SymbolicScope(self.state, bindings={p.name: self.symbolic.constant(p) for p in action.parameters})
        return before._replace(after=self.symbolic.after(action, before)), self.symbolic.guard(action, before)

    def _pose(
        self,
        hypotheses: Mapping[str, Any],
        proposition: Proposition,
        scope: SymbolicScope,
        parameters: Sequence[tuple[Variable, Any]] = (),
    ) -> EncodedObligation:
        goal, variables = self.symbolic.goal(proposition.formula, scope)
        given = {name: formula_of(formula) for name, formula in hypotheses.items()}
        return EncodedObligation(self.axioms, given, formula_of(goal), (*parameters, *variables), proposition.name)

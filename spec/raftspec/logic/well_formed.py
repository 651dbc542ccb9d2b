"""Check that a specification is well formed. The proofs rely on these conditions, but do not verify them."""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain

from raftspec.logic.language import *


def faults(specification: Specification) -> tuple[str, ...]:
    """Return a description of each well-formedness error in the specification.

    Names must be unique, because a second action or proposition with the same name might never be checked. Propositions
    must have no free variables, because the context of a proof could capture them. Guards and assignments to real state
    must not read ghost functions, and axioms must not depend on the state. Every function must be declared, because
    the solver would take it for a declared function of the same name.
    """
    return (
        *name_faults(specification),
        *declaration_faults(specification),
        *(fault for action in specification.actions for fault in action_faults(action)),
        *proposition_faults(specification),
    )


def name_faults(specification: Specification) -> Iterator[str]:
    derived = [derivation.proposition for derivation in specification.derived]
    propositions = (
        *specification.axioms,
        *specification.invariants,
        *derived,
        *specification.safety,
        *specification.steps,
    )
    named: dict[str, Iterable[str]] = {
        "functions": [function.name for function in specification.functions],
        "actions": [action.name for action in specification.actions],
        "propositions": [proposition.name for proposition in propositions],
        **{f"lemmas of {name}": [lemma.name for lemma in lemmas] for name, lemmas in specification.lemmas.items()},
    }
    for what, names in named.items():
        for name, count in Counter(names).items():
            if count > 1:
                yield f"{count} {what} are named {name!r}"
    for name in specification.lemmas.keys() - {action.name for action in specification.actions}:
        yield f"there are lemmas of {name}, which is not an action"


def declaration_faults(specification: Specification) -> Iterator[str]:
    declared = set(specification.functions)
    used = {function for formula in formulas_of(specification) for function in functions_in(formula)}
    for name in sorted(function.name for function in used - declared):
        yield f"the function {name} is used, but is not one of the specification's functions"


def formulas_of(specification: Specification) -> Iterator[Expression]:
    """Yield the formulas of all actions, propositions and lemmas."""
    for action in specification.actions:
        yield from action.preconditions
        for assignment in action.update:
            yield from (assignment.function[assignment.arguments], assignment.value, assignment.where)
    general = (*specification.axioms, *specification.invariants, *specification.safety, *specification.steps)
    for lemma in chain(general, specification.derived, *specification.lemmas.values()):
        if isinstance(lemma, Derivation):
            yield from (lemma.proposition.formula, *lemma.measure, *(step.formula for step in lemma.steps))
        else:
            yield lemma.formula


def action_faults(action: Action) -> Iterator[str]:
    parameters = {parameter.name for parameter in action.parameters}
    if len(parameters) < len(action.parameters):
        yield f"{action.name} has two parameters of the same name"
    for guard in action.guards:
        place = f"guard {guard.name!r} of {action.name}"
        yield from expression_faults(place, guard.formula, parameters, may_read_ghosts=action.reads_history)
    for assignment in action.update:
        yield from assignment_faults(action, assignment, parameters)


def assignment_faults(action: Action, assignment: Assignment, parameters: set[str]) -> Iterator[str]:
    function = assignment.function
    what = f"{action.name}'s assignment to {function.name}"
    if function.kind is FunctionKind.CONSTANT:
        yield f"{what} changes a constant"
    everywhere = [a.name for a in assignment.arguments if action.is_everywhere(a)]
    if len(set(everywhere)) < len(everywhere):
        yield f"{what} has the same variable twice: use two variables, and a condition that they are equal"
    known = parameters | set(everywhere)
    for expression in (*assignment.arguments, assignment.value, assignment.where):
        yield from expression_faults(what, expression, known, may_read_ghosts=function.kind is FunctionKind.GHOST)


def proposition_faults(specification: Specification) -> Iterator[str]:
    for axiom in specification.axioms:
        if any(function.kind is not FunctionKind.CONSTANT for function in functions_in(axiom.formula)):
            yield f"axiom {axiom.name!r} depends on the state: state it as an invariant, and prove it"
    for proposition in (*specification.axioms, *specification.invariants, *specification.safety):
        yield from expression_faults(f"proposition {proposition.name!r}", proposition.formula, set())
    for proposition in specification.steps:
        yield from expression_faults(
            f"proposition {proposition.name!r}", proposition.formula, set(), may_speak_of_after=True
        )
    for derivation in specification.derived:
        yield from derivation_faults(f"proposition {derivation.name!r}", derivation, set())
    for action in specification.actions:
        yield from lemma_faults(action, specification.lemmas.get(action.name, ()))


def lemma_faults(action: Action, lemmas: Sequence[Lemma]) -> Iterator[str]:
    """Yield the well-formedness errors in the lemmas of an action.

    A derivation is proved about a single state, and may use the lemmas that precede it. Neither the derivation nor
    those lemmas may therefore refer to the state after the action.
    """
    parameters = {parameter.name for parameter in action.parameters}
    last_derivation = max((at for at, lemma in enumerate(lemmas) if isinstance(lemma, Derivation)), default=-1)
    for position, lemma in enumerate(lemmas):
        what = f"lemma {lemma.name!r} of {action.name}"
        if isinstance(lemma, Derivation):
            yield from derivation_faults(what, lemma, parameters)
        else:
            may_speak_of_after = position > last_derivation
            yield from expression_faults(what, lemma.formula, parameters, may_speak_of_after=may_speak_of_after)


def derivation_faults(what: str, derivation: Derivation, parameters: set[str]) -> Iterator[str]:
    """Yield the well-formedness errors in a derived proposition, its induction measure and its proof steps."""
    yield from expression_faults(what, derivation.proposition.formula, parameters)
    variables = {variable.name for variable in derivation.parts()[0].variables}
    for name in sorted(variables & parameters):
        yield f"{what}: the variable {name} is also a parameter of the action"
    for expression in (*derivation.measure, *(step.formula for step in derivation.steps)):
        yield from expression_faults(what, expression, parameters | variables)


def expression_faults(
    what: str,
    expression: Expression,
    known: set[str],
    *,
    may_read_ghosts: bool = True,
    may_speak_of_after: bool = False,
) -> Iterator[str]:
    """Yield errors for unbound variables, and for forbidden references to ghost functions or to the next state."""
    for name in sorted(free_variables(expression).keys() - known):
        yield f"{what}: the variable {name} is not bound"
    ghosts = {function.name for function in functions_in(expression) if function.kind is FunctionKind.GHOST}
    if ghosts and not may_read_ghosts:
        yield f"{what} reads {', '.join(sorted(ghosts))}, a history variable of the proof"
    if not may_speak_of_after and any(isinstance(part, Application) and part.is_after for part in parts(expression)):
        yield f"{what} refers to the state after a step"
    for definition in definitions_in(expression):
        unknown = free_variables(definition.body).keys() - {parameter.name for parameter in definition.parameters}
        for name in sorted(unknown):
            yield f"definition {definition.name}: the variable {name} is not bound"

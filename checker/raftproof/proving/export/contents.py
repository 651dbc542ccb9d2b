"""The contents of a specification document, independent of its format."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

import raftspec.proof
import raftspec.raft
from raftspec.logic import (
    Definition,
    Expression,
    ForAll,
    Function,
    FunctionKind,
    Proposition,
    Sort,
    Specification,
    Variable,
    definitions_in,
    operands_of,
)


@dataclass(frozen=True)
class Group:
    """Functions of one kind, with a title and a meaning. `name` is their name in TLA+."""

    title: str
    name: str
    meaning: str
    functions: tuple[Function, ...] = ()


@dataclass(frozen=True)
class Chapter:
    """Propositions of one kind, with a title and a meaning."""

    title: str
    meaning: str
    propositions: tuple[Proposition, ...]


GROUPS = {
    FunctionKind.CONSTANT: Group("Constants", "constants", "Constants never change."),
    FunctionKind.PERSISTENT: Group("Persistent state", "persistent", "Persistent state survives a crash."),
    FunctionKind.VOLATILE: Group("Volatile state", "volatile", "A crash resets volatile state."),
    FunctionKind.MESSAGE: Group(
        "Messages",
        "messages",
        "Sent messages are never removed: each may be received any number of times, in any order, or never.",
    ),
    FunctionKind.GHOST: Group(
        "Ghost variables",
        "ghosts",
        "Ghost variables record history for the proof; the protocol never reads them.",
    ),
}


def paragraphs(docstring: str | None) -> list[str]:
    return [" ".join(paragraph.split()) for paragraph in (docstring or "").strip().split("\n\n") if paragraph]


INTRODUCTION = paragraphs(raftspec.raft.__doc__)
"""The paragraphs that introduce an exported specification and state the scope of its model."""

ARGUMENT = paragraphs(raftspec.proof.__doc__)
"""The paragraphs that outline the safety proof in an exported specification."""


def groups(specification: Specification) -> list[Group]:
    """Return the functions grouped by kind, without empty groups."""
    found = []
    for kind, group in GROUPS.items():
        functions = tuple(function for function in specification.functions if function.kind is kind)
        if functions:
            found.append(replace(group, functions=functions))
    return found


def chapters(specification: Specification) -> list[Chapter]:
    """Return all propositions except lemmas, grouped by kind, without empty groups."""
    found = [
        Chapter("Axioms", "The proof assumes these statements.", specification.axioms),
        Chapter("Safety", "These guarantees hold in every reachable state.", specification.safety),
        Chapter("Steps", "These properties hold for every step.", specification.steps),
        Chapter(
            "Invariants",
            "These formulas hold initially, are preserved by every action, and imply the safety properties.",
            specification.invariants,
        ),
        Chapter(
            "Derived properties",
            "These properties follow from the invariants, by induction on terms and indexes.",
            tuple(derivation.proposition for derivation in specification.derived),
        ),
    ]
    return [chapter for chapter in found if chapter.propositions]


def formulas(specification: Specification) -> Iterator[Expression]:
    for action in specification.actions:
        yield from action.preconditions
        for assignment in action.update:
            yield from (*assignment.arguments, assignment.value, assignment.where)
    for chapter in chapters(specification):
        yield from (proposition.formula for proposition in chapter.propositions)


def definitions(specification: Specification) -> list[Definition]:
    """Return the definitions, each after those that it uses."""
    found = (definition for formula in formulas(specification) for definition in definitions_in(formula))
    return list({definition.name: definition for definition in found}.values())


def variables(specification: Specification) -> list[Variable]:
    parameters = (variable for action in specification.actions for variable in action.parameters)
    in_formulas = (variable for formula in formulas(specification) for variable in variables_in(formula))
    found: dict[tuple[str, str], Variable] = {}
    for variable in (*parameters, *in_formulas):
        found.setdefault((variable.name, variable.sort.name), variable)
    return list(found.values())


def variables_in(expression: Expression) -> Iterator[Variable]:
    """Yield the variables in an expression, without those inside definitions."""
    if isinstance(expression, Variable):
        yield expression
    if isinstance(expression, ForAll):
        yield from expression.variables
    for operand in operands_of(expression):
        yield from variables_in(operand)


def argument_names(known: Sequence[Variable], function: Function) -> tuple[Variable, ...]:
    """Return variables to name a function's arguments, preferring those that the function's description mentions.

    The mentioned variables come last, in the order of the text; others fill the places before them.
    """
    words = re.findall(r"\w+", function.meaning)
    chosen: dict[Sort, list[Variable]] = {}
    for sort in dict.fromkeys(function.arguments):
        of_sort = [variable for variable in known if variable.sort == sort]
        mentioned = sorted((v for v in of_sort if v.name in words), key=lambda v: words.index(v.name))
        others = [variable for variable in of_sort if variable.name not in words]
        lacking = max(0, function.arguments.count(sort) - len(mentioned))
        spare = [Variable(f"x{number}", sort) for number in range(1, lacking - len(others) + 1)]
        chosen[sort] = [*others[:lacking], *spare, *mentioned]
    return tuple(chosen[sort].pop(0) for sort in function.arguments)


def names_of_sorts(specification: Specification) -> dict[Sort, list[str]]:
    found: dict[Sort, list[str]] = {}
    for variable in variables(specification):
        found.setdefault(variable.sort, []).append(variable.name)
    return found


def first_value(function: Function) -> str:
    """Return the initial value of a function as text; empty for constant functions."""
    if function.kind is FunctionKind.CONSTANT:
        return ""
    return "any" if function.initially is None else str(function.initially).lower()

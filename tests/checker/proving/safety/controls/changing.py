"""Functions that create mutants: they drop or replace a guard, an assignment or an axiom."""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from raftspec.logic import Action, Assignment, Expression, Function, Guard, Specification, SpecificationError
from raftspec.proof import RAFT
from raftspec.universe import VoterSets


@dataclass(frozen=True)
class Mutant:
    """A changed specification.

    `action` is the changed action, or the first one affected by a changed axiom. `breaks` lists invariants that it does
    not preserve, according to an execution or the solver. `violates` is the safety property that some execution breaks,
    or None. `configurations` are only given if they have other quorums than majorities.
    """

    name: str
    action: str
    description: str
    specification: Specification
    breaks: tuple[str, ...] = ()
    violates: str | None = None
    remark: str = ""
    configurations: tuple[VoterSets, ...] = ()


def mutant(
    name: str, changed: Action, description: str, breaks: tuple[str, ...], violates: str | None, remark: str = ""
) -> Mutant:
    """Return a mutant with one changed action."""
    return Mutant(name, changed.name, description, RAFT.with_action(changed), breaks, violates, remark)


def harmless(name: str, changed: Action, description: str, remark: str) -> Mutant:
    """Return a mutant that breaks nothing; `remark` says why."""
    return mutant(name, changed, description, (), None, remark)


def guards_of(formulas: Mapping[str, Expression]) -> tuple[Guard, ...]:
    """Return guards whose names also serve as their meanings."""
    return tuple(Guard(name, formula, name) for name, formula in formulas.items())


def with_guards(action: Action, formulas: Mapping[str, Expression]) -> Action:
    """Return the action with these guards, replacing those of the same names."""
    guards = {guard.name: guard for guard in (*action.guards, *guards_of(formulas))}
    return replace(action, guards=tuple(guards.values()))


def without_guard(action: Action, name: str) -> Action:
    """Return the action without a guard. Raises SpecificationError if it has no such guard."""
    dropped = action.guard(name)
    return replace(action, guards=tuple(guard for guard in action.guards if guard is not dropped))


def with_guard(action: Action, name: str, formula: Expression) -> Action:
    """Return the action with a changed guard. Raises SpecificationError if it is missing."""
    return with_guards(action, {action.guard(name).name: formula})


def without_assignment(action: Action, function: Function) -> Action:
    """Return the action without an assignment. Raises SpecificationError if it is missing."""
    kept = tuple(assignment for assignment in action.update if assignment.function != function)
    if len(kept) == len(action.update):
        raise SpecificationError(f"{action.name} does not change {function.name}")
    return replace(action, update=kept)


def with_assignments(action: Action, *assignments: Assignment) -> Action:
    """Return the action with these assignments, replacing those to the same functions."""
    changed = {assignment.function for assignment in assignments}
    return replace(action, update=(*(a for a in action.update if a.function not in changed), *assignments))


def without_axiom(specification: Specification, name: str) -> Specification:
    """Return the specification without an axiom. Raises SpecificationError if it is missing."""
    kept = tuple(axiom for axiom in specification.axioms if axiom.name != name)
    if len(kept) == len(specification.axioms):
        raise SpecificationError(f"there is no axiom {name!r}")
    return replace(specification, axioms=kept)

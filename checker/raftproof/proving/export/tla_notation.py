"""TLA+ notation.

Functions are curried: log[n][i]. Boolean message functions become sets of sent messages. The constant functions have
their own representation: a quorum is a set of servers, and a configuration has sets of voters.
"""

from collections.abc import Sequence

from raftproof.proving.export.notation import Level, Notation, Printed, Signs, prime
from raftspec.logic import (
    BOOLEAN,
    TRUE,
    Action,
    Application,
    Assignment,
    Expression,
    Function,
    FunctionKind,
    Sort,
    Variable,
    if_else,
)

SIGNS = Signs(
    words={
        "and": "/\\",
        "or": "\\/",
        "not": "~",
        "implies": "=>",
        "=": "=",
        "!=": "#",
        "<=": "<=",
        "<": "<",
        "+": "+",
        True: "TRUE",
        False: "FALSE",
    },
    quantifier="\\A %s :",
    choice=("IF", "THEN", "ELSE"),
    step="   ",
    chains=False,
)

WIDTH = 108


FIELDS = {"term_of": "term", "configuration_of": "configuration", "changed_at": "changed_at"}
"""The constant functions that become record fields of an entry in TLA+, each with the name of its field."""


class TlaNotation(Notation):
    """Prints the formulas and assignments of a specification in TLA+."""

    def __init__(self) -> None:
        super().__init__(SIGNS)

    # Formulas

    def bound(self, variables: Sequence[Variable]) -> str:
        """Return variables with their sets, grouped by sort: n, p \\in Server."""
        texts: list[str] = []
        for position, variable in enumerate(variables):
            ends = position + 1 == len(variables) or variables[position + 1].sort != variable.sort
            texts.append(f"{variable.name} \\in {sort_text(variable.sort)}" if ends else variable.name)
        return ", ".join(texts)

    def print_apply(self, apply: Application) -> Printed:
        if is_set(apply.function):
            return self._element(apply, "\\in")
        if apply.function.kind is FunctionKind.CONSTANT:
            return self._constant(apply.function.name, apply.operands)
        return Printed(apply.function.name + prime(apply) + "".join(f"[{self.one_line(x)}]" for x in apply.operands))

    def _constant(self, name: str, operands: Sequence[Expression]) -> Printed:
        """Return a constant function applied to its operands: by default, an operator such as IsVoter(n, g)."""
        if name == "member":
            return Printed(" \\in ".join(self.within(operand, Level.SUM) for operand in operands), Level.COMPARISON)
        if name in FIELDS:
            return Printed(f"{self.within(operands[0], Level.ATOM)}.{FIELDS[name]}")
        operator = name.title().replace("_", "")
        return Printed(f"{operator}({self.listed(operands)})" if operands else operator)

    def _element(self, apply: Application, sign: str) -> Printed:
        text = f"{self.tuple_of(apply.operands)} {sign} {apply.function.name}{prime(apply)}"
        return Printed(text, Level.COMPARISON)

    def tuple_of(self, expressions: Sequence[Expression]) -> str:
        """Return a tuple; a single element stands without brackets."""
        return self.within(expressions[0], Level.SUM) if len(expressions) == 1 else f"<<{self.listed(expressions)}>>"

    def print_not(self, operand: Expression) -> Printed:
        """Return a negation; for sets, with \\notin."""
        if isinstance(operand, Application) and is_set(operand.function):
            return self._element(operand, "\\notin")
        return super().print_not(operand)

    # Assignments

    def assignment(self, action: Action, assignment: Assignment) -> list[str]:
        """Return an assignment in lines: f' = [f EXCEPT ![n] = ...], or a set with more members."""
        name = assignment.function.name
        if is_set(assignment.function):
            return [f"{name}' = {name} \\cup {{{self._new_members(action, assignment)}}}"]
        free = [action.is_everywhere(argument) for argument in assignment.arguments]
        fixed = free.index(True) if True in free else len(free)
        if fixed == 0 or not all(free[fixed:]):
            raise NotImplementedError(f"{action.name} assigns {name} in a form that has no translation to TLA+")
        opening = f"[{name} EXCEPT !"
        close = "]"
        value = assignment.value
        opening += "".join(f"[{self.one_line(argument)}]" for argument in assignment.arguments[:fixed]) + " = "
        for argument, sort in zip(assignment.arguments[fixed:], assignment.function.arguments[fixed:], strict=True):
            opening += f"[{self.one_line(argument)} \\in {sort_text(sort)} |-> "
            close += "]"
        if assignment.where is not TRUE:
            value = if_else(assignment.where, value, Application(assignment.function, assignment.arguments))
        return self._enclosed(f"{name}' = {opening}", value, close)

    def _new_members(self, action: Action, assignment: Assignment) -> str:
        member = self.tuple_of(assignment.arguments)
        match [argument for argument in assignment.arguments if action.is_everywhere(argument)]:
            case [] if assignment.where is TRUE:
                return member
            case [variable]:
                chosen = f"{{{self.bound([variable])} : {self.one_line(assignment.where)}}}"
                return f"{member} : {variable.name} \\in {chosen}"
        name = assignment.function.name
        raise NotImplementedError(f"{action.name} assigns {name} in a form that has no translation to TLA+")

    def _enclosed(self, opening: str, value: Expression, close: str) -> list[str]:
        line = f"{opening}{self.one_line(value)}{close}"
        if len(line) <= WIDTH:
            return [line]
        *lines, last = self.lines(value, 0)
        return [opening.rstrip(), *self.indented([*lines, last + close])]


def sort_text(sort: Sort) -> str:
    return "BOOLEAN" if sort == BOOLEAN else sort.name


def is_set(function: Function) -> bool:
    """Return whether a function only marks messages as sent. Actions never reset such a function."""
    return function.kind is FunctionKind.MESSAGE and function.result == BOOLEAN

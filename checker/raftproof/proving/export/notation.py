"""Pretty-printing of formulas: operator precedence, parentheses and line breaks.

A notation is a table of symbols. All notations share one precedence, chosen so that TLA+ parses formulas correctly:
"and" and "or" are never mixed without parentheses, and a quantifier extends as far to the right as possible.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from raftspec.logic import (
    TRUE,
    Action,
    Application,
    Assignment,
    Constant,
    DefinitionCall,
    Expression,
    ForAll,
    Operator,
    Variable,
)


class Level(IntEnum):
    """Operator precedence. An expression that binds too loosely for its place gets parentheses."""

    WIDEST = 0
    """The lowest precedence, that of quantifiers and conditionals, which extend as far to the right as possible."""
    IMPLICATION = 1
    JUNCTION = 2
    """The precedence of conjunction and disjunction."""
    NEGATION = 3
    COMPARISON = 4
    SUM = 5
    ATOM = 6


@dataclass(frozen=True)
class Printed:
    """A printed expression and its precedence."""

    text: str
    level: Level = Level.ATOM


@dataclass(frozen=True, eq=False)
class Chain(Expression):
    """Chained comparisons: a <= b < c."""

    links: tuple[Operator, ...]


@dataclass(frozen=True)
class Signs:
    """The signs of a notation.

    `words` has the signs of the operators, of inequality ("!=") and of the truth values. `choice` has the words of a
    conditional, and `quantifier` is a template. `step` is one level of indentation, as wide as the sign of a junction
    and its space.
    """

    words: dict[str | bool, str]
    quantifier: str
    choice: tuple[str, str, str]
    step: str
    chains: bool = True


class Notation:
    """Prints formulas. Subclasses define the form of variables and function applications."""

    def __init__(self, signs: Signs) -> None:
        self.signs: Final = signs

    def one_line(self, expression: Expression) -> str:
        return self.printed(expression).text

    def within(self, expression: Expression, least: Level) -> str:
        """Return a formula on one line, in parentheses if it binds more loosely than `least`."""
        printed = self.printed(expression)
        return printed.text if printed.level >= least else f"({printed.text})"

    def listed(self, expressions: Iterable[Expression]) -> str:
        return ", ".join(map(self.one_line, expressions))

    # Overridden by notations

    def bound(self, variables: Sequence[Variable]) -> str:
        """Return the variables of a quantifier."""
        return ", ".join(variable.name for variable in variables)

    def print_apply(self, apply: Application) -> Printed:
        operands = f"[{self.listed(apply.operands)}]" if apply.operands else ""
        return Printed(f"{apply.function.name}{prime(apply)}{operands}")

    def print_not(self, operand: Expression) -> Printed:
        if isinstance(operand, Operator) and operand.sign == "=":
            left, right = (self.within(side, Level.SUM) for side in operand.operands)
            return Printed(f"{left} {self.signs.words['!=']} {right}", Level.COMPARISON)
        return Printed(self.signs.words["not"] + self.within(operand, Level.ATOM), Level.NEGATION)

    # Shared by all notations

    def printed(self, expression: Expression) -> Printed:
        """Return a formula on one line, with its precedence."""
        match expression:
            case Variable(name):
                return Printed(name)
            case Constant(value):
                return Printed(self.signs.words[value] if isinstance(value, bool) else str(value))
            case Application():
                return self.print_apply(expression)
            case DefinitionCall(definition, operands):
                return Printed(f"{definition.name}({self.listed(operands)})")
            case ForAll(variables, body):
                return Printed(f"{self.signs.quantifier % self.bound(variables)} {self.one_line(body)}", Level.WIDEST)
            case Chain(links):
                rest = (f" {self.signs.words[link.sign]} {self.within(link.operands[1], Level.SUM)}" for link in links)
                return Printed(self.within(links[0].operands[0], Level.SUM) + "".join(rest), Level.COMPARISON)
            case Operator():
                return self.print_operator(expression)
        raise TypeError(f"unknown expression {expression!r}")

    def print_operator(self, expression: Operator) -> Printed:
        match expression.sign, expression.operands:
            case "if", _:
                return Printed(" ".join(self.choice(expression)), Level.WIDEST)
            case "not", (operand,):
                return self.print_not(operand)
            case "and" | "or" as sign, _:
                items = self.items(expression)
                if len(items) < 2:
                    return self.printed(items[0]) if items else Printed(self.signs.words[sign == "and"])
                word = f" {self.signs.words[sign]} "
                return Printed(word.join(self.within(item, Level.NEGATION) for item in items), Level.JUNCTION)
        left, right = expression.operands
        least_left, least_right = least_levels(expression)
        text = f"{self.within(left, least_left)} {self.signs.words[expression.sign]} {self.within(right, least_right)}"
        return Printed(text, {"+": Level.SUM, "implies": Level.IMPLICATION}.get(expression.sign, Level.COMPARISON))

    def choice(self, conditional: Operator) -> list[str]:
        """Return the three parts of a conditional, each with its word."""
        parts = zip(self.signs.choice, conditional.operands, strict=True)
        return [f"{word} {self.one_line(part)}" for word, part in parts]

    def items(self, junction: Operator) -> list[Expression]:
        """Return the operands of a junction, nested ones flattened and comparisons chained."""
        parts = flattened(junction)
        return self._chained(parts) if self.signs.chains and junction.sign == "and" else parts

    def _chained(self, parts: Sequence[Expression]) -> list[Expression]:
        items: list[Expression] = []
        for part in parts:
            before = links_of(items[-1]) if items else ()
            after = links_of(part)
            if before and after and self.one_line(before[-1].operands[1]) == self.one_line(after[0].operands[0]):
                items[-1] = Chain((*before, *after))
            else:
                items.append(part)
        return items

    # Assignments

    def assigned(self, action: Action, assignment: Assignment) -> str:
        """Return an assignment on one line: f[n, p] := value, for all p with ..."""
        value = self.printed(assignment.value)
        # A formula is easier to read in parentheses after the assignment sign.
        text = f"({value.text})" if Level.WIDEST < value.level < Level.SUM else value.text
        free = self.bound([a for a in assignment.arguments if action.is_everywhere(a)])
        where = "" if assignment.where is TRUE else self.one_line(assignment.where)
        condition = f", for all {free}" if free else ""
        if where:
            condition += f" with {where}" if free else f", if {where}"
        return f"{self.one_line(Application(assignment.function, assignment.arguments))} := {text}{condition}"

    # Line breaks

    def lines(self, expression: Expression, width: int) -> list[str]:
        """Return a formula in lines no wider than `width`, if it can be broken there."""
        line = self.one_line(expression)
        narrower = width - len(self.signs.step)
        if len(line) <= width:
            return [line]
        match expression:
            case ForAll(variables, body):
                return [self.signs.quantifier % self.bound(variables), *self.indented(self.lines(body, narrower))]
            case Operator("if"):
                return self.choice(expression)
            case Operator("implies", (premise, conclusion)):
                least_of_premise, least_of_conclusion = least_levels(expression)
                above = self._lines_within(premise, least_of_premise, narrower)
                below = self._lines_within(conclusion, least_of_conclusion, narrower)
                return [*self.indented(above), *self.behind(self.signs.words["implies"], below)]
            case Operator("and" | "or"):
                return self._lines_of_junction(expression, width)
        return [line]

    def _lines_within(self, expression: Expression, least: Level, width: int) -> list[str]:
        """Format one side of an implication as lines, or as a single line if it needs parentheses."""
        is_free = self.printed(expression).level >= least
        return self.lines(expression, width) if is_free else [self.within(expression, least)]

    def _lines_of_junction(self, junction: Operator, width: int) -> list[str]:
        items = self.items(junction)
        wrapped: list[str] = []
        if len(items) < 2:
            return self.lines(items[0], width) if items else [self.one_line(junction)]
        for item in items:
            lines = self.lines(item, width - len(self.signs.step))
            # Indentation groups a wrapped operand; an operand on one line may need parentheses.
            kept = lines if len(lines) > 1 else [self.within(item, Level.NEGATION)]
            wrapped += self.behind(self.signs.words[junction.sign], kept)
        return wrapped

    def indented(self, lines: Iterable[str]) -> list[str]:
        return [self.signs.step + line for line in lines]

    def behind(self, sign: str, lines: Sequence[str]) -> list[str]:
        """Return lines with a sign before the first, and the others aligned after the sign."""
        return [f"{sign} {lines[0]}", *self.indented(lines[1:])]


def prime(apply: Application) -> str:
    return "'" if apply.is_after else ""


def least_levels(infix: Operator) -> tuple[Level, Level]:
    """Return the lowest precedence that each of the two operands may have without parentheses."""
    if infix.sign == "implies":
        return Level.JUNCTION, (Level.WIDEST if isinstance(infix.operands[1], ForAll) else Level.JUNCTION)
    return Level.SUM, (Level.ATOM if infix.sign == "+" else Level.SUM)


def links_of(expression: Expression) -> tuple[Operator, ...]:
    """Return the comparisons in an expression that can be written as a chain, such as a < b <= c."""
    if isinstance(expression, Chain):
        return expression.links
    return (expression,) if isinstance(expression, Operator) and expression.sign in ("<=", "<") else ()


def flattened(junction: Operator) -> list[Expression]:
    """Return the operands of a junction, with nested junctions of the same kind flattened."""
    parts: list[Expression] = []
    for operand in junction.operands:
        is_nested = isinstance(operand, Operator) and operand.sign == junction.sign
        parts += flattened(operand) if is_nested else [operand]  # type: ignore[arg-type]
    return parts


TEXT = Notation(
    Signs(
        words={
            "and": "∧",
            "or": "∨",
            "not": "¬",
            "implies": "⇒",
            "=": "=",
            "!=": "≠",
            "<=": "≤",
            "<": "<",
            "+": "+",
            True: "true",
            False: "false",
        },
        quantifier="∀ %s:",
        choice=("if", "then", "else"),
        step="  ",
    )
)
"""The notation that prints formulas with mathematical symbols, such as ∧ and ∀."""


def formula_text(expression: Expression) -> str:
    """Return a formula on one line, in mathematical notation.

    Args:
        expression: A formula or a term of `raftspec.logic`.

    Returns:
        The text, with as few parentheses as the precedence allows.

    Examples:
        >>> from raftspec.raft import for_all, implies, member, n, p, q, votes_granted
        >>> formula_text(for_all([p], implies(member[p, q], votes_granted[n, p])))
        '∀ p: member[p, q] ⇒ votes_granted[n, p]'
    """
    return TEXT.one_line(expression)

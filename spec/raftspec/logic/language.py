"""The specification language: typed first-order formulas as Python values.

A formula is built once, and can then be evaluated on finite states (`raftspec.logic.evaluator`), passed to a solver, or
printed. Python operators build formulas: `a == b`, `a <= b`, `a + 1`, `~a`. A formula has no Python truth value, so
`and`, `or`, `not` and chains such as `a < b < c` raise an error. Use `all_of`, `any_of` and `~` instead.

All state is stored in functions: TLA+'s log[n][i] is `log[n, i]` here. PERSISTENT, VOLATILE and MESSAGE functions make
up the system's state, GHOST functions record history for the proof, and CONSTANT functions never change. An action
consists of guards, which say when it is enabled, and assignments to the functions that it changes.
"""

import enum
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Literal, NoReturn, TypeGuard


class SpecificationError(Exception):
    """A formula or specification is ill-formed. The message says which part is wrong and what was expected."""


@dataclass(frozen=True)
class Sort:
    """The type of an expression: either integers, or opaque values that can only be compared for equality."""

    name: str
    is_number: bool = False


BOOLEAN = Sort("Boolean")
NUMBER = Sort("Number", is_number=True)
"""The sort of literals, compatible with every numeric sort."""


class Expression:
    """Base class of values and formulas. The module's docstring lists the operators that combine expressions."""

    def __eq__(self, other: object) -> Operator:  # type: ignore[override]
        return Operator("=", (self, lifted(other)))

    def __ne__(self, other: object) -> Operator:  # type: ignore[override]
        return ~(self == other)

    __hash__ = object.__hash__

    def __le__(self, other: object) -> Operator:
        return Operator("<=", (self, lifted(other)))

    def __lt__(self, other: object) -> Operator:
        return Operator("<", (self, lifted(other)))

    def __ge__(self, other: object) -> Operator:
        return lifted(other) <= self

    def __gt__(self, other: object) -> Operator:
        return lifted(other) < self

    def __add__(self, other: object) -> Operator:
        return Operator("+", (self, lifted(other)))

    def __invert__(self) -> Operator:
        return Operator("not", (self,))

    def __bool__(self) -> NoReturn:
        raise SpecificationError(
            "a formula has no truth value in Python: write all_of(...), any_of(...) and ~ for and, or, not, "
            "and two comparisons instead of a chain"
        )


def lifted(value: object) -> Expression:
    """Convert a Python number or truth value to an expression; return expressions unchanged."""
    if isinstance(value, Expression):
        return value
    if isinstance(value, bool | int):
        return Constant(value)
    raise SpecificationError(f"{value!r} is not an expression")


def require_sort(what: str, expression: Expression, expected: Sort) -> None:
    """Raise SpecificationError unless the expression has the expected sort."""
    sort = sort_of(expression)
    if sort != expected and not (NUMBER in (sort, expected) and sort.is_number and expected.is_number):
        raise SpecificationError(f"{what} must be of sort {expected.name}, not {sort.name}")


# Variables, constants and functions


@dataclass(frozen=True, eq=False)
class Variable(Expression):
    """A parameter or a quantified variable, identified by its name."""

    name: str
    sort: Sort


@dataclass(frozen=True, eq=False)
class Constant(Expression):
    """A number or a truth value."""

    value: bool | int


TRUE = Constant(True)
FALSE = Constant(False)


class FunctionKind(enum.Enum):
    """What a function represents: server state, messages, history for the proof, or a constant."""

    PERSISTENT = "persistent"
    """Server state that survives a crash. The first argument is the server."""
    VOLATILE = "volatile"
    """Server state that is lost in a crash. The first argument is the server."""
    MESSAGE = "message"
    """The messages sent so far. They are never removed: a lost message is simply one that no server handles."""
    GHOST = "ghost"
    """A history variable for the proof. No function of another kind may depend on it, and normally no guard."""
    CONSTANT = "constant"
    """A function that has the same values in every state."""


@dataclass(frozen=True)
class Function:
    """A state variable or constant with arguments. `initially` is its initial value, or None if that is arbitrary."""

    name: str
    arguments: tuple[Sort, ...]
    result: Sort
    kind: FunctionKind
    meaning: str
    initially: bool | int | None = None

    def __getitem__(self, arguments: Arguments) -> Application:
        return Application(self, lifted_arguments(arguments))

    @property
    def is_of_server(self) -> bool:
        return self.kind in (FunctionKind.PERSISTENT, FunctionKind.VOLATILE)

    @property
    def after(self) -> After:
        return After(self)


Arguments = Expression | int | tuple[Expression | int, ...]


def lifted_arguments(arguments: Arguments) -> tuple[Expression, ...]:
    return tuple(map(lifted, arguments if isinstance(arguments, tuple) else (arguments,)))


@dataclass(frozen=True)
class After:
    """A function's values after a step: `f.after[x]` is TLA+'s f'[x]."""

    function: Function

    def __getitem__(self, arguments: Arguments) -> Application:
        return Application(self.function, lifted_arguments(arguments), is_after=True)


@dataclass(frozen=True, eq=False)
class Application(Expression):
    """A function applied to arguments, before or after a step. The arguments are evaluated before the step."""

    function: Function
    operands: tuple[Expression, ...]
    is_after: bool = False

    def __post_init__(self) -> None:
        name = self.function.name
        wanted = self.function.arguments
        if len(wanted) != len(self.operands):
            raise SpecificationError(f"{name} takes {len(wanted)} arguments, not {len(self.operands)}")
        for position, (sort, argument) in enumerate(zip(wanted, self.operands, strict=True), 1):
            require_sort(f"argument {position} of {name}", argument, sort)

    def becomes(self, value: Expression | bool | int, where: Expression = TRUE) -> Assignment:
        """Return an `Assignment` that sets the function to `value` at these arguments, wherever `where` is true."""
        return Assignment(self.function, self.operands, lifted(value), where)


@dataclass(frozen=True)
class Definition:
    """A named expression with parameters."""

    name: str
    parameters: tuple[Variable, ...]
    body: Expression
    meaning: str

    def __call__(self, *arguments: Expression | int) -> DefinitionCall:
        return DefinitionCall(self, tuple(map(lifted, arguments)))


@dataclass(frozen=True, eq=False)
class DefinitionCall(Expression):
    """A definition applied to arguments."""

    definition: Definition
    operands: tuple[Expression, ...]

    def __post_init__(self) -> None:
        for parameter, argument in zip(self.definition.parameters, self.operands, strict=True):
            require_sort(f"{parameter.name} of {self.definition.name}", argument, parameter.sort)


# Operators

Sign = Literal["+", "if", "=", "<=", "<", "not", "and", "or", "implies"]


@dataclass(frozen=True, eq=False)
class Operator(Expression):
    """An operator applied to operands. "if" takes a condition and two values; "and" and "or" are variadic."""

    sign: Sign
    operands: tuple[Expression, ...]

    def __post_init__(self) -> None:
        match self.sign, self.operands:
            case "=" | "<=" | "<", (left, right):
                require_sort(f"the right side of {self.sign}", right, sort_of(left))
                if self.sign != "=":
                    require_sort(f"the left side of {self.sign}", left, NUMBER)
            case "not" | "and" | "or" | "implies", formulas:
                for position, formula in enumerate(formulas, 1):
                    require_sort(f"operand {position} of {self.sign}", formula, BOOLEAN)


def if_else(condition: Expression, then: Expression | int, otherwise: Expression | int) -> Operator:
    """Return `then` if the condition is true, else `otherwise`."""
    return Operator("if", (condition, lifted(then), lifted(otherwise)))


def all_of(*formulas: Expression) -> Operator:
    return Operator("and", formulas)


def any_of(*formulas: Expression) -> Operator:
    return Operator("or", formulas)


def implies(premise: Expression, conclusion: Expression) -> Operator:
    return Operator("implies", (premise, conclusion))


Pattern = tuple[Expression, ...]


@dataclass(frozen=True, eq=False)
class ForAll(Expression):
    """A universally quantified formula. `patterns` are the solver's instantiation triggers."""

    variables: tuple[Variable, ...]
    body: Expression
    patterns: tuple[Pattern, ...] = ()

    def __post_init__(self) -> None:
        require_sort("the body of for_all", self.body, BOOLEAN)


def for_all(variables: Iterable[Variable], body: Expression, *patterns: Iterable[Expression]) -> ForAll:
    return ForAll(tuple(variables), body, tuple(map(tuple, patterns)))


def sort_of(expression: Expression) -> Sort:
    """Return the sort of an expression."""
    match expression:
        case Variable(sort=sort):
            return sort
        case Constant(value=value):
            return BOOLEAN if isinstance(value, bool) else NUMBER
        case Application(function=function):
            return function.result
        case DefinitionCall(definition=definition):
            return sort_of(definition.body)
        case Operator("+", (one, other)) | Operator("if", (_, one, other)):
            return sort_of(other) if sort_of(one) == NUMBER else sort_of(one)
        case _:
            return BOOLEAN


def operands_of(expression: Expression) -> tuple[Expression, ...]:
    """Return the direct subexpressions."""
    match expression:
        case Application(operands=operands) | DefinitionCall(operands=operands) | Operator(operands=operands):
            return operands
        case ForAll(body=body):
            return (body,)
        case _:
            return ()


# Actions, propositions and specifications


@dataclass(frozen=True, eq=False)
class Assignment:
    """The assignment f[arguments] := value, made only if `where` is true.

    An argument that is a variable but not a parameter of the action ranges over all values, so one assignment can
    update many positions. The value, the arguments and `where` are all evaluated before the step.
    """

    function: Function
    arguments: tuple[Expression, ...]
    value: Expression
    where: Expression = TRUE

    def __post_init__(self) -> None:
        require_sort(f"what {self.function.name} becomes", self.value, self.function.result)
        require_sort("where", self.where, BOOLEAN)


@dataclass(frozen=True, eq=False)
class Guard:
    """A precondition of an action.

    Code, baselines and `--allow` refer to a guard only by its `name`, so its `meaning` can be reworded freely.
    """

    meaning: str
    formula: Expression
    name: str


@dataclass(frozen=True)
class Action:
    """A state transition. It is enabled when all its guards are true, and makes all its assignments simultaneously.

    `meaning` describes the action in words, and `source` cites the paper. Only if `reads_history` is true may the
    guards read ghost functions. Such an action says why a step is right, but not how a server can know it.
    """

    name: str
    meaning: str
    source: str
    parameters: tuple[Variable, ...]
    guards: tuple[Guard, ...]
    update: tuple[Assignment, ...]
    reads_history: bool = False

    def __post_init__(self) -> None:
        changed = [assignment.function.name for assignment in self.update]
        if len(set(changed)) != len(changed):
            raise SpecificationError(f"action {self.name} changes a function twice: {', '.join(changed)}")

    @property
    def preconditions(self) -> list[Expression]:
        """The formulas of the guards."""
        return [guard.formula for guard in self.guards]

    def guard(self, name: str) -> Guard:
        """Return the guard with this name, or raise SpecificationError."""
        guards = {guard.name: guard for guard in self.guards}
        if name not in guards:
            raise SpecificationError(f"{self.name} has no guard {name!r}; it has: {', '.join(guards) or 'none'}")
        return guards[name]

    def extended(self, *, add: Iterable[Guard | Assignment] = (), remove: Iterable[str] = ()) -> Action:
        """Return an action with the same name and parameters, but other guards or assignments.

        Args:
            add: Further guards and assignments. An assignment takes the place of the one to the same function.
            remove: The names of the guards to leave out. Raises SpecificationError for an unknown name.
        """
        removed = [self.guard(name) for name in remove]
        added = listed_parts("add", add, Guard, Assignment)
        guards = [*(guard for guard in self.guards if guard not in removed), *(g for g in added if type(g) is Guard)]
        update = {new.function: new for new in (*self.update, *added) if type(new) is Assignment}
        return replace(self, guards=tuple(guards), update=tuple(update.values()))

    def is_everywhere(self, argument: Expression) -> TypeGuard[Variable]:
        """Return whether an argument of an assignment ranges over all values."""
        return isinstance(argument, Variable) and argument.name not in {p.name for p in self.parameters}


@dataclass(frozen=True)
class Proposition:
    """A named formula, with its meaning in words and a citation of its source."""

    name: str
    formula: Expression
    meaning: str
    source: str = ""


def proposition(
    name: str,
    meaning: str,
    variables: Iterable[Variable],
    body: Expression,
    *patterns: Iterable[Expression],
    source: str = "",
) -> Proposition:
    """Return the proposition that `body` holds for all values of `variables`."""
    return Proposition(name, for_all(variables, body, *patterns), meaning, source)


@dataclass(frozen=True)
class Derivation:
    """A proposition that follows from other propositions about the same state, by induction if there is a `measure`.

    The measure is a tuple of natural numbers, ordered lexicographically. The proof for given values of the variables
    may assume the proposition for all values with a smaller measure. `steps` are intermediate results, which are proved
    first, in order.
    """

    proposition: Proposition
    measure: tuple[Expression, ...] = ()
    steps: tuple[Proposition, ...] = ()

    @property
    def name(self) -> str:
        return self.proposition.name

    def parts(self) -> tuple[ForAll, Expression, Expression]:
        """Return the proposition's formula, its premise and its conclusion.

        Raises SpecificationError unless the formula has the form for_all(..., implies(...)).
        """
        match self.proposition.formula:
            case ForAll(body=Operator("implies", (premise, conclusion))) as formula:
                return formula, premise, conclusion
        raise SpecificationError(f"{self.name} is derived, so it must have the form for_all(..., implies(...))")

    def smaller_cases(self) -> ForAll:
        """Return the induction hypothesis: the proposition holds for all values with a smaller measure."""
        formula, premise, conclusion = self.parts()
        free = free_variables(formula).values()
        smaller = [Variable(f"smaller_{variable.name}", variable.sort) for variable in formula.variables]

        def renamed(expression: Expression) -> Expression:
            return Definition("", (*formula.variables, *free), expression, "")(*smaller, *free)

        is_smaller: Expression = FALSE
        for number in reversed(self.measure):
            is_smaller = any_of(renamed(number) < number, all_of(renamed(number) == number, is_smaller))
        patterns = [map(renamed, pattern) for pattern in formula.patterns]
        return for_all(smaller, implies(all_of(is_smaller, renamed(premise)), renamed(conclusion)), *patterns)


Lemma = Proposition | Derivation

SpecificationPart = Action | Proposition | Derivation | Function
"""Something that `Specification.extended` can add, replace or remove. A Proposition stands for an invariant."""

FIELDS_OF_PARTS = {Action: "actions", Proposition: "invariants", Derivation: "derived", Function: "functions"}


@dataclass(frozen=True, repr=False)
class Specification:
    """A transition system, together with its properties and the invariants and lemmas that prove them.

    Attributes:
        functions: The state variables and constants.
        axioms: Assumptions about the constants.
        actions: The possible transitions.
        safety: The properties that users rely on. They follow from `invariants` and `derived`.
        invariants: Propositions that are true initially and that every action preserves.
        steps: Properties of every pair of consecutive states.
        lemmas: Intermediate propositions, by action name. Each is proved from the invariants, the action's guards and
            the preceding lemmas.
        derived: Propositions that follow from the invariants in every state.
        base: The specification that this one extends, or None if it was not made by `extended`.
    """

    functions: tuple[Function, ...]
    axioms: tuple[Proposition, ...]
    actions: tuple[Action, ...]
    safety: tuple[Proposition, ...]
    invariants: tuple[Proposition, ...]
    steps: tuple[Proposition, ...]
    lemmas: Mapping[str, tuple[Lemma, ...]] = field(default_factory=dict)
    derived: tuple[Derivation, ...] = ()
    base: Specification | None = None

    def __repr__(self) -> str:
        # The formulas take megabytes, and `help` prints the default values of parameters.
        return f"<Specification with {len(self.actions)} actions and {len(self.invariants)} invariants>"

    def extended(
        self,
        *,
        add: Iterable[SpecificationPart] = (),
        replace: Iterable[SpecificationPart] = (),
        remove: Iterable[SpecificationPart | str] = (),
        lemmas: Mapping[str, Iterable[Lemma]] | None = None,
    ) -> Specification:
        """Return a specification with other actions, invariants or state, but the same axioms and safety properties.

        Args:
            add: New actions, invariants, derived propositions and state functions.
            replace: Actions, invariants and derived propositions that take the place of those with the same names.
            remove: The actions, invariants and derived propositions to leave out, or their names.
            lemmas: By the name of an action, intermediate steps for the proof that it preserves the invariants. They
                take the place of that action's present lemmas.

        Raises:
            SpecificationError: An added name exists already, or a replaced or removed name does not.
        """
        found = {kind: {part.name: part for part in getattr(self, kind)} for kind in FIELDS_OF_PARTS.values()}

        for part in listed_parts("remove", remove, *FIELDS_OF_PARTS, str):
            name = part if isinstance(part, str) else part.name
            found[self._field_with(name, "remove")].pop(name, None)
        for part in listed_parts("replace", replace, *FIELDS_OF_PARTS):
            if self._field_with(part.name, "replace") != FIELDS_OF_PARTS[type(part)]:
                raise SpecificationError(f"cannot replace {part.name!r} by a {type(part).__name__}")
            found[FIELDS_OF_PARTS[type(part)]][part.name] = part
        for part in listed_parts("add", add, *FIELDS_OF_PARTS):
            if part.name in found[FIELDS_OF_PARTS[type(part)]]:
                raise SpecificationError(f"cannot add {part.name!r}, which exists: rename it, or use `replace`")
            found[FIELDS_OF_PARTS[type(part)]][part.name] = part
        kept = {name: steps for name, steps in self.lemmas.items() if name in found["actions"]}
        return Specification(
            axioms=self.axioms,
            safety=self.safety,
            steps=self.steps,
            lemmas=kept | {name: tuple(steps) for name, steps in (lemmas or {}).items()},
            base=self.base or self,
            **{kind: tuple(parts.values()) for kind, parts in found.items()},
        )

    def _field_with(self, name: str, verb: str) -> str:
        """Return the name of the attribute that contains a part which `extended` is asked to remove or replace."""
        if name in {proposition.name for proposition in (*self.axioms, *self.safety, *self.steps)}:
            raise SpecificationError(f"cannot {verb} {name!r}: the axioms and safety properties always stay")
        kinds = {part.name: kind for kind in ("derived", "invariants", "actions") for part in getattr(self, kind)}
        if name not in kinds:
            raise SpecificationError(f"cannot {verb} {name!r}: no action or invariant has that name")
        return kinds[name]

    def has_action(self, name: str) -> bool:
        return any(action.name == name for action in self.actions)

    def action(self, name: str) -> Action:
        """Return the action with this name. Raises SpecificationError if there is none."""
        for action in self.actions:
            if action.name == name:
                return action
        raise SpecificationError(f"there is no action {name!r}; there are: {', '.join(a.name for a in self.actions)}")

    def with_action(self, changed: Action) -> Specification:
        """Return a copy of the specification in which `changed` replaces the action of the same name."""
        self.action(changed.name)
        return replace(self, actions=tuple(changed if a.name == changed.name else a for a in self.actions))

    @property
    def state(self) -> tuple[Function, ...]:
        """The functions that actions may change."""
        return tuple(function for function in self.functions if function.kind is not FunctionKind.CONSTANT)


def listed_parts(argument: str, given: Iterable[Any], *types: type) -> list[Any]:
    """Return the items of an argument of `extended`. Raises SpecificationError unless they have one of the types."""
    if isinstance(given, str) or not isinstance(given, Iterable):
        raise SpecificationError(f"`{argument}` is a {type(given).__name__}: expected a list")
    items = list(given)
    for item in items:
        if type(item) not in types:
            expected = " or ".join(cls.__name__ for cls in types)
            raise SpecificationError(
                f"`{argument}` contains a value of type {type(item).__name__}: expected {expected}"
            )
    return items


def parts(expression: Expression) -> Iterator[Expression]:
    """Yield all subexpressions, operands first. Definitions are expanded, and solver patterns are skipped."""
    for operand in operands_of(expression):
        yield from parts(operand)
    if isinstance(expression, DefinitionCall):
        yield from parts(expression.definition.body)
    yield expression


def functions_in(expression: Expression) -> set[Function]:
    """Return all functions that the expression depends on."""
    return {part.function for part in parts(expression) if isinstance(part, Application)}


def definitions_in(expression: Expression) -> Iterable[Definition]:
    """Return the definitions that an expression uses, ordered so that each follows its dependencies."""
    return {
        part.definition.name: part.definition for part in parts(expression) if isinstance(part, DefinitionCall)
    }.values()


def free_variables(expression: Expression) -> Mapping[str, Variable]:
    """Return an expression's free variables by name. The bodies of definitions are not searched."""
    if isinstance(expression, Variable):
        return {expression.name: expression}
    free = {name: found for operand in operands_of(expression) for name, found in free_variables(operand).items()}
    bound = {variable.name for variable in expression.variables} if isinstance(expression, ForAll) else set()
    return {name: variable for name, variable in free.items() if name not in bound}

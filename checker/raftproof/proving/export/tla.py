"""The specification as a TLA+ module, with a small model for TLC."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import product, starmap
from textwrap import wrap

from raftproof.common.errors import UsageError
from raftproof.proving.export import contents
from raftproof.proving.export.tla_notation import WIDTH, TlaNotation, is_set, sort_text
from raftspec.logic import BOOLEAN, Action, Application, Function, Proposition, Sort, Specification, Variable
from raftspec.proof import RAFT
from raftspec.raft import when_appended
from raftspec.universe import VoterSets, smallest_quorums

INDENT = "    "

DOMAINS: Mapping[str, str] = {
    "Configuration": "[voters : Voters, outgoing : Voters \\cup {{}}]",
    "Entry": "[term : Term, value : Value, configuration : Configuration, changed_at : Index]",
}
"""The TLA+ definitions of the sorts that are records, rather than constants or ranges of numbers."""

PARTS: Mapping[str, tuple[str, ...]] = {"Configuration": ("Voters",), "Entry": ("Value",)}
"""For each sort in DOMAINS, the TLA+ constants that its definition uses."""

FIRST: Mapping[str, str] = {
    "Entry": "[term |-> 0, value |-> CHOOSE value \\in Value : TRUE, configuration |-> FirstConfiguration, "
    "changed_at |-> 0]"
}
"""The TLA+ expression for the default element of a sort, where CHOOSE from the whole set would be ambiguous."""

ANY_ELEMENT = "CHOOSE element \\in %s : TRUE"

HELPERS = {
    "common": "Common(q, r) == CHOOSE n \\in Server : n \\in q /\\ n \\in r",
    "is_voter": "IsVoter(n, g) == n \\in g.voters \\cup g.outgoing",
    "is_quorum": """\
IsMajority(q, voters) == 2 * Cardinality(q \\cap voters) > Cardinality(voters)
IsQuorum(q, g) == IsMajority(q, g.voters) /\\ (g.outgoing = {} \\/ IsMajority(q, g.outgoing))""",
    "is_commit_quorum": "IsCommitQuorum(q, g) == IsQuorum(q, g)",
    "may_follow": """\
MayFollow(g, h) ==
    IF g.outgoing # {} THEN h = [voters |-> g.voters, outgoing |-> {}]
    ELSE IF h.outgoing # {} THEN h.outgoing = g.voters
    ELSE Cardinality((g.voters \\ h.voters) \\cup (h.voters \\ g.voters)) <= 1""",
    "first_configuration": "FirstConfiguration == [voters |-> Server, outgoing |-> {}]",
}
"""The TLA+ operator definitions that implement the specification's constant functions, by function name."""


HINTS = ("pre_vote_request", "pre_vote", "told")
"""The optional messages that the small TLC model excludes, because a server may send them in almost every state."""


@dataclass(frozen=True)
class TlcModel:
    """The size of the model that TLC explores, with one message and one value.

    In each configuration all servers are voters; `with_changes` also allows one voter fewer. `when_appended` sets the
    constant of the same name in `raftspec.raft`. Each additional read in `reads` multiplies the number of states.
    """

    servers: int = 2
    terms: int = 1
    indexes: int = 2
    with_changes: bool = True
    when_appended: bool = False
    reads: int = 0

    @property
    def voters(self) -> list[frozenset[int]]:
        """The sets of voters that configurations may have."""
        fewest = self.servers - 1 if self.with_changes else self.servers
        return [frozenset(range(size)) for size in range(self.servers, max(fewest, 1) - 1, -1)]

    @property
    def configurations(self) -> list[VoterSets]:
        return list(starmap(VoterSets, product(self.voters, [frozenset[int](), *self.voters])))

    def elements(self, sort: str) -> str:
        if sort in ("Quorum", "Voters"):
            sets = self.voters if sort == "Voters" else smallest_quorums(self.servers, self.configurations)
            return braces(braces(f"s{server}" for server in sorted(servers)) for servers in sets)
        size = {"Server": self.servers, "Read": self.reads}.get(sort, 1)
        return braces(f"{sort[0].lower()}{number}" for number in range(size))

    def bound(self, sort: str) -> int:
        return {"Term": self.terms, "Index": self.indexes}.get(sort, 1)


def tla_module(specification: Specification = RAFT, name: str = "Raft") -> str:
    """Return a specification as a TLA+ module.

    Args:
        specification: The specification to translate. Defaults to the Raft specification.
        name: The name of the module. TLC requires that its file has the same name.

    Returns:
        The text of the .tla file.

    Raises:
        UsageError: The name is not valid in TLA+.

    Examples:
        >>> " MODULE Raft " in tla_module()
        True
    """
    return Module(specification, name).text()


def tla_config(specification: Specification = RAFT, model: TlcModel | None = None, name: str = "Raft") -> str:
    """Return a TLC configuration for a small model of `tla_module`.

    Args:
        specification: The specification of the module.
        model: The size of the model, by default a cluster of two servers.
        name: The name of the module.

    Returns:
        The text of the .cfg file.

    Raises:
        UsageError: The name is not valid in TLA+.

    Examples:
        >>> "Server = {s0, s1, s2}" in tla_config(model=TlcModel(servers=3))
        True
    """
    return Module(specification, name).config(model or TlcModel())


class Module:
    """Converts a specification to a TLA+ module."""

    def __init__(self, specification: Specification, name: str) -> None:
        if not re.fullmatch(r"[A-Za-z][A-Za-z0-9_]*", name):
            raise UsageError(f"invalid TLA+ module name {name!r}: expected a letter, then letters, digits and _")
        self.specification = specification
        self.name = name
        self.notation = TlaNotation()
        self.groups = [group for group in contents.groups(specification) if group.name != "constants"]
        self.variables = contents.variables(specification)

    # Module and configuration

    def text(self) -> str:
        title = f" MODULE {self.name} "
        sections = (
            self.head(),
            self.constants(),
            self.declarations(),
            self.types(),
            self.definitions(),
            self.initial(),
            self.actions(),
            self.next(),
            self.propositions(),
            self.bounds(),
        )
        lines = [title.center(WIDTH + len(INDENT), "-")]
        for section in sections:
            lines.extend(["", "\n".join(section).rstrip("\n")])
        return "\n".join([*lines, "", "=" * (WIDTH + len(INDENT))]) + "\n"

    def config(self, model: TlcModel) -> str:
        sets = [f"{sort} = {model.elements(sort)}" for sort in self.constant_sets()]
        numbers = [f"Max{sort.name} = {model.bound(sort.name)}" for sort in self.sorts() if sort.is_number]
        switches = [f"{name} = {str(model.when_appended).upper()}" for name in self.switches()]
        lines = [
            f"\\* A small model for TLC: java -cp tla2tools.jar tlc2.TLC -config {self.name}.cfg {self.name}.tla",
            "CONSTANTS",
            *(INDENT + line for line in [*sets, *switches, *numbers]),
            "SPECIFICATION Spec",
            "CONSTRAINTS WithinBounds WithoutHints",
            "INVARIANTS",
            *(INDENT + name for name in ["TypeOK", *map(camel_case, self.state_propositions())]),
            "PROPERTIES",
            *(INDENT + camel_case(proposition) for proposition in self.specification.steps),
        ]
        return "\n".join(lines) + "\n"

    # Sections

    def head(self) -> list[str]:
        about = [
            *contents.INTRODUCTION,
            *contents.ARGUMENT,
            "This module and its small model for TLC are generated from the specification of raftproof. Functions are "
            "curried. Messages are members of a set if it only matters whether they were sent. Ghost variables are "
            "history for the proof.",
        ]
        lines = [line for paragraph in about for line in [*wrap(paragraph, WIDTH), ""]]
        return ["(*", *lines[:-1], "*)", "EXTENDS Naturals, FiniteSets"]

    def constants(self) -> Iterator[str]:
        sets = [*self.constant_sets(), *self.switches()]
        yield "CONSTANTS"
        yield from (f"{INDENT}{name}," for name in sets)
        bounds = [f"{INDENT}Max{sort.name}" for sort in self.sorts() if sort.is_number]
        yield from ",\n".join(bounds).split("\n")
        yield ""
        yield from comment(
            "Numbers exceed the bounds of TLC's model by one: TLC also checks the states just beyond the bounds, but "
            "does not explore their successors."
        )
        yield from (f"{sort.name} == 0..(Max{sort.name} + 1)" for sort in self.sorts() if sort.is_number)
        names = {sort.name for sort in self.sorts()}
        yield from (f"{name} == {domain}" for name, domain in DOMAINS.items() if name in names)
        for function in self.specification.functions:
            if function.name in HELPERS:
                yield from ["", *comment(function.meaning), HELPERS[function.name]]
        for proposition in self.specification.axioms:
            yield from ["", *self.proposition(proposition, "ASSUME ")]

    def declarations(self) -> Iterator[str]:
        yield "VARIABLES"
        functions = [function for group in self.groups for function in group.functions]
        for group in self.groups:
            yield from comment(f"{group.title}. {group.meaning}", INDENT)
            for function in group.functions:
                comma = "" if function is functions[-1] else ","
                yield f"{INDENT}{function.name + comma:24}\\* {function.meaning}"
        yield ""
        for group in self.groups:
            yield from enclosed(f"{group.name} == <<", [function.name for function in group.functions], ">>")
        yield from enclosed("vars == <<", [group.name for group in self.groups], ">>")

    def types(self) -> Iterator[str]:
        yield from comment("The types of the variables.")
        yield "TypeOK =="
        for function in self.specification.state:
            yield f"{INDENT}/\\ {function.name} {self.type_of(function)}"

    def type_of(self, function: Function) -> str:
        sorts = list(map(sort_text, function.arguments))
        if is_set(function):
            return "\\subseteq " + (sorts[0] if len(sorts) == 1 else "(" + " \\X ".join(sorts) + ")")
        return "\\in " + "".join(f"[{sort} -> " for sort in sorts) + sort_text(function.result) + "]" * len(sorts)

    def definitions(self) -> Iterator[str]:
        for definition in contents.definitions(self.specification):
            head = f"{call(definition.name, definition.parameters)} =="
            body = self.notation.lines(definition.body, WIDTH - len(head) - 4)
            yield from [*comment(definition.meaning), *laid_out(head, body), ""]

    def initial(self) -> Iterator[str]:
        free = [f for f in self.specification.state if f.initially is None]
        sorts = dict.fromkeys(f.result.name for f in free if not f.result.is_number and f.result != BOOLEAN)
        yield from comment(
            "The specification allows any initial value for these variables; for TLC they have a definite one: "
            + ", ".join(function.name for function in free)
            + "."
        )
        yield from (f"First{name} == {FIRST.get(name, ANY_ELEMENT % name)}" for name in sorts)
        yield from ["", "Init =="]
        for function in self.specification.state:
            yield f"{INDENT}/\\ {function.name} = {self.first(function)}"

    def first(self, function: Function) -> str:
        """Return the initial value of a variable."""
        if is_set(function):
            return "{}"
        if function.initially is not None:
            value = str(function.initially).upper()
        else:
            value = "0" if function.result.is_number else f"First{function.result.name}"
        arguments = contents.argument_names(self.variables, function)
        return "".join(f"[{self.notation.bound([a])} |-> " for a in arguments) + value + "]" * len(arguments)

    def actions(self) -> Iterator[str]:
        for action in self.specification.actions:
            yield from [*self.action(action), ""]

    def action(self, action: Action) -> Iterator[str]:
        """Yield an action as an operator: named guards, assignments and unchanged variables."""
        yield from comment(f"{action.meaning} ({action.source})")
        yield f"{call(action.name, action.parameters)} =="
        for guard in action.guards:
            yield from comment(guard.meaning, INDENT)
            yield from self.conjunct(self.notation.lines(guard.formula, WIDTH))
        for assignment in action.update:
            yield from self.conjunct(self.notation.assignment(action, assignment))
        unchanged = self.unchanged({assignment.function.name for assignment in action.update})
        if unchanged:
            yield from enclosed(f"{INDENT}/\\ UNCHANGED <<", unchanged, ">>")

    def conjunct(self, lines: Sequence[str]) -> list[str]:
        return [INDENT + line for line in self.notation.behind("/\\", lines)]

    def unchanged(self, changed: set[str]) -> list[str]:
        """Return the variables that an action does not change, as groups where possible."""
        names: list[str] = []
        for group in self.groups:
            members = [function.name for function in group.functions]
            kept = [name for name in members if name not in changed]
            names.extend([group.name] if kept == members else kept)
        return names

    def next(self) -> Iterator[str]:
        """Yield the next-state relation and the specification formula."""
        yield "Next =="
        for action in self.specification.actions:
            bound = f"\\E {self.notation.bound(action.parameters)} : " if action.parameters else ""
            yield f"{INDENT}\\/ {bound}{call(action.name, action.parameters)}"
        yield from ["", "Spec == Init /\\ [][Next]_vars"]

    def propositions(self) -> Iterator[str]:
        """Yield all propositions but the axioms, each as an operator."""
        for chapter in contents.chapters(self.specification):
            if chapter.propositions != self.specification.axioms:
                yield from [*comment(f"{chapter.title}. {chapter.meaning}"), ""]
                for proposition in chapter.propositions:
                    yield from [*self.proposition(proposition, is_step=proposition in self.specification.steps), ""]
        yield from conjunction("Safety", map(camel_case, self.specification.safety))
        yield ""
        yield from comment("The inductive invariant.")
        yield from conjunction("Inv", map(camel_case, self.specification.invariants))

    def proposition(self, proposition: Proposition, keyword: str = "", is_step: bool = False) -> list[str]:
        """Return a proposition as an operator; for steps, as a temporal property: true of all that change something."""
        lines = self.notation.lines(proposition.formula, WIDTH)
        if is_step:
            lines = [f"[][{lines[0]}", *self.notation.indented(lines[1:])]
            lines[-1] += "]_vars"
        return [*comment(about(proposition)), *laid_out(f"{keyword}{camel_case(proposition)} ==", lines)]

    def bounds(self) -> Iterator[str]:
        """Yield the state constraint for TLC."""
        yield from comment("For TLC: it explores no successors of states beyond these bounds.")
        yield "WithinBounds =="
        for function in self.specification.functions:
            if function.is_of_server and function.result.is_number:
                arguments = contents.argument_names(self.variables, function)
                value = self.notation.one_line(Application(function, arguments))
                yield f"{INDENT}/\\ \\A {self.notation.bound(arguments)} : {value} <= Max{function.result.name}"
        hints = [function for function in self.specification.functions if function.name in HINTS]
        if hints:
            yield from ["", *comment("Without this constraint, small models take TLC hours, too.")]
            yield from conjunction("WithoutHints", (f"{function.name} = {{}}" for function in hints))

    # Names

    def sorts(self) -> list[Sort]:
        found = [sort for f in self.specification.functions for sort in (*f.arguments, f.result) if sort != BOOLEAN]
        return list(dict.fromkeys([*found, *(variable.sort for variable in self.variables)]))

    def constant_sets(self) -> list[str]:
        """Return the names of the sets that are constants of the module."""
        named = [sort.name for sort in self.sorts() if not sort.is_number]
        return [name for sort in named for name in (PARTS[sort] if sort in DOMAINS else (sort,))]

    def switches(self) -> list[str]:
        """Return the names of the constants that are true or false."""
        return ["WhenAppended"] if when_appended in self.specification.functions else []

    def state_propositions(self) -> list[Proposition]:
        """Return the propositions that TLC checks in every state."""
        derived = (derivation.proposition for derivation in self.specification.derived)
        return [*self.specification.safety, *self.specification.invariants, *derived]


def laid_out(head: str, lines: Sequence[str]) -> list[str]:
    """Return a definition: its head and body, on one line if they fit."""
    if len(lines) == 1 and len(head) + len(lines[0]) < WIDTH:
        return [f"{head} {lines[0]}"]
    return [head, *(INDENT + line for line in lines)]


def call(name: str, parameters: Sequence[Variable]) -> str:
    return f"{name}({', '.join(v.name for v in parameters)})" if parameters else name


def conjunction(name: str, operators: Iterable[str]) -> list[str]:
    return [f"{name} ==", *([f"{INDENT}/\\ {operator}" for operator in operators] or [f"{INDENT}TRUE"])]


def about(proposition: Proposition) -> str:
    return f"{proposition.meaning} ({proposition.source})" if proposition.source else proposition.meaning


def camel_case(proposition: Proposition) -> str:
    """Return a proposition's operator name: "One Vote per Term" becomes OneVotePerTerm."""
    words = re.findall(r"\w+", proposition.name.replace("'", ""))
    return "".join(word[0].upper() + word[1:] for word in words)


def comment(text: str, indent: str = "") -> list[str]:
    start = f"{indent}\\* "
    return wrap(text, WIDTH + len(INDENT), initial_indent=start, subsequent_indent=start)


def enclosed(start: str, names: Sequence[str], end: str) -> list[str]:
    """Return a comma-separated list of names between `start` and `end`, wrapped into lines."""
    return wrap(", ".join(names) + end, WIDTH, initial_indent=start, subsequent_indent=" " * len(start))


def braces(elements: Iterable[str]) -> str:
    return f"{{{', '.join(elements)}}}"

"""Translate the actions of the specification into Python functions on `SpecServer`.

The guards and updates are those of `raftspec.raft`: nothing here knows what an action does. The tables below only say
where a `SpecServer` or a message stores each variable. `source_of(action)` shows the result:

>>> from raftspec import raft
>>> print(source_of(raft.APPLY))
def Apply(cluster, n, server, received, m, arguments, deviate):
    log = server.log
    i = arguments['i']
    if not (server.applied < i):
        deviate(GuardViolation('Apply', 'applied-goes-back', server, arguments, m, received))
    if not (i <= server.commit_index):
        deviate(GuardViolation('Apply', 'apply-what-is-not-committed', server, arguments, m, received))
    return replace(server, applied=i), ()

This is about ten times as fast as `raftspec.logic.evaluator`, against which the tests compare it.
"""

from collections.abc import Iterator, Mapping

from raftspec import raft
from raftspec.logic import (
    TRUE,
    Action,
    Application,
    Assignment,
    Constant,
    DefinitionCall,
    Expression,
    ForAll,
    FunctionKind,
    Operator,
    SpecificationError,
    Variable,
)

SINGLE_VALUES = ("current_term", "candidate", "leader", "commit_index", "applied")
"""The variables that hold one value per server. Each is stored in the `SpecServer` field of the same name."""

FUNCTIONS = {
    **{name: f"server.{name}" for name in SINGLE_VALUES},
    "voted": "(server.voted_for is not None)",
    "voted_for": "server.voted_for",
    "last_index": "log.last",
    "log": "log.entry({1})",
    "votes_granted": "({1} in server.votes_granted)",
    "match_index": "server.match_of({1})",
    "reached": "({0} in cluster.reached)",
    "append_term": "{0}.term",
    "append_leader": "{0}.leader",
    "append_prev": "{0}.entries.start",
    "append_prev_term": "{0}.prev_term",
    "append_last": "{0}.entries.last",
    "append_entry": "{0}.entries.entry({1})",
    "append_commit": "{0}.commit",
    "member": "({0} in {1})",
    "term_of": "{0}.term",
    "changed_at": "{0}.changed_at",
    "configuration_of": "{0}.configuration",
    "is_voter": "{1}.is_voter({0})",
    "is_quorum": "cluster.is_quorum({0}, {1})",
    "is_commit_quorum": "cluster.is_commit_quorum({0}, {1})",
    "may_follow": "cluster.may_follow({0}, {1})",
    "first_configuration": "server.first_configuration",
    "when_appended": "cluster.when_appended",
}
"""The Python expression for each function of the specification, in which {0} and {1} stand for the arguments.

A message that is not listed here is represented as a `Fact`.
"""

ENTRY_FIELDS = {
    ("term_of", "log"): "log.term_at({1})",
    ("term_of", "append_entry"): "{0}.entries.term_at({1})",
    ("changed_at", "log"): "cluster.changed_at(server, {1})",
    ("configuration_of", "log"): "server.configuration_at(cluster.changed_at(server, {1}))",
}
"""The Python expression for a function of a stored entry. A `SpecLog` computes these from the entry's position."""

OPERATORS = {
    "+": "({0} + {1})",
    "=": "({0} == {1})",
    "<=": "({0} <= {1})",
    "<": "({0} < {1})",
    "not": "(not {0})",
    "implies": "(not {0} or {1})",
    "if": "({1} if {0} else {2})",
}

INDEXES = {
    raft.TIMEOUT.name: "log.changes_after(server.applied)",
    raft.APPEND_ENTRIES.name: "range(prev + 1, last + 1)",
    raft.HANDLE_APPEND_ENTRIES.name: "range(m.entries.start + 1, m.entries.last + 1)",
}
"""The log indexes over which each action's quantifiers range. At any other index, a premise or another guard is false.

Timeout only needs to look at the configuration changes that are not yet in effect.
"""

Names = Mapping[str, str]
"""The Python expression for each variable in scope."""


def source_of(action: Action) -> str:
    """Return the source of the `CompiledAction` for `action`. Raises SpecificationError if it cannot be compiled."""
    return "\n    ".join(ActionCompiler(action).lines())


class ActionCompiler:
    """Writes the Python source of one action."""

    def __init__(self, action: Action) -> None:
        self._action = action
        self._parameters = {parameter.name: parameter.name for parameter in action.parameters}
        self._updates = {
            update.function.name: update for update in action.update if update.function.kind is not FunctionKind.GHOST
        }
        self._is_sending = raft.append_sent.name in self._updates

    def lines(self) -> Iterator[str]:
        name = self._action.name
        yield f"def {name}(cluster, n, server, received, m, arguments, deviate):"
        yield "log = server.log"
        yield from (
            f"{parameter} = arguments[{parameter!r}]" for parameter in self._parameters if parameter not in ("n", "m")
        )
        # Every false guard is reported, so that a waived guard cannot hide another false guard.
        for guard in self._action.guards:
            yield f"if not {self._value(guard.formula, self._parameters)}:"
            yield f"    deviate(GuardViolation({name!r}, {guard.name!r}, server, arguments, m, received))"
        facts = []
        for function, assignment in self._updates.items():
            if assignment.function.kind is not FunctionKind.MESSAGE:
                self._require_own(assignment.arguments, self._parameters)
            elif function.startswith("append_"):
                yield from self._content_check(assignment)
            elif function == raft.reached.name:
                yield f"cluster.reached.add({self._sent_arguments(assignment)})"
            else:
                facts.append(f"Fact({function!r}, ({self._sent_arguments(assignment)})),")
        fields = ", ".join(self._fields())
        yield f"return {f'replace(server, {fields})' if fields else 'server'}, ({' '.join(facts)})"

    # Updates

    def _fields(self) -> Iterator[str]:
        """Yield the new value of each changed field of the server, as a keyword argument."""
        left = {name for name, assignment in self._updates.items() if assignment.function.is_of_server}
        for name in SINGLE_VALUES:
            if name in left:
                yield f"{name}={self._single(name)}"
        if "voted" in left:
            vote = self._single("voted_for") if "voted_for" in left else FUNCTIONS["voted_for"]
            yield f"voted_for={vote} if {self._single('voted')} else None, is_vote_kept=False, is_vote_implied=False"
            left -= {"voted", "voted_for"}
        if "votes_granted" in left:
            yield f"votes_granted=with_votes(server.votes_granted, {self._table('votes_granted')})"
        if "match_index" in left:
            yield f"match_index=with_matches(server.match_index, {self._table('match_index')})"
        if "last_index" in left:
            entries = self._table("log") if "log" in left else "{}"
            yield f"log=with_entries(log, {self._single('last_index')}, {entries})"
            left -= {"last_index", "log"}
        if unknown := left - {*SINGLE_VALUES, "votes_granted", "match_index"}:
            raise SpecificationError(f"{self._action.name} changes {min(unknown)}: expected a known field")

    def _single(self, function: str) -> str:
        assignment = self._updates[function]
        if assignment.where is not TRUE:
            raise SpecificationError(f"{self._action.name} changes {function} conditionally: expected no `where`")
        return self._value(assignment.value, self._parameters)

    def _table(self, function: str) -> str:
        """Return the source of a dict with the new values of `function`, keyed by its second argument."""
        assignment = self._updates[function]
        key = assignment.arguments[1]
        if not self._action.is_everywhere(key):
            return f"{{{self._value(key, self._parameters)}: {self._single(function)}}}"
        names = {**self._parameters, key.name: key.name}
        where = self._value(assignment.where, names)
        return f"{{{key.name}: {self._value(assignment.value, names)} {self._loop(key)} if {where}}}"

    def _sent_arguments(self, assignment: Assignment) -> str:
        if self._single(assignment.function.name) != "True":
            raise SpecificationError(f"{self._action.name} removes a message: expected that it sends one")
        return "".join(f"{self._value(argument, self._parameters)}, " for argument in assignment.arguments)

    def _content_check(self, assignment: Assignment) -> Iterator[str]:
        """Yield code that compares a field of the message in the trace with the value that the action assigns."""
        function = assignment.function
        if function is raft.append_sent:
            return
        free = [argument for argument in assignment.arguments if self._action.is_everywhere(argument)]
        names = {**self._parameters, **{variable.name: variable.name for variable in free}}
        contained = self._value(function[assignment.arguments], names)
        value = self._value(assignment.value, names)
        at = "".join(f", {variable.name}" for variable in free)
        indent = "    " * len(free)
        yield from (f"{self._loop(variable)}:" for variable in free)
        yield f"{indent}if {self._value(assignment.where, names)} and {contained} != {value}:"
        yield f"{indent}    deviate(wrong_content({function.name!r}, {contained}, {value}{at}))"

    # Formulas

    def _value(self, expression: Expression, names: Names) -> str:
        match expression:
            case Variable(name):
                return names[name]
            case Constant(value):
                return repr(value)
            case Application(is_after=False):
                return self._application(expression, names)
            case DefinitionCall(definition, operands):
                pairs = zip(definition.parameters, operands, strict=True)
                return self._value(definition.body, {name.name: self._value(given, names) for name, given in pairs})
            case Operator("and" | "or" as sign, operands):
                return f"({f' {sign} '.join(self._value(operand, names) for operand in operands)})"
            case Operator(sign, operands):
                return OPERATORS[sign].format(*(self._value(operand, names) for operand in operands))
            case ForAll((variable,), body) if variable.name not in names:
                holds = self._value(body, {**names, variable.name: variable.name})
                return f"(not [False {self._loop(variable)} if not {holds}])"  # faster than `all` with a generator
        raise SpecificationError(f"{self._action.name} has a formula that cannot be compiled: {expression!r}")

    def _application(self, application: Application, names: Names) -> str:
        function = application.function
        template = FUNCTIONS.get(function.name)
        match application.operands:
            case (Application() as entry,) if (function.name, entry.function.name) in ENTRY_FIELDS:
                template = ENTRY_FIELDS[function.name, entry.function.name]
                application = entry
        if application.function.is_of_server:
            self._require_own(application.operands, names)
        operands = [self._value(operand, names) for operand in application.operands]
        if template is not None:
            return template.format(*operands)
        if function is raft.append_sent:  # the message `m` is the received one, unless the action sends it
            return repr(not self._is_sending)
        if function.kind is FunctionKind.MESSAGE:
            return f"(received == Fact({function.name!r}, ({', '.join(operands)},)))"
        raise SpecificationError(f"{self._action.name} reads {function.name}: expected a known function")

    def _loop(self, variable: Variable) -> str:
        if variable.sort == raft.SERVER:
            return f"for {variable.name} in cluster.servers"
        if variable.sort == raft.INDEX and self._action.name in INDEXES:
            return f"for {variable.name} in {INDEXES[self._action.name]}"
        raise SpecificationError(f"{self._action.name} ranges over {variable.sort.name}: expected a finite range")

    def _require_own(self, arguments: tuple[Expression, ...], names: Names) -> None:
        if self._value(arguments[0], names) != "n":
            raise SpecificationError(f"{self._action.name} uses the state of another server: expected only that of n")

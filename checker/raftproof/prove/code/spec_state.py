"""A state of the specification as Z3 terms, with its sorts and constants interpreted as in the code.

A Server is an integer. A Quorum is any finite set. A Configuration is any four sets that are `is_valid`. An Entry is
any term, command, configuration and index. A Read is a server and a request id. There are infinitely many Messages.
"""

from collections.abc import Callable
from contextvars import ContextVar
from functools import cache
from typing import Any, NamedTuple

import z3

from raftimpl.core import types as core
from raftimpl.core.checks import MAX_SERVER_ID
from raftproof.flexible_quorums import least_commit_size
from raftproof.prove.code.lemmas import EXTENDED, NO_ROUND_YET, greatest_id
from raftproof.prove.interpreter.operators import equal
from raftproof.prove.interpreter.path import choose, for_all, path
from raftproof.prove.interpreter.sequences import cardinality, exists, truth
from raftproof.prove.interpreter.terms import (
    BOOL,
    FINITE_SET,
    HAS,
    INT,
    Term,
    all_of,
    any_of,
    as_z3,
    if_else,
    implies,
    negation,
    substitute,
)
from raftproof.prove.interpreter.values import RecordValue, Set, Value, cases, merged, set_named, set_of
from raftproof.prove.safety.symbolic import State, Symbolic, SymbolicScope
from raftspec import raft
from raftspec.logic import BOOLEAN, Action, Expression, Function, Sort, Variable


class Translation(Symbolic):
    """Translates formulas with integers as servers, and with names that are new on the current path."""

    def sort(self, sort: Sort) -> Any:
        return INT if sort == raft.SERVER else super().sort(sort)

    def constant(self, variable: Variable) -> Any:
        return z3.Const(path.name(variable.name), self.sort(variable.sort))


LOGIC = Translation()
ENTRY = LOGIC.sort(raft.ENTRY)
CONFIGURATION = LOGIC.sort(raft.CONFIGURATION)
MESSAGE = LOGIC.sort(raft.MESSAGE)

SERVER = z3.Int("n")
"""The server that takes the step."""

READ_OF = z3.Function("read_of", INT, INT, LOGIC.sort(raft.READ))
"""The read of a server with a request id."""

SETS_OF = {name: z3.Function(f"{name}_of", CONFIGURATION, FINITE_SET) for name in core.Configuration.__struct_fields__}
IS_JOINT = z3.Function("is_joint", CONFIGURATION, BOOL)

VOTER_COUNT = z3.Int("voter_count")


def larger(a: Term, b: Term) -> Term:
    return if_else(a >= b, a, b)


class Quorums(NamedTuple):
    """The meaning of the specification's quorums. Any set that overlaps each election quorum is a commit quorum.

    Attributes:
        election_formula: The size of an election quorum, in VOTER_COUNT. None means majorities for both kinds.
        fixed_voters: Whether the sort Configuration has only those with the first voters. No step may make another.
        text: The same in words.
    """

    election_formula: Term = None
    fixed_voters: bool = False
    text: str = ""

    def election_size(self, voters: Term) -> Term:
        return substitute(self.election_formula, VOTER_COUNT, voters)

    def commit_size(self, voters: Term) -> Term:
        return least_commit_size(self.election_size, voters, self.fixed_voters, larger)


MAJORITIES = Quorums()

QUORUMS = ContextVar("quorums", default=MAJORITIES)
"""Those of the current theorem."""


def configuration(g: Term) -> RecordValue:
    """Return a configuration of the specification as one of the code. It is joint if it has outgoing voters."""
    fields: dict[str, Any] = sets_of(g)
    return RecordValue(core.Configuration, fields | {"outgoing": merged(IS_JOINT(g), fields["outgoing"], None)})


def sets_of(g: Term) -> dict[str, Set]:
    return {name: set_named(of(g)) for name, of in SETS_OF.items()}


def as_set(servers: Value) -> Set:
    """Return a field of a configuration; None has no members."""
    if isinstance(servers, Set):
        return servers
    return set_of(lambda x: any_of(*(all_of(when, each.has(x)) for when, each in cases(servers) if each is not None)))


def ids(members: RecordValue) -> Set:
    return set_of(lambda x: any_of(*(as_set(each).has(x) for each in members.fields.values())))


def is_id(number: Term) -> Term:
    return all_of(number >= 0, number <= MAX_SERVER_ID)


def is_valid(members: RecordValue) -> Term:
    has_voters = all_of(truth(members.voters), any_of(equal(members.outgoing, None), truth(members.outgoing)))
    if QUORUMS.get().fixed_voters:
        has_voters = all_of(equal(members.voters, sets_of(FIRST)["voters"]), equal(members.outgoing, None))
    return all_of(has_voters, negation(exists(ids(members), lambda x: negation(is_id(x)))))


def is_voter(p: Term, g: Term) -> Term:
    sets = sets_of(g)
    return any_of(sets["voters"].has(p), all_of(IS_JOINT(g), sets["outgoing"].has(p)))


def among(q: Set, voters: Set) -> Set:
    return set_of(lambda p: all_of(voters.has(p), q.has(p)))


def is_majority(q: Set, voters: Set) -> Term:
    return 2 * cardinality(among(q, voters)) > cardinality(voters)


def has_enough(q: Set, g: Term, size: Callable[[Term], Term]) -> Term:
    def is_enough(voters: Set) -> Term:
        if QUORUMS.get() is MAJORITIES:
            return is_majority(q, voters)
        return cardinality(among(q, voters)) >= size(cardinality(voters))

    sets = sets_of(g)
    return all_of(is_enough(sets["voters"]), implies(IS_JOINT(g), is_enough(sets["outgoing"])))


def is_quorum(q: Set, g: Term) -> Term:
    return has_enough(q, g, QUORUMS.get().election_size)


def is_commit_quorum(q: Set, g: Term) -> Term:
    return has_enough(q, g, QUORUMS.get().commit_size)


def may_follow(g: Term, h: Term) -> Term:
    """At most one server becomes a voter or stops being one, or joint consensus begins or ends. No id is forgotten."""
    old = sets_of(g)["voters"]
    new = sets_of(h)
    moved = set_of(lambda x: old.has(x) != new["voters"].has(x))
    one = choose(moved.x, moved.body).value
    is_single = for_all(lambda x: implies(moved.has(x), x == one))
    leaves = all_of(negation(IS_JOINT(h)), equal(old, new["voters"]))
    is_step = if_else(IS_JOINT(g), leaves, if_else(IS_JOINT(h), equal(old, new["outgoing"]), is_single))
    return all_of(is_step, GREATEST_ID(g) <= GREATEST_ID(h))


ANY_STATE: State = {
    **LOGIC.state(EXTENDED.functions),
    "when_appended": lambda: True,
    "member": lambda p, q: q.has(p),
    "is_voter": is_voter,
    "is_quorum": is_quorum,
    "is_commit_quorum": is_commit_quorum,
    "may_follow": may_follow,
}
GREATEST_ID = ANY_STATE[greatest_id.name]
FIRST = ANY_STATE["first_configuration"]()


def configurations_are_valid() -> list[Term]:
    """Return the facts that define the sort Configuration, and `greatest_id`."""
    return [*members_are_valid(), *voters_are_fixed()]


def voters_are_fixed() -> list[Term]:
    """Return the fact that all configurations have the first voters, if the quorums need that."""
    if not QUORUMS.get().fixed_voters:
        return []
    g = z3.Const("g", CONFIGURATION)
    voters = SETS_OF["voters"]
    is_fixed = all_of(voters(g) == voters(FIRST), negation(IS_JOINT(g)))
    return [z3.ForAll([g], is_fixed, patterns=[voters(g), IS_JOINT(g)])]


@cache
def members_are_valid() -> list[Term]:
    g = z3.Const("g", CONFIGURATION)
    x = z3.Int("id")
    voters = SETS_OF["voters"](g)
    has_voter = HAS(voters, z3.Function("some_voter", CONFIGURATION, INT)(g))
    outgoing = SETS_OF["outgoing"](g)
    has_outgoing = HAS(outgoing, z3.Function("some_outgoing_voter", CONFIGURATION, INT)(g))
    has_greatest = any_of(*(HAS(of(g), GREATEST_ID(g)) for of in SETS_OF.values()))
    return [
        z3.ForAll([g], all_of(has_voter, has_greatest, is_id(GREATEST_ID(g))), patterns=[voters]),
        z3.ForAll([g], implies(IS_JOINT(g), has_outgoing), patterns=[outgoing]),
        z3.ForAll([g, x], implies(HAS(outgoing, x), IS_JOINT(g)), patterns=[HAS(outgoing, x)]),
        *(
            z3.ForAll([g, x], implies(HAS(of(g), x), all_of(x >= 0, x <= GREATEST_ID(g))), patterns=[HAS(of(g), x)])
            for of in SETS_OF.values()
        ),
    ]


STEP_ACTIONS = (
    *("UpdateTerm", "Timeout", "RequestVote", "HandleRequestVote", "HandleVote", "BecomeLeader", "StepAside"),
    *("RequestPreVote", "HandleRequestPreVote", "LoseEntries", "Restart"),
    *("ClientRequest", "ChangeConfiguration", "StepDown", "HandleAppendEntries", "HandleAcknowledgement"),
    *("AdvanceCommitIndex", "Apply", "StartRead", "ChooseReadIndex", "AcknowledgeReads"),
)
OUTPUT_ACTIONS = ("AppendEntries", "ConfirmRead", "AnswerRead")
"""A step may consist of any number of these: one or two for each of its outputs."""

MERGED_ACTIONS = ("StepDown", "StepAside")
"""They only change the role. A path for each case would repeat the rest of the proof."""

CHANGED_BY_OUTPUTS = [assignment.function for name in OUTPUT_ACTIONS for assignment in EXTENDED.action(name).update]


class SpecState:
    """A state of all servers and the network, in which server `n` acts. Its functions are attributes."""

    def __init__(self, functions: State = ANY_STATE, n: Term = SERVER) -> None:
        self.functions = functions
        self.n = n

    def __getattr__(self, name: str) -> Callable[..., Term]:
        return self.functions[name]

    def value(self, expression: Expression, **bindings: Any) -> Term:
        return LOGIC.value(expression, SymbolicScope(self.functions, bindings={"n": self.n, **bindings}))

    @property
    def term(self) -> Term:
        return self.current_term(self.n)

    @property
    def last(self) -> Term:
        return self.last_index(self.n)

    @property
    def members(self) -> Term:
        """The configuration that counts for the server."""
        return self.value(raft.configuration(raft.n))

    def take(self, name: str, when: Term = True, **parameters: Any) -> None:
        """Let the server take an action if `when` is true, and require its guards.

        A parameter may be a function without arguments: it is only called if the action may be taken.
        """
        assert name in STEP_ACTIONS or name in OUTPUT_ACTIONS  # `argument` covers these
        if when is not True:
            when = path.fork(when) if path.may_fork and name not in MERGED_ACTIONS else path.settled(when)
        if when is False:
            return
        action = EXTENDED.action(name)
        with path.under(when):
            bindings = {key: as_z3(value() if callable(value) else value) for key, value in parameters.items()}
            for guard, formula in action.guard.items():
                path.require(f"{name}: {guard}", self.value(formula, **bindings))
            if name == raft.BECOME_LEADER.name:
                path.assume(self.value(NO_ROUND_YET.formula))
        self.functions = self.after(action, bindings, when).functions

    def after(self, action: Action, bindings: dict[str, Any], when: Term = True) -> "SpecState":
        """Return the state after an action, without a look at its guards."""
        new = LOGIC.after(action, SymbolicScope(self.functions, bindings={"n": self.n, **bindings}))
        names = [assignment.function.name for assignment in action.update]
        return SpecState(
            {**self.functions, **{name: either(when, new[name], self.functions[name]) for name in names}}, self.n
        )

    def after_outputs(self) -> "SpecState":
        """Return a state that stands for all to which OUTPUT_ACTIONS can lead: more messages were sent."""
        return SpecState({**self.functions, **{each.name: self._grown(each) for each in CHANGED_BY_OUTPUTS}}, self.n)

    def _grown(self, function: Function) -> Callable[..., Term]:
        old = self.functions[function.name]
        new = z3.Function(path.name(function.name), *map(LOGIC.sort, (*function.arguments, function.result)))
        return (lambda *at: any_of(old(*at), new(*at))) if function.result == BOOLEAN else new


def either(condition: Term, then: Callable[..., Term], otherwise: Callable[..., Term]) -> Callable[..., Term]:
    """Return one of two functions. It remembers its values: a chain of actions would compute them again and again."""
    values: dict[tuple[int, ...], tuple[Term, list[Term]]] = {}

    def function(*arguments: Term) -> Term:
        terms = list(map(as_z3, arguments))
        key = tuple(term.get_id() for term in terms)
        if key not in values:
            value = then(*terms) if condition is True else if_else(condition, then(*terms), otherwise(*terms))
            values[key] = (value, terms)
        return values[key][0]

    return function

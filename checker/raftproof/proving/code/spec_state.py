"""A state of the specification as Z3 terms, with its sorts and constants interpreted as in the code.

A Server is an integer. A Quorum is any finite set. A Configuration is any four sets that are `is_valid`. An Entry is
any term, command, configuration and index. A Read is a server and a request id. There are infinitely many Messages.
"""

from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import replace
from functools import cache
from typing import Any, NamedTuple

import z3

from raftimpl.core import types as core
from raftimpl.core.checks import MAX_SERVER_ID
from raftimpl.core.raft import MAX_SERVERS
from raftimpl.description import least_commit_size
from raftimpl.features import Feature
from raftproof.common.wording import requirement_text
from raftproof.proving.code.lemmas import HISTORY_FUNCTIONS, NO_ROUND_YET, greatest_id, of_design, with_history
from raftproof.proving.designs import without_features
from raftproof.proving.interpreter.operators import equal
from raftproof.proving.interpreter.path import UnsupportedError, choose, for_all, path
from raftproof.proving.interpreter.sequences import cardinality, exists, truth
from raftproof.proving.interpreter.terms import (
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
from raftproof.proving.interpreter.values import RecordValue, Set, Value, cases, merged, set_named, set_of
from raftproof.proving.safety.z3_encoding import State, Symbolic, SymbolicScope
from raftspec import raft
from raftspec.extension import changed_actions, feature_of
from raftspec.logic import BOOLEAN, Action, Expression, Function, Sort, Specification, Variable
from raftspec.proof import RAFT


class Translation(Symbolic):
    """Translates formulas to Z3, with servers as integers, and with constants that are fresh on the current path."""

    def sort(self, sort: Sort) -> Any:
        return INT if sort == raft.SERVER else super().sort(sort)

    def constant(self, variable: Variable) -> Any:
        return z3.Const(path.name(variable.name), self.sort(variable.sort))


LOGIC = Translation()
ENTRY = LOGIC.sort(raft.ENTRY)
CONFIGURATION = LOGIC.sort(raft.CONFIGURATION)
MESSAGE = LOGIC.sort(raft.MESSAGE)

SERVER = z3.Int("n")
"""The Z3 constant for the server whose step is being proved."""

READ_OF = z3.Function("read_of", INT, INT, LOGIC.sort(raft.READ))
"""Maps a server and a request id to the specification's Read."""

SETS_OF = {name: z3.Function(f"{name}_of", CONFIGURATION, FINITE_SET) for name in core.Configuration.__struct_fields__}
IS_JOINT = z3.Function("is_joint", CONFIGURATION, BOOL)

VOTER_COUNT = z3.Int("voter_count")

SERVERS = z3.Int("servers")
"""The number of initial voters, which is the same on all servers."""

IS_IN = [z3.Bool(f"is_in_{server}") for server in range(MAX_SERVERS)]


def larger(a: Term, b: Term) -> Term:
    return if_else(a >= b, a, b)


class Quorums(NamedTuple):
    """The interpretation of the specification's quorums. A commit quorum is any set that overlaps all election quorums.

    Attributes:
        election_formula: The size of an election quorum, as a term in VOTER_COUNT. If None, all quorums are majorities.
        fixed_voters: Whether every configuration has the initial voters. If so, no step may change the voters.
        text: A description of the quorums for the report.
        elects: For weighted quorums, the formula in SERVERS and IS_IN that is true of an election quorum. It stays true
            if a server is added.
    """

    election_formula: Term = None
    fixed_voters: bool = False
    text: str = ""
    elects: Term = None

    def has_election_quorum(self, has: Callable[[int], Term]) -> Term:
        return z3.substitute(self.elects, *((is_in, as_z3(has(server))) for server, is_in in enumerate(IS_IN)))

    def election_size(self, voters: Term) -> Term:
        return substitute(self.election_formula, VOTER_COUNT, voters)

    def commit_size(self, voters: Term) -> Term:
        return least_commit_size(self.election_size, voters, self.fixed_voters, larger)


MAJORITIES = Quorums()

QUORUMS = ContextVar("quorums", default=MAJORITIES)
"""A context variable that holds the `Quorums` of the theorem being proved."""


def configuration(g: Term) -> RecordValue:
    """Convert the specification's configuration `g` to the code's record. `outgoing` is None unless `g` is joint."""
    fields: dict[str, Any] = sets_of(g)
    return RecordValue(core.Configuration, fields | {"outgoing": merged(IS_JOINT(g), fields["outgoing"], None)})


def sets_of(g: Term) -> dict[str, Set]:
    return {name: set_named(of(g)) for name, of in SETS_OF.items()}


def as_set(servers: Value) -> Set:
    """Return a field of a configuration as a set, treating None as the empty set."""
    if isinstance(servers, Set):
        return servers
    return set_of(
        lambda x: any_of(*(all_of(when, members.has(x)) for when, members in cases(servers) if members is not None))
    )


def ids(members: RecordValue) -> Set:
    return set_of(lambda x: any_of(*(as_set(servers).has(x) for servers in members.fields.values())))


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
    if QUORUMS.get().elects is not None:
        return QUORUMS.get().has_election_quorum(q.has)
    return has_enough(q, g, QUORUMS.get().election_size)


def is_commit_quorum(q: Set, g: Term) -> Term:
    if QUORUMS.get().elects is not None:  # the other servers cannot elect a leader
        return negation(QUORUMS.get().has_election_quorum(lambda server: negation(q.has(server))))
    return has_enough(q, g, QUORUMS.get().commit_size)


def may_follow(g: Term, h: Term) -> Term:
    """Return whether the configuration `h` may directly follow `g`.

    Either at most one voter is added or removed, or joint consensus begins or ends. The greatest id must not decrease.
    """
    old = sets_of(g)["voters"]
    new = sets_of(h)
    moved = set_of(lambda x: old.has(x) != new["voters"].has(x))
    one = choose(moved.x, moved.body).value
    is_single = for_all(lambda x: implies(moved.has(x), x == one))
    leaves = all_of(negation(IS_JOINT(h)), equal(old, new["voters"]))
    is_step = if_else(IS_JOINT(g), leaves, if_else(IS_JOINT(h), equal(old, new["outgoing"]), is_single))
    return all_of(is_step, GREATEST_ID(g) <= GREATEST_ID(h))


ANY_STATE: State = {
    **LOGIC.state((*RAFT.functions, *HISTORY_FUNCTIONS)),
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
    """Return the fact that all configurations have the initial voters, or no fact if the quorums allow changes."""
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
"""The actions that justify outputs. A step may take any number of them, because each output needs one or two."""

MERGED_ACTIONS = ("StepDown", "StepAside")
"""The actions that never fork the path. They only change the role, and a fork would repeat the rest of the proof."""


class Target:
    """The specification that the code must refine: Raft's own, or the extension that a design declares.

    Attributes:
        omits: The features that the class must refuse. `specification` lacks their actions.
        is_permissive: Whether `specification` is the permissive one, with which no proof of liveness goes.
        with_history: The specification with the history variables of `lemmas`.
        changed: The names of the actions that a design has added or replaced.
        added_actions: The changed actions that `design_actions` takes, because `matching_actions` has no rule for them.
        actions: The names of all actions that a step may take.
        changed_by_outputs: The functions that OUTPUT_ACTIONS assign.
        functions: An arbitrary state. A function that no action assigns has its initial value.
        facts: What a step may assume about the state because of a design's differences.
    """

    def __init__(
        self, specification: Specification, omits: frozenset[Feature] = frozenset(), is_permissive: bool = False
    ) -> None:
        self.specification = specification = without_features(specification, omits)
        self.omits = omits
        self.is_permissive = is_permissive
        self.with_history = with_history(specification)
        self.changed = {action.name for action in changed_actions(specification)}
        usual = list(filter(specification.has_action, (*STEP_ACTIONS, *OUTPUT_ACTIONS)))
        self.added_actions = [action for action in changed_actions(specification) if action.name not in usual]
        self.actions = [*usual, *(action.name for action in self.added_actions)]
        outputs = [self.with_history.action(name) for name in usual if name in OUTPUT_ACTIONS]
        self.changed_by_outputs = [assignment.function for action in outputs for assignment in action.update]
        self.functions = any_state_of(self.with_history)
        self.facts = of_design(specification, with_invariants=not is_permissive)


def any_state_of(specification: Specification) -> State:
    functions = dict(ANY_STATE)
    assigned = {assignment.function for action in specification.actions for assignment in action.update}
    for function in specification.state:
        if function not in assigned and function.initially is not None:
            functions[function.name] = constant(function.initially)
        elif function.name not in ANY_STATE:
            # Z3 would identify the function with any symbol of this proof that has the same name.
            (functions[function.name],) = LOGIC.state([replace(function, name=f"design.{function.name}")]).values()
    return functions


def constant(value: Term) -> Callable[..., Term]:
    return lambda *_: value


OWN_TARGET = Target(RAFT)

TARGET = ContextVar("target", default=OWN_TARGET)
"""A context variable that holds the `Target` of the theorem being proved."""


class SpecState:
    """A state of the specification, covering all servers and the network. `n` is the server that takes actions.

    Each state function is available as an attribute, as in `spec.current_term(n)`.
    """

    def __init__(self, functions: State | None = None, n: Term = SERVER) -> None:
        self.functions = functions or TARGET.get().functions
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
        """The configuration that is in effect on server `n`."""
        return self.value(raft.configuration(raft.n))

    def take(self, name: str, when: Term = True, **parameters: Any) -> None:
        """Let server `n` take the action `name` if `when` holds: require the action's guards, and update this state.

        A parameter may be given as a function without arguments, which is called only if the action may be taken.
        """
        self.take_with(name, when, lambda: evaluated(parameters))

    def take_with(self, name: str, when: Term, arguments: Callable[[], dict[str, Any]]) -> None:
        """Like `take`, with a function that returns all arguments. For a removed action, `when` must be false."""
        target = TARGET.get()
        if not target.specification.has_action(name):
            path.require(f"the class refuses {feature_of(name)}, which the design leaves out", negation(when))
            return
        assert name in target.actions  # `cluster_induction` covers only these actions
        if when is not True:
            when = path.fork(when) if path.may_fork and name not in MERGED_ACTIONS else path.settled(when)
        if when is False:
            return
        action = target.with_history.action(name)
        with path.under(when):
            bindings = arguments()
            for parameter in action.parameters[1:]:
                if parameter.name not in bindings:
                    raise UnsupportedError(f"the parameter {parameter.name} of {name}, whose value no step reveals")
            for guard in action.guards:
                path.require(requirement_text(name, guard.meaning), self.value(guard.formula, **bindings))
            if name == raft.BECOME_LEADER.name:
                path.assume(self.value(NO_ROUND_YET.formula))
        self.functions = self.after(action, bindings, when).functions

    def after(self, action: Action, bindings: dict[str, Any], when: Term = True) -> SpecState:
        """Return the state after an action, which takes effect only where `when` is true. Guards are not checked."""
        new = LOGIC.after(action, SymbolicScope(self.functions, bindings={"n": self.n, **bindings}))
        names = [assignment.function.name for assignment in action.update]
        return SpecState(
            {**self.functions, **{name: either(when, new[name], self.functions[name]) for name in names}}, self.n
        )

    def after_outputs(self) -> SpecState:
        """Return an over-approximation of the states that any number of OUTPUT_ACTIONS can reach from this state."""
        grown = {function.name: self._grown(function) for function in TARGET.get().changed_by_outputs}
        return SpecState({**self.functions, **grown}, self.n)

    def _grown(self, function: Function) -> Callable[..., Term]:
        old = self.functions[function.name]
        new = z3.Function(path.name(function.name), *map(LOGIC.sort, (*function.arguments, function.result)))
        return (lambda *at: any_of(old(*at), new(*at))) if function.result == BOOLEAN else new


def evaluated(parameters: dict[str, Any]) -> dict[str, Any]:
    return {name: as_z3(value() if callable(value) else value) for name, value in parameters.items()}


def has_action(action: Action) -> bool:
    """Return whether the specification of the current theorem has an action of Raft, or a replacement for it."""
    return TARGET.get().specification.has_action(action.name)


def omits(feature: Feature) -> bool:
    """Return whether the current theorem is about a design that must refuse a feature."""
    return feature in TARGET.get().omits


def either(condition: Term, then: Callable[..., Term], otherwise: Callable[..., Term]) -> Callable[..., Term]:
    """Return a function that is `then` where `condition` holds, and `otherwise` elsewhere.

    The function caches its results, because a chain of actions would otherwise compute them many times.
    """
    values: dict[tuple[int, ...], tuple[Term, list[Term]]] = {}

    def function(*arguments: Term) -> Term:
        terms = list(map(as_z3, arguments))
        key = tuple(term.get_id() for term in terms)
        if key not in values:
            value = then(*terms) if condition is True else if_else(condition, then(*terms), otherwise(*terms))
            values[key] = (value, terms)
        return values[key][0]

    return function

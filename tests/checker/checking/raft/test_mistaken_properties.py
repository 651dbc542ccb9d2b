"""A test for a class, a role or a server that Raft can never produce is an error. Any other test is left alone."""

import collections
import dataclasses
import enum
import functools
import operator
from collections.abc import Callable
from typing import Any, NamedTuple

import pytest

import raftproof
from raftimpl.core import Role
from raftimpl.core import types as core
from raftproof import (
    START,
    Bounds,
    Deliver,
    ModelError,
    Property,
    always,
    always_step,
    check,
    check_raft,
    eventually,
    leads_to,
    no_deadlock,
    raft_system,
    simulate,
    sometimes,
    testing,
)
from raftproof.checking.engine.audit.predicates.mistakes import refuse_declared_mistakes
from raftproof.checking.explorer.system_explorer import Explorer
from raftproof.checking.raft.process import Crash, Lost, RaftProcess
from raftproof.checking.raft.properties.user_defined import with_core_classes
from raftproof.checking.raft.state_machine import whole

SMALL = Bounds(servers=2, terms=1, writes=0)
LEADER = "Leader"


class OwnRole(enum.Enum):
    LEADER = "leader"


@dataclasses.dataclass(frozen=True)
class RequestVote:
    term: int


class Gossip(core.Value, frozen=True):
    """A message that only a variant sends."""

    rumour: str = ""
    success: str = "perhaps"
    target: int = -1


class RankedRequest(core.RequestVote, frozen=True):
    index: str = "first"


class RankedState(core.ServerState, frozen=True):
    priority: str = "low"


def messages(step: Any) -> list[Any]:
    sent = []
    for output in step.outputs:
        if isinstance(output, core.Send):
            sent.append(output.message)  # noqa: PERF401 - users write such loops
    return sent


def each_message(step: Any) -> Any:
    for _, message in step.sends:
        yield message


def is_a(value: Any, *, kind: type = core.Apply) -> bool:
    return isinstance(value, kind)


IS_REQUEST = functools.partial(is_a, kind=core.RequestVote)
ROLE_OF = operator.attrgetter("server.role")


def matches_its_input(input: Any) -> bool:
    match input:
        case core.ElectionTimeout() | core.RequestVote():
            return True
    return False


def imports_its_class(output: Any) -> bool:
    from raftproof import Send

    return isinstance(output, Send)


def matches_a_name(input: Any) -> bool:
    match input:
        case core.Receive("s0", core.RequestVote(term=1)):
            return True
    return False


def matches_roles(one: Any, other: Any) -> bool:
    match one.server.role, other.server.role:
        case "leader", "Leader":
            return True
    return False


def decorated(function: Callable[..., bool]) -> Callable[..., bool]:
    @functools.wraps(function)
    def wrapper(*arguments: Any, **keywords: Any) -> bool:
        return function(*arguments, **keywords)

    return wrapper


@decorated
@functools.cache
def has_a_capital(node: Any) -> bool:
    return bool(node.server.role == LEADER)


@dataclasses.dataclass
class HasRole:
    role: str

    def __call__(self, node: Any) -> bool:
        return self.is_it(node.server)

    def is_it(self, server: Any) -> bool:
        return bool(server.role == self.role)


def is_anywhere(kind: type) -> Callable[[Any, Any], bool]:
    return lambda input, step: (
        isinstance(input, kind)
        or isinstance(getattr(input, "message", None), kind)
        or any(isinstance(output, kind) for output in step.outputs)
    )


def content(event: Any) -> Any:
    if isinstance(event, core.Receive):
        return event.message
    if isinstance(event, core.Send):
        return event.message
    return event


def content_or_itself(input: Any) -> Any:
    try:
        return input.message
    except AttributeError:
        return input


def is_unwrapped_later(input: Any) -> bool:
    pending = [input]
    for value in pending:
        if isinstance(value, core.TimeoutNow):
            return True
        if hasattr(value, "message"):
            pending.append(value.message)
    return False


def is_unwrapped_meanwhile(input: Any) -> bool:
    def is_found() -> bool:
        return isinstance(value, core.TimeoutNow)

    value = input
    is_input = is_found()
    value = getattr(input, "message", None)
    return is_input or is_found()


def has_entry(value: Any) -> bool:
    if isinstance(value, core.Entry):
        return True
    if isinstance(value, tuple):
        return any(has_entry(part) for part in value)
    return isinstance(value, core.Value) and any(has_entry(getattr(value, name)) for name in value.__struct_fields__)


def repeats_a_receiver(step: Any) -> bool:
    last = "nobody"
    for sent in step.sends:
        if sent.to == last:
            return True
        last = sent.to
    return False


def fill(found: list[Any], input: Any) -> None:
    found += [getattr(input, "message", None)]


def is_collected(input: Any) -> bool:
    found = [input]
    fill(found, input)
    return any(isinstance(value, core.RequestVote) for value in found)


def nests_forever(step: Any) -> Any:
    pair: Any = ()
    for output in step.outputs:
        pair = (pair, pair, output)
    return pair


def by_role(nodes: Any) -> dict[str, list[Any]]:
    groups: dict[str, list[Any]] = {}
    for node in nodes:
        groups.setdefault(node.server.role, []).append(node)
    return groups


def with_total(nodes: Any) -> dict[str, list[Any]]:
    groups = by_role(nodes)
    groups["all"] = list(nodes)
    return groups


def has_role(node: Any, role: Any) -> bool:
    if isinstance(role, str):
        return bool(node.server.role == role)
    return bool(node.server.role == Role.LEADER)


def each_output(step: Any) -> Any:
    yield from step.outputs


def count_roles(nodes: Any) -> dict[str, int]:
    counts: dict[str, int] = collections.defaultdict(int)
    for node in nodes:
        counts[node.server.role] += 1
    return counts


def group_with_total(nodes: Any) -> dict[str, list[Any]]:
    groups = collections.defaultdict(list)
    for node in nodes:
        groups[node.server.role].append(node)
        groups["all"].append(node)
    return groups


def last_of_the_others(nodes: Any) -> Any:
    _, *others = nodes
    return others.pop()


def as_number(server: Any) -> Any:
    if isinstance(server, str):
        return int(server[1:])
    return server


def is_write(command: Any) -> bool:
    return isinstance(command, str) and command.startswith("w")


def is_nobody(server: Any) -> bool:
    if server is None:
        return True
    return bool(server == -1)


def matches_both_spellings(node: Any) -> bool:
    match node.server.role:
        case "pre-candidate" | "PRE_CANDIDATE":
            return True
    return False


class Summary(NamedTuple):
    role: str

    def leads(self) -> bool:
        return self.role == "Leader"


PARAMETERS = {"step": "before, input, step", "process": "node", "pair": "a, b", "cluster": "nodes, history"}
IMPORTS = "import collections, itertools, operator, raftproof; from raftimpl.core import types as core"


def property_of(expression: str) -> Property:
    """Return an invariant whose predicate has no source code. Its scope follows from the names that it uses."""
    over: Any = "step"
    for scope, word in (("process", "node"), ("pair", "a, b"), ("cluster", "nodes"), ("cluster", "history")):
        over = scope if word in expression else over
    names = globals() | {"START": START, "Crash": Crash, "Lost": Lost, "whole": whole}
    # A call through a module compiles to other instructions if the same file imports that module.
    exec(f"{IMPORTS}; predicate = lambda {PARAMETERS[over]}: not ({expression})", names)
    predicate = names["predicate"]
    return always_step("P", predicate) if over == "step" else always("P", predicate, over)


def examine(checked: Property) -> None:
    """Examine a property as `check_raft` does, without the search."""
    if checked.over == "step":
        with_core_classes(checked)
    else:
        refuse_declared_mistakes([checked], raft_system(SMALL))


MISTAKES = {
    # classes
    "isinstance(input, core.RequestVote)": "test input.message instead",
    "isinstance(input, core.VoteRequest)": "test input.message instead",
    "isinstance(input, core.ElectionTimeout | core.CheckQuorum | core.TimeoutNow)": "test input.message instead",
    "isinstance(input, (core.ElectionTimeout, core.Apply))": "Apply occurs in step.outputs",
    "isinstance(input, testing.RequestVote)": "test input.message for raftimpl.core.types.RequestVote",
    "isinstance(input.message, testing.AppendEntries)": "expected raftimpl.core.types.AppendEntries",
    "isinstance(input.message, RequestVote)": "expected raftimpl.core.types.RequestVote",
    "isinstance(input.message, core.ClientRequest)": "ClientRequest occurs in input",
    "isinstance(input, core.Send)": "Send occurs in step.outputs",
    "type(input) is core.AppendEntries": "test input.message instead",
    "input.__class__ == core.AppendEntries": "test input.message instead",
    "type(input) in {core.AppendEntries}": "test input.message instead",
    "issubclass(type(input), core.AppendEntries)": "test input.message instead",
    "type(input).__name__ == 'AppendEntries'": "test input.message instead",
    "type(input.message).__name__ == 'VoteRequest'": "expected RequestVote, ",
    "hasattr(input, 'vote_granted') and input.message.vote_granted": "test input.message instead",
    "input == core.RequestVote(before.server.current_term, 0, 0)": "test input.message instead",
    "input == core.ElectionTimeout": "use isinstance",
    "input == 'crash'": "expected raftproof.checking.raft.process.Crash",
    "core.RefuseNoLeader in step.outputs": "use isinstance",
    "matches_its_input(input)": "test input.message instead",
    "any(isinstance(o, raftproof.Send) for o in step.outputs)": "expected raftimpl.core.types.Send",
    "raftproof.Send(1, core.RequestVote(1, 0, 0)) in step.outputs": "expected raftimpl.core.types.Send",
    "[o for o in step.outputs if isinstance(o, core.AppendEntries)]": "test step.outputs[...].message instead",
    "any(type(sent) is core.Send for sent in step.sends)": "use isinstance",
    "any(isinstance(sent, core.RequestVote) for sent in step.sends)": "test step.sends[...].message instead",
    "any(isinstance(m, testing.RequestVote) for m in messages(step))": "expected raftimpl.core.types.RequestVote",
    "any(isinstance(m, core.Send) for m in each_message(step))": "Send occurs in step.outputs",
    "core.RequestVote in map(type, step.outputs)": "test step.outputs[...].message instead",
    "list(filter(lambda o: isinstance(o, raftproof.Send), step.outputs[1:]))": "expected raftimpl.core.types.Send",
    "any(map(imports_its_class, step.outputs))": "expected raftimpl.core.types.Send",
    "is_a(input)": "Apply occurs in step.outputs",
    "is_a(input, kind=core.RequestVote) or is_a(input, kind=core.Receive)": "test input.message instead",
    "IS_REQUEST(input)": "test input.message instead",
    "is_anywhere(testing.RequestVote)(input, step)": "raftimpl.core.types.RequestVote",
    "isinstance(input, core.TimeoutNow) and isinstance(step.sends[0][1], core.TimeoutNow) or 0": "test input.message",
    "any(isinstance(entry, testing.Entry) for entry in node.applied)": "expected Entry",
    "node.server.log.entries == []": "expected tuple",
    "any(isinstance(o, raftproof.Send) for o in each_output(step))": "expected raftimpl.core.types.Send",
    "{testing.RequestVote: 1}.get(type(getattr(input, 'message', None)))": "expected raftimpl.core.types.RequestVote",
    "'Vote' in type(input).__name__": "test input.message instead",
    "type(input).__name__.startswith('Append')": "test input.message instead",
    "isinstance(step, core.Send)": "expected Step; Send occurs in step.outputs",
    "step.sends == []": "expected tuple",
    "isinstance(nodes, core.ServerState)": "expected tuple",
    "any(is_write(entry.command) for entry in node.applied)": "expected bytes",
    # attributes
    "hasattr(input, 'msg')": "expected 'message'",
    "any(hasattr(sent.message, 'granted') for sent in step.sends)": "expected 'vote_granted'",
    "any(getattr(m, 'type', None) == 'RequestVote' and m.term for m in messages(step))": "'term', ",
    "any(getattr(o, 'term', 1) < 0 for o in step.outputs)": "test step.outputs[...].message instead",
    # roles
    "node.server.role == 'Leader'": "expected Role.LEADER ('leader')",
    "'LEADER' != node.server.role": "expected Role.LEADER",
    "node.server.role in ('leader', 'pre_candidate')": "expected Role.PRE_CANDIDATE ('pre-candidate')",
    "node.server.role not in {'master'}": "Role.CANDIDATE ('candidate') or Role.LEADER ('leader')",
    "node.server.role in [LEADER, Role.CANDIDATE]": "expected Role.LEADER",
    "node.server.role is OwnRole.LEADER": "expected Role.LEADER",
    "node.server.role is Role.LEADER.value": "expected Role.LEADER",
    "node.server.role.name == 'leader'": "expected 'LEADER'",
    "node.server.role.value == 'Leader'": "expected 'leader'",
    "str(node.server.role).lower() == 'leader'": "'role.leader'",
    "node.server == Role.LEADER": "test state.server.role instead",
    "(node.server.role, node.server.current_term) == ('Leader', 1)": "expected Role.LEADER",
    "{'Leader': True}.get(node.server.role)": "expected Role.LEADER",
    "operator.eq(ROLE_OF(node), LEADER)": "expected Role.LEADER",
    "f'{node.server.role}' == 'leader'": "'Role.LEADER'",
    "'Leader' in str(node.server.role)": "'Role.LEADER'",
    "node.server.role.startswith('Lead')": "Role.LEADER ('leader')",
    "'Leader' in by_role(nodes)": "expected Role.LEADER",
    "has_a_capital(node)": "expected Role.LEADER",
    "has_role(node, LEADER)": "expected Role.LEADER",
    "matches_roles(a, b)": "expected Role.LEADER",
    "step.state.server.role == 'Leader'": "expected Role.LEADER",
    "sum(n.server.role == 'Leader' for n in nodes) > 1": "expected Role.LEADER",
    "[n.server.role for n in nodes].count('Leader') > 1": "expected Role.LEADER",
    "collections.Counter(n.server.role for n in nodes)['Leader'] > 1": "expected Role.LEADER",
    "'Leader' in {n.server.id: n.server.role for n in nodes}.values()": "expected Role.LEADER",
    "any(y.server.role == 'Leader' for x, y in itertools.combinations(nodes, 2))": "expected Role.LEADER",
    "max(nodes, key=lambda n: n.server.current_term).server.role == 'Leader'": "expected Role.LEADER",
    "node.server.role in ('Leader', 'candidate')": "expected Role.LEADER",
    "node.server.role in (None, 'Leader')": "expected Role.LEADER",
    "node.server.role == 'candidate' or node.server.role == 'Leader'": "expected Role.LEADER",
    "(a, b) and a.server.role == 'leader' and b.server.role == 'Leader'": "expected Role.LEADER",
    "nodes[0].server.role == 'leader' and nodes[1].server.role == 'Leader'": "expected Role.LEADER",
    "count_roles(nodes)['Leader'] > 1": "expected Role.LEADER",
    "group_with_total(nodes)['Leader']": "expected Role.LEADER",
    "last_of_the_others(nodes).server.role == 'Leader'": "expected Role.LEADER",
    "Summary(node.server.role).leads()": "expected Role.LEADER",
    "'Leader' in map(operator.attrgetter('server.role'), nodes)": "expected Role.LEADER",
    "any(y.server.role == 'Leader' for x, y in itertools.product(nodes, repeat=2))": "expected Role.LEADER",
    "any(q[0].server.role == 'Leader' for q in itertools.combinations(nodes, len(nodes)))": "expected Role.LEADER",
    "'Leader' in dict(itertools.groupby(nodes, key=ROLE_OF))": "expected Role.LEADER",
    "collections.Counter(map(ROLE_OF, nodes)).most_common(1)[0][0] == 'Leader'": "expected Role.LEADER",
    "max(a, b, key=lambda n: n.server.current_term).server.role == 'Leader'": "expected Role.LEADER",
    "'replicating' in node.server.flow": "Flow.REPLICATE ('replicate')",
    # servers and commands
    "node.server.voted_for == 's0'": "expected the number 0",
    "node.disk.voted_for == '1'": "expected the number 1",
    "node.server.voted_for == -1": "expected a process number from 0 or None",
    "node.server.leader_id == f's{node.server.id}'": "expected a process number",
    "node.server.leader_id == 's' + str(node.server.id)": "expected a process number",
    "node.server.leader_id == node.server": "expected a process number",
    "'s1' in node.server.votes_granted": "expected the number 1",
    "node.server.votes_granted == {'s0', 's1'}": "expected the number",
    "node.server.votes_granted >= {'s1'}": "expected the number 1",
    "node.server.votes_granted & {'s1'}": "expected the number 1",
    "any(n.server.id == 's2' for i, n in enumerate(nodes))": "expected the number 2",
    "(1, 's0') in history.elected": "expected the number 0",
    "node.server.voted_for in (-1, 0)": "expected a process number from 0 or None",
    "node.server.voted_for in (None, 's0')": "expected the number 0",
    "'s0' in map(operator.itemgetter(1), history.elected)": "expected the number 0",
    "dict(history.elected).get(1) == 's0'": "expected the number 0",
    "'s0' in set().union(*(n.server.votes_granted for n in nodes))": "expected the number 0",
    "any(e.command == 'w1' for e in itertools.chain(*(n.applied for n in nodes)))": "expected bytes",
    "any(e.command == 'w1' for e in itertools.chain.from_iterable(n.applied for n in nodes))": "expected bytes",
    "(a, b) and any(e.command == 'w1' for e in a.applied + b.applied)": "expected bytes",
    "matches_a_name(input)": "expected the number 0",
    "input == core.Receive('s0', core.RequestVote(1, 0, 0))": "expected the number 0",
    "any(to == 's1' for to, _ in step.sends)": "expected the number 1",
    "node.server.log.entry_at(1).command == 'w1'": "expected bytes, such as b'w1'",
}

CORRECT = [
    # Other bounds or rules can make these true.
    "isinstance(input, core.Receive) and isinstance(input.message, core.InstallSnapshot | core.TimeoutNow)",
    "isinstance(input, (Crash, core.Compact, core.ReadRequest)) or input is START",
    "any(isinstance(output, Lost | core.Restore) for output in step.outputs)",
    "any(isinstance(message, Gossip) for message in messages(step))",
    "any(type(m).__name__ == 'Gossip' or type(m).__name__.startswith('Goss') for m in messages(step))",
    "any(hasattr(m, 'rumour') or getattr(m, 'rumour', None) == 'war' for m in each_message(step))",
    "any(type(m) is Gossip and (m.success == 'perhaps' or m.target == -1) for m in each_message(step))",
    "isinstance(input, core.Receive) and input.message.__class__.__name__ in ('Gossip', 'TimeoutNow')",
    "any(type(m) is RankedRequest and m.index == 'last' for m in messages(step))",
    "any(type(m).__name__ == 'RankedRequest' for m in each_message(step))",
    "getattr(node.server, 'priority', 'low') == 'high'",
    "any(isinstance(sent, core.Send) and sent == core.Send(4, core.TimeoutNow(1)) for sent in step.sends)",
    "node.server.voted_for == 4",
    "node.server.role == 'pre-candidate'",
    "any(entry.command == b'error' for entry in whole(node.server.log))",
    "node.server.role.startswith('pre') or 'PRE' in str(node.server.role)",
    "'pre-candidate' in by_role(nodes) or 'all' not in with_total(nodes)",
    "node.server.commit_index == -1",
    "node.server.log is None",
    "node.server.current_term == 2.0",
    "node.server.votes_granted == {0, 5}",
    "a.server.role == b.server.role == 'pre-candidate' and a.server.voted_for == b.server.id and (a, b)",
    "(2, 7) in history.elected",
    # These accompany the right test, or are parts of general code.
    "node.server.role in ('pre-candidate', 'PRE_CANDIDATE')",
    "(node.role if hasattr(node, 'role') else node.server.role) == 'pre-candidate'",
    "not isinstance(node.applied, (list, tuple))",
    "any(isinstance(o, (core.Send, raftproof.Send)) and o.to == 9 for o in step.outputs)",
    "is_anywhere(core.TimeoutNow)(input, step)",
    "isinstance(content(input), core.TimeoutNow)",
    "isinstance(content_or_itself(input), core.TimeoutNow | Crash)",
    "is_unwrapped_later(input)",
    "is_unwrapped_meanwhile(input)",
    "any(isinstance(value, core.TimeoutNow) for value in (input, *messages(step)))",
    "has_entry(input) and isinstance(input, Crash)",
    "repeats_a_receiver(step) and isinstance(input, Crash)",
    "is_collected(input) and isinstance(input, Crash)",
    "nests_forever(step) == 7",
    "has_role(node, 3) and node.server.id > 3",
    "{Crash: 'fault', core.Apply: 'output'}.get(type(input)) == 'fault'",
    "(node.server.leader_id or 'nobody') == 'nobody' and node.server.id > 3",
    "any(getattr(node.server, name) == value for name, value in (('role', 'pre-candidate'), ('id', 5)))",
    "dataclasses.is_dataclass(node.server)",
    "node.server.role == 'pre-candidate' or node.server.role == 'PRE_CANDIDATE'",
    "matches_both_spellings(node)",
    "node.server.role == 'leader' and node.server.leader_id in (None, -1)",
    "node.server.role == 'leader' and is_nobody(node.server.leader_id)",
    "node.server.voted_for in (4, 's4')",
    "as_number(node.server.voted_for) == 4",
    "any((e.command.encode() if isinstance(e.command, str) else e.command) == b'x' for e in node.applied)",
    "getattr(node.server.current_term, 'value', node.server.current_term) < 0",
    "any(getattr(m, 'granted', getattr(m, 'vote_granted', True)) is None for m in messages(step))",
    "any((m.epoch if hasattr(m, 'epoch') else m.term) < 0 for m in messages(step))",
    "hasattr(node.server, '__iter__')",
    "step is None or step is raftproof.DEFER",
    "step.sends in ([], ()) and 'Crash' in type(input).__name__",
    "not group_with_total(nodes)['all']",
    "dict(key=node)['key'] is None",
]


@pytest.mark.parametrize(("expression", "correction"), MISTAKES.items())
def test_a_mistake_is_refused_with_its_correction(expression: str, correction: str) -> None:
    with pytest.raises(ModelError, match=r"the predicate of 'P' tests whether .*, which is never true") as refusal:
        examine(property_of(expression))
    assert correction in str(refusal.value).partition("never true")[2]


@pytest.mark.parametrize("expression", CORRECT)
def test_a_test_that_could_succeed_still_holds(expression: str) -> None:
    assert check_raft(SMALL, properties=[property_of(expression)]).verdict == "holds"


def never_receives(kind: type) -> Property:
    return always_step("P", lambda _, input, step: not (type(input) is core.Receive and type(input.message) is kind))


def is_capital(node: Any) -> bool:
    return bool(node.server.role == "Leader")


@pytest.mark.parametrize(
    "checked",
    [
        never_receives(testing.RequestVote),
        always("P", is_capital),
        always("P", HasRole("Leader")),
        always("P", "Leader".__ne__, view=lambda node: node.server.role),
        always("P", lambda _, elected: (1, "s0") not in elected, "cluster", ghost_view=lambda ghost: ghost.elected),
        sometimes("P", is_capital),
        sometimes("P", lambda _, input, step: isinstance(input, core.RequestVote), "step"),
        no_deadlock("P", unless=is_capital),
        eventually("P", is_capital),
        eventually("P", lambda node: True, unfair=lambda input: isinstance(input, core.RequestVote)),
        leads_to("P", is_capital, lambda node: True),
    ],
)
def test_check_raft_examines_every_function_of_a_property(checked: Property) -> None:
    with pytest.raises(ModelError, match=r"^(.+test_mistaken_properties.py:\d+: )?the predicate of 'P' tests"):
        check_raft(SMALL, properties=["Election Safety", checked])


def test_the_corrected_property_is_violated() -> None:
    assert check_raft(SMALL, properties=[never_receives(core.RequestVote)]).verdict == "violated"


@pytest.mark.parametrize("run", [check, functools.partial(simulate, seed=1), Explorer])
def test_the_generic_tools_know_the_types_of_raft(run: Any) -> None:
    with pytest.raises(ModelError, match=r"expected raftproof\.model\.process\.Deliver"):
        run(raft_system(SMALL), [never_receives(core.RequestVote)])
    with pytest.raises(ModelError, match=r"expected raftproof\.model\.process\.Send"):
        run(raft_system(SMALL), [property_of("any(isinstance(sent, core.Send) for sent in step.sends)")])


class PausingProcess(RaftProcess):
    def inputs(self, node: Any) -> Any:
        return [*super().inputs(node), "pause"]

    def step(self, node: Any, input: Any) -> Any:
        return raftproof.Step(node, (), ("paused",)) if input == "pause" else super().step(node, input)


def test_a_process_of_the_user_may_have_other_inputs() -> None:
    system = raft_system(SMALL, process=PausingProcess)
    assert check(system, [property_of("input == 'pause'")], symmetry=False).verdict == "violated"
    assert check(system, [property_of("any(to == 4 for to, _ in step.sends)")], symmetry=False).verdict == "holds"
    with pytest.raises(ModelError, match=r"expected Role\.LEADER"):
        check(system, [always("P", lambda node: not is_capital(node))], symmetry=False)


def test_the_generic_check_shows_deliveries() -> None:
    checked = always_step("P", lambda _, input, step: not isinstance(input, Deliver))
    assert raftproof.check(raft_system(SMALL), [checked]).verdict == "violated"

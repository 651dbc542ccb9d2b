"""A compiled action has the guards and the updates of its formulas: `FormulaEvaluator` is the reference."""

from collections.abc import Sequence
from dataclasses import replace
from random import Random
from typing import Any

import pytest

from raftproof.oracle.action_compiler import SINGLE_VALUES, source_of
from raftproof.oracle.actions import ACTIONS, COMPILED, WITHOUT_GHOSTS, ActionEvaluator, Append, Fact, StepViolation
from raftproof.oracle.log import LogEntry, SpecLog
from raftproof.oracle.server_state import AppliedConfiguration, SpecServer
from raftproof.oracle.trace_format import TraceConfiguration
from raftspec import raft
from raftspec.logic import Action, SpecificationError
from raftspec.logic.evaluator import FormulaEvaluator, Universe
from raftspec.universe import Entry
from tests.checker.proving.safety.controls.changing import guards_of
from tests.checker.proving.safety.controls.reads import READ_ACTIONS
from tests.support.sizes import sized

SERVERS = ["a", "b", "c"]
FIRST, *OTHERS = (TraceConfiguration(frozenset(voters)) for voters in ("ab", "abc", "a", "bc"))
NO_ENTRY = Entry(0)


class AnyValue(list[Any]):
    """A domain that is never enumerated."""

    def __contains__(self, value: object) -> bool:
        return True


def reference(when_appended: bool) -> FormulaEvaluator:
    domains: dict[Any, Sequence[Any]] = {raft.SERVER: SERVERS, raft.TERM: range(9), raft.INDEX: range(9)}
    domains |= {sort: AnyValue([None]) for sort in (raft.QUORUM, raft.MESSAGE, raft.CONFIGURATION)}
    constants: dict[str, Any] = {
        "member": lambda server, quorum: server in quorum,
        "term_of": lambda entry: entry.term,
        "is_voter": lambda server, members: members.is_voter(server),
        "is_quorum": lambda quorum, members: members.is_quorum(quorum),
        "is_commit_quorum": lambda quorum, members: members.is_quorum(quorum),
        "may_follow": TraceConfiguration.may_lead_to,
        "first_configuration": lambda: FIRST,
        "configuration_of": lambda entry: entry.members,
        "changed_at": lambda entry: entry.changed_at,
        "when_appended": lambda: when_appended,
    }
    return FormulaEvaluator(WITHOUT_GHOSTS, Universe(domains | {raft.ENTRY: AnyValue([NO_ENTRY])}, constants))


def random_entries(random: Random, count: int) -> list[LogEntry]:
    return [LogEntry(random.randint(1, 2), random.choice([None, None, *OTHERS])) for _ in range(count)]


def placed(entries: Sequence[LogEntry]) -> dict[int, Entry]:
    """Return the entries as the specification has them, by index."""
    found = {}
    members: Any = FIRST
    changed_at = 0
    for index, (term, change) in enumerate(entries, 1):
        if change is not None:
            members, changed_at = change, index
        found[index] = Entry(term, 0, members, changed_at)
    return found


def random_server(random: Random) -> SpecServer:
    log = SpecLog().followed_by(random_entries(random, random.randint(0, 3)))
    role = random.choice(["follower", "candidate", "leader"])
    return SpecServer(
        current_term=random.randint(1, 2),
        voted_for=random.choice([None, *SERVERS]),
        log=log,
        candidate=role == "candidate",
        leader=role == "leader",
        commit_index=random.randint(0, log.last),
        votes_granted=frozenset(random.sample(SERVERS, random.randint(0, 3))),
        match_index=tuple((server, random.randint(1, 3)) for server in random.sample(SERVERS, 2)),
        applied=random.randint(0, log.last),
        configurations=(AppliedConfiguration(0, FIRST),),
    )


def variables_of(server: SpecServer) -> dict[str, dict[Any, Any]]:
    """Return the variables of the server a."""
    return {
        **{name: {("a",): getattr(server, name)} for name in SINGLE_VALUES},
        "voted": {("a",): server.voted_for is not None},
        "voted_for": {("a",): server.voted_for},
        "last_index": {("a",): server.log.last},
        "log": {("a", index): entry for index, entry in placed(list(server.log)).items()},
        "votes_granted": {("a", voter): voter in server.votes_granted for voter in SERVERS},
        "match_index": {("a", follower): server.match_of(follower) for follower in SERVERS},
    }


def fields_of(append: Append, entries: Sequence[LogEntry]) -> dict[str, dict[Any, Any]]:
    """Return the variables of a message; `entries` is the log of its sender."""
    part = append.entries
    fields = {"term": append.term, "leader": append.leader, "prev": part.start, "prev_term": append.prev_term}
    fields |= {"last": part.last, "commit": append.commit}
    sent = {(append, index): entry for index, entry in placed(entries).items() if index > part.start}
    return {f"append_{name}": {(append,): value} for name, value in fields.items()} | {"append_entry": sent}


def visible(state: dict[str, dict[Any, Any]]) -> Any:
    """Return the variables of the server a without the values that have no meaning, such as entries after the log."""
    last = state["last_index"]["a",]
    return (
        [state[name]["a",] for name in SINGLE_VALUES],
        state["voted"]["a",] and state["voted_for"]["a",],
        [state["log"]["a", index].term for index in range(1, last + 1)],
        [(state["votes_granted"]["a", other], state["match_index"]["a", other]) for other in SERVERS],
    )


def compare_once(action: Action, evaluator: FormulaEvaluator, cluster: ActionEvaluator, random: Random) -> bool:
    """Compare the results of an action in a random state; return whether all guards were true."""
    server = random_server(random)
    is_sending = action.name == "AppendEntries"
    entries = list(server.log) if is_sending else random_entries(random, random.randint(0, 3))
    part = SpecLog().followed_by(entries).part(random.randint(0, len(entries)), len(entries))
    append = Append(random.randint(1, 2), "a", random.randint(0, 2), part, random.randint(0, 3))
    choices: dict[Any, Any] = {raft.SERVER: "b", raft.QUORUM: frozenset(random.sample(SERVERS, 2))}
    given = {one.name: choices.get(one.sort, random.randint(0, 3)) for one in action.parameters}
    (new,) = random_entries(random, 1)
    given |= {"n": "a", "m": append, "prev": part.start, "last": part.last, "e": cluster.placed(server, new)}
    given |= {"commit": append.commit, "k": random.randint(part.start, part.last + 1)}
    bindings = given | {"e": placed([*server.log, new])[server.log.last + 1]}
    received = random_fact(action, given, server, random)
    cluster.reached = {random.randint(2, 3)}
    state: dict[str, dict[Any, Any]] = {function.name: {} for function in WITHOUT_GHOSTS.state}
    state |= variables_of(server) | fields_of(append, entries) | {received.name: {received.arguments: True}}
    state |= {"append_sent": {(append,): not is_sending}, "reached": {(term,): True for term in cluster.reached}}

    expected = [guard.name for guard in action.guards if not evaluator.value(guard.formula, state, **bindings)]
    violations: list[StepViolation] = []
    after, facts = COMPILED[action.name](cluster, "a", server, received, append, given, violations.append)
    assert [one.guard for one in violations if one.precondition] == expected
    if expected:
        return False
    changes = list(evaluator.changes(action, state, bindings))
    wrong = [f.name for f, at, value in changes if f.name.startswith("append_") and state[f.name][at] != value]
    assert [one.guard for one in violations] == [name for name in wrong if name != "append_sent"]
    for function, at, value in changes:
        state[function.name][at] = value
    assert visible(variables_of(after)) == visible(state)
    assert {(term,) for term in cluster.reached} == state["reached"].keys()
    assert list(facts) == [Fact(function.name, at) for function, at, _ in changes if function.name in FACTS]
    return True


FACTS = {"request_vote": "ctiu", "pre_vote_request": "ctiu", "vote": "vtn", "pre_vote": "vtn"}
FACTS |= {"acknowledgement": "pui", "told": "iut"}
"""The parameters that the receiving action has for the arguments of each fact."""

RECEIVES = {"HandleRequestVote": "request_vote", "HandleRequestPreVote": "pre_vote_request", "HandleVote": "vote"}
RECEIVES |= {"HandleAcknowledgement": "acknowledgement", "LearnCommitted": "told"}


def random_fact(action: Action, given: dict[str, Any], server: SpecServer, random: Random) -> Fact:
    """Return the fact that an action needs, or sometimes another one."""
    name = RECEIVES.get(action.name, "told")
    arguments = [given.get(parameter, server.current_term) for parameter in FACTS[name]]
    if random.random() < 0.2:
        arguments[random.randrange(len(arguments))] = 7
    return Fact(name, tuple(arguments))


@pytest.mark.slow
@pytest.mark.parametrize("when_appended", [False, True])
@pytest.mark.parametrize("name", [name for name in ACTIONS if name not in READ_ACTIONS])
def test_a_compiled_action_agrees_with_its_formulas(name: str, when_appended: bool) -> None:
    evaluator = reference(when_appended)
    cluster = ActionEvaluator(when_appended=when_appended)
    cluster.servers = SERVERS
    random = Random(name)
    enabled = [compare_once(ACTIONS[name], evaluator, cluster, random) for _ in range(sized(200, 400))]
    assert any(enabled)
    assert not all(enabled)


def test_an_action_that_reads_another_server_is_not_compiled() -> None:
    action = replace(raft.HANDLE_VOTE, guards=guards_of({"the voter follows": ~raft.leader[raft.v]}))
    with pytest.raises(SpecificationError, match="uses the state of another server"):
        source_of(action)

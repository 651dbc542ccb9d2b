"""Proves that the source code of `Raft.step` satisfies the step lemmas, for every state, input and cluster size.

Like the safety proof, this proof covers all states and inputs that correspond to a reachable state of the
specification. This module computes the views from the state, the input and the result of the step.
"""

from collections.abc import Callable, Collection, Iterable
from functools import cached_property, reduce
from typing import Any

import z3

from raftimpl.core import types as core
from raftimpl.core.checks import MAX_SERVER_ID
from raftimpl.core.flow import count_within
from raftimpl.core.raft import Raft
from raftimpl.features import Feature
from raftproof.proving.code import lemmas
from raftproof.proving.code.assumptions import SENDER, any_input, any_state, assume_lemmas, is_never_sent
from raftproof.proving.code.custom_classes import MESSAGES
from raftproof.proving.code.custom_fields import number_limits
from raftproof.proving.code.matching_actions import first_of
from raftproof.proving.code.outputs import each_item, has_output, of_class, sent
from raftproof.proving.code.refinement_relation import APPENDS, by_server, last_index
from raftproof.proving.code.spec_state import (
    GREATEST_ID,
    SERVER,
    SpecState,
    as_set,
    configuration,
    has_action,
    is_majority,
    omits,
)
from raftproof.proving.code.step_theorem import (
    SymbolicStep,
    after_a_loss,
    any_batch_size,
    durable,
    interpreter_for,
    leading_or_not,
    up_to,
)
from raftproof.proving.interpreter.conversion import arbitrary
from raftproof.proving.interpreter.operators import as_set as to_set
from raftproof.proving.interpreter.operators import contains, equal
from raftproof.proving.interpreter.path import Choice, SourceLine, choose, path
from raftproof.proving.interpreter.sequences import backwards, best, exists, length, truth
from raftproof.proving.interpreter.terms import (
    BOOL,
    INT,
    Term,
    all_of,
    any_of,
    as_z3,
    if_else,
    implies,
    is_same,
    negation,
)
from raftproof.proving.interpreter.values import (
    ItemRange,
    Items,
    RecordValue,
    Set,
    Value,
    as_range,
    cases,
    set_named,
    set_of,
)
from raftproof.proving.liveness import specification
from raftproof.proving.liveness.step_lemmas import STEP_LEMMAS, StepLemma, rounds_grow, sends_plausible_numbers
from raftproof.proving.liveness.views import (
    KINDS,
    MessageView,
    Restart,
    ServerView,
    StepView,
    classes_of,
    is_live,
    live_servers,
)
from raftspec import raft
from raftspec.properties import MAX_MESSAGE_NUMBER


def some_server(test: Callable[[Term], Term]) -> Term:
    passing = set_of(test)
    return choose(passing.x, passing.body).value


def by_cases(value: Value, number: Callable[[Any], Term]) -> Term:
    """Return `number(value)` for a value that may be a union, as an if-then-else over the cases of the union."""
    *others, last = cases(value)
    return reduce(lambda rest, case: if_else(case.condition, number(case.value), rest), others, number(last.value))


def command_number(command: Value) -> Term:
    """Return a number that identifies a command.

    The numbering is an uninterpreted function, so a proof holds for every numbering, including one without collisions.
    """
    number = z3.Function("command_number", BOOL, INT, INT, INT)
    size = by_cases(command, lambda given: given.size if given else 0)
    content = by_cases(command, lambda given: given.content if given else 0)
    return number(*map(as_z3, (equal(command, None), size, content)))


class ReadSearch:
    """Searches the reads of a state, or the outputs of a step, for an item that passes a test.

    A read keeps its position during a step, so the solver first tries the position that was found before the step.
    """

    def __init__(self) -> None:
        self.positions: list[Term] = []

    def find(self, part: ItemRange, test: Callable[[RecordValue], Term], is_before: bool = False) -> Choice:
        """Choose an item that passes `test`, if there is one.

        Set `is_before` when searching the state before the step. Later searches then try the chosen position first.
        """
        if part.is_single:
            return Choice(all_of(part.keep, test(part.item)), part.item)
        is_found, x = choose(part.x, all_of(part.has(part.x), test(part.item)), likely=self.positions)
        if is_before:
            self.positions = [x]
        return Choice(is_found, part.at(x))

    def has(self, parts: Iterable[ItemRange], test: Callable[[RecordValue], Term], is_before: bool = False) -> Term:
        return any_of(*(self.find(part, test, is_before).is_found for part in parts))


class CodeServer(ServerView):
    """The view of a `ServerState`. The function `members` computes the server's configuration when it is needed."""

    is_before = False

    def __init__(self, state: RecordValue, members: Callable[[], RecordValue], reads: ReadSearch) -> None:
        self.state = state
        self.reads = reads
        self._compute_members = members
        self.id = SERVER
        self.term = state.current_term
        self.role = by_cases(state.role, list(core.Role).index)
        self.has_voted = negation(equal(state.voted_for, None))
        self.commit_index = state.commit_index
        self.last_index = last_index(state.log)
        self.read_round = state.read_round
        self.follows = lambda server: equal(state.leader_id, server)
        self.has_vote_of = state.votes_granted.has
        self.match_index = lambda server: by_server(state.match_index, server)
        self.next_index = lambda server: by_server(state.next_index, server)
        self.acked_round = lambda server: by_server(state.acked_round, server)
        self.flow = lambda server: (
            by_cases(by_server(state.flow, server), list(core.Flow).index) if state.flow.parts else 0
        )
        self.is_voter = lambda server: any_of(*(voters.has(server) for voters in self._voter_sets))
        self.is_learner = lambda server: self.members.learners.has(server)
        self.is_removed = lambda server: self.members.removed.has(server)
        self.voter_without = lambda index: self._live_voter(lambda voter: self.match_index(voter) < index)
        self.voter_before = lambda number: self._live_voter(lambda voter: self.acked_round(voter) < number)

    def term_at(self, index: Term) -> Term:
        snapshot, entries = self.state.log.snapshot, self.state.log.entries
        compacted = snapshot.last_included_index
        otherwise = if_else(index == compacted, snapshot.last_included_term, 0)
        if not entries.parts:
            return otherwise
        whole = as_range(entries)
        term = whole.at(whole.low + index - compacted - 1).term
        return if_else(all_of(compacted < index, index <= self.last_index), term, otherwise)

    @cached_property
    def members(self) -> RecordValue:
        return self._compute_members()

    @cached_property
    def _voter_sets(self) -> tuple[Any, Any]:
        return self.members.voters, as_set(self.members.outgoing)

    @cached_property
    def is_joint(self) -> Term:
        return negation(equal(self.members.outgoing, None))

    @cached_property
    def has_live_quorum(self) -> Term:
        return self.is_quorum(set_named(live_servers()))

    def is_quorum(self, servers: Set) -> Term:
        outgoing = [(when, voters) for when, voters in cases(self.members.outgoing) if voters is not None]
        return all_of(
            *(implies(when, is_majority(servers, voters)) for when, voters in [(True, self.members.voters), *outgoing])
        )

    def _live_voter(self, test: Callable[[Term], Term]) -> Term:
        return some_server(lambda voter: all_of(self.is_live_voter(voter), test(voter)))

    @cached_property
    def missing_voter(self) -> Term:
        return self._live_voter(lambda voter: negation(self.has_vote_of(voter)))

    def is_pending(self, origin: Term, request_id: Term, read_round: Term) -> Term:
        def matches(read: RecordValue) -> Term:
            is_read = all_of(read.origin == origin, read.request_id == request_id)
            return all_of(is_read, read.read_round <= read_round, read.read_index <= self.last_index)

        return self.reads.has(self.state.pending_reads.parts, matches, self.is_before)

    @cached_property
    def has_future_read(self) -> Term:
        reads = self.state.pending_reads
        return exists(reads, lambda read: any_of(read.read_round > self.read_round, read.read_index > self.last_index))

    def is_confirmed(self, request_id: Term, index: Term) -> Term:
        def matches(read: RecordValue) -> Term:
            return all_of(read.request_id == request_id, read.read_index <= index)

        return self.reads.has(self.state.confirmed_reads.parts, matches, self.is_before)


def view_before(state: RecordValue) -> CodeServer:
    """Return the view of the state before a step. The specification supplies `last_change` and `acknowledged`."""
    spec = SpecState()
    view = CodeServer(state, lambda: configuration(spec.members), ReadSearch())
    view.is_before = True
    view.last_change = spec.value(raft.last_change(raft.n))
    view.acknowledged = lambda term: spec.acknowledged(SERVER, term)
    return view


def view_after(state: RecordValue, before: CodeServer, members: Callable[[], RecordValue]) -> CodeServer:
    """Return the view of the state after a step.

    `last_change` is updated only if the step appends a configuration. The field is therefore meaningless if the step
    has replaced some of the server's entries with entries from a leader.
    """
    if state.log is before.state.log:
        view = CodeServer(state, lambda: before.members, before.reads)
        view.last_change = before.last_change
        return view
    view = CodeServer(state, members, before.reads)
    view.last_change = before.last_change
    for part in state.log.changes.parts:
        is_found, index = best(part, part.item)
        view.last_change = if_else(path.settled(all_of(is_found, index > before.last_index)), index, view.last_change)
    return view


NO_MESSAGE: dict[str, Term] = {
    **dict.fromkeys(MessageView.__annotations__, 0),
    **dict.fromkeys(("exists", "is_granted", "is_transfer", "has_change", "is_plausible"), False),
    "kind": -1,
}


class CodeMessage(MessageView):
    """The view of an input or a message."""

    def __init__(self, fields: dict[str, Term], snapshots_under_way: Value = None) -> None:
        vars(self).update(fields)
        self.is_sending_snapshot = lambda server: (
            snapshots_under_way is not None and contains(snapshots_under_way, server)
        )


def is_plausible(message: RecordValue) -> Term:
    """Return whether all numbers in a message, even in custom fields, satisfy `MessageView.is_plausible`."""
    values = [value for name, value in message.fields.items() if name != "request_id"]
    if issubclass(message.cls, core.InstallSnapshot):
        values.append(message.snapshot.last_included_index)
    return all_of(*(limit for value in values for limit in number_limits(value, MAX_MESSAGE_NUMBER)))


def fields_of(message: RecordValue) -> dict[str, Term]:
    given = message.fields
    fields = NO_MESSAGE | {name: value for name, value in given.items() if name in NO_MESSAGE}
    fields |= {"exists": True, "kind": KINDS.index(message.cls), "is_plausible": is_plausible(message)}
    fields["is_granted"] = given.get("vote_granted", given.get("success", False))
    if message.cls is core.AppendEntries:
        fields["end"] = message.prev_log_index + length(message.entries)
    if message.cls is core.InstallSnapshot:
        fields["end"] = fields["leader_commit"] = message.snapshot.last_included_index
    if "command" in given:
        fields |= {"command": command_number(message.command), "has_change": negation(equal(message.change, None))}
    return fields


def one_of(sends: Iterable[Choice]) -> CodeMessage:
    """Return the view of the last message in `sends` whose condition holds, or of no message if none holds.

    If no search has found a message, the view's field `exists` is false.
    """
    fields = NO_MESSAGE
    for is_found, send in sends:
        fields = {name: if_else(is_found, value, fields[name]) for name, value in fields_of(send.message).items()}
    return CodeMessage(fields)


class CodeStep(StepView):
    """The view of an arbitrary step whose input has the class `cls`.

    The server that takes the step is a leader if `leads` is true, and a non-leader otherwise.
    """

    before: CodeServer
    after: CodeServer

    def __init__(self, seen: SymbolicStep, leads: bool, cls: type) -> None:
        self._interpreter = interpreter_for(seen.design.rules, {count_within: any_batch_size})
        spec = SpecState()
        self._rules = seen.any_rules()
        before = any_state(spec, leads)
        seen.before = self._whole_state = seen.custom_fields.added(before)
        assume_lemmas(spec, lemmas.OF_TERMS, specification.OF_SERVER)
        self.before = view_before(before)
        self.sender = SENDER
        self._omits = seen.design.omits
        needs_forwarding = cls in (core.ClientRequest, core.ReadRequest) and not leads
        self.is_refused = (needs_forwarding and Feature.FORWARDING in self._omits) or (
            cls is core.ReadRequest and Feature.READS in self._omits
        )
        if cls is Restart:
            if leads and has_action(raft.LOSE_ENTRIES) and path.fork(arbitrary(bool, "loses_entries")):
                before = self._after_a_loss(spec, before)
                seen.before = seen.before.but(log=before.log)
            seen.result = self._ask("start", SERVER, durable(before))
            after, self.outputs = seen.checked("the state after a restart", seen.result, core.ServerState), Items([])
            self._request = RecordValue(Restart, {})
            self.hears_leader = False
        else:
            given = any_input(spec, cls)
            seen.given = seen.custom_fields.added(given)
            if cls in APPENDS:
                assume_lemmas(spec, specification.OF_MESSAGE)
            seen.result = self._ask("step", seen.before, seen.given)
            after, self.outputs = seen.checked("the result", seen.result, core.Step).fields.values()
            self._request = given.message if cls in MESSAGES else given
            self.hears_leader = given.fields.get("hears_leader", False)
        self.input = CodeMessage(fields_of(self._request), self._request.fields.get("snapshots_under_way"))
        if seen.given and cls in MESSAGES:
            self.input.is_plausible = is_plausible(seen.given.message)
        after = leading_or_not(after)
        self.after = view_after(
            after, self.before, lambda: self._interpreter.call(Raft.configuration, self._rules, after)
        )
        self.resets_timer = has_output(self.outputs, core.ResetElectionTimer)
        self.has_answered = arbitrary(frozenset[int], "answered").has

    def _after_a_loss(self, spec: SpecState, leader: RecordValue) -> RecordValue:
        """Return a leader's state after it has lost its unwritten entries in a crash.

        Entries can be lost only if the rule `may_write_last` allowed the leader to send them before writing them.
        """
        rest = after_a_loss(self._interpreter, spec, leader)
        written = path.unknown("written")
        path.assume(leader.log.snapshot.last_included_index <= written, written <= spec.last)
        disk = durable(up_to(self._interpreter, leader, written))
        path.assume(truth(self._ask("may_write_last", disk, self._whole_state)))
        return rest

    def _ask(self, rule: str, *arguments: Value) -> Value:
        return self._interpreter.call(self._interpreter.attribute(self._rules, rule), *arguments)

    def sent(self, kinds: Any, to: Term) -> CodeMessage:
        def find(part: ItemRange) -> Choice:
            if not part.is_single and is_same(part.item.to, part.x):  # a loop over the receivers
                return Choice(part.has(to), part.at(to))
            return self.before.reads.find(part, lambda send: equal(send.to, to))

        return one_of(find(part) for cls in classes_of(kinds) for part in sent(self.outputs, cls))

    def read_response(self, to: Term, request_id: Term) -> CodeMessage:
        def matches(send: RecordValue) -> Term:
            is_in_log = send.message.read_index <= self.after.last_index
            return all_of(equal(send.to, to), send.message.request_id == request_id, is_in_log)

        return one_of(self.before.reads.find(part, matches) for part in sent(self.outputs, core.ReadIndexResponse))

    def answers(self, request_id: Term) -> Term:
        answers = of_class(self.outputs.parts, core.ReadReady)
        return self.before.reads.has(answers, lambda answer: answer.request_id == request_id)

    def applies(self, index: Term) -> Term:
        applied = [
            ItemRange(part.item.index, part.keep, part.x, part.low, part.high)
            for part in of_class(self.outputs.parts, core.Apply)
        ]
        restores = Items(of_class(self.outputs.parts, core.Restore))
        is_restored = exists(restores, lambda restore: restore.snapshot.last_included_index >= index)
        return any_of(contains(Items(applied), index), is_restored)

    @cached_property
    def last_command(self) -> Term:
        if not path.fork(self.after.last_index > self.before.last_index):
            return 0
        return command_number(first_of(backwards(self.after.state.log.entries.parts)).command)

    @cached_property
    def is_possible_change(self) -> Term:
        members = self.before.members
        greatest = GREATEST_ID(SpecState().members) + 1

        def may_join(server: Term) -> Term:
            return all_of(
                server >= 0, server <= greatest, server <= MAX_SERVER_ID, negation(members.removed.has(server))
            )

        def is_possible(change: RecordValue | None) -> Term:
            if change is None or (change.cls is core.JointChange and Feature.JOINT_CONSENSUS in self._omits):
                return False
            if change.cls is core.Change:
                has_other_voter = exists(members.voters, lambda voter: voter != change.server)
                may_leave = all_of(self.before.is_member(change.server), has_other_voter)
                is_valid = if_else(equal(change.to, core.Membership.REMOVED), may_leave, may_join(change.server))
                if Feature.LEARNERS in self._omits:
                    return all_of(is_valid, negation(equal(change.to, core.Membership.LEARNER)))
                return is_valid
            voters = set_of(
                lambda x: all_of(any_of(members.voters.has(x), change.added.has(x)), negation(change.removed.has(x)))
            )
            may_all_join = negation(exists(change.added, lambda server: negation(may_join(server))))
            return all_of(may_all_join, truth(voters), negation(equal(voters, members.voters)))

        return any_of(*(all_of(when, is_possible(change)) for when, change in cases(self._request.change)))

    @cached_property
    def has_quorum_with_sender(self) -> Term:
        return self.before.is_quorum(set_of(lambda x: any_of(self.before.has_vote_of(x), x == SENDER, x == SERVER)))

    @cached_property
    def finds_quorum(self) -> Term:
        """Whether the server and the peers that have answered it form a quorum, according to the rules.

        `Timers.has_quorum` makes the same test to decide whether a leader gets the input CheckQuorum.
        """
        state = self._whole_state
        peers = to_set(self._ask("peers", state))
        answering = set_of(lambda x: any_of(x == SERVER, all_of(peers.has(x), self.has_answered(x))), set)
        return truth(self._ask("is_quorum", state, answering))

    @cached_property
    def silent_voter(self) -> Term:
        return some_server(lambda voter: all_of(self.before.is_live_voter(voter), negation(self.has_answered(voter))))

    @cached_property
    def answering_failure(self) -> Term:
        return some_server(
            lambda server: all_of(any_of(self.has_answered(server), server == SERVER), negation(is_live(server)))
        )


def require_step_lemma(lemma: StepLemma, *arguments: Any) -> None:
    """Require a step lemma for all values of its variables. Do nothing if the path already has an unproved goal."""
    if not path.goals:
        claim = lemma.formula(*arguments, *(z3.Int(f"any_{name}") for name in lemma.variables))
        path.place = SourceLine()
        path.require(lemma.text, claim, "property")


def step_lemmas_for(leads: bool) -> list[StepLemma]:
    return [lemma for lemma in STEP_LEMMAS if lemma.leads in (None, leads)]


def step(seen: SymbolicStep, leads: bool, cls: type, unneeded: Collection[StepLemma] = ()) -> None:
    """Require that every step whose input has the class `cls` satisfies the step lemmas, except `unneeded`.

    The server that takes the step is a leader if `leads` is true, and a non-leader otherwise.
    """
    if is_never_sent(cls) or (cls is core.TimeoutNow and omits(Feature.TRANSFERS)):
        return  # by `transfers_on_request`, only a step that serves a transfer sends TimeoutNow
    view = CodeStep(seen, leads, cls)
    for lemma in step_lemmas_for(leads):
        if lemma.is_about_state or not (cls in classes_of(lemma.inputs) if lemma.inputs else cls is not Restart):
            continue
        if lemma is rounds_grow:
            path.forget("ranked")  # drop the facts about the commit quorum: the step lemmas of reads use other quorums
        if lemma in unneeded:
            continue
        if lemma.messages is None:
            require_step_lemma(lemma, view)
            continue
        for output in each_item([part for kind in classes_of(lemma.messages) for part in sent(view.outputs, kind)]):
            require_step_lemma(lemma, view, CodeMessage(fields_of(output.message)), output.to)
    for _, is_sent, value in seen.custom_fields.sent_numbers:  # the outputs of the view have only the core's fields
        custom_field = CodeMessage(
            {"is_plausible": implies(is_sent, all_of(*number_limits(value, MAX_MESSAGE_NUMBER)))}
        )
        require_step_lemma(sends_plausible_numbers, view, custom_field, None)


def states(leads: bool) -> None:
    """Require that every state of a server satisfies the step lemmas that describe a state rather than a step.

    The server is a leader if `leads` is true, and a non-leader otherwise.
    """
    view = view_before(any_state(SpecState(), leads))
    for lemma in step_lemmas_for(leads):
        if lemma.is_about_state:
            require_step_lemma(lemma, view)

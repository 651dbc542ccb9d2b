"""Guesses which actions of the specification a step of the code performs, from the step's input and result.

A wrong guess only makes the proof fail, because the guards and effects come from the specification. The calls of
`path.assume` in this module must still be trusted.
"""

from typing import Any

import z3

from raftimpl.core import types as core
from raftimpl.core.types import Role
from raftproof.proving.code.assumptions import RECEIVED, SENDER
from raftproof.proving.code.design_actions import DesignActions
from raftproof.proving.code.knowledge import Knowledge
from raftproof.proving.code.outputs import sends, sent
from raftproof.proving.code.permissive_actions import PermissiveActions
from raftproof.proving.code.refinement_relation import APPENDS, by_server, command, has_role, last_index, term_in
from raftproof.proving.code.spec_state import (
    CONFIGURATION,
    ENTRY,
    IS_JOINT,
    READ_OF,
    SETS_OF,
    TARGET,
    SpecState,
    as_set,
    evaluated,
    has_action,
    is_valid,
)
from raftproof.proving.designs import is_own_message
from raftproof.proving.interpreter.operators import equal
from raftproof.proving.interpreter.path import choose, path
from raftproof.proving.interpreter.sequences import backwards, first, length, name_of, truth
from raftproof.proving.interpreter.terms import Term, all_of, any_of, as_z3, if_else, implies, negation
from raftproof.proving.interpreter.values import ItemRange, Items, RecordValue, Set, cases, set_of
from raftspec import raft

NEW_CONFIGURATION = z3.Const("new_configuration", CONFIGURATION)
"""The configuration in the entry that a leader appends. One constant suffices, as a step may append only one entry."""


class StepExplanation:
    """Applies to `spec` the actions that explain a step.

    The actions that send entries, confirm reads or answer reads are not included.

    Attributes:
        appended: The entry that the server has appended as a leader, or None.
        design: Takes the actions that a design has added.
    """

    def __init__(
        self,
        spec: SpecState,
        given: RecordValue,
        after: RecordValue,
        outputs: Items,
        knowledge: Knowledge | None = None,
    ) -> None:
        self.appended: RecordValue | None = None
        self.design = (
            PermissiveActions(spec, given, after, knowledge) if knowledge else DesignActions(spec, given, after)
        )
        self._spec = spec
        self._is_received = given.cls is core.Receive
        self._input: RecordValue = given.message if self._is_received else given
        self._after = after
        self._outputs = outputs

    def take_actions(self) -> None:
        spec = self._spec
        if self._is_received:
            t = as_z3(term_in(self._input))
            self._take("UpdateTerm", all_of(t > spec.term, self._after.current_term >= t), t=t)
        self._campaign()
        self._vote()
        self._start_read()
        if self._input.cls in APPENDS:
            self._follow()
        else:
            self._win()
            self._replicate()
        self.design.take_remaining()
        commit = spec.commit_index(spec.n)
        self._take("Apply", spec.applied(spec.n) < commit, i=commit)

    def _take(self, name: str, when: Term = True, **parameters: Any) -> None:
        """Take an action of Raft. If a design has replaced the action, it may need other arguments than these."""
        target = TARGET.get()
        if name in target.changed:
            action = target.specification.action(name)
            self._spec.take_with(name, when, lambda: self.design.completed(action, evaluated(parameters)))
        else:
            self._spec.take(name, when, **parameters)

    def _campaign(self) -> None:
        spec = self._spec
        self.design.take_instead_of(raft.TIMEOUT, raft.current_term)
        self._take("Timeout", self._after.current_term > spec.term)
        if sent(self._outputs, core.RequestVote):
            self._take("RequestVote", spec.candidate(spec.n))
        if not has_action(raft.REQUEST_PRE_VOTE):
            self._take("RequestPreVote", sends(self._outputs, core.RequestPreVote))  # requires that none is sent
        elif sent(self._outputs, core.RequestPreVote):
            self._take("RequestPreVote", negation(spec.leader(spec.n)), t=spec.term + 1)

    def _vote(self) -> None:
        request = self._input
        if request.cls in (core.RequestVote, core.RequestPreVote):
            asked = {"c": SENDER, "i": request.last_log_index, "u": request.last_log_term}
            votes = sends(self._outputs, core.RequestVoteResponse, lambda response: response.vote_granted)
            self._take("HandleRequestVote", votes, **asked)
            would_vote = sends(self._outputs, core.PreVoteResponse, lambda response: response.vote_granted)
            self._take("HandleRequestPreVote", would_vote, t=request.term + 1, **asked)

    def _win(self) -> None:
        spec = self._spec
        n = spec.n
        after = self._after
        # A leader that is being removed may step down in the same step.
        wins = all_of(spec.candidate(n), any_of(after.role is Role.LEADER, last_index(after.log) > spec.last))
        is_own = is_own_message(self._input.cls)
        if self._input.cls is core.RequestVoteResponse or is_own:
            is_new = all_of(spec.candidate(n), negation(spec.votes_granted(n, SENDER)))
            counts = all_of(is_new, any_of(wins, after.votes_granted.has(SENDER)))
            self._take("HandleVote", counts, v=SENDER, t=spec.term if is_own else self._input.term)
        self.design.take_instead_of(raft.BECOME_LEADER, raft.leader)
        if self.design.taken:
            wins = all_of(wins, spec.candidate(n))
        self._take("BecomeLeader", wins, q=lambda: set_of(lambda p: spec.votes_granted(n, p)))

    def _follow(self) -> None:
        spec = self._spec
        n = spec.n

        def first_conflict() -> Term:
            end = spec.append_last(RECEIVED) + 1
            with path.bound() as j:
                is_other = spec.term_of(spec.log(n, j)) != spec.term_of(spec.append_entry(RECEIVED, j))
            conflicts = all_of(spec.append_prev(RECEIVED) < j, j < end, any_of(j > spec.last, is_other))
            return if_else(*choose(j, conflicts, -j), end)

        self._take("StepDown", all_of(spec.candidate(n), negation(has_role(self._after, Role.CANDIDATE))), m=RECEIVED)
        accepts = sends(self._outputs, core.AppendEntriesResponse, lambda response: response.success)
        self._take("HandleAppendEntries", accepts, m=RECEIVED, k=first_conflict)
        self._take("AcknowledgeReads", has_action(raft.ACKNOWLEDGE_READS))

    def _replicate(self) -> None:
        spec = self._spec
        n = spec.n
        after = self._after
        commit = after.commit_index
        if self._input.cls is core.AppendEntriesResponse:
            response = self._input
            known = spec.match_index(n, SENDER)
            has_advanced = all_of(length(after.match_index) > SENDER, by_server(after.match_index, SENDER) > known)
            counts = any_of(has_advanced, all_of(response.index > known, commit > spec.commit_index(n)))
            if TARGET.get().is_permissive:  # KnowAcknowledged explains any other match index
                counts = all_of(counts, response.success, response.index > known)
            self._take("HandleAcknowledgement", counts, p=SENDER, i=response.index, u=response.term)
        if path.fork(last_index(after.log) > spec.last):
            self.appended = first_of(backwards(after.log.entries.parts))
            action = "ChangeConfiguration" if path.fork(truth(self.appended.configuration)) else "ClientRequest"
            self._take(action, e=new_entry(spec, self.appended))
        self.design.take_instead_of(raft.ADVANCE_COMMIT_INDEX, raft.commit_index)
        advances = commit > spec.commit_index(n)
        self._take(
            "AdvanceCommitIndex",
            advances,
            i=commit,
            q=lambda: set_of(lambda p: any_of(p == n, spec.match_index(n, p) >= commit)),
        )
        if not path.goals:
            # Later goals need these two guards of Raft's AdvanceCommitIndex, which have just been proved.
            is_own = implies(advances, all_of(commit <= spec.last, spec.term_of(spec.log(n, commit)) == spec.term))
            if raft.ADVANCE_COMMIT_INDEX.name not in TARGET.get().changed or path.proves(is_own):
                path.assume(is_own)

    def _start_read(self) -> None:
        spec = self._spec
        n = spec.n
        if self._input.cls not in (core.ReadRequest, core.ReadIndexRequest):
            return
        x = READ_OF(SENDER if self._is_received else n, self._input.request_id)
        if not self._is_received:
            # A design without reads must refuse the request, and not forward it.
            self._take("StartRead", has_action(raft.START_READ) or sends(self._outputs, core.ReadIndexRequest), x=x)

        def least_index() -> Term:
            with path.bound() as i:
                is_own = all_of(i >= 1, i <= spec.last, spec.term_of(spec.log(n, i)) == spec.term)
            return choose(i, all_of(i >= spec.commit_index(n), is_own), -i).value

        starts_round = all_of(spec.leader(n), self._after.read_round > spec.rounds(spec.term))
        self._take("ChooseReadIndex", starts_round, x=x, i=least_index)


def first_of(parts: list[ItemRange]) -> RecordValue:
    part = parts[0]
    if part.is_full_range and path.knows(part.low < part.high):
        return part.at(part.high - 1)  # type: ignore[no-any-return]
    return first(parts, lambda: path.raises("a log that grows without an entry"))  # type: ignore[no-any-return]


def new_entry(spec: SpecState, made: RecordValue) -> Term:
    """Return a specification entry that is assumed to match `made`, the entry that the leader appends.

    The assumption is consistent because the sort Entry contains every combination of fields with a valid configuration.
    """
    e = path.unknown("entry", ENTRY)
    g = NEW_CONFIGURATION
    for _, members in cases(made.configuration):
        if members is not None:
            has_members = all_of(
                *(SETS_OF[name](g) == name_of(as_set(servers)) for name, servers in members.fields.items())
            )
            path.assume(implies(is_valid(members), all_of(has_members, IS_JOINT(g) == truth(members.outgoing))))
    is_change = truth(made.configuration)
    path.assume(
        spec.term_of(e) == made.term,
        equal(command(e), made.command),
        spec.configuration_of(e) == if_else(is_change, g, spec.members),
        spec.changed_at(e) == if_else(is_change, spec.last + 1, spec.value(raft.last_change(raft.n))),
    )
    return e


def confirm_read(spec: SpecState, x: Term, index: Term) -> None:
    """Take the action ConfirmRead for the read `x` and an index, unless that index is already confirmed for `x`."""
    spec.take("ConfirmRead", negation(spec.confirmed(x, index)), x=x, k=index, q=lambda: have_answered(spec, x))


def have_answered(spec: SpecState, x: Term) -> Set:
    return set_of(lambda p: any_of(p == spec.n, spec.read_ack(p, spec.term, x)))


def answer_read(spec: SpecState, x: Term) -> None:
    """Take the action AnswerRead for the read `x`.

    This requires a read index that the server has applied. The index must be confirmed already, or the server must be
    able to confirm it now.
    """
    if not has_action(raft.ANSWER_READ):
        spec.take("AnswerRead")  # this requires that the output does not exist
        return
    may_confirm = path.settled(spec.leader(spec.n))
    if may_confirm is not False:
        may_confirm = all_of(may_confirm, spec.is_commit_quorum(have_answered(spec, x), spec.members))
    with path.bound() as k:
        is_usable = any_of(spec.confirmed(x, k), all_of(may_confirm, spec.read_index(x, spec.term, k)))
    applied = spec.applied(spec.n)
    is_found, index = choose(k, all_of(k <= applied, is_usable), likely=[applied])
    path.require("ReadReady: a quorum has confirmed a valid read index, and that is applied", is_found)
    with path.under(is_found):
        confirm_read(spec, x, index)
        spec.take("AnswerRead", x=x, k=index)

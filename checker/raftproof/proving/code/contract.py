"""The core's contract with its driver, on which the specification is silent: requests, timers, elections and limits.

`raftproof.checking.raft.properties.contract` checks the same contract in explorations. Two parts of the contract are
not proved: the byte limit on a message, because the interpreter cannot reason about sums, and the clause Leaders Do Not
Flood Followers.
"""

from typing import NamedTuple, get_args

from raftimpl.core import types as core
from raftimpl.core.checks import MAX_INT64
from raftimpl.core.types import Membership, Role
from raftimpl.features import Feature
from raftproof.proving.code.assumptions import OPTIONS, SENDER
from raftproof.proving.code.outputs import each_item, has_output, sends, sent
from raftproof.proving.code.refinement_relation import APPENDS, has_role, last_index, record, term_in
from raftproof.proving.code.spec_state import SpecState, as_set, is_quorum, omits
from raftproof.proving.designs import is_own_message
from raftproof.proving.interpreter.operators import equal, is_subset
from raftproof.proving.interpreter.path import for_all, path
from raftproof.proving.interpreter.sequences import length, truth
from raftproof.proving.interpreter.terms import Term, all_of, any_of, if_else, implies, negation
from raftproof.proving.interpreter.values import Items, RecordValue, Set, cases, set_of


class SymbolicCall(NamedTuple):
    """One step of the core. `members` is the prior configuration, and `appended` is a leader's new entry, if any."""

    before: RecordValue
    members: RecordValue
    given: RecordValue
    after: RecordValue
    outputs: Items
    appended: RecordValue | None

    @property
    def input(self) -> RecordValue:
        """The received message if the input is a `Receive`, and otherwise the timeout or the request itself."""
        return self.given.message if self.given.cls is core.Receive else self.given

    @property
    def starts_election(self) -> Term:
        """Whether the step raises the server's term above both its old term and the term of any received message."""
        term = self.after.current_term
        return all_of(term > self.before.current_term, term > term_in(self.input))

    def grants(self, response: type) -> Term:
        return sends(self.outputs, response, lambda message: message.vote_granted)

    def keeps(self, *fields: str) -> Term:
        return all_of(*(equal(self.before.fields[name], self.after.fields[name]) for name in fields))


def require_contract(call: SymbolicCall) -> None:
    require_requested_entry(call)
    if not is_own_message(call.input.cls):  # only its design knows when such a message should start an election
        require_timer_follows_leader(call)
        require_no_disruption(call)
    if call.input.cls is core.CheckQuorum and not omits(Feature.CHECK_QUORUM):
        path.require("a leader that hears no quorum steps down", call.after.role is not Role.LEADER)
    if call.input.cls is core.Compact and not omits(Feature.SNAPSHOTS):
        compacted = call.after.log.snapshot.last_included_index
        path.require("a compaction takes effect", compacted >= call.input.last_included_index)
    if call.input.cls is core.AppendEntries:
        require_reason_to_refuse(call)
    require_limits(call)


def require_reason_to_refuse(call: SymbolicCall) -> None:
    """Require that a server refuses entries only if their leader's term is stale or they do not fit its log.

    Explorations check the same condition. The specification does not, because it treats a refusal as a lost message.
    """
    spec = SpecState()
    request = call.input
    prev = request.prev_log_index
    is_known = all_of(prev >= call.before.log.snapshot.last_included_index, prev <= spec.last)
    matches = all_of(is_known, any_of(prev == 0, spec.term_of(spec.log(spec.n, prev)) == request.prev_log_term))
    refuses = sends(call.outputs, core.AppendEntriesResponse, lambda response: negation(response.success))
    has_reason = any_of(request.term < call.before.current_term, negation(matches))
    path.require("a server refuses only an old leader, or entries that do not fit", implies(refuses, has_reason))


def require_limits(call: SymbolicCall) -> None:
    # The specification bounds all other numbers, and they only grow in steps of 1.
    greatest = (MAX_INT64, call.after.current_term, last_index(call.after.log) + 1)
    for output in each_item(sent(call.outputs, core.AppendEntriesResponse)):
        for name in ("index", "conflict_index", "conflict_term"):
            path.require(f"{name} has 64 bits", any_of(*(output.message.fields[name] <= limit for limit in greatest)))
    for output in each_item(sent(call.outputs, core.AppendEntries)):
        is_within_limit = length(output.message.entries) <= OPTIONS["max_append_entries"]
        path.require("a message has at most max_append_entries entries", is_within_limit)


def require_timer_follows_leader(call: SymbolicCall) -> None:
    resets = has_output(call.outputs, core.ResetElectionTimer)
    hears_leader = call.input.cls in APPENDS and call.input.term >= call.before.current_term
    votes = call.grants(core.RequestVoteResponse)
    has_new_vote = all_of(votes, negation(call.keeps("current_term", "voted_for")))
    path.require("a server that hears its leader knows it", implies(hears_leader, equal(call.after.leader_id, SENDER)))
    path.require(
        "a server that hears its leader, votes or starts an election resets its timer",
        implies(any_of(hears_leader, has_new_vote, call.starts_election), resets),
    )
    if resets is not False and call.input.cls not in (core.ElectionTimeout, core.ReadIndexResponse):
        # An input that changes nothing can recur forever, and so keep the only electable server from timing out.
        has_changed = negation(call.keeps("current_term", "voted_for", "role", "leader_id", "votes_granted"))
        has_reason = any_of(hears_leader, votes, call.before.role is Role.LEADER, has_changed)
        path.require("a server resets its timer only for a reason", implies(resets, has_reason))


def require_no_disruption(call: SymbolicCall) -> None:
    if call.input.cls in (core.RequestVote, core.RequestPreVote):
        must_ignore = all_of(call.given.hears_leader, negation(call.input.fields.get("is_transfer", False)))
        grants = any_of(call.grants(core.RequestVoteResponse), call.grants(core.PreVoteResponse))
        calls_election = any_of(*(sends(call.outputs, cls) for cls in (core.TimeoutNow, *get_args(core.VoteRequest))))
        stays = call.keeps("current_term", "voted_for", "role", "leader_id")
        ignores = all_of(negation(grants), negation(calls_election), stays)
        path.require("a server that hears a leader ignores candidates", implies(must_ignore, ignores), "property")
    require_leader_stays(call)
    granted = pre_votes(call)
    is_asking = has_role(call.after, Role.PRE_CANDIDATE)
    is_right = implies(is_asking, is_subset(call.after.votes_granted, granted))
    path.require("a pre-candidate counts only granted pre-votes", is_right)
    if call.input.cls is core.TimeoutNow:
        return
    claims_transfer = sends(call.outputs, core.RequestVote, lambda request: request.is_transfer)
    path.require("only TimeoutNow starts an election for the leader", negation(claims_transfer), "property")
    if path.settled(call.starts_election) is not False:
        has_won = is_quorum(granted, SpecState().members)
        with path.under(call.starts_election):
            path.require("a leader starts no election", call.before.role is not Role.LEADER, "property")
            if not omits(Feature.PRE_VOTE):
                is_justified = implies(OPTIONS["pre_vote"], has_won)
                path.require("with PreVote, an election needs its quorum", is_justified, "property")


def require_leader_stays(call: SymbolicCall) -> None:
    """Require that a leader keeps its role on a message from an older term, or a vote message from its own term."""
    cls = call.input.cls
    # A forwarded request of any term may remove the leader.
    if call.before.role is Role.LEADER and call.given.cls is core.Receive and cls is not core.ForwardedRequest:
        term = call.before.current_term
        is_about_votes = issubclass(cls, core.VoteRequest | core.VoteResponse)
        is_late = call.input.term <= term if is_about_votes else call.input.term < term
        path.require("a late message deposes no leader", implies(is_late, call.keeps("role")), "property")


def pre_votes(call: SymbolicCall) -> Set:
    """Return the servers that have granted this server a pre-vote, in this step or earlier, plus the server itself."""
    before = call.before
    is_granted = equal(call.input, record(core.PreVoteResponse, before.current_term, True))
    still_asks = all_of(has_role(before, Role.PRE_CANDIDATE), any_of(is_granted, call.keeps("current_term")))

    def has_granted(p: Term) -> Term:
        return any_of(before.votes_granted.has(p), all_of(is_granted, p == SENDER))

    return set_of(lambda p: any_of(p == before.id, all_of(still_asks, has_granted(p))))


def require_requested_entry(call: SymbolicCall) -> None:
    """Require that new entries and forwarded requests match the client's request.

    The specification cannot check this, because it does not model what a client requests.
    """
    request = call.input
    appended = call.appended
    if request.cls not in (core.ClientRequest, core.ForwardedRequest):
        path.require("only a client's request is forwarded", negation(sends(call.outputs, core.ForwardedRequest)))
        request = record(core.ClientRequest, None, None)  # the no-op of a new leader
    for output in each_item(sent(call.outputs, core.ForwardedRequest)):
        for name in ("command", "change"):
            is_same = equal(output.message.fields[name], request.fields[name])
            path.require(f"a forwarded request is the client's: {name}", is_same, "property")
    has_effect = any_of(appended is not None, sends(call.outputs, core.ForwardedRequest))
    is_refused = has_output(call.outputs, core.RefuseNoLeader)
    path.require("a refused request has no effect", implies(is_refused, negation(has_effect)), "property")
    if appended is not None:
        path.require("the new entry has the requested command", equal(appended.command, request.command), "property")
        for is_change, change in cases(request.change):
            for is_new, new in cases(appended.configuration):
                is_right = is_wanted(call, change, new)
                path.require("the new entry has the requested members", implies(all_of(is_change, is_new), is_right))


def is_wanted(call: SymbolicCall, change: RecordValue | None, new: RecordValue | None) -> Term:
    """Return whether `new`, the configuration in a new entry, is the one that the requested `change` asks for.

    Without a requested change, an entry may have a configuration only to end joint consensus on a heartbeat timeout.
    """
    old = call.members
    if new is None:
        return change is None
    if change is None:
        left = set_of(
            lambda p: any_of(old.removed.has(p), all_of(as_set(old.outgoing).has(p), negation(old.voters.has(p))))
        )
        ends = all_of(call.input.cls is core.HeartbeatTimeout, truth(old.outgoing))
        return all_of(ends, equal(new, old.but(removed=left, outgoing=None)))
    if change.cls is core.Change:
        return all_of(is_changed(old, change, new), equal(new.outgoing, None))
    voters = set_of(lambda p: all_of(any_of(old.voters.has(p), change.added.has(p)), negation(change.removed.has(p))))
    learners = set_of(lambda p: all_of(old.learners.has(p), negation(voters.has(p))))
    return equal(new, old.but(voters=voters, learners=learners, outgoing=old.voters))


def is_changed(old: RecordValue, change: RecordValue, new: RecordValue) -> Term:
    """Return whether `new` is `old` after a single-server change. A voter asked to be a learner stays a voter."""
    server = change.server
    removes = equal(change.to, Membership.REMOVED)
    promotes = equal(change.to, Membership.VOTER)
    wanted = {
        "voters": all_of(negation(removes), any_of(promotes, old.voters.has(server))),
        "learners": all_of(
            negation(removes), negation(promotes), any_of(old.learners.has(server), negation(old.voters.has(server)))
        ),
        "removed": removes,
    }

    def is_right(p: Term, name: str) -> Term:
        return new.fields[name].has(p) == if_else(p == server, wanted[name], old.fields[name].has(p))

    return for_all(lambda p: all_of(*(is_right(p, name) for name in wanted)))

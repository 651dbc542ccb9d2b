"""Find the actions of the specification that a step takes, and check the messages that it sends."""

from collections import defaultdict, deque
from collections.abc import Callable
from functools import partial

import msgspec
from msgspec.structs import replace

from raftproof.judging.monitors.cluster_state import ClusterState
from raftproof.judging.monitors.deliveries import Deliveries
from raftproof.judging.monitors.late_messages import is_timely
from raftproof.judging.monitors.missing_servers import may_be_interrupted
from raftproof.judging.monitors.observed_step import ObservedStep
from raftproof.judging.monitors.voters import last_change_of_voters
from raftproof.oracle import trace_format as msg
from raftproof.oracle.action_inference import (
    PRE_VOTES,
    Content,
    LeaderNotice,
    check_sent,
    content_of,
    infer_actions,
    is_refusal,
    unexplained_counts,
)
from raftproof.oracle.action_sequence import ActionSequence
from raftproof.oracle.actions import ActionEvaluator, Append
from raftproof.oracle.log import SpecLog
from raftproof.oracle.server_state import SpecServer

NO_MATCHES: dict[str, int] = {}

MAX_EARLY_REQUESTS = 1_000
"""How many requests beyond the end of its log a follower may hold back. It bounds the memory for a long trace."""


class ReportedMatches(msgspec.Struct):
    """The match indexes that a leader has last reported in a term. They must not go back in this term."""

    term: int
    by_server: dict[str, int]


class ActionMatcher:
    """Reproduces steps with actions of the specification, and notes each deviation."""

    def __init__(self, cluster: ClusterState) -> None:
        quorums = cluster.contract.quorums
        constants: dict[str, Callable[..., bool]] = {
            "is_quorum": quorums.elects,
            "is_commit_quorum": quorums.commits,
            "may_follow": quorums.may_follow,
        }
        self.actions = ActionEvaluator(
            when_appended=cluster.when_appended, quorums=constants, changed_at=last_change_of_voters
        )
        self.actions.servers = cluster.names
        self.deliveries = Deliveries(cluster, self.actions)
        self.matches: dict[str, ReportedMatches] = {}
        self._cluster = cluster
        self._early_requests = defaultdict[str, deque[Append]](partial(deque, maxlen=MAX_EARLY_REQUESTS))

    def explain(self, step: msg.TraceStep, before: SpecServer, content: Content, log: SpecLog) -> ObservedStep:
        """Reproduce `step` with actions of the specification, note each deviation, and return those actions."""
        cluster = self._cluster
        may_have_crashed = may_be_interrupted(step)
        if may_have_crashed and step.state.role == "candidate" and log.term_at(log.last) == step.state.term:
            step = replace(step, state=replace(step.state, role="follower"))  # it has won, so its campaign is over
        sequence = ObservedStep(self.actions, step, before, log, cluster.deviations.note)
        state = step.state
        if may_have_crashed and state.role == "follower":
            self._take_unreported_input(sequence)
        elif type(content) is LeaderNotice:
            sequence.delete_divergent_entries([content])
        sequence.return_from_pre_votes()
        if step.event != "start":
            infer_actions(sequence, step, self._with_early_requests(step, content, before.log, log), log)
        else:
            self._start(sequence, step)
        is_explained = sequence.is_explained()
        if not is_explained:
            sequence.commit_acknowledged(content)
            sequence.compare(cluster.properties.log_of_leader(state.term))
        if not is_explained or cluster.divergences.members:
            cluster.divergences.compare_members(sequence, step, cluster.properties.log_of_leader(state.term))
        if type(content) is Append:
            sequence.note_commit(content)
        if state.match is not None or state.votes is not None:
            self._check_counts(sequence, state)
        sequence.note_pre_votes(cluster.current.step.sends)
        if sequence.led is not None and sequence.led is not before:
            cluster.remember(step, sequence.led, log)
        return sequence

    def _take_unreported_input(self, sequence: ObservedStep) -> None:
        """Explain the writes of a server that has crashed, with any message that it may have been handling."""
        sequence.store_part_of(content for _, content in self.deliveries.deliverable_to(sequence.n))
        sequence.count_unreported_vote(message for message, _ in self.deliveries.deliverable_to(sequence.n))
        sequence.delete_divergent_entries(content for _, content in self.deliveries.deliverable_to(sequence.n))

    def _with_early_requests(self, step: msg.TraceStep, append: Content, old: SpecLog, log: SpecLog) -> Content:
        """Return the request that a follower acts on, if its log changes from `old` to `log` when it gets `append`.

        A follower may hold back requests that have overtaken others, and store them once the gap is filled. Together,
        they are a longer request that the leader could have sent.
        """
        if type(append) is not Append or type(step.message) is not msg.AppendEntries:
            return append
        if append.entries.start > log.last:
            self._early_requests[step.server].append(append)
        elif log is not old and log.last > append.entries.last:
            for early in sorted(self._early_requests[step.server], key=lambda early: early.entries.start):
                last = append.entries.last
                if early.term == append.term and early.entries.start <= last < min(early.entries.last, log.last):
                    entries = append.entries.followed_by(early.entries.part(last, early.entries.last))
                    append = replace(append, entries=entries, commit=max(append.commit, early.commit))
        return append

    def _start(self, sequence: ObservedStep, step: msg.TraceStep) -> None:
        cluster = self._cluster
        self.actions.add_server(step.server)
        self.matches.pop(step.server, None)
        self._early_requests.pop(step.server, None)
        closed_term = cluster.pasts[step.server].closed_term if cluster.remembers_past else step.state.term
        sequence.start(cluster.servers.get(step.server), closed_term)

    def earlier_origin(self, message: msg.Message, step: msg.TraceStep, before: SpecServer) -> SpecServer | None:
        """If `message` is being sent late, return the state that its sender had when it created the message.

        A library may create a message in one step and send it in a later one. Such a message must be checked against
        the earlier state. Returns None if the message should be checked as part of the current step, either because it
        is not late or because the earlier state does not justify it.
        """
        if not self._cluster.remembers_past or step.event == "start":
            return None
        past = self._cluster.pasts[message.sender]
        is_held = bool(past.unsent) and past.may_hold(message)
        if not is_held and is_timely(message, step.state):
            return None
        if not getattr(message, "commit", 0) and (type(message) in PRE_VOTES or is_refusal(message)):
            return before if is_held else None
        origin = past.origin_of(message, before).server
        trial = ActionSequence(self.actions, message.sender, origin)
        return origin if trial.allows(partial(check_sent, message=message)) else None

    def check_sent(self, sequence: ActionSequence, message: msg.Message) -> None:
        content = self.content_of(message, sequence.now)
        check_sent(sequence, message, content)
        self.deliveries.send(message, content)

    def content_of(self, message: msg.Message, sender: SpecServer) -> Content:
        if type(message) is msg.Other and self._cluster.remembers_past:
            is_current = message.term == sender.current_term
            past = self._cluster.pasts[message.sender]
            leader = sender if sender.leader and is_current else past.leader_of(message.term)
            # An announced commit index must keep the term in which the sender has learned it.
            if leader is not None and (is_current or not message.commit):
                return LeaderNotice.from_leader(leader)
        return content_of(message, sender)

    def _check_counts(self, sequence: ActionSequence, state: msg.TraceState) -> None:
        """Check that a leader's match indexes and a candidate's votes are justified by the replies it has received."""
        now = sequence.now
        earlier = NO_MATCHES
        if state.match is not None:
            last = self.matches.get(sequence.n)
            if last is None or last.term != now.current_term or last.by_server != state.match:
                earlier = self._earlier_matches(sequence.n, now)
                self.matches[sequence.n] = ReportedMatches(now.current_term, earlier | state.match)
        for violation in unexplained_counts(sequence, state, earlier):
            self._cluster.deviations.note(violation)
            sequence.now = with_reported_counts(now, state)
            for server in (*(state.votes or ()), *(state.match or ())):
                self.actions.add_server(server)

    def _earlier_matches(self, name: str, server: SpecServer) -> dict[str, int]:
        """Return the match indexes that a server has reported in its current term."""
        matches = self.matches.get(name)
        if matches is None or matches.term != server.current_term:
            return {}
        # A server that is removed and added again starts at 0, so its old index is dropped.
        members = self._newest_configuration(server)
        return {
            follower: index
            for follower, index in matches.by_server.items()
            if members.is_voter(follower) or follower in members.learners
        }

    def _newest_configuration(self, server: SpecServer) -> msg.TraceConfiguration:
        """Return the newest configuration that may be in effect. A trace need not show when a change is applied."""
        if self.actions.when_appended:
            return server.configuration
        return server.configuration_at(server.log.last_change(server.commit_index)) or server.configuration


def with_reported_counts(server: SpecServer, state: msg.TraceState) -> SpecServer:
    """Return `server` with the reported votes and match indexes added, even if no message justifies them.

    This lets checking continue after a server has miscounted.
    """
    match_index = dict(server.match_index)
    for follower, index in (state.match or {}).items():
        match_index[follower] = max(index, match_index.get(follower, 0))
    votes = server.votes_granted | (state.votes or frozenset())
    return replace(server, votes_granted=votes, match_index=tuple(match_index.items()))

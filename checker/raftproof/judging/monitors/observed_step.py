"""Match one step of a trace (one server handling one event) to actions of the Raft specification.

If a precondition (guard) of such an action is false, a deviation is reported. The action is taken anyway, so that the
rest of the step is checked, too.
"""

from collections.abc import Iterable, Sequence

from msgspec.structs import replace

from raftproof.judging.monitors.cluster_state import require_known
from raftproof.judging.monitors.voters import (
    is_joint_step,
    is_sole_voter,
    may_be_no_voter,
    may_commit_alone,
    may_lead_unelected,
)
from raftproof.oracle.action_inference import (
    FROM_LEADER,
    Content,
    LeaderNotice,
    apply_for,
    apply_reported,
    has_appended,
    infer_actions,
    is_term_received,
    unexplained_values,
)
from raftproof.oracle.action_sequence import ActionSequence
from raftproof.oracle.actions import ActionEvaluator, Append, GuardViolation, OnDeviation, StepViolation
from raftproof.oracle.guards import KEPT_VOTE, UNCHANGED
from raftproof.oracle.log import LogEntry, SpecLog
from raftproof.oracle.server_state import AppliedConfiguration, SpecServer, TermIndex
from raftproof.oracle.trace_format import InstallSnapshot, Message, PreVote, RequestVote, RequestVoteResponse, TraceStep

QUORUM_GUARDS = ("lead-without-a-quorum", "commit-without-a-quorum")

WAIVED_FOR_A_SOLE_VOTER = {"commit-of-old-terms", "change-before-an-own-commit"}

CONSEQUENCES = {
    "commit-what-is-not-there": ("commit-of-old-terms", "commit-without-a-quorum"),
    "send-more-than-the-log": ("append_prev_term", "append_entry"),
    "refuse-what-matches": ("refuse-and-delete-more",),
    "send-in-another-term": ("append_term",),
    "term": ("vote",),
}
"""Maps a violated guard to the later checks of the same action that fail only as its result, and are not reported."""


def is_partly_stored(append: Append, before: SpecLog, after: SpecLog) -> bool:
    """Return whether the log `after` can occur while a follower with the log `before` is handling `append`.

    The follower is assumed to change one entry at a time. It first deletes its conflicting entries, starting from the
    end, and then appends the new entries in order.
    """
    entries = append.entries
    has_previous = before.term_at(entries.start) == append.prev_term
    first_changed = before.first_difference(entries) if has_previous else entries.start
    if first_changed > entries.last or after.last < first_changed - 1:
        return False
    if after == before.cut(after.last):
        return after.last < before.last
    return has_previous and after == before.cut(first_changed - 1).followed_by(
        entries.part(first_changed - 1, after.last)
    )


class ObservedStep(ActionSequence):
    """Reproduces one step of a trace with actions of the specification, and reports where the two differ.

    `log` is the server's log after the step.

    A step may break a precondition of the obvious action, yet be equivalent to other, legal actions. For example, a
    leader that starts an election could have stepped down first. This class then takes the legal actions, and reports a
    deviation that is not unsafe. The common safe designs in docs/reference/adapter-protocol.md are not reported at all.
    """

    __slots__ = ("_before", "_consequences", "_log", "_step")

    def __init__(
        self, actions: ActionEvaluator, step: TraceStep, before: SpecServer, log: SpecLog, deviate: OnDeviation
    ) -> None:
        ActionSequence.__init__(self, actions, step.server, before, deviate)
        self._step = step
        self._before = before
        self._log = log
        self._consequences: tuple[tuple[int, str], ...] = ()
        """The guards not to report, because they fail only as a result of a guard that was already reported.

        Each is paired with the index of its action in `taken`.
        """

    def deviate(self, violation: StepViolation) -> None:
        position = len(self.taken)
        if (position, violation.guard) in self._consequences or self._is_waived(violation):
            return
        self._consequences += tuple((position, guard) for guard in CONSEQUENCES.get(violation.guard, ()))
        if not self._rests_on_reported_counts(violation):
            super().deviate(self._with_specific_name(violation))

    def _end_trial(self, violation: StepViolation) -> None:
        if not self._is_waived(violation):
            raise violation

    def start(self, crashed: SpecServer | None, closed_term: int) -> None:
        """Take the specification's actions for a server that starts or restarts.

        The server may start an election immediately, and may even win it if it is the only voter. A server that crashed
        as a candidate may come back as a candidate of the same term, if that term is later than `closed_term`: the last
        term in which it led, or stored or deleted a membership change. `crashed` is its last state in memory, if any.
        """
        state = self._step.state
        has_next_term = state.term == self.now.current_term + 1
        is_sole = is_sole_voter(self.n, self.now, self._actions.when_appended)
        goes_on = has_next_term or (is_sole and state.role in ("candidate", "leader"))
        if crashed is not None:
            leads_on = crashed.leader and state.role == "leader" and state.term == self.now.current_term
            self._restart(goes_on or leads_on)
            if leads_on and not may_lead_unelected(self.n, self.now, self._actions.when_appended):
                self.deviate(
                    StepViolation(
                        "Restart", self.mismatch("role", "follower", "leader").reason, "lead-on-after-restart"
                    )
                )
                self.now = replace(self.now, leader=True)
                goes_on = True
            is_same_campaign = state.role == "candidate" and state.term == self.now.current_term
            is_open = state.term > closed_term or may_lead_unelected(self.n, self.now, self._actions.when_appended)
            if is_same_campaign and is_open and self.now.voted_for == self.n and not self.now.is_vote_kept:
                self._resume_campaign()
        if goes_on:
            infer_actions(self, self._step, None, self._log)

    def _restart(self, goes_on: bool) -> None:
        """Take the specification's Restart action, with the commit index and configuration that the server reports.

        `goes_on` says that the server also starts an election right after the restart.

        Several log entries may hold the reported configuration. We assume that the server has applied only the first of
        them, because it can still apply the others later.
        """
        state = self._step.state
        kept = self._log.cut(state.last).common_with(self.now.log)
        if self.now.leader and kept < self.now.log.last and self.allows(lambda trial: trial.lose_entries(kept)):
            self.lose_entries(kept)
            # Others may have the lost entries, so not even a sole voter may lead this term again.
            self.now = replace(self.now, acknowledged=TermIndex(self.now.current_term))
        now = self.now
        if now.commit_index < state.commit and self._may_commit_alone():
            self.now = replace(now, commit_index=min(state.commit, now.log.last))
        first = now.configurations[0]
        possible = [first]
        if not self._actions.when_appended:
            possible += [AppliedConfiguration(index, members) for index, members in now.log.changes]
        start = next((applied for applied in possible if applied.members == state.configuration), first)
        commits_as_leader = goes_on and state.role == "leader"
        commit = min(state.commit, self.now.commit_index) if commits_as_leader else state.commit
        self.restart(commit, start.index, start.members)

    # Designs that are no deviation

    def _is_waived(self, violation: StepViolation) -> bool:
        """Return whether to ignore a violated precondition, because the library uses a known safe variant of Raft.

        For example, a sole voter may be allowed to commit an entry of an earlier term directly.
        """
        guard = violation.guard
        if guard == "skip-terms":
            return self._has_begun_an_election()
        if guard == "campaign-as-learner":
            return self._abstains()
        if guard == "change-before-the-last-is-committed":
            return self._actions.when_appended and self._may_commit_alone()
        if guard == "change-before-an-own-commit" and self._appends_joint_step():
            return True
        return guard in WAIVED_FOR_A_SOLE_VOTER and self._may_commit_alone()

    def _appends_joint_step(self) -> bool:
        """Return whether the next entry that the leader appends enters or leaves joint consensus."""
        members = self._log.change_at(self.now.log.last + 1)
        return members is not None and is_joint_step(self.now.configuration, members)

    def _may_commit_alone(self) -> bool:
        return may_commit_alone(self.n, self.now, self._actions.when_appended)

    def _has_begun_an_election(self) -> bool:
        """Return whether the server has incremented its term to start an election, but shows no vote for itself.

        That happens if it crashed before it wrote its vote, or if it is the sole voter and so needs no vote.
        """
        step = self._step
        if step.state.term != self._before.current_term + 1 or step.state.vote not in (None, self._before.voted_for):
            return False
        is_silent = step.state.role == "follower" and step.message is None and not step.sends
        return is_silent or is_sole_voter(self.n, self.now, self._actions.when_appended)

    def _abstains(self) -> bool:
        """Return whether the server campaigns without voting for itself, which it may do if it might not be a voter."""
        state = self._step.state
        if state.role != "candidate" or state.vote is not None or is_term_received(self._step):
            return False
        return may_be_no_voter(self.n, self.now, self._actions.when_appended)

    def _resume_campaign(self) -> None:
        """Make a restarted server a candidate again. It may have stored the votes that it had received."""
        self._campaign_in_current_term()
        if self._before.candidate and self._before.current_term == self.now.current_term:
            self.now = replace(self.now, votes_granted=self._before.votes_granted)

    def return_from_pre_votes(self) -> None:
        """Let a candidate that has asked for pre-votes act in its term again. It could have been one all along."""
        state = self._step.state
        returns = self.now.is_campaign_open and state.role in ("candidate", "leader")
        if returns and state.term == self.now.current_term and self._stays_in_campaign():
            self.now = replace(self.now, candidate=True)

    def note_pre_votes(self, sends: Iterable[Message]) -> None:
        """Remember whether the server is asking for pre-votes, and whether it may still win its current term."""
        before, now = self._before, self.now
        is_pre_candidate = self._step.state.role == "pre-candidate"
        if not (is_pre_candidate or before.is_pre_candidate or before.candidate or before.is_campaign_open):
            return
        asks = is_pre_candidate or any(type(message) is PreVote for message in sends)
        was_open = before.is_campaign_open or (before.candidate and asks)
        is_unchanged = (now.current_term, now.log) == (before.current_term, before.log)
        is_open = was_open and now.role == "follower" and is_unchanged and self._stays_in_campaign()
        self.now = replace(now, is_pre_candidate=is_pre_candidate, is_campaign_open=is_open)

    def _stays_in_campaign(self) -> bool:
        """Return whether the step's input lets a candidate remain one: it is no restart, and no news of a winner."""
        step = self._step
        return step.event != "start" and not (type(step.message) in FROM_LEADER and is_term_received(step))

    def _campaign_in_current_term(self) -> None:
        """Make the server a candidate without changing its term.

        The specification has no action for this. So we lower the term by one and take its Timeout action, which raises
        the term again, and checks that the server's configuration allows it to campaign.
        """
        self.now = replace(self.now, current_term=self.now.current_term - 1)
        apply_for(ActionSequence.time_out, self, self._step, self._log)
        self.time_out()

    def delete_divergent_entries(self, contents: Iterable[Content]) -> None:
        """Handle a follower that has truncated its log without receiving new entries.

        `contents` describes the messages that it may have been handling. The truncation is legal if one of them is from
        the current leader, and that leader's log lacks the deleted entries.
        """
        state = self._step.state
        last = self._log.last
        if state.role in ("candidate", "leader") or last >= self.now.log.last or self._log != self.now.log.cut(last):
            return
        notices = (content for content in contents if type(content) is LeaderNotice and content.term == state.term)
        notice = next(notices, None)
        if notice is None:
            return
        if state.term > self.now.current_term:
            self.update_term(state.term)
        term = self.now.log.term_at(last + 1)
        if not notice.lacks(last + 1, term):
            reason = f"it deletes entry {last + 1} of term {term}, which its leader also has"
            self.deviate(StepViolation("RefuseAppendEntries", reason, "truncate-what-matches"))
        self._delete_conflicts()

    def store_part_of(self, contents: Iterable[Content]) -> None:
        """Reproduce the log of a follower that crashed halfway through storing an AppendEntries request.

        `contents` describes the messages that the follower may have been handling. If none of them fits the reported
        log, no action is taken.
        """
        term, log = self._step.state.term, self._log
        if term < self.now.current_term or (self.now.leader and term == self.now.current_term):
            return
        appends = (content for content in contents if type(content) is Append and content.term == term)
        append = next((append for append in appends if is_partly_stored(append, self.now.log, log)), None)
        if append is None:
            return
        if term > self.now.current_term:
            self.update_term(term)
        self.follow_leader(append)
        if log.common_with(self.now.log) < log.last:
            self.handle(replace(append.up_to(log.last), commit=0))
        else:
            self._delete_conflicts()

    def handle_part(self, append: Append, acknowledged: Sequence[int], is_refused: bool) -> bool:
        """Take the actions of a follower that acts on only a part of a request, and return whether it has done so.

        A follower may stop anywhere, for example at a limit on its memory. Deleting conflicting entries is a truncation
        without entries, and storing or acknowledging a prefix is the same as handling a shorter request. A follower
        that acknowledges or commits more than it has stored is held to the whole request.
        """
        now, log, entries, commit = self.now, self._log, append.entries, self._step.state.commit
        if entries.last in acknowledged and not is_refused:
            return False
        matched = append.matched_by(log)
        known = max(self.acknowledged_in(append.term), now.commit_index)
        is_whole = matched == entries.last and not (acknowledged or is_refused)
        if is_whole or max((commit, *acknowledged)) > max(known, matched or 0):
            return False
        if log != now.log and not is_partly_stored(append, now.log, log):
            return False
        has_stored = log.common_with(now.log) < log.last
        if not has_stored and log.last < now.log.last:
            self._delete_conflicts()
        if matched is not None and (has_stored or commit > now.commit_index or max(acknowledged, default=0) > known):
            used = matched if has_stored or not acknowledged else max(entries.start, commit, *acknowledged)
            self.handle(append.up_to(min(used, matched)))
        if is_refused:
            self.refuse_entries(append, log.last)
        return True

    def _delete_conflicts(self) -> None:
        """Shorten the log to the reported one. The caller checks that the leader lacks the deleted entries."""
        self.truncate(self._log.last)
        self._note_last_entry(is_late=True)

    def count_unreported_vote(self, messages: Iterable[Message]) -> None:
        """Count the votes in `messages` for a candidate that won its election and crashed in the same step.

        The trace does not report the deciding vote, but the entries that the server wrote before the crash show that it
        had won.
        """
        if not (self.now.candidate and has_appended(self, self._step, self._log)):
            return
        for message in messages:
            if type(message) is RequestVoteResponse and message.granted:
                self.count_vote(message.sender, message.term)

    def update_term(self, term: int) -> None:
        if self._step.state.votes is None:  # a follower that leads must not be credited with the votes of an old term
            self.now = replace(self.now, votes_granted=frozenset())
        if not self._abstains():
            super().update_term(term)
            self._actions.reached.add(term)  # only the first server in a term can have skipped to it
            return
        if self.now.current_term < term - 1:
            super().update_term(term - 1)
        apply_for(ActionSequence.time_out, self, self._step, self._log)
        self.time_out()
        self.now = replace(self.now, voted_for=None, votes_granted=frozenset())

    def lead_as_follower(self) -> None:
        """Let the only voter lead without an election, by treating it as a candidate in its current term."""
        before = self.now
        if not may_lead_unelected(self.n, before, self._actions.when_appended):
            return
        self._campaign_in_current_term()
        if self._step.state.vote != self.n and before.voted_for != self.n:
            self.now = replace(
                self.now, voted_for=before.voted_for, is_vote_kept=before.is_vote_kept, is_vote_implied=True
            )

    def append_entry(self, entry: LogEntry) -> None:
        super().append_entry(entry)
        if self.now.has_late_entry:
            self._note_last_entry(is_late=entry.term != self.now.current_term)

    def _note_last_entry(self, is_late: bool) -> None:
        """Remember whether the server stored its last log entry in a later term than the entry's own.

        If so, it must not commit that entry directly, even if it is the only voter (Figure 8 of the Raft paper).
        """
        now = self.now
        is_late = is_late and now.commit_index < now.log.last and is_sole_voter(self.n, now, when_appended=True)
        if is_late != now.has_late_entry:
            self.now = replace(now, has_late_entry=is_late)

    # Steps that other actions explain

    def time_out(self) -> None:
        if self.now.leader:
            violation = GuardViolation("Timeout", "time-out-while-leading", self.now)
            violation.guard = "campaign-as-leader"  # unlike the guard itself, this is harmless: it steps aside first
            self.deviate(violation)
            self.take("StepAside")
        super().time_out()

    def vote(self, candidate: str, term: int, index: int, last_term: int) -> None:
        """Grant a vote to `candidate`, and report a deviation if Raft forbids this vote.

        Repeating an earlier vote is not unsafe in itself, because the network could have duplicated the first reply.
        """
        if self.now.is_vote_implied:
            reason = f"it has led term {self.now.current_term}, and votes for {candidate} in it"
            self.deviate(StepViolation("HandleRequestVote", reason, "vote-twice"))
        is_repeated = self.now.voted_for == candidate and not self.now.is_vote_kept
        if is_repeated and not self.allows(lambda trial: trial.vote(candidate, term, index, last_term)):
            reason = "it repeats its vote for a request that is too old, or whose log is behind"
            self.deviate(StepViolation("HandleRequestVote", reason, "repeat-vote"))
        else:
            super().vote(candidate, term, index, last_term)

    def count_vote(self, voter: str, term: int) -> None:
        """Count a vote that the server has received, even if it is now a follower.

        A library may let such a follower become leader. That is a deviation, but we still need to know whether it had a
        quorum of votes.
        """
        now = self.now
        if term == now.current_term and not (now.candidate or now.leader):
            self.now = replace(now, votes_granted=now.votes_granted | {voter})
        super().count_vote(voter, term)

    def refuse_entries(self, append: Append, last: int) -> None:
        """Reject an AppendEntries request, leaving the follower's log with the last index `last`.

        A follower may reject a request that it should have accepted. If it deletes no entries, this is a harmless
        deviation, because the request could also have been lost.
        """
        if last == self.now.log.last and not self.allows(lambda trial: trial.refuse_entries(append, last)):
            reason = (
                f"it refuses a request that follows entry {append.entries.start}, although its log matches up to there"
            )
            self.deviate(StepViolation("RefuseAppendEntries", reason, "refuse-and-keep-entries"))
        else:
            deletes = last < self.now.log.last
            super().refuse_entries(append, last)
            if deletes:
                self._note_last_entry(is_late=True)

    def handle(self, append: Append) -> None:
        """Accept an AppendEntries request, tolerating safe differences in the follower's new commit index.

        Raft advances the commit index to min(leaderCommit, index of the last new entry). Committing less is not unsafe,
        because the leader could have sent a request with exactly that result. For more, see `commit_acknowledged`.
        """
        commit = self._step.state.commit
        specified = append.commit if append.commit < append.entries.last else append.entries.last
        if self.now.commit_index <= commit < specified:
            reason = f"the message commits up to {specified}, but the commit index is {commit}"
            # A follower that already has a snapshot's entries may just acknowledge them (Raft paper, Figure 13, 6).
            if type(self._step.message) is not InstallSnapshot or append.entries:
                self.deviate(StepViolation("HandleAppendEntries", reason, "commit-later"))
            append = replace(append, commit=commit)
        before = self.now.log
        super().handle(append)
        log = self.now.log
        if log is not before:
            self._note_last_entry(is_late=log.term_at(log.last) != append.term)

    def commit_acknowledged(self, content: Content) -> None:
        """Let a follower adopt a commit index that its leader sent earlier, for example once a disk write has finished.

        If it has acknowledged those entries, a heartbeat could have had the same effect, so that is harmless.
        """
        if type(content) is Append:
            self.note_commit(content)
        now, commit = self.now, self._step.state.commit
        term, log = now.current_term, now.log
        heard = now.leader_commit.index if now.leader_commit.term == term else 0
        follows = now.role == "follower" and self._step.event != "start" and log == self._log
        if follows and now.commit_index < commit <= min(heard, self.acknowledged_in(term), log.last):
            reason = f"it commits {commit}, known from other messages"
            self.deviate(StepViolation("HandleAppendEntries", reason, "commit-acknowledged-entries"))
            self.now = replace(now, commit_index=commit)

    def note_commit(self, append: Append) -> None:
        """Remember the leader's commit index from an AppendEntries, because the follower may adopt it only later."""
        heard = TermIndex(append.term, append.commit)
        if append.term == self.now.current_term and heard > self.now.leader_commit:
            self.now = replace(self.now, leader_commit=heard)

    def note_matching_entries(self, append: Append) -> None:
        """Remember up to which index an AppendEntries shows that the follower's log matches the leader's.

        This lets us check an acknowledgement that the follower sends with a delay.
        """
        now = self.now
        if append.term != now.current_term or now.role != "follower":
            return
        known = TermIndex(append.term, max(append.matched_by(now.log) or 0, now.commit_index))
        self.now = replace(now, acknowledged=max(now.acknowledged, known))

    # The reported state

    def is_explained(self) -> bool:
        """Return whether the specification's actions have produced exactly the state that the server reported."""
        state = self._step.state
        now = self.now
        return (
            now.current_term == state.term
            and now.voted_for == state.vote
            and now.leader == (state.role == "leader")
            and now.candidate == (state.role == "candidate")
            and now.commit_index == state.commit
            and now.log.last == state.last
            and (now.log is self._log or now.log == self._log)
            and (state.configuration is None or state.configuration == now.configuration)
        )

    def compare(self, leader_log: SpecLog | None) -> None:
        """Report a deviation for each variable in which the server differs from the state that Raft prescribes.

        Checking then continues from the state that the server reported. `Divergences` compares the members.

        `leader_log` is the log of the current term's leader. Raises UnknownStateError if the server reports entries
        that the trace has not shown.
        """
        state = self._step.state
        log = self._log
        self._keep_vote()
        unexplained = [one for one in unexplained_values(self, state, log) if one.guard != "configuration"]
        for violation in unexplained:
            self.deviate(violation)
        if state.last > log.last and not unexplained:
            self.deviate(self.mismatch("log", self.now.log, log))
        require_known(self._step, log)
        if unexplained:
            self._take_over(log.cut(state.last), leader_log)
        apply_reported(self, self._step, self.now.log)

    def _keep_vote(self) -> None:
        """Handle a server that did not clear its vote when it entered a newer term.

        The proof allows this only as long as the server does not take that old vote for one of the new term.
        """
        vote = self._step.state.vote
        is_newer = self.now.current_term > self._before.current_term
        if is_newer and self.now.voted_for is None and vote is not None and vote == self._before.voted_for:
            self.deviate(StepViolation("UpdateTerm", f"it keeps its vote for {vote} in a newer term", KEPT_VOTE))
            self.now = replace(self.now, voted_for=vote, is_vote_kept=True)

    def _rests_on_reported_counts(self, violation: StepViolation) -> bool:
        """Return whether a leader acted without a real quorum, but had one by its own (wrong) count.

        The miscounted votes or match indexes are already reported as a deviation, so the missing quorum is not reported
        again.
        """
        state = self._step.state
        now = self.now
        if violation.guard not in QUORUM_GUARDS or state.role != "leader":
            return False
        if violation.action == "BecomeLeader":
            return self._actions.is_quorum(now.votes_granted | (state.votes or frozenset()), now.configuration)
        claimed = {server for server, index in (state.match or {}).items() if index >= state.commit}
        return self._actions.is_commit_quorum(now.matching(state.commit) | claimed | {self.n}, now.configuration)

    def _with_specific_name(self, violation: StepViolation) -> StepViolation:
        """Give `violation` a more specific name if it is a known special case, and otherwise return it unchanged.

        An example is a log that is longer after a restart. The separate name lets users tolerate just that case
        with `--allow`.
        """
        state = self._step.state
        now = self.now
        received = type(self._step.message)
        match violation.action, violation.guard:
            case "Restart", "last index" if state.last > now.log.last and self._log.cut(now.log.last) == now.log:
                return StepViolation(violation.action, violation.reason, "longer-log-after-restart")
            case _, "commit index" if self._is_commit_ahead():
                advice = "if the library stores the leader's commit index but applies only its log, report the smaller"
                reason = f"its commit index is {state.commit}, but its log ends at index {state.last}; {advice} number"
                return StepViolation(violation.action, reason, violation.guard)
            case "HandleRequestVote", "vote" if received is not RequestVote:
                return StepViolation(UNCHANGED, violation.reason, "vote-changes-without-a-request")
            case "HandleAppendEntries", "log" | "last index" if received not in FROM_LEADER:
                return StepViolation(UNCHANGED, violation.reason, "log-changes-without-entries")
            case "AdvanceCommitIndex", "commit-without-a-quorum":
                members = now.configuration_at(now.log.last_change(state.commit))
                if members is not None and self._actions.is_commit_quorum(
                    now.matching(state.commit) | {self.n}, members
                ):
                    return StepViolation(
                        violation.action,
                        f"{violation.reason}; a quorum of {members} does",
                        "commit-by-the-members-of-the-entry",
                    )
        return violation

    def _is_commit_ahead(self) -> bool:
        """Return whether a follower has stored a commit index that its leader has sent, but that its log lacks."""
        state, message = self._step.state, self._step.message
        return state.role != "leader" and state.last < state.commit <= getattr(message, "commit", 0)

    def _take_over(self, log: SpecLog, leader_log: SpecLog | None) -> None:
        """Adopt the state that the server reported after a deviation, so that its later steps can still be checked.

        Facts that the server does not report, such as received votes, are kept where they still apply.
        """
        state = self._step.state
        now = self.now
        is_same_term = state.term == now.current_term
        is_leader = state.role == "leader"
        own_vote = frozenset([self.n] if state.vote == self.n else [])
        votes = now.votes_granted if is_same_term else frozenset()
        applied = log.last_change(min(now.applied, log.common_with(now.log)))
        acknowledged = log.common_with(leader_log) if leader_log else 0
        self._actions.reached.add(state.term)
        server = SpecServer(
            current_term=state.term,
            voted_for=state.vote,
            log=log,
            candidate=state.role == "candidate",
            leader=is_leader,
            commit_index=state.commit,
            votes_granted=votes | own_vote,
            match_index=self._match_after(log),
            applied=applied,
            configuration=log.change_at(applied) or now.first_configuration,
            configurations=now.configurations[:1],
            acknowledged=max(now.acknowledged, TermIndex(state.term, acknowledged)),
            leader_commit=now.leader_commit,
            is_vote_kept=now.is_vote_kept and state.vote == now.voted_for,
            is_vote_implied=now.is_vote_implied and is_same_term,
        )
        self.now = self._actions.configured(server)
        self._note_last_entry(is_late=now.has_late_entry or log != now.log)

    def _match_after(self, log: SpecLog) -> tuple[tuple[str, int], ...]:
        """Return the match indexes that are still valid. They are kept only if the server still leads the same term."""
        state = self._step.state
        for known in (self.now, self._before):
            if known.leader and state.role == "leader" and known.current_term == state.term:
                return known.match_index
        return ((self.n, log.last),)

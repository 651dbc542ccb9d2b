"""A step of another implementation: its actions, and every condition from which it differs.

A false condition is reported, and the action is taken all the same. So the rest of the step is judged, too.
"""

from msgspec.structs import replace

from raftproof.oracle.actions import ActionEvaluator, Append, OnDeviation, StepViolation
from raftproof.oracle.inference import apply_reported, unexplained_values
from raftproof.oracle.log import SpecLog
from raftproof.oracle.sequence import ActionSequence
from raftproof.oracle.server import AppliedConfiguration, SpecServer, TermIndex
from raftproof.oracle.steps import TraceStep
from raftproof.oracle.trace.safety import require_known


class ObservedStep(ActionSequence):
    """The actions of a reported step. `log` is the reported log.

    Some steps differ from the action that they resemble, but other actions of the specification have the same effect.
    The methods below take these other actions, and report a condition of its own, which the proof does not need.
    """

    __slots__ = ("_before", "_log", "_step")

    def __init__(
        self, actions: ActionEvaluator, step: TraceStep, before: SpecServer, log: SpecLog, deviate: OnDeviation
    ) -> None:
        ActionSequence.__init__(self, actions, step.server, before, deviate)
        self._step = step
        self._before = before
        self._log = log

    def deviate(self, violation: StepViolation) -> None:
        super().deviate(self._narrowed(violation))

    def start_again(self) -> None:
        """Restart at the first index with the reported members. Later changes are applied when a step needs them."""
        state = self._step.state
        first = self.now.configurations[0]
        possible = [first]
        if not self._actions.when_appended:
            possible += [AppliedConfiguration(index, members) for index, members in self.now.log.changes]
        start = next((each for each in possible if each.members == state.configuration), first)
        self.restart(state.commit, start.index, start.members)

    # Steps that other actions explain

    def time_out(self) -> None:
        if self.now.leader:
            self.deviate(StepViolation("Timeout", 'the guard "it does not lead" is false', "steps aside first"))
            self.take("StepAside")
        super().time_out()

    def vote(self, candidate: str, term: int, index: int, last_term: int) -> None:
        """Vote. To repeat a vote needs no action: the network may repeat it, too."""
        is_repeated = self.now.voted_for == candidate and not self.now.is_vote_kept
        if is_repeated and not self.allows(lambda trial: trial.vote(candidate, term, index, last_term)):
            reason = "it repeats its vote for a request that is too old, or whose log is behind"
            self.deviate(StepViolation("HandleRequestVote", reason, "repeated"))
        else:
            super().vote(candidate, term, index, last_term)

    def refuse_entries(self, append: Append, last: int) -> None:
        """Refuse entries. That needs no action if none are deleted: the message may be lost, too."""
        if last == self.now.log.last and not self.allows(lambda trial: trial.refuse_entries(append, last)):
            reason = "it refuses entries although it has the one before them"
            self.deviate(StepViolation("RefuseAppendEntries", reason, "deletes nothing"))
        else:
            super().refuse_entries(append, last)

    def handle(self, append: Append) -> None:
        """Append entries. A leader may send any commit index up to its own, after any entry of its log."""
        commit = self._step.state.commit
        specified = append.commit if append.commit < append.entries.last else append.entries.last
        if self.now.commit_index <= commit < specified:
            reason = f"the message commits up to {specified}, but the commit index is {commit}"
            self.deviate(StepViolation("HandleAppendEntries", reason, "commits less"))
            append = replace(append, commit=commit)
        super().handle(append)
        if self.now.commit_index >= commit:
            return
        log = self.now.log
        heard = max(self.now.leader_commit, TermIndex(append.term, append.commit)).index
        if commit <= min(heard, self.acknowledged_in(append.term), log.last):
            reason = f"the message commits up to {specified}, but it commits {commit}, known from other messages"
            self.deviate(StepViolation("HandleAppendEntries", reason, "commits acknowledged"))
            super().handle(Append(append.term, append.leader, log.term_at(commit), log.part(commit, commit), commit))

    def note_commit(self, append: Append) -> None:
        """Remember the commit index in a message of the leader, even if the server cannot use it yet."""
        heard = TermIndex(append.term, append.commit)
        if append.term == self.now.current_term and heard > self.now.leader_commit:
            self.now = replace(self.now, leader_commit=heard)

    # The reported state

    def is_explained(self) -> bool:
        """Return True if the actions lead to the reported state, so that `compare` has nothing to do."""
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
        """Report each value that the actions do not explain, and continue from the reported state.

        `leader_log` is the log of the leader of the term. Raises UnknownStateError.
        """
        state = self._step.state
        log = self._log
        self._keep_vote()
        unexplained = [one for one in unexplained_values(self, state, log) if one.guard != "configuration"]
        for refusal in unexplained:
            self.deviate(refusal)
        if state.last > log.last and not unexplained:
            self.deviate(self.mismatch("log", self.now.log, log))
        require_known(self._step, log)
        if unexplained:
            self._take_over(log.cut(state.last), leader_log)
        apply_reported(self, self._step, self.now.log)
        # The members are never taken over: quorums are always those of the log.
        members = self.now.configuration
        if state.configuration is not None and state.configuration != members:
            refusal = self.mismatch("configuration", members, state.configuration)
            is_harmless = members.has_voters_of(state.configuration)
            self.deviate(StepViolation("Apply", refusal.reason, "learners") if is_harmless else refusal)

    def _keep_vote(self) -> None:
        """Take over the vote of an earlier term. It is no vote in this term, so the server must not send it."""
        vote = self._step.state.vote
        is_newer = self.now.current_term > self._before.current_term
        if is_newer and self.now.voted_for is None and vote is not None and vote == self._before.voted_for:
            self.deviate(StepViolation("UpdateTerm", f"it keeps its vote for {vote} in a newer term", "keeps vote"))
            self.now = replace(self.now, voted_for=vote, is_vote_kept=True)

    def _narrowed(self, refusal: StepViolation) -> StepViolation:
        """Return a narrower condition for a known design of libraries, so that it can be allowed alone."""
        state = self._step.state
        now = self.now
        match refusal.action, refusal.guard:
            case "Restart", "role" if self._before.leader and state.role == "leader" and state.term == now.current_term:
                return StepViolation(refusal.action, refusal.reason, "leads on")
            case "Restart", "last index" if state.last > now.log.last and self._log.cut(now.log.last) == now.log:
                return StepViolation(refusal.action, refusal.reason, "longer log")
            case "AdvanceCommitIndex", "a quorum of its configuration agrees":
                members = now.configuration_at(now.log.last_change(state.commit))
                if members is not None and members.is_quorum(now.matching(state.commit) | {self.n}):
                    return StepViolation(
                        refusal.action, f"{refusal.reason}; a quorum of {members} does", "members of entry"
                    )
        return refusal

    def _take_over(self, log: SpecLog, leader_log: SpecLog | None) -> None:
        """Continue from the reported state. Facts that it does not show are kept as far as they still apply."""
        state = self._step.state
        now = self.now
        is_same_term = state.term == now.current_term
        is_leader = state.role == "leader"
        own_vote = frozenset([self.n] if state.vote == self.n else [])
        votes = now.votes_granted if is_same_term and (now.candidate or now.leader) else frozenset()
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
        )
        self.now = self._actions.configured(server)

    def _match_after(self, log: SpecLog) -> tuple[tuple[str, int], ...]:
        """Return the match indexes that still hold: those of a leader that leads the same term as before."""
        state = self._step.state
        for known in (self.now, self._before):
            if known.leader and state.role == "leader" and known.current_term == state.term:
                return known.match_index
        return ((self.n, log.last),)

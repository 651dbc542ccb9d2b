"""Trace a safety violation back to its cause: the steps in which the library deviated from the specification.

The specification is proved safe, so a library can violate safety only after deviating from it. But a library with
several bugs also deviates in unrelated ways, which must not be blamed. So the search starts from the violation, such as
two leaders in one term, and follows Raft's safety argument (section 5.4.3) backwards, for example to the votes for
those leaders. It stops at the first deviations that it finds.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Sequence

from raftproof.judging.adapter.reproductions.apply_and_read_causes import (
    blame_replaced_leader,
    find_apply_mistake,
    find_early_read,
    find_serving_step,
    find_stale_read,
)
from raftproof.judging.adapter.reproductions.numbered_steps import NumberedStep
from raftproof.judging.findings.proof_layers import DeviatingStep, ProofLayer, layer_of
from raftproof.judging.judgement import Deviation
from raftproof.judging.monitors.acknowledged_writes import VALUE
from raftproof.oracle import trace_format as msg
from raftproof.oracle.action_inference import FROM_LEADER
from raftproof.oracle.guards import PENDING_WRITES, UNCOMMITTED_WRITE, UNCONFIRMED_READ
from raftspec import properties

Causes = list[DeviatingStep]
GuardFilter = Callable[[Deviation], bool]

UNELECTED = ("lead-without-a-quorum", "count-votes-nobody-gave", "lead-before-the-write", "lead-on-after-restart")
"""The deviations that let a server lead without having been properly elected."""

UNFIT_CANDIDATE = ("no-up-to-date-check", "show-another-log")
"""The deviations that let a candidate get a vote although its log is behind."""


def is_about_votes(deviation: Deviation) -> bool:
    return layer_of(deviation) is ProofLayer.ELECTIONS and not is_about_members(deviation)


def is_about_logs(deviation: Deviation) -> bool:
    return layer_of(deviation) is ProofLayer.LOGS or deviation.first.requirement == PENDING_WRITES


def is_about_commits(deviation: Deviation) -> bool:
    is_late_heartbeat = deviation.guard == "heartbeat-beyond-match"
    return is_late_heartbeat or (layer_of(deviation) is ProofLayer.COMMITS and deviation.guard not in UNFIT_CANDIDATE)


def is_about_entries(deviation: Deviation) -> bool:
    return is_about_logs(deviation) or is_about_commits(deviation)


def is_about_members(deviation: Deviation) -> bool:
    return deviation.first.requirement in ("ChangeConfiguration", "Apply") or deviation.guard in (
        "campaign-two-changes-behind",
        "Restart.configuration",
    )


def named(guards: Collection[str]) -> GuardFilter:
    return lambda deviation: deviation.guard in guards


def unsafe_in(steps: Iterable[NumberedStep | None], is_relevant: GuardFilter) -> Causes:
    return [
        DeviatingStep(step.number, deviation)
        for step in filter(None, steps)
        for deviation in step.deviations
        if deviation.is_unsafe and is_relevant(deviation)
    ]


def causes_of(requirement: str, steps: Sequence[NumberedStep], can: Collection[str] = ()) -> tuple[DeviatingStep, ...]:
    """Return the deviations that caused the last of `steps` to violate `requirement`, in the order of their steps.

    `can` contains the capabilities of the adapter.
    """
    search = CauseSearch(steps, "lease_free_reads" in can)
    explain = EXPLANATIONS.get(requirement, CauseSearch.of_one_step)
    causes: list[DeviatingStep] = []
    for cause in sorted(next(filter(None, explain(search)), []), key=lambda cause: cause.step):
        # One mistake may make several guards false in a step, and may be repeated in later steps.
        if not any(cause.step == other.step or cause.deviation.guard == other.deviation.guard for other in causes):
            causes.append(cause)
    return tuple(causes)


def with_origins(causes: Sequence[DeviatingStep], steps: Sequence[NumberedStep]) -> tuple[DeviatingStep, ...]:
    """Return `causes`, preceded by the deviations that have made the states wrong on which these steps act."""
    origins = [cause.deviation.origin for cause in causes if cause.deviation.origin]
    found = [cause for cause in find_steps(origins, steps) if cause not in causes] if origins else []
    return (*with_origins(found, steps), *causes) if found else tuple(causes)


def find_steps(deviations: Collection[Deviation], steps: Sequence[NumberedStep]) -> Causes:
    """Return those of `deviations` that occur in `steps`, each with the number of its step."""
    places = {(deviation.guard, deviation.first.where) for deviation in deviations}
    found = (DeviatingStep(step.number, deviation) for step in steps for deviation in step.deviations)
    return [cause for cause in found if (cause.deviation.guard, cause.deviation.first.where) in places]


def led_term(step: NumberedStep) -> int | None:
    """Return the term in which the step's server acts as leader, or None if it does not act as one."""
    if step.after.role == "leader":
        return step.after.term
    return next((message.term for message in step.sends if type(message) in FROM_LEADER), None)


class CauseSearch:
    """Searches a run backwards for the deviations that explain the violation in its last step.

    Each `of_...` method handles one kind of violation. It yields lists of possible causes, the most direct ones first,
    and the caller takes the first list that is not empty.
    """

    def __init__(self, steps: Sequence[NumberedStep], must_confirm_reads: bool) -> None:
        self._must_confirm_reads = must_confirm_reads
        self._steps = [step for step in steps if step.reported]
        self._last = self._steps[-1]
        self._sent_in = {message.id: step for step in self._steps for message in step.sends}
        self._elections: dict[tuple[str, int], NumberedStep] = {}
        self._first_commits: dict[int, NumberedStep] = {}
        for step in self._steps:
            if (term := led_term(step)) is not None:
                self._elections.setdefault((step.server, term), step)
            for index in range(step.before.last_committed + 1, min(step.after.commit, len(step.log)) + 1):
                self._first_commits.setdefault(index, step)

    # The contradictions

    def of_two_leaders(self) -> Iterator[Causes]:
        term = led_term(self._last) or self._last.after.term
        elections = [step for (_, led), step in self._elections.items() if led == term]
        yield [cause for election in elections for cause in self._unelected(election)]
        # Both had a quorum. So a server has voted twice, or the quorums belong to different configurations.
        voters = [{vote.server for vote in self._votes_for(election)} | {election.server} for election in elections]
        common = set.intersection(*voters) if voters else set()
        for server in sorted(common):
            yield self._forgotten_votes(server, term)
        if not common:
            yield from self.of_incomplete_leader()  # it may lack a committed configuration
            yield self._of_members(elections)

    def of_one_vote(self) -> Iterator[Causes]:
        yield unsafe_in([self._last], is_about_votes)
        yield self._forgotten_votes(self._last.server, self._last.after.term)

    def of_incomplete_leader(self) -> Iterator[Causes]:
        for election in reversed(self._elections.values()):
            earlier = [
                index for index, commit in self._first_commits.items() if commit.after.term < election.after.term
            ]
            if lost := self._missing(election, earlier):
                yield from self._of_lost_entries(lost, [], election)
                return

    def of_other_commit(self) -> Iterator[Causes]:
        last = self._last
        lost = self._missing(last, range(1, min(last.after.commit, len(self._first_commits)) + 1))
        if type(last.received) is msg.InstallSnapshot and not lost:  # only its members can be wrong
            yield unsafe_in([self._sender_of(last)], is_about_members)
        if last.after.last_committed <= last.before.last_committed or not lost:  # no other commit contradicts the step
            yield unsafe_in([last], is_about_entries) or unsafe_in([last], is_about_members)
            yield self._commits_ahead(last) or find_apply_mistake(self._steps)
            yield self._grounds_of(last) if last.after.commit > last.before.commit else []
            return
        yield from self._of_lost_entries(lost, [last], self._election_behind(last))

    def of_deleted_entry(self) -> Iterator[Causes]:
        """Yield possible reasons why a server lacks an entry that it has committed or acknowledged."""
        last = self._last
        yield unsafe_in([last], is_about_entries)
        is_acknowledgement = last.received is not None and msg.acknowledged_index(last.received)
        yield unsafe_in([self._sender_of(last)], is_about_entries if is_acknowledgement else is_about_logs)
        kept = next((at for at, entry in enumerate(last.old_log) if last.log[at : at + 1] != (entry,)), None)
        own_commit = None if kept is None else self._commit_of(last.server, kept + 1, last)
        if own_commit:
            yield from self._of_lost_entries([], [own_commit], self._election_behind(last))
        acknowledgements = [step for step in self._history(last) if acknowledges(step, 1)]
        yield unsafe_in(acknowledgements, is_about_entries)
        yield from self._of_logs([last])

    def of_different_logs(self) -> Iterator[Causes]:
        last = self._last
        yield unsafe_in([last], is_about_logs)
        yield unsafe_in([self._sender_of(last)], is_about_logs)
        latest = {step.server: step for step in self._steps}
        yield from self._of_logs([last, *(step for step in latest.values() if contradicts(step, last))])

    def of_stale_read(self) -> Iterator[Causes]:
        """Yield possible causes of a stale read: first mistakes in serving it, then invalid elections or commits."""
        assert self._last.reported is not None
        read = find_stale_read(self._steps)
        if read and (missed := self._first_commits.get(read.needed)):
            serving = find_serving_step(self._steps, read)
            # A confirmation only rules out a later leader. It would not have helped a leader that is the latest.
            if serving is None or serving.after.term < missed.after.term:
                yield unsafe_in([self._last], named([UNCONFIRMED_READ]))
                if serving and self._must_confirm_reads:
                    yield blame_replaced_leader(serving, read, self._last)
            elif serving.after.term > missed.after.term and not self._missing(serving, [read.needed]):
                yield find_early_read(serving, read, self._last)
        commit = self._first_commits.get(
            1 + min((answer.applied for answer in self._last.reported.answers), default=-1)
        )
        elections = filter(None, map(self._election_behind, filter(None, (self._last, commit))))
        yield [cause for election in elections for cause in self._unelected(election)]
        yield unsafe_in([commit], is_about_commits)

    def of_lost_write(self) -> Iterator[Causes]:
        committed = " ".join(commit.log[index - 1].data or "" for index, commit in self._first_commits.items())
        kept = set(VALUE.findall(committed))
        answers = (step for step in self._steps if step.reported and not kept.issuperset(step.reported.acknowledged))
        yield unsafe_in(answers, named([UNCOMMITTED_WRITE]))
        yield from self.of_one_step()

    def of_wrong_order(self) -> Iterator[Causes]:
        yield unsafe_in([self._last], is_about_entries) or find_apply_mistake(self._steps)

    def of_one_step(self) -> Iterator[Causes]:
        yield unsafe_in([self._last], is_about_entries)
        if self._last.after.commit > self._last.before.commit:
            yield self._grounds_of(self._last)
        yield unsafe_in([self._last], named(UNELECTED))

    # The facts behind them

    def _of_lost_entries(
        self, lost: Sequence[int], commits: Sequence[NumberedStep], election: NumberedStep | None
    ) -> Iterator[Causes]:
        """Yield possible reasons why a leader lacks committed entries, such as a premature commit or a wrong vote."""
        commits = [*commits, *(self._first_commits[index] for index in lost)]
        votes = self._votes_for(election) if election else []
        holders = [vote for vote in votes if len(self._missing(vote, lost)) < len(lost) or not lost]
        requests = [self._sender_of(vote) for vote in holders]
        leaders = [election, *(self._election_behind(commit) for commit in commits if led_term(commit))]
        unelected = [cause for leader in leaders if leader for cause in self._unelected(leader)]
        yield unsafe_in(commits, is_about_commits) + unelected + unsafe_in(holders + requests, named(UNFIT_CANDIDATE))
        yield unsafe_in(commits, is_about_logs)
        yield [cause for commit in commits for cause in self._grounds_of(commit)]
        if not (lost and holders):  # otherwise, the two quorums had a server in common
            yield self._of_members([*commits, *filter(None, [election])])
        yield from self._of_logs([*commits, *votes, *filter(None, [election])])

    def _grounds_of(self, commit: NumberedStep) -> Causes:
        """Return the deviations that misled a server into advancing its commit index.

        For a leader, look at the acknowledgements that it counted. For a follower, look at its leader's message.
        """
        if commit.before.commit > commit.before.last:
            return self._commits_ahead(commit)
        index = commit.before.commit + 1
        if commit.before.role != "leader" and commit.after.role != "leader":
            sender = self._sender_of(commit)
            earlier = sender and self._commit_of(sender.server, index, sender)
            causes = unsafe_in([sender], is_about_entries) or unsafe_in([earlier], is_about_commits)
            return causes or (self._grounds_of(earlier) if earlier else [])
        term = [step for step in self._history(commit) if step.after.term == commit.after.term]
        acknowledgements = [step for step in map(self._sender_of, term) if step and acknowledges(step, index)]
        counted = unsafe_in(term, named(["count-acknowledgements-nobody-sent"]))
        return counted + unsafe_in(acknowledgements, is_about_entries)

    def _commits_ahead(self, end: NumberedStep) -> Causes:
        """Return the deviations in which a server has raised its commit index beyond the end of its log."""
        steps = (step for step in self._history(end) if step.after.commit > max(step.before.commit, step.after.last))
        return unsafe_in(steps, is_about_commits)

    def _of_logs(self, ends: Sequence[NumberedStep]) -> Iterator[Causes]:
        """Yield possible reasons why some servers' logs are corrupt. `ends` has the last step to examine for each.

        We first look for mistakes in writing the entries, then in sending them, and then in electing their senders.
        """
        writes = [step for end in ends for step in self._history(end) if writes_log(step)]
        yield unsafe_in(writes, is_about_logs)
        yield unsafe_in(map(self._sender_of, writes), is_about_logs)
        elections = {step.number: step for step in map(self._election_behind, writes) if step}
        yield [cause for election in elections.values() for cause in self._unelected(election)]

    def _of_members(self, decisions: Sequence[NumberedStep]) -> Causes:
        """Return the mistakes in membership changes that may have allowed two disjoint quorums.

        `decisions` are the conflicting elections or commits. We first look for mistakes that involve the configurations
        in use at those moments. If there are none, we return all mistakes in the run's membership changes.
        """
        used = [state.configuration for step in decisions for state in (step.before, step.after)]
        sources = (step for step in self._steps if step.after.configuration in used)
        return unsafe_in(sources, is_about_members) or unsafe_in(self._steps, is_about_members)

    def _unelected(self, election: NumberedStep) -> Causes:
        """Return the deviations that let this server act as leader without a valid election, if there are any."""
        own = [step for step in self._steps if (step.server, step.after.term) == (election.server, election.after.term)]
        if election.after.role != "leader":
            return unsafe_in([election], named(["append-entries-from-anyone"]))
        # A server that comes back as a candidate has the wrong role too, but it still needs an election.
        restored = unsafe_in((step for step in own if step.after.role == "leader"), named(["Restart.role"]))
        return unsafe_in(own, named(UNELECTED)) or restored

    def _forgotten_votes(self, server: str, term: int) -> Causes:
        """Return the deviations that may have let `server` vote twice in `term`, such as losing its vote in a crash."""
        own = [step for step in self._steps if step.server == server]
        changes = [
            step for step in own if step.before.vote != step.after.vote and term in (step.before.term, step.after.term)
        ]
        grants = [step for step in own if any(is_vote(sent) and sent.term == term for sent in step.sends)]
        writes = [step for step in own if step.reported and step.reported.disk and step.after.term >= term]
        return unsafe_in(changes + grants, is_about_votes) or unsafe_in(writes, named(["overwrite-a-promise"]))

    # Links between steps

    def _history(self, end: NumberedStep) -> list[NumberedStep]:
        return [step for step in self._steps if step.server == end.server and step.number <= end.number]

    def _sender_of(self, step: NumberedStep) -> NumberedStep | None:
        """Return the earlier step that sent the message received in `step`, or None if there is no such message."""
        message = step.executed.message if step.received and step.received.id is None else step.received
        return self._sent_in.get(message.id) if message else None

    def _election_behind(self, step: NumberedStep) -> NumberedStep | None:
        """Return the step that elected the leader on whose authority a server acts in `step`, or None.

        If the server handles a leader's message, that leader is the sender. Otherwise, it is the server itself.
        """
        message = step.received
        if message is not None and type(message) in FROM_LEADER:
            return self._elections.get((message.sender, message.term))
        return self._elections.get((step.server, step.after.term))

    def _votes_for(self, election: NumberedStep) -> list[NumberedStep]:
        """Return the steps in which other servers granted the votes that won this election."""
        received = (step for step in self._history(election) if step.received and is_vote(step.received))
        votes = (step for step in received if step.received and step.received.term == election.after.term)
        return list(filter(None, map(self._sender_of, votes)))

    def _commit_of(self, server: str, index: int, end: NumberedStep) -> NumberedStep | None:
        own = (step for step in reversed(self._history(end)) if step.server == server)
        return next((step for step in own if step.before.last_committed < index <= step.after.last_committed), None)

    def _missing(self, step: NumberedStep, indexes: Iterable[int]) -> list[int]:
        """Return the `indexes` at which the server's log after `step` lacks the originally committed entry."""
        commits = self._first_commits
        return [at for at in indexes if at in commits and step.log[at - 1 : at] != commits[at].log[at - 1 : at]]


def is_vote(message: msg.Message) -> bool:
    return isinstance(message, msg.RequestVoteResponse) and message.granted


def acknowledges(step: NumberedStep, index: int) -> bool:
    return any((msg.acknowledged_index(sent) or 0) >= index for sent in step.sends)


def writes_log(step: NumberedStep) -> bool:
    """Return whether a step changes its server's log, in memory or on disk."""
    disk = step.reported.disk if step.reported else None
    return step.log != step.old_log or (disk is not None and disk.log is not None)


def contradicts(one: NumberedStep, other: NumberedStep) -> bool:
    """Return whether the logs after two steps violate Log Matching."""
    same = [at for at, (a, b) in enumerate(zip(one.log, other.log, strict=False), 1) if a.term == b.term]
    return bool(same) and one.log[: same[-1]] != other.log[: same[-1]]


EXPLANATIONS: dict[str, Callable[[CauseSearch], Iterator[Causes]]] = {
    properties.ELECTION_SAFETY.name: CauseSearch.of_two_leaders,
    properties.ONE_VOTE_PER_TERM.name: CauseSearch.of_one_vote,
    properties.TERMS_NEVER_GO_BACK.name: CauseSearch.of_one_vote,
    properties.LEADER_COMPLETENESS.name: CauseSearch.of_incomplete_leader,
    properties.STATE_MACHINE_SAFETY.name: CauseSearch.of_other_commit,
    properties.APPLIED_ENTRIES_STAY.name: CauseSearch.of_deleted_entry,
    properties.ACKNOWLEDGED_ENTRIES_STAY.name: CauseSearch.of_deleted_entry,
    properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST.name: CauseSearch.of_lost_write,
    properties.LOG_MATCHING.name: CauseSearch.of_different_logs,
    properties.LINEARIZABLE_READS.name: CauseSearch.of_stale_read,
    properties.APPLIES_COMMITTED_ENTRIES_IN_ORDER.name: CauseSearch.of_wrong_order,
}
"""The search method for each violated property. All other properties use `CauseSearch.of_one_step`."""

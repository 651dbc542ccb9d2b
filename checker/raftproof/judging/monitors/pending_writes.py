"""Check asynchronous disk writes: a vote, an acknowledgement or a commit may rely only on data already on disk.

A server with pending writes has two states. The in-memory state takes the actions of the specification as usual. The
on-disk state follows later, and a restart returns to it. This module defines the guards that connect the two: each
vote, acknowledgement and commit is a guarantee, which the disk must keep from then on. In addition, the disk must
contain nothing that was not in memory before.

The guards on the log come from the *queue model*, which is proved for every size. docs/design/proof.md describes that
model. It assumes that the term and the vote are written immediately, and that no write fails. For steps outside the
model, the guards still point to the cause of a problem, but the verdict rests on the safety properties alone.

In the queue model, writes reach the disk in order, and the server learns of this late, twice or out of order. The news
counts only if the write belongs to the current term, and the log still contains its last entry. A restart reverts to
the disk, so overwritten entries may return.
"""

from collections import deque
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from raftproof.common.wording import counted
from raftproof.judging.judgement import Deviation
from raftproof.judging.monitors.action_matching import ActionMatcher
from raftproof.judging.monitors.cluster_state import ClusterState
from raftproof.judging.monitors.contract import Quorums
from raftproof.judging.monitors.deviation_log import DeviationLog
from raftproof.judging.monitors.late_messages import MAX_STATES_WHILE_WRITING, PastState, ServerPast, find_unsent
from raftproof.judging.monitors.observed_step import ObservedStep
from raftproof.judging.monitors.promises import Promise
from raftproof.oracle import trace_format as msg
from raftproof.oracle.action_inference import PRE_VOTES, Content, content_of
from raftproof.oracle.action_sequence import ActionSequence
from raftproof.oracle.actions import Append, StepViolation
from raftproof.oracle.errors import MalformedStepError
from raftproof.oracle.guards import PENDING_WRITES
from raftproof.oracle.log import SpecLog
from raftproof.oracle.server_state import SpecServer, TermIndex


class PendingWrites:
    """Checks steps against the specification, if the library writes to disk asynchronously."""

    def __init__(self, cluster: ClusterState, matcher: ActionMatcher) -> None:
        self._cluster = cluster
        self._matcher = matcher
        self._disks: dict[str, DiskGuarantees] = {}

    def explain(self, step: msg.TraceStep, before: SpecServer, content: Content, log: SpecLog) -> ObservedStep:
        """Check a step and its sent messages, and return the actions that reproduce the change in memory.

        A message may have waited for a write, so it is checked against the state in which it was built. Each vote,
        acknowledgement and commit is also checked against the disk.
        """
        cluster = self._cluster
        if step.server not in self._disks:
            self._disks[step.server] = DiskGuarantees(before.current_term)
        writes = self._disks[step.server]
        writes.begin_step(step)
        start = before
        if step.event == "start":
            invented = list(writes.invented_state(before))
            has_campaigned = bool(invented) and step.state.role in ("candidate", "leader")
            for violation in () if has_campaigned else invented:
                cluster.deviations.note(violation)
            start = self._matcher.actions.configured(writes.after_crash(before, has_campaigned))
        elif step.event == "fail":
            start = self._matcher.actions.configured(writes.after_rollback(before, log))
        # Other messages are checked separately below, because they may have waited for the writes of earlier steps.
        pre_votes = (sent for sent in step.sends if type(sent) in PRE_VOTES)
        own_sends = (sent for sent in pre_votes if not self._matcher.earlier_origin(sent, step, before))
        own_step = replace(step, sends=tuple(own_sends))
        sequence = self._matcher.explain(own_step, start, content, log)
        if type(content) is Append:
            sequence.note_matching_entries(content)
        now = sequence.now
        writes.leave(before, sequence.led or now)
        writes.leave(sequence.led or now, now)
        if step.event == "start":
            writes.forget_past()
        for violation in writes.invented_state(start, before, now):
            cluster.deviations.note(violation)
        self._check_queued_sends(sequence, step, own_step)
        leader = now if now.leader else sequence.led
        counted_itself = own_count(step.server, start, leader, cluster.contract.quorums) if leader else 0
        writes.check_guarantees(step, now, cluster.pasts[step.server], counted_itself, cluster.deviations)
        cluster.queue_steps[writes.is_within_queue_model(step)] += 1
        if cluster.file is not None:
            self._matcher.deliveries.promises[step.server] = writes.promise
        return sequence

    def _check_queued_sends(self, sequence: ActionSequence, step: msg.TraceStep, own_step: msg.TraceStep) -> None:
        """Check each sent message against the state in which it was built. Those in `own_step` were built just now."""
        cluster = self._cluster
        matcher = self._matcher
        server, now = sequence.n, sequence.now
        past = cluster.pasts[server]
        for message in step.sends:
            origin = past.origin_of(message, now).server
            if message in own_step.sends:
                matcher.check_sent(sequence, message)
            elif type(message) in PRE_VOTES:  # `earlier_origin` has found the step that built it
                matcher.deliveries.send(message, content_of(message, origin))
            else:
                matcher.check_sent(ActionSequence(matcher.actions, server, origin, cluster.deviations.note), message)
        if own_step.state.role == "pre-candidate" or type(own_step.message) is msg.PreVote:
            cluster.pasts[server] = past.with_unsent(find_unsent(own_step, now))


class StorageGuarantee(msgspec.Struct, frozen=True):
    """What a server's disk must keep, because other servers rely on it.

    The saved term must be at least `term`, the vote in that term must be `vote`, and the log must reach index `last`.
    """

    term: int = 0
    vote: str | None = None
    last: int = 0

    def joined(self, other: StorageGuarantee) -> StorageGuarantee:
        later = max(self, other, key=lambda guarantee: (guarantee.term, guarantee.vote is not None))
        return StorageGuarantee(later.term, later.vote, max(self.last, other.last))


class BrokenGuarantee(NamedTuple):
    """A guarantee that a server has given although its disk does not keep it, and the deviation that first gave it."""

    guarantee: StorageGuarantee
    origin: Deviation


class DiskGuarantees:
    """Checks that one server's disk holds everything that its votes, acknowledgements and commits rely on."""

    def __init__(self, first_term: int) -> None:
        self._disk = SpecServer(first_term)
        self._old_disk = self._disk
        """The disk contents before the current step."""
        self._guaranteed = StorageGuarantee()
        self._past = deque[SpecServer](maxlen=MAX_STATES_WHILE_WRITING)
        """Earlier in-memory states that a pending write may still put on disk: one for each term and truncation."""
        self._is_idle = True
        self._has_failed = False
        self._first_invented = 0
        """The index of the first entry on the disk that memory never had, or 0."""
        self._broken: dict[str, BrokenGuarantee] = {}
        """For each guard, the last guarantee that broke it, as long as the disk still lacks that guarantee."""

    @property
    def promise(self) -> Promise:
        """The term and the vote that no crash can undo. While a write is pending, it may still replace the disk's."""
        if self._is_idle:
            return Promise(self._disk.current_term, self._disk.voted_for)
        return Promise(self._guaranteed.term, self._guaranteed.vote)

    def begin_step(self, step: msg.TraceStep) -> None:
        """Record the disk contents that this step reports. Raises MalformedStepError if the step is inconsistent."""
        if self._is_idle and step.event in ("sync", "complete"):
            raise MalformedStepError(f'the event "{step.event}" ends a write: expected "pending" in the step before')
        if self._is_idle and step.event != "other":  # an "other" step may still belong to the last completed write
            self._past.clear()
        self._old_disk = self._disk
        self._is_idle = not step.pending
        self._has_failed = step.event == "fail" or (self._has_failed and step.event != "start")
        if step.disk is not None:
            self._disk = SpecServer(step.disk.term, step.disk.vote, log_after(self._disk.log, step.disk.log))

    def after_crash(self, server: SpecServer, has_written: bool) -> SpecServer:
        """Return the state in which `server` restarts: its term, vote and log are those on its disk.

        `has_written` says that the start itself has changed the disk, as when a sole voter elects itself at once.
        """
        disk = self._disk_before_campaign(server) if has_written else self._disk
        has_heard_leader = server.acknowledged.term >= disk.current_term or disk.log != server.log
        return replace(
            server,
            current_term=disk.current_term,
            voted_for=disk.voted_for,
            log=disk.log,
            leader=False,
            commit_index=min(server.commit_index, disk.log.common_with(server.log)),
            acknowledged=TermIndex(disk.current_term if has_heard_leader else 0),
            leader_commit=TermIndex(),
        )

    def _disk_before_campaign(self, crashed: SpecServer) -> SpecServer:
        """Infer what a server's disk held at its crash, if the restart has already changed it by campaigning."""
        old, new = self._old_disk, self._disk
        landed = new.log.common_with(crashed.log)
        log = new.log.cut(landed) if landed > new.log.common_with(old.log) else old.log
        return replace(crashed if crashed.current_term < new.current_term else old, log=log)

    def forget_past(self) -> None:
        """Forget the server's earlier in-memory states at a crash, because they can no longer reach the disk."""
        self._past.clear()

    def after_rollback(self, server: SpecServer, log: SpecLog) -> SpecServer:
        """Return the state of `server` after a failed disk write has left it with `log`.

        A follower may drop the entries at the end of its log that are neither committed nor on disk. For any other
        change, `server` is returned as it is.
        """
        must_keep = max(server.commit_index, self._disk.log.common_with(server.log))
        if server.role != "follower" or not must_keep <= log.last == log.common_with(server.log):
            return server
        acknowledged = TermIndex(server.acknowledged.term, min(server.acknowledged.index, log.last))
        return replace(server, log=log, acknowledged=acknowledged)

    def leave(self, before: SpecServer, after: SpecServer) -> None:
        """Note that the in-memory state changes from `before` to `after`, while `before` may still reach the disk.

        If the change truncates the log, the disk no longer has to keep the deleted entries, even if the server had
        acknowledged them.
        """
        if after.log is not before.log and (kept := after.log.common_with(before.log)) < before.log.last:
            self._guaranteed = replace(self._guaranteed, last=min(self._guaranteed.last, kept))
            self._past.append(before)
        elif before.current_term != after.current_term:
            self._past.append(before)

    def is_within_queue_model(self, step: msg.TraceStep) -> bool:
        """Return whether `step` meets the assumptions of our safety proof for asynchronous disk writes.

        It does if the term and vote are on disk, no write has failed, and no message of an earlier term is sent.
        """
        state = step.state
        is_written = (state.term, state.vote) == (self._disk.current_term, self._disk.voted_for)
        is_late = any(0 < sent.term < state.term and not isinstance(sent, PRE_VOTES) for sent in step.sends)
        return is_written and not (is_late or self._has_failed)

    # The guards

    def invented_state(self, *in_memory: SpecServer) -> Iterator[StepViolation]:
        """Yield a violation if the disk holds a term, vote or log prefix that the server never had in memory."""
        disk = self._disk
        if disk is self._old_disk:
            return
        states = (*in_memory, self._old_disk, *self._past)
        logs = [state.log for state in (*in_memory, *self._past)]
        terms = [state for state in states if state.current_term == disk.current_term]
        kept = disk.log.common_with(self._old_disk.log)
        is_known = kept == disk.log.last or any(disk.log.common_with(log) == disk.log.last for log in logs)
        # Wrong entries that were on the disk before have been reported, so then only the new ones are compared.
        written = disk.log.part(kept, disk.log.last)
        is_repeated = 0 < self._first_invented <= kept and any(
            log.first_difference(written) > written.last for log in logs
        )
        if not (is_known or is_repeated):
            self._first_invented = 1 + max(map(disk.log.common_with, logs))
            yield StepViolation(
                PENDING_WRITES, f"its disk has the log {disk.log}, which it never had", "write-what-memory-never-had"
            )
        elif not any(disk.voted_for in (None, state.voted_for) for state in terms):
            vote = f"a vote for {disk.voted_for}" if disk.voted_for else "no vote"
            reason = f"its disk has term {disk.current_term} and {vote}, which it never had"
            yield StepViolation(PENDING_WRITES, reason, "write-what-memory-never-had")

    def check_guarantees(
        self, step: msg.TraceStep, now: SpecServer, past: ServerPast, counted_itself: int, deviations: DeviationLog
    ) -> None:
        """Note a deviation for each vote, acknowledgement or commit that relies on data that is not on disk.

        `counted_itself` is the server's new commit index if the server had to count itself to reach a quorum. Otherwise
        it is 0.
        """
        if step.disk is not None and (lack := self._lack(self._guaranteed, now)):
            reason = f"a disk write undoes something that the server had promised: {lack}"
            deviations.note(StepViolation(PENDING_WRITES, reason, "overwrite-a-promise"))
            self._guaranteed = StorageGuarantee()
        guarantees = [
            made for message in step.sends for made in self._guarantees_in(message, past.origin_of(message, now))
        ]
        if counted_itself:
            guarantee = StorageGuarantee(now.current_term, last=counted_itself)
            guarantees.append(
                ("count-pending-entries", f"it counts itself to commit entry {counted_itself}", guarantee)
            )
        broken: dict[str, list[StorageGuarantee]] = {}
        for guard, deed, guarantee in guarantees:
            if lack := self._lack(guarantee, now):
                deviations.note(StepViolation(PENDING_WRITES, f"{deed}, but {lack}", guard))
                broken.setdefault(guard, []).append(guarantee)
            else:
                self._guaranteed = self._guaranteed.joined(guarantee)
        for guard, known in list(self._broken.items()):
            if step.event == "start" or not self._lack(known.guarantee, now):
                del self._broken[guard]
        for guard, given in broken.items():
            self._link_repetition(guard, given, deviations)

    def _link_repetition(self, guard: str, given: Sequence[StorageGuarantee], deviations: DeviationLog) -> None:
        """Trace a step that only repeats a broken guarantee to the step that first gave it: both have one cause."""
        known = self._broken.get(guard)
        if known and all(guarantee == known.guarantee for guarantee in given):
            deviations.note_origin(guard, known.origin)
        elif origin := deviations.root_of(guard):
            self._broken[guard] = BrokenGuarantee(given[-1], origin)

    def _guarantees_in(self, message: msg.Message, origin: PastState) -> Iterator[tuple[str, str, StorageGuarantee]]:
        """Yield what the sender must have on disk before it sends `message`, such as the vote that it grants.

        The tuple holds the name of the check, a phrase for the report, and the required disk contents.
        """
        term = message.term
        match message:
            case msg.AppendEntriesResponse() | msg.Fetch() if index := msg.acknowledged_index(message):
                guarantee = StorageGuarantee(term, last=min(index, origin.kept))
                yield "acknowledge-before-the-write", f"it acknowledges entry {index} in term {term}", guarantee
            case msg.RequestVoteResponse(granted=True):
                yield (
                    "vote-before-the-write",
                    f"it votes for {message.to} in term {term}",
                    StorageGuarantee(term, message.to),
                )
            case msg.RequestVote():
                yield (
                    "campaign-before-the-write",
                    f"it asks for votes in term {term}",
                    StorageGuarantee(term, origin.server.voted_for),
                )
            case msg.AppendEntries() | msg.Heartbeat() | msg.InstallSnapshot():
                yield (
                    "lead-before-the-write",
                    f"it acts as the leader of term {term}",
                    StorageGuarantee(term, origin.server.voted_for),
                )

    def _lack(self, guarantee: StorageGuarantee, now: SpecServer) -> str:
        """Say how the disk lacks the term, vote or entries that `guarantee` requires, or return "" if it has them."""
        disk = self._disk
        if disk.current_term < guarantee.term:
            return f"its disk has term {disk.current_term}"
        if disk.current_term == guarantee.term and guarantee.vote not in (None, disk.voted_for):
            return f"its disk has {f'a vote for {disk.voted_for}' if disk.voted_for else 'no vote'}"
        if disk.log.common_with(now.log) < guarantee.last:
            return f"its disk has the log {disk.log}, not {now.log.cut(guarantee.last)}"
        return ""


def log_after(log: SpecLog, change: msg.LogChange | None) -> SpecLog:
    if change is None:
        return log
    if change.keep > log.last:
        kept = counted(change.keep, "entry", "entries")
        raise MalformedStepError(f'the field "disk" keeps {kept} of a log that ends at {log.last}')
    return log.cut(change.keep).followed_by(map(msg.term_and_change, change.entries))


def own_count(name: str, before: SpecServer, leader: SpecServer, quorums: Quorums) -> int:
    """Return the leader's new commit index if the leader had to count itself to reach a quorum, and otherwise 0.

    A leader that counts itself must have the entries up to that index on its own disk.
    """
    others = leader.matching(leader.commit_index) - {name}
    configurations = (before.configuration, leader.configuration)
    needs_itself = not any(quorums.commits(others, members) for members in configurations)
    is_enough = any(quorums.commits(others | {name}, members) for members in configurations)
    return leader.commit_index if leader.commit_index > before.commit_index and needs_itself and is_enough else 0

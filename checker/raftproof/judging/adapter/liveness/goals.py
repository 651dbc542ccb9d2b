"""Define what a cluster must achieve in a liveness test, and send the client requests that check it."""

from collections.abc import Sequence
from typing import Any, Literal, NamedTuple

from raftproof.judging.adapter.liveness.fair_schedule import FairSchedule, tells_hearing
from raftproof.judging.adapter.liveness.quorums import members_of, once_removed_servers
from raftproof.judging.adapter.schedules.macro_steps import last_position
from raftspec import properties

Goal = Literal["election", "commit", "catch-up", "apply", "joint consensus", "read", "stability", "change", "transfer"]

GOALS_OF_A_LEADER: tuple[Goal, ...] = ("stability", "change", "transfer")
"""The liveness goals for an established leader. They are slow to check, so only some tests check them, at the end."""

PROBLEMS: dict[Goal, str] = {
    "election": "no leader is elected",
    "commit": "the leader {} commits no write",
    "catch-up": "server {} does not catch up",
    "apply": "server {} does not apply a committed write",
    "joint consensus": "the leader {} does not leave joint consensus",
    "read": "server {} answers no read",
    "stability": "the leader {} does not stay in office",
    "change": "the leader {} accepts no membership change",
    "transfer": "server {} campaigns at the request of its leader, but is not elected",
}


class UnmetGoal(NamedTuple):
    """What a liveness test is still waiting for, such as a commit or a catch-up, and on which server."""

    goal: Goal
    server: str = ""


class PendingWrite(NamedTuple):
    """The write that a liveness test waits for, identified by its term and its expected log index."""

    term: int
    at: int


class LivenessGoals:
    """Checks that a cluster makes progress, by sending it a write and reads as a client would.

    The write is retried with each new leader, and `writes` counts these attempts.
    """

    def __init__(self, schedule: FairSchedule) -> None:
        self.writes = 0
        self._schedule = schedule
        self._cluster = schedule.cluster
        self._record = schedule.record
        self._start = len(self._record.executed)
        self._write: PendingWrite | None = None
        self._readers: list[str] | None = None
        self._waived = self._record.support.contract.waived
        self._tests_reads = "read" in self._record.support.can and "reads answered" not in self._waived

    def write_instead_of_reading(self) -> None:
        """Give up on an unanswered read and require another write, to find out whether replication is stuck too."""
        self._write = None
        self._tests_reads = False
        self.writes = 0

    def request_next(self) -> UnmetGoal | None:
        """Send the test's next write or read if one is needed, and return what the cluster has yet to achieve.

        The goals include electing a leader, committing a write and answering a read. Returns None once all are met.
        """
        leader = next(iter(self._schedule.leaders()), None)
        if leader is None:
            return UnmetGoal("election")
        state = self._record.states[leader]
        configuration = self._record.latest_configuration(leader)
        members = [server for server in self._schedule.live if server in members_of(configuration)]
        if properties.LIVENESS.name in self._waived:  # Availability remains, which concerns only the leader's commit
            unmet = self._request_write(leader, [leader])
            return unmet if unmet and unmet.goal == "commit" else None
        if self._write is None:  # old entries must not depend on a new write to be replicated or committed
            committed = self._record.logs[leader][: state.commit]
            if behind := [server for server in members if self._record.logs[server][: state.commit] != committed]:
                return UnmetGoal("catch-up", behind[0])
            is_pending = state.commit < state.last and self._has_appended_in_office(leader)
            if is_pending and (unmet := self._find_straggler(leader, members, state.last)):
                return unmet
        if unmet := self._request_write(leader, members):
            return unmet
        if (
            configuration.outgoing
            and "change_voters" in self._record.support.can
            and "joint changes" not in self._waived
        ):
            return UnmetGoal("joint consensus", leader)
        return self._request_reads(leader, members) if self._tests_reads else None

    def _has_appended_in_office(self, leader: str) -> bool:
        """Return whether a leader has appended its last entry in its current term, and since its last restart.

        Like a new leader without a no-op, a sole voter that resumes its term may commit only with the next write.
        """
        if self._record.logs[leader][-1].term != self._record.states[leader].term:
            return False
        own = (step for step in reversed(self._record.steps) if step.server == leader)
        latest = next(step for step in own if step.log or step.event == "start")
        return bool(latest.log and latest.log.entries)

    def _request_write(self, leader: str, members: Sequence[str]) -> UnmetGoal | None:
        """Propose the test's write unless this leader has it already, and return what the write is waiting for.

        Returns None once all `members` have stored, committed and applied it.
        """
        states = self._record.states
        if self._write is None or self._write.term != states[leader].term:
            self._write = PendingWrite(states[leader].term, states[leader].last + 1)
            self._readers = None
            self.writes += 1
        while any(entry.configuration for entry in self._record.logs[leader][self._write.at - 1 : self._write.at]):
            self._write = self._write._replace(at=self._write.at + 1)  # the leader's own entry is not the write
        index = self._write.at
        if states[leader].last < index:
            self._cluster.execute_at("propose", leader)
        if states[leader].last < index:
            return UnmetGoal("commit", leader) if self._record.support.allows("propose") else None
        return self._find_straggler(leader, members, index)

    def _find_straggler(self, leader: str, members: Sequence[str], index: int) -> UnmetGoal | None:
        """Find a server that has not yet stored, committed or applied the entry at `index`, and say what it lacks.

        A leader cannot commit until its followers have stored the entry, so followers without it are blamed first.
        Returns None if no server is behind.
        """
        states = self._record.states
        term = states[leader].term
        logs, applied = self._record.logs, self._record.applied
        reports_applied = "applied" in self._record.support.can
        stages: list[tuple[Goal, list[str]]] = [
            ("catch-up", [member for member in members if last_position(logs[member][:index]) != (term, index)]),
            ("commit", [leader] if states[leader].commit < index else []),
            ("catch-up", [member for member in members if states[member].last_committed < index]),
            ("apply", [member for member in members if reports_applied and applied[member] < index]),
        ]
        return next((UnmetGoal(goal, behind[0]) for goal, behind in stages if behind), None)

    def _request_reads(self, leader: str, members: Sequence[str]) -> UnmetGoal | None:
        """Check that the cluster serves reads. Return an unmet goal if a read is still unanswered.

        One read goes to the leader, and one to another member. That member may refuse its read, but if it forwards the
        read to the leader, it must answer.
        """
        if self._readers is None:
            others = [server for server in members if server != leader and "forward-reads" not in self._waived]
            self._readers = [leader, *others[-1:]]
        while self._readers:
            reader = self._readers[0]
            first = len(self._record.steps)
            if not self._cluster.execute_at("read", reader) and not self._record.support.allows("read"):
                return None  # a library with a lease has reads only in runs with ticks
            is_accepted = reader == leader or any(step.sends for step in self._record.steps[first:])
            self._schedule.deliver_all()
            if is_accepted and reader in members and not self._has_answered(reader):
                return UnmetGoal("read", reader)
            self._readers.pop(0)
        return None

    def _has_answered(self, server: str) -> bool:
        """Return whether a server has answered a read that this test has sent. Earlier reads do not count."""
        own = [executed for executed in self._record.executed[self._start :] if executed.event.server == server]
        reads = {executed.event.value for executed in own if executed.event.do == "read"}
        return any(answer.read in reads for executed in own for step in executed.steps for answer in step.answers)


def closing_request(schedule: FairSchedule, leader: str) -> dict[str, Any] | None:
    """Choose a last request for a liveness test, to check that the leader can handle more than writes and reads.

    An interrupted membership change can leave a buggy leader refusing all later ones. So if the run had membership
    changes, we request another, harmless one. Otherwise, if leader stickiness is on, we request a leadership transfer,
    because buggy followers may ignore the successor's vote requests.

    Returns the fields of the request, or None if neither request is suitable.
    """
    record = schedule.record
    configuration = record.latest_configuration(leader)
    live, members = set(schedule.live), members_of(configuration)
    changes = [event for event in record.events if event.do in ("change", "change_voters")]
    invited = {server for event in changes if event.to != "removed" for server in (event.member, *event.add) if server}
    may_change = any(record.support.allows(event.do) for event in changes)
    if may_change and live >= members | invited:  # a leader may await a server
        newcomers = live - members - once_removed_servers(record)
        if len(configuration.voters) > 2 or configuration.learners:
            return {"do": "change", "member": max(configuration.learners or members - {leader}), "to": "removed"}
        if newcomers:
            role = "learner" if "learners" in record.support.can and record.support.allows("change") else "voter"
            return {"do": "change", "member": max(newcomers), "to": role}
    # With two voters, the successor needs the leader's own vote, which may come later.
    if not schedule.down and tells_hearing(schedule.cluster) and len(configuration.voters & live) > 2:
        return {"do": "transfer", "member": min(configuration.voters & live - {leader})}
    return None

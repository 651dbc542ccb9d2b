"""Checks the Raft properties that are observable at a library's interface: responses, state machine and disk.

`raftspec.properties` names and defines these properties.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from raftproof.common.wording import listed
from raftproof.judging.findings.symptoms import Symptom, without_values
from raftproof.judging.threads.events import RunEvent, command_name, server_name
from raftproof.judging.threads.program import SimulatedRun
from raftproof.judging.threads.schedules import SECOND
from raftproof.oracle.safety import violates_election_safety, violates_one_vote_per_term
from raftspec import properties
from raftspec.properties import RaftProperty
from raftspec.quorum import majority

REPEATS = "an entry again"

DEADLOCK = "a deadlock"
NO_LEADER = "no leader"
NO_COMMIT = "no commit"
BEHIND = "a server stays behind"
SNAPSHOT_LOOP = "a snapshot is restored again and again"

MAX_RESTORES = 20

MAX_SKIPPED_INDEXES = 10_000
"""How many indexes of one gap are compared. A run has far fewer commands, but a wrong index can be any number."""

MAX_QUIET_ELECTIONS = 2
"""How many extra elections are tolerated in a network without faults.

A timer that was about to expire may still depose the first leader, and with bad luck the second.
"""


class RunViolation(NamedTuple):
    """A property that a run violates.

    `positions` lists the events that together show the violation, as indexes into the event log.
    """

    symptom: Symptom
    reason: str
    positions: tuple[int, ...]
    servers: tuple[int, ...] = ()
    """The servers that do not recover, if the violation is a stall."""
    unmet_goal: str = ""
    """What failed to happen, such as "no leader is elected", if the violation is a stall."""
    place: str = ""
    """The file and line at which a server panicked, or "" if they are unknown or there was no panic."""

    @property
    def position(self) -> int:
        return self.positions[-1]

    @property
    def is_ignorable(self) -> bool:
        """Whether the rest of the run is still worth checking after this violation.

        This is true for a repeated entry or an old snapshot, which a careful state machine simply ignores.
        """
        return self.symptom.detail == REPEATS or self.symptom.requirement == properties.SNAPSHOTS_ONLY_ADVANCE.name


@dataclass
class ServerFacts:
    """What the monitor has observed about a server since the server last started."""

    applied: int = 0
    applied_at: int = 0
    """The index in the event log of the event that last changed `applied`."""
    last_command: int = 0
    is_rewound: bool = False
    leads: bool = False


def violations_in(run: SimulatedRun) -> list[RunViolation]:
    """Return the violations in a run, at most one of each kind.

    Checking stops at the first serious violation, because later violations would only be its consequences.
    """
    found: dict[Symptom, RunViolation] = {}
    for violation in RunMonitor(run).violations():
        found.setdefault(violation.symptom, violation)
        if not violation.is_ignorable:
            break
    return list(found.values())


def unsafe(violated: RaftProperty, reason: str, *positions: int, detail: str = "") -> RunViolation:
    return RunViolation(Symptom("safety", violated.name, detail), reason, positions)


class RunMonitor:
    """Checks the events of one run against the properties.

    The dictionaries remember where in the event log each leader, vote and entry was first seen, so that a violation can
    point to both conflicting events.
    """

    def __init__(self, run: SimulatedRun) -> None:
        self._run = run
        self._events = run.events
        self._size = run.schedule.servers
        self._may_skip = "skips" in run.events[0].features
        # If no command is ever found on a disk, the library's format is unknown, and its disks prove nothing.
        self._checks_disks = not run.schedule.ignores_disks and any(event.stored_on for event in run.events)
        self._committed = 0  # the highest index that any server has applied
        self._servers = [ServerFacts() for _ in range(self._size)]
        self._leaders: dict[int, int] = {}  # by term
        self._votes: dict[tuple[int, int], int] = {}  # by server and term
        self._accepts: dict[tuple[int, int], int] = {}  # by index and term
        self._accept_of: dict[int, int] = {}  # by command
        self._applies: dict[int, int] = {}  # by index
        self._liveness_test_start = 0
        self._watched: list[int] | None = None  # the elections since a watch has begun

    def violations(self) -> Iterator[RunViolation]:
        checks = {
            "start": self._restart,
            "crash": self._restart,
            "leadership": self._check_leadership,
            "step": self._end_watch,
            "watch": self._begin_watch,
            "accept": self._check_accept,
            "vote": self._check_vote,
            "apply": self._check_apply,
            "restore": self._check_restore,
            "recover": self._begin_liveness_test,
            "recovery_ends": self._check_liveness_test,
        }
        for position, event in enumerate(self._events):
            if event.kind in checks:
                yield from checks[event.kind](position, event) or ()
        if self._run.failure:
            yield self._failure()

    def _restart(self, position: int, event: RunEvent) -> None:
        self._servers[event.server] = ServerFacts(applied_at=position)

    def _failure(self) -> RunViolation:
        last = self._events[-1]
        place = last.place if last.kind == "failure" else ""
        who = f"{server_name(last.server)} fails{place and f' at {place}'}" if last.kind == "failure" else "it fails"
        symptom = Symptom("panic", properties.NO_PANIC.name, place or without_values(self._run.failure))
        return RunViolation(symptom, f"{who}: {self._run.failure}", (len(self._events) - 1,), place=place)

    # Elections

    def _check_leadership(self, position: int, event: RunEvent) -> Iterator[RunViolation]:
        self._servers[event.server].leads = event.is_leader
        if event.is_leader:
            yield from self._check_leader(position, event)
        if event.is_leader and self._watched is not None:
            self._watched.append(position)
            if len(self._watched) > MAX_QUIET_ELECTIONS:
                reason = f"{len(self._watched)} further leaders are elected in a network without any fault"
                yield unsafe(properties.NO_DISRUPTIVE_ELECTION, reason, *self._watched)

    def _begin_watch(self, position: int, event: RunEvent) -> None:
        self._watched = []

    def _end_watch(self, position: int, event: RunEvent) -> None:
        self._watched = None

    def _check_leader(self, position: int, event: RunEvent) -> Iterator[RunViolation]:
        first = self._leaders.setdefault(event.term, position)
        other = self._events[first].server
        if violates_election_safety((event.term, other), (event.term, event.server)):
            reason = f"{server_name(other)} and {server_name(event.server)} both lead term {event.term}"
            if event.kind == "accept":
                reason = (
                    f"{server_name(other)} leads term {event.term}, "
                    f"but {server_name(event.server)} accepts a command as its leader"
                )
            yield unsafe(properties.ELECTION_SAFETY, reason, first, position)

    def _check_vote(self, position: int, event: RunEvent) -> Iterator[RunViolation]:
        first = self._votes.setdefault((event.server, event.term), position)
        other = self._events[first].peer
        if violates_one_vote_per_term((event.term, other), (event.term, event.peer)):
            candidates = f"for {server_name(other)} and for {server_name(event.peer)}"
            reason = f"{server_name(event.server)} votes {candidates} in term {event.term}"
            yield unsafe(properties.ONE_VOTE_PER_TERM, reason, first, position)

    # Commands

    def _check_accept(self, position: int, event: RunEvent) -> Iterator[RunViolation]:
        self._accept_of[event.command] = position
        if event.index < 1:  # that is wrong only if the command is ever applied
            return
        yield from self._check_leader(position, event)
        first = self._accepts.setdefault((event.index, event.term), position)
        if first != position:
            commands = f"{command_name(self._events[first].command)} and {command_name(event.command)}"
            reason = f"{server_name(event.server)} accepts both {commands} as entry {event.index} in term {event.term}"
            yield unsafe(properties.LOG_MATCHING, reason, first, position)

    def _check_apply(self, position: int, event: RunEvent) -> Iterator[RunViolation]:
        if event.index <= 0 and not event.command:  # the dummy entry at the start of a log
            return
        server = self._servers[event.server]
        yield from self._check_order(position, event, server)
        # A library may keep its own entries from the state machine. Then a skipped index has no command.
        for index in (*range(server.applied + 1, event.index)[:MAX_SKIPPED_INDEXES], event.index):
            yield from self._check_agreement(position, index)
        yield from self._check_index(position, event)
        yield from self._check_disks(position, event)
        if event.index > server.applied:
            server.applied, server.applied_at, server.is_rewound = event.index, position, False
            server.last_command = max(server.last_command, event.command)

    def _check_disks(self, position: int, event: RunEvent) -> Iterator[RunViolation]:
        is_first = event.index > self._committed  # the disks are searched only then, and only for a command
        self._committed = max(self._committed, event.index)
        if is_first and event.command and self._checks_disks and len(event.stored_on) < majority(self._size):
            disks = "no disk"
            if names := list(map(server_name, event.stored_on)):
                disks = f"only the disk{'s' * (len(names) > 1)} of {listed(names)}"
            reason = f"{self._applying(position, event.index)}, but {disks} of {self._size} servers had it"
            yield unsafe(properties.ACKNOWLEDGED_WRITES_ARE_NEVER_LOST, reason, position)

    def _check_order(self, position: int, event: RunEvent, server: ServerFacts) -> Iterator[RunViolation]:
        is_repeated = event.index <= server.applied and not server.is_rewound
        if is_repeated or (event.index > server.applied + 1 and not self._may_skip):
            has = f"has the entries up to {server.applied}" if server.applied else "is empty"
            reason = f"{server_name(event.server)} applies entry {event.index}, but its state machine {has}"
            violated = properties.APPLIES_COMMITTED_ENTRIES_IN_ORDER
            yield unsafe(violated, reason, server.applied_at, position, detail=REPEATS if is_repeated else "a gap")

    def _check_agreement(self, position: int, index: int) -> Iterator[RunViolation]:
        first = self._applies.setdefault(index, position)
        if self._command_at(first, index) != self._command_at(position, index):
            earlier = f"{server_name(self._events[first].server)} has applied"
            reason = (
                f"{self._applying(position, index)}, where {earlier} {command_name(self._command_at(first, index))}"
            )
            yield unsafe(properties.STATE_MACHINE_SAFETY, reason, first, position)

    def _check_index(self, position: int, event: RunEvent) -> Iterator[RunViolation]:
        accept = self._accept_of.get(event.command)
        if accept is not None and (accepted := self._events[accept]).index != event.index:
            index = f"index {accepted.index}" if accepted.index > 0 else "no valid index"
            told = f"{server_name(accepted.server)} returned {index} for this command"
            yield unsafe(
                properties.REQUESTS_ARE_EXECUTED_FAITHFULLY,
                f"{self._applying(position, event.index)}, but {told}",
                accept,
                position,
            )

    def _command_at(self, position: int, index: int) -> int:
        event = self._events[position]
        return event.command if event.index == index else 0

    def _applying(self, position: int, index: int) -> str:
        server = server_name(self._events[position].server)
        return f"{server} applies {command_name(self._command_at(position, index))} at index {index}"

    def _check_restore(self, position: int, event: RunEvent) -> Iterator[RunViolation]:
        server, name = self._servers[event.server], server_name(event.server)
        if event.index != event.content and max(event.index, event.content) > 0:
            content = f"those up to {event.content}" if event.content else "data that no state machine produced"
            reason = f"{name} restores a snapshot of the entries up to {event.index}, but it has {content}"
            yield unsafe(properties.SNAPSHOTS_MATCH_THEIR_ENTRIES, reason, position)
        elif event.content < server.applied:
            server.is_rewound = True
            reason = f"{name} has applied entry {server.applied}, but reverts to a snapshot up to entry {event.index}"
            yield unsafe(properties.SNAPSHOTS_ONLY_ADVANCE, reason, server.applied_at, position)
        elif event.index > server.applied:
            server.applied, server.applied_at = event.index, position
            included = [self._command_at(at, index) for index, at in self._applies.items() if index <= event.index]
            server.last_command = max(included, default=0)

    # Liveness

    def _begin_liveness_test(self, position: int, event: RunEvent) -> None:
        self._liveness_test_start = position

    def _check_liveness_test(self, position: int, event: RunEvent) -> Iterator[RunViolation]:
        start = self._events[self._liveness_test_start]
        live = [server for server in range(self._size) if server not in start.cut_off]
        behind = [server for server in live if self._servers[server].last_command < start.command]
        has_leader = any(self._servers[server].leads for server in live)
        if not behind or (has_leader and not start.needs_commit):
            return
        during = self._events[self._liveness_test_start : position]
        locked = sorted({seen.server for seen in during if "Lock" in seen.waits_for} & set(live))
        was_led = any(seen.kind == "propose" and seen.server in live for seen in during)
        names = listed(list(map(server_name, locked or behind)))
        if locked:
            goal, text = DEADLOCK, f"goroutines of {names} wait forever for a mutex"
        elif len(behind) < len(live):
            goal, text = BEHIND, f"{names} {'does' if len(behind) == 1 else 'do'} not catch up"
        elif has_leader or was_led:
            goal, text = NO_COMMIT, "no new command is applied"
        else:
            goal, text = NO_LEADER, "no leader is elected"
        if not locked and sum(seen.kind == "restore" for seen in during) > MAX_RESTORES:
            goal = SNAPSHOT_LOOP
        violated = properties.AVAILABILITY if start.cut_off and goal != DEADLOCK else properties.LIVENESS
        reason = f"{text} in {(event.time - start.time) // SECOND} s without faults"
        symptom = Symptom("stall", violated.name, goal)
        yield RunViolation(
            symptom, reason, (self._liveness_test_start, position), tuple(locked or behind), unmet_goal=text
        )

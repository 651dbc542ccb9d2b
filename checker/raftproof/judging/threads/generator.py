"""Generates a schedule of faults from a seed.

Most schedules are a series of random phases, and some follow a well-known scenario such as Figure 8. Faults are
targeted: a phase cuts off or crashes a leader just after its election or a commit, and holds messages back until after
later elections. Each run enables only some kinds of faults (swarm testing; Groce et al., 2012).
"""

from collections.abc import Callable, Collection
from random import Random
from typing import Literal, NamedTuple, get_args

from msgspec.structs import replace

from raftproof.judging.threads.schedules import (
    LIVENESS_TEST_TIME,
    MILLISECOND,
    NO_RATES,
    SECOND,
    THE_LEADER,
    FaultSchedule,
    Rates,
    ScheduleStep,
    Verb,
)

FaultKind = Literal[
    "writes", "crashes", "snapshots", "pauses", "late-requests", "held-replies", "transfers", "disk-faults"
]
FAULT_KINDS: tuple[FaultKind, ...] = get_args(FaultKind)
"""The kinds of faults and inputs that users can turn off.

Partitions, lost messages and replies that are up to 2 s late are always enabled.
"""

HARSH: frozenset[FaultKind] = frozenset(["pauses", "late-requests", "held-replies"])
"""Faults that Raft must survive, but that ordinary tests do not inject.

Some runs omit them, so that a bug is shown with milder faults where possible.
"""

USUAL_TIMEOUT = 100 * MILLISECOND
LONG_TIMEOUT = 7 * SECOND

RANDOM_FAULTS = "random faults"


class GeneratedSchedule(NamedTuple):
    """A generated schedule. `part` names its scenario, such as "Figure 8", for the report."""

    part: str
    schedule: FaultSchedule


def schedule_for(seed: int, fault_kinds: Collection[FaultKind], servers: int | None = None) -> GeneratedSchedule:
    random = Random(seed)
    allowed = set(fault_kinds) - (HARSH if random.random() < 0.3 else set())
    scripts = [script for script in SCRIPTS if script.needs <= allowed and servers in (None, script.servers)]
    if scripts and random.random() < 0.05 * len(scripts):
        script = random.choice(scripts)
        writer = ScheduleWriter(random, script.servers, allowed)
        if random.random() >= 0.3:
            writer.rates = Rates(snapshot=writer.rates.snapshot, fail=writer.rates.fail)
        script.write(writer)
        return GeneratedSchedule(script.name, writer.finished(seed))
    writer = ScheduleWriter(random, servers or random.choice([3, 3, 3, 3, 3, 5, 5, 5, 4]), allowed)
    for _ in range(random.choice([2, 3, 5, 8, 12])):
        writer.add_phase()
    return GeneratedSchedule(RANDOM_FAULTS, writer.finished(seed))


def liveness_test(id: int, needs_commit: bool) -> ScheduleStep:
    return ScheduleStep(id, "recover", USUAL_TIMEOUT, count=int(needs_commit), duration=LIVENESS_TEST_TIME)


def random_rates(random: Random, allowed: Collection[FaultKind]) -> Rates:
    def rate(fault_kind: FaultKind, *choices: float) -> float:
        return random.choice(choices) if fault_kind in allowed else 0

    rates = Rates(
        lose=random.choice([0, 0, 0, 0.05, 0.2]),
        delay_reply=random.choice([0, 0, 0.05, 0.2, 0.5]),
        delay_request=rate("late-requests", 0, 0, 0.05, 0.3),
        hold=rate("held-replies", 0, 0, 0.3, 0.9),
        pause=rate("pauses", 0, 0.1, 0.4, 0.8),
        crash=rate("crashes", 0, 0, 0, 0.03, 0.2),
        snapshot=rate("snapshots", 0, 0, 0.1, 0.4, 1),
        functions=random.choice([0.1, 0.25, 0.5]),
        fail=rate("disk-faults", 0, 0.2, 0.5),
        hang=rate("disk-faults", 0, 0, 0.05, 0.2),
    )
    return replace(rates, crash=0) if rates.fail else rates  # a restart repairs what a failed write leaves in memory


class ScheduleWriter:
    """Builds the schedule of one test run: a sequence of partitions, crashes, client writes and waits."""

    def __init__(self, random: Random, servers: int, allowed: Collection[FaultKind]) -> None:
        self.random = random
        self.servers = servers
        self.rates = random_rates(random, allowed)
        self._allowed = allowed
        self._timeout = random.choice([10 * MILLISECOND, USUAL_TIMEOUT, USUAL_TIMEOUT, SECOND, LONG_TIMEOUT])
        self._crash_rate = random.choice([0, 0.2, 0.5]) if "crashes" in allowed else 0
        self._transfer_rate = random.choice([0, 0.5]) if "transfers" in allowed else 0
        self._steps: list[ScheduleStep] = []

    def add(self, do: Verb, *servers: int, count: int = 0, duration: int = 0, rates: Rates | None = None) -> None:
        if do not in ("write", "await_commit") or "writes" in self._allowed:
            id = len(self._steps) + 1
            self._steps.append(ScheduleStep(id, do, self._timeout, servers, count, duration, rates or self.rates))

    def duration(self, shortest: int, longest: int) -> int:
        """Return a random duration between the two bounds, with every order of magnitude equally likely."""
        return int(shortest * (longest / shortest) ** self.random.random())

    def some_servers(self, count: int) -> list[int]:
        return self.random.sample(range(self.servers), count)

    def add_phase(self) -> None:
        """Add one random phase to the schedule: typically a leader change, a partition and some writes.

        The phase ends just after a commit or after a short wait, when the next leader change is most likely to expose a
        bug.
        """
        random = self.random
        self._change_leader()
        if random.random() < 0.7:
            self.add("partition", *self._random_side())
        self._maybe_crash()
        if count := random.choice([0, 1, 1, 1, 2, 3, 8]):
            self.add("write", count=count, duration=random.choice([0, self.duration(100, 50 * MILLISECOND)]))
        if random.random() < self._transfer_rate:
            self.add("transfer", *self.some_servers(1))
        if random.random() < 0.4:
            self.add("release")
        if random.random() < 0.5:
            self.add("await_commit", duration=300 * MILLISECOND)
        else:
            self.add("sleep", duration=self.duration(MILLISECOND, 700 * MILLISECOND))
        self._maybe_crash()

    def _change_leader(self) -> None:
        way = self.random.random()
        if way < 0.35:
            self.add("elect", *self.some_servers(1))
        elif way < 0.75 or not self._steps:
            self.add("partition", THE_LEADER)
            self.add("await_leader", duration=3 * SECOND)

    def _random_side(self) -> list[int]:
        minority = (self.servers - 1) // 2
        one, others = self.some_servers(1), self.some_servers(max(0, minority - 1))
        halves = self.some_servers(self.servers // 2)
        return self.random.choice([[], [], [THE_LEADER], [THE_LEADER, *others], [THE_LEADER, *one], one, halves])

    def _maybe_crash(self) -> None:
        if self.random.random() < self._crash_rate:
            victims = self.random.choice([[THE_LEADER], self.some_servers(1), self.some_servers(self.servers)])
            self.add("crash", *victims, duration=self.duration(MILLISECOND, SECOND))

    def finished(self, seed: int) -> FaultSchedule:
        """Append the final liveness tests, and return the complete schedule.

        One test always runs with all servers up. Some schedules also test with a minority down, or after crashing every
        server.
        """
        minority = (self.servers - 1) // 2
        if minority and self.random.random() < 0.3:
            self._add_liveness_test(*self.some_servers(minority))
        self._add_liveness_test()
        may_have_bad_disks = self.rates.fail and "crashes" in self._allowed
        if may_have_bad_disks or (self._crash_rate and self.random.random() < 0.5):
            self.add("crash", *range(self.servers), duration=MILLISECOND, rates=NO_RATES)
            self._add_liveness_test()
        return FaultSchedule(self.servers, seed, tuple(self._steps), ignores_disks="crashes" not in self._allowed)

    def _add_liveness_test(self, *down: int) -> None:
        step = liveness_test(len(self._steps) + 1, "writes" in self._allowed)
        self._steps.append(replace(step, servers=down, timeout=self._timeout))


def figure_8(writer: ScheduleWriter) -> None:
    """Write the scenario of Figure 8, in which an old term's entry reaches a majority but is still overwritten."""
    for server in (0, 1):
        writer.add("elect", server)
        writer.add("partition", server)
        writer.add("write", count=1)
    writer.add("elect", 0)
    writer.add("partition", 1)
    writer.add("await_commit", duration=SECOND)
    writer.add("elect", 1)


def acknowledgement_of_an_earlier_term(writer: ScheduleWriter) -> None:
    """Write a scenario in which a re-elected leader receives an acknowledgement from its earlier term.

    By then, the acknowledged entries have been overwritten, so the leader must not count the acknowledgement.
    """
    writer.add("elect", 0)
    writer.add("partition", 0, 1)
    writer.add("write", count=3)
    writer.add("sleep", duration=300 * MILLISECOND, rates=Rates(delay_reply=1, hold=1))
    writer.add("elect", 2)
    writer.add("write", count=1)
    writer.add("sleep", duration=400 * MILLISECOND)
    writer.add("elect", 0)
    writer.add("partition", 0, 3)
    writer.add("write", count=1)
    writer.add("release")
    writer.add("await_commit", duration=SECOND)


def vote_after_a_restart(writer: ScheduleWriter) -> None:
    """Write a scenario that tests whether votes survive a restart.

    Two servers elect a leader and restart. Then the third server, which missed the election, asks for their votes.
    """
    writer.add("partition", 2)
    writer.add("await_leader", duration=3 * SECOND)
    writer.add("crash", 0, 1, duration=MILLISECOND)
    writer.add("elect", 2)


def follower_behind_a_snapshot(writer: ScheduleWriter) -> None:
    """Write a scenario in which a former leader rejoins after the other servers have compacted their logs."""
    random = writer.random
    writer.add("elect", 0)
    writer.add("partition", 0)
    writer.add("write", count=random.choice([0, 1, 3, 6]))
    writer.add("await_leader", duration=3 * SECOND)
    writer.add("write", count=random.choice([1, 3, 6]), duration=random.choice([0, 20 * MILLISECOND]))
    writer.add("sleep", duration=400 * MILLISECOND, rates=replace(writer.rates, snapshot=random.choice([0.4, 1])))
    writer.add("partition")
    writer.add("write", count=random.choice([0, 4, 12]), duration=writer.duration(MILLISECOND, 50 * MILLISECOND))
    writer.add_phase()


def quiet_network(writer: ScheduleWriter) -> None:
    """Write a scenario without faults, in which heartbeats should prevent further elections."""
    writer.add("await_leader", duration=10 * SECOND, rates=NO_RATES)
    writer.add("watch", duration=10 * SECOND, rates=NO_RATES)


class ClassicSchedule(NamedTuple):
    """A hand-written scenario, with the cluster size and the kinds of faults that it needs."""

    name: str
    write: Callable[[ScheduleWriter], None]
    servers: int
    needs: set[FaultKind]


SCRIPTS = (
    ClassicSchedule("a quiet network", quiet_network, 3, set()),
    ClassicSchedule("Figure 8", figure_8, 3, {"writes"}),
    ClassicSchedule(
        "an acknowledgement of an earlier term", acknowledgement_of_an_earlier_term, 5, {"writes", "held-replies"}
    ),
    ClassicSchedule("a vote after a restart", vote_after_a_restart, 3, {"crashes"}),
    ClassicSchedule("a follower behind a snapshot", follower_behind_a_snapshot, 3, {"writes", "snapshots"}),
)

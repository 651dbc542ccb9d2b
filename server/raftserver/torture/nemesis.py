"""Random schedules of faults.

A schedule is drawn before the run, so a failing run can be replayed with only its first faults.
"""

from collections.abc import Awaitable, Callable, Mapping
from itertools import product
from random import Random
from typing import Generic, NamedTuple, TypeVar

from raftimpl.description import Description
from raftimpl.features import Feature

Link = tuple[int, int]
"""A one-way network link, as the positions of its sender and its receiver."""

LEADER = -1
"""The special value of `Fault.victim` that stands for the current leader."""

EARLIEST_START_S = 0.5
MIN_DURATION_S = 0.1
MAX_DURATION_S = 2.5


class Fault(NamedTuple):
    """A fault of a schedule. All kinds have the same fields, and each ignores those that it does not need."""

    at: float
    """The time at which the fault begins, in seconds since the start of the run."""
    kind: str
    victim: int
    """The position of the affected server in the cluster, or LEADER."""
    other: int
    """A second server, such as the other end of a link."""
    seconds: float
    """How long the fault lasts."""
    amount: float
    """A random number from 0 to 1, from which each kind of fault derives its strength or its variant."""

    def __str__(self) -> str:
        victim = "the leader" if self.victim == LEADER else f"s{self.victim}"
        return f"{self.at:.2f} s: {self.kind} ({victim}, s{self.other}; {self.seconds:.2f} s, {self.amount:.2f})"

    def aimed(self, leader: int | None, servers: int) -> Fault:
        """Return the fault for the cluster as it is now: `victim` and `other` are different servers, if it has two."""
        other = self.other % servers  # the cluster may have shrunk
        victim = self.victim % servers
        if self.victim == LEADER:
            victim = other if leader is None else leader
        if other == victim:
            other = (victim + 1) % servers
        return self._replace(victim=victim, other=other)

    def links(self, servers: int) -> set[Link]:
        """Return the links that a network fault affects, by default all from and to the victim."""
        group = {self.victim}
        match self.kind:
            case "one-way cut":
                return {(self.victim, self.other)}
            case "cut":
                return {(self.victim, self.other), (self.other, self.victim)}
            case "inbound partition":
                return {(server, self.victim) for server in range(servers)}
            case "partition":
                others = [server for server in range(servers) if server != self.victim]
                group.update(others[: int(self.amount * len(others))])
        rest = set(range(servers)) - group
        return {*product(group, rest), *product(rest, group)}


Target = TypeVar("Target", contravariant=True)


class FaultKind(NamedTuple, Generic[Target]):  # noqa: UP046 (mypy infers no variance for a NamedTuple)
    """A kind of faults, for clusters of the type `Target`."""

    weight: int
    """The relative frequency of this kind of fault in random schedules."""
    inject: Callable[[Target, Fault], Awaitable[None]]
    """A coroutine function that starts a fault in a cluster, waits for the fault's duration, and ends it."""
    needs: tuple[Feature, ...] = ()
    """The features without which a cluster cannot have this kind of fault."""


type FaultKinds[Target] = Mapping[str, FaultKind[Target]]


def kinds_for[Target](design: Description, kinds: FaultKinds[Target]) -> FaultKinds[Target]:
    """Return the kinds of fault that need no feature which a design omits."""
    return {name: kind for name, kind in kinds.items() if design.omits.isdisjoint(kind.needs)}


def schedule[Target](
    seed: str, servers: int, seconds: float, faults: int, kinds: FaultKinds[Target]
) -> tuple[Fault, ...]:
    """Return random faults within `seconds`, in order of time."""
    random = Random(f"{seed}/faults")
    times = sorted(random.uniform(EARLIEST_START_S, seconds) for _ in range(faults))
    weights = [kind.weight for kind in kinds.values()]
    drawn = []
    for at in times:  # the order of these draws fixes the schedule of every seed
        victim = random.randrange(servers)
        other = random.choice([server for server in range(servers) if server != victim] or [victim])
        aims_at_leader = random.random() < 0.5
        kind = random.choices(list(kinds), weights)[0]
        duration = random.uniform(MIN_DURATION_S, MAX_DURATION_S)
        amount = random.random()
        drawn.append(Fault(at, kind, LEADER if aims_at_leader else victim, other, duration, amount))
    return tuple(drawn)

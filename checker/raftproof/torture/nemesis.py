"""Random schedules of faults."""

from collections.abc import Callable, Mapping
from random import Random
from typing import Any, NamedTuple

Link = tuple[int, int]
"""The sender and the receiver."""

LEADER = -1
"""The victim of a fault that affects the current leader."""


class Fault(NamedTuple):
    """A fault that starts at the time `at` and lasts for some seconds.

    `victim` and `other` are servers. The meaning of `amount`, a number between 0 and 1, depends on the kind of fault.
    """

    at: float
    kind: str
    victim: int
    other: int
    seconds: float
    amount: float

    def __str__(self) -> str:
        victim = "the leader" if self.victim == LEADER else f"s{self.victim}"
        return f"{self.at:.2f} s: {self.kind} ({victim}, s{self.other}; {self.seconds:.2f} s, {self.amount:.2f})"

    def aimed(self, leader: int | None, servers: int) -> "Fault":
        """Return the fault with different servers as `victim` and `other`, if there are two."""
        other = self.other % servers  # the cluster may have shrunk
        victim = self.victim % servers
        if self.victim == LEADER:
            victim = other if leader is None else leader
        return self._replace(victim=victim, other=other if other != victim else (victim + 1) % servers)

    def links(self, servers: int) -> set[Link]:
        """Return the links that a network fault affects, by default all from and to the victim."""
        group = {self.victim}
        match self.kind:
            case "one-way cut":
                return {(self.victim, self.other)}
            case "cut":
                return {(self.victim, self.other), (self.other, self.victim)}
            case "deafness":
                return {(server, self.victim) for server in range(servers)}
            case "partition":
                others = [server for server in range(servers) if server != self.victim]
                group.update(others[: int(self.amount * len(others))])
        rest = set(range(servers)) - group
        return {link for one in group for other in rest for link in ((one, other), (other, one))}


Kinds = Mapping[str, tuple[int, Callable[[Any, Fault], Any]]]
"""The kinds of faults: the weight of each in the random choice, and a function that starts the fault and ends it."""


def schedule(name: str, servers: int, seconds: float, faults: int, kinds: Kinds) -> tuple[Fault, ...]:
    """Return random faults within `seconds`, in order of time."""
    random = Random(f"{name}/faults")
    times = sorted(random.uniform(0.5, seconds) for _ in range(faults))
    drawn = []
    for at in times:
        victim = random.randrange(servers)
        other = random.choice([server for server in range(servers) if server != victim] or [victim])
        aims_at_leader = random.random() < 0.5
        kind = random.choices(list(kinds), [weight for weight, _ in kinds.values()])[0]
        duration, amount = random.uniform(0.1, 2.5), random.random()
        drawn.append(Fault(at, kind, LEADER if aims_at_leader else victim, other, duration, amount))
    return tuple(drawn)

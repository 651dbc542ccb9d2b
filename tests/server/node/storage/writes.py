"""Random writes like those of the core: appended and replaced entries, terms, votes, snapshots."""

from collections.abc import Iterable
from random import Random

from raftimpl.core.raft import persisted
from raftimpl.core.types import DurableState, Entry, Persist, Snapshot


def folded(writes: Iterable[Persist]) -> DurableState:
    """Return the durable state after some writes."""
    state = DurableState()
    for write in writes:
        state = persisted(state, write)
    return state


def next_write(random: Random, state: DurableState, snapshots: bool = True) -> Persist:
    """Return a random write that may follow a state."""
    log = state.log
    term = state.current_term + (random.random() < 0.2)
    vote = random.choice([None, 0, 1, 2])
    kind = random.choice(["append", "append", "append", "replace", "vote"] + ["compact", "install"] * snapshots)
    new = tuple(
        Entry(max(term, 1), random.choice([None, b"", random.randbytes(random.randrange(200))]))
        for _ in range(random.randrange(1, 4))
    )
    after = log.last_index + 1
    if kind == "replace":
        return Persist(term, vote, random.randint(log.first_index, after), new)
    if kind == "compact" and log.entries:
        index = random.randint(log.first_index, log.last_index)
        return Persist(term, vote, after, (), Snapshot(index, log.term_at(index), b"snapshot %d" % index))
    if kind == "install":
        index = log.last_index + random.randrange(1, 9)
        return Persist(term, vote, index + 1, (), Snapshot(index, max(term, 1), b"snapshot %d" % index))
    return Persist(term, vote, after, new if kind == "append" else ())


def some_writes(random: Random, count: int, snapshots: bool = True) -> list[Persist]:
    """Return consecutive random writes, starting with an empty disk."""
    state = DurableState()
    writes = []
    for _ in range(count):
        writes.append(next_write(random, state, snapshots))
        state = persisted(state, writes[-1])
    return writes

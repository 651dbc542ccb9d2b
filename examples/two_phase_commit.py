"""Two-phase commit, as in Gray and Lamport, "Consensus on Transaction Commit" (2006).

    python examples/two_phase_commit.py

TLC and Stateright count 288 states for three resource managers, and 8,832 for five.
"""

from typing import NamedTuple

from raftproof import Deliver, Send, Step, System, always, check, describe, sometimes


class Transaction(NamedTuple):
    decision: str | None = None
    prepared: frozenset[int] = frozenset()


class TransactionManager:
    def __init__(self, resources, needed):
        self.resources = range(1, resources + 1)
        self.needed = needed

    def initial(self, pid):
        return Transaction()

    def inputs(self, state):
        if state.decision:
            return []
        return ["abort", "commit"] if len(state.prepared) >= self.needed else ["abort"]

    def step(self, state, input):
        if isinstance(input, Deliver):
            return None if state.decision else Step(state._replace(prepared=state.prepared | {input.sender}))
        return Step(state._replace(decision=input), [Send(pid, input) for pid in self.resources])


class ResourceManager:
    def initial(self, pid):
        return "working"

    def inputs(self, state):
        return ["prepare", "abort"] if state == "working" else []

    def step(self, state, input):
        if isinstance(input, Deliver):
            return Step("committed" if input.message == "commit" else "aborted")
        return Step("prepared", [Send(0, "prepared")]) if input == "prepare" else Step("aborted")


def permute(value, permutation):
    """Permute the resource managers. Only the transaction contains their pids."""
    if isinstance(value, Transaction):
        return value._replace(prepared=frozenset(permutation[pid] for pid in value.prepared))
    return value


def two_phase_commit(resources=3, needed=None):
    """Return the system. A correct manager needs all resources to be prepared."""
    manager = TransactionManager(resources, needed or resources)
    return System([manager, *[ResourceManager()] * resources], permute=permute)


SYSTEM = two_phase_commit()
PROPERTIES = [
    always("Consistency", lambda one, other: (one, other) != ("committed", "aborted"), over="pair"),
    sometimes("All commit", lambda states, _: set(states[1:]) == {"committed"}, over="cluster"),
    sometimes("All abort", lambda states, _: set(states[1:]) == {"aborted"}, over="cluster"),
]

if __name__ == "__main__":
    print(describe(check(SYSTEM, PROPERTIES, mode="bfs")))

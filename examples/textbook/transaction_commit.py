"""The problem that two-phase commit solves (Gray and Lamport, "Consensus on transaction commit", 2006)."""

from functools import partial

from raftproof import always, shared_variables

MANAGERS = 3


def with_state(states, me, new):
    return (*states[:me], new, *states[me + 1 :])


def prepare(me, states):
    return with_state(states, me, "prepared") if states[me] == "working" else None


def decide(me, states):
    if states[me] == "prepared" and set(states) <= {"prepared", "committed"}:
        yield with_state(states, me, "committed")
    if states[me] in ("working", "prepared") and "committed" not in states:
        yield with_state(states, me, "aborted")


SYSTEM = shared_variables(
    ("working",) * MANAGERS,
    {f"{action.__name__}({me})": partial(action, me) for me in range(MANAGERS) for action in (prepare, decide)},
    fairness="none",
)
PROPERTIES = [always("Consistent", lambda states: not {"committed", "aborted"} <= set(states))]

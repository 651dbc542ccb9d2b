"""A barrier: no process begins its next round before all have arrived."""

from raftproof import always_step, no_deadlock, shared_variables

N = 6

EVERYBODY = frozenset(range(N))


def arrive(waiting):
    yield from (waiting | {me} for me in EVERYBODY - waiting)


def release(waiting):
    return frozenset() if waiting == EVERYBODY else None


SYSTEM = shared_variables(frozenset(), {"arrive": arrive, "release": release}, fairness="none")
PROPERTIES = [
    always_step("Nobody leaves early", lambda waiting, _, step: waiting <= step.state or waiting == EVERYBODY),
    no_deadlock(),
]

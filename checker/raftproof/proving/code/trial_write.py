"""Runs a design's class on CPython until it applies a write. A class that does nothing refines every specification."""

from collections import deque
from contextlib import suppress
from itertools import product

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.description import Description

CLUSTER_SIZES = (3, 2, 4, 5)
ROUNDS = 3
"""How often each server times out. Some designs let a server wait for several timeouts before it campaigns."""

MAX_DELIVERIES = 1_000
"""The maximum number of messages that are delivered after one input, in case the servers never fall silent."""

WRITE = core.ClientRequest(b"write")

NO_WRITE = f"no cluster of {min(CLUSTER_SIZES)} to {max(CLUSTER_SIZES)} servers applied a write in a run without faults"


def applies_a_write(design: Description) -> bool:
    """Return whether some cluster of several servers applies a client's write if no message is lost."""
    for size, options in product(CLUSTER_SIZES, design.trial_options):
        with suppress(Exception):  # the other theorems report an exception
            if cluster_applies_a_write(design.for_trial(size, options), size):
                return True
    return False


def cluster_applies_a_write(rules: Raft, size: int) -> bool:
    states = [rules.start(server) for server in range(size)]
    inputs: tuple[core.Input, ...] = (core.ElectionTimeout(), core.HeartbeatTimeout(), WRITE, core.HeartbeatTimeout())
    for _, first_server, first_input in product(range(ROUNDS), range(size), inputs):
        waiting: deque[tuple[int, core.Input]] = deque([(first_server, first_input)])
        for _ in range(MAX_DELIVERIES):
            if not waiting:
                break
            server, given = waiting.popleft()
            states[server], outputs = rules.step(states[server], given)
            if any(isinstance(output, core.Apply) and output.entry.command == WRITE.command for output in outputs):
                return True
            waiting += [
                (send.to, core.Receive(server, send.message)) for send in outputs if isinstance(send, core.Send)
            ]
    return False

"""A short run of three servers, which shows what a class does without declaring it."""

from collections import deque
from collections.abc import Iterator
from contextlib import suppress

from raftimpl.additions import added_classes
from raftimpl.core import types as core
from raftimpl.core.raft import MAX_APPEND_BYTES, Raft

TRIAL_INPUTS: tuple[core.Input, ...] = (
    *(core.ElectionTimeout(),) * 3,  # rules with priorities let some timeouts pass
    core.ClientRequest(b"trial"),
    core.HeartbeatTimeout(),
    core.ReadRequest(1),
    core.Compact(1, b"trial"),
    core.TransferLeadership(1),
    core.CheckQuorum(),
)

MAX_TRIAL_STEPS = 200
"""The most steps that follow from one input of the trial, because wrong rules may answer each other without end."""


def classes_in_trial(rules: type[Raft]) -> Iterator[type]:
    """Yield the classes in the states and outputs of the trial that are not the core's."""
    for pre_vote in (False, True):
        with suppress(Exception):  # the tool reports what is wrong with the rules
            for step in trial_steps(rules(3, 8, MAX_APPEND_BYTES, spares=0, pre_vote=pre_vote)):
                yield from added_classes(step)


def trial_steps(raft: Raft) -> Iterator[core.Step]:
    """Yield the steps of three servers, each of which gets all `TRIAL_INPUTS` in turn. Every message arrives."""
    servers = [raft.start(server) for server in range(3)]
    for server in range(len(servers)):
        for first in TRIAL_INPUTS:
            queue: deque[tuple[int, core.Input]] = deque([(server, first)])
            for _ in range(MAX_TRIAL_STEPS):
                if not queue:
                    break
                to, input = queue.popleft()
                with suppress(core.MalformedInputError):
                    step = raft.step(servers[to], input)
                    yield step
                    servers[to] = step.state
                    sends = (output for output in step.outputs if isinstance(output, core.Send))
                    queue += [(send.to, core.Receive(to, send.message)) for send in sends]

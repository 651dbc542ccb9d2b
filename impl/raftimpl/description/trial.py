"""A short run of three servers, which shows what a class does without declaring it."""

from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import suppress

from raftimpl.additions import added_classes
from raftimpl.core import types as core
from raftimpl.core.raft import MAX_APPEND_BYTES, Raft

ELECTION = (core.ElectionTimeout(),) * 3  # rules with priorities let some timeouts pass

TRIAL_INPUTS: tuple[core.Input, ...] = (
    *ELECTION,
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
            run = TrialRun(rules(3, 8, MAX_APPEND_BYTES, spares=0, pre_vote=pre_vote))
            for server in range(len(run.servers)):
                for step in run.give(server, TRIAL_INPUTS):
                    yield from added_classes(step)


def keeps_members_outside_the_log(rules: type[Raft]) -> bool:
    """Return whether the rule `configuration` disregards a membership change that is committed in the log."""
    with suppress(Exception):
        raft = rules(3, 8, MAX_APPEND_BYTES, spares=0, pre_vote=False)
        for other, removed in ((1, 2), (2, 1)):  # fixed members may equal one of the two by chance
            members = core.Configuration(frozenset({0, other}), removed=frozenset({removed}))
            log = core.EMPTY_LOG.extended((core.Entry(1, None, members),))
            # A server learns that the change is committed, because some designs use it only then.
            heartbeat = core.Receive(other, core.AppendEntries(1, 1, 1, (), leader_commit=1))
            state, _ = raft.step(raft.start(0, core.DurableState(1, None, log)), heartbeat)
            if state.commit_index == 1 and raft.configuration(state).voters != members.voters:
                return True
    return False


class TrialRun:
    """Three servers, between which every message arrives at once."""

    def __init__(self, raft: Raft) -> None:
        self._raft = raft
        self.servers = [raft.start(server) for server in range(3)]

    def give(self, server: int, inputs: Iterable[core.Input]) -> Iterator[core.Step]:
        """Give a server some inputs in turn, and yield all steps that follow."""
        for first in inputs:
            queue: deque[tuple[int, core.Input]] = deque([(server, first)])
            for _ in range(MAX_TRIAL_STEPS):
                if not queue:
                    break
                to, input = queue.popleft()
                with suppress(core.MalformedInputError):
                    step = self._raft.step(self.servers[to], input)
                    self.servers[to] = step.state
                    sends = (output for output in step.outputs if isinstance(output, core.Send))
                    queue += [(send.to, core.Receive(to, send.message)) for send in sends]
                    yield step

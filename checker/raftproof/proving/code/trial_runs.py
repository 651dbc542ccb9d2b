"""Random runs of a design on CPython, from which the prover guesses its classes and invariants."""

from collections.abc import Iterator
from random import Random
from typing import Any, NamedTuple

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.design import disk_after_write

SERVERS = 3


class TrialStep(NamedTuple):
    """A server's state after a step or a start, and the messages that it has sent."""

    state: core.ServerState
    sends: tuple[core.Send, ...] = ()


def random_run(rules: Raft, seed: int, steps: int) -> Iterator[TrialStep]:
    """Yield the steps of a run with timeouts, requests, restarts, late messages, and one server at a time cut off."""
    random = Random(seed)
    states = [rules.start(server) for server in range(SERVERS)]
    disks = [core.EMPTY_DISK] * SERVERS
    yield from map(TrialStep, states)
    network: list[tuple[int, core.Receive]] = []
    cut_off = None
    for number in range(steps):
        if random.random() < 0.05:
            cut_off = random.choice((None, *range(SERVERS)))
        server = random.randrange(SERVERS)
        if random.random() < 0.02:
            states[server] = rules.start(server, disks[server])
            yield TrialStep(states[server])
        given: core.Input
        if network and random.random() < 0.8:
            server, given = network.pop(random.randrange(len(network)) if random.random() < 0.3 else 0)
            if cut_off in (server, given.sender):
                continue
        else:
            given = random_input(random, states[server], number)
        states[server], outputs = rules.step(states[server], given)
        for write in (output for output in outputs if isinstance(output, core.Persist)):
            disks[server] = disk_after_write(disks[server], write)
        sends = tuple(output for output in outputs if isinstance(output, core.Send))
        network += [(send.to, core.Receive(server, send.message)) for send in sends]
        yield TrialStep(states[server], sends)


def random_input(random: Random, state: core.ServerState, number: int) -> Any:
    weights = {
        core.ClientRequest(b"x"): 6,
        core.HeartbeatTimeout(): 4,
        core.ElectionTimeout(): 4,
        core.ReadRequest(number): 1,
        core.CheckQuorum(): 1,
        core.TransferLeadership(number % SERVERS): 1,
        core.Compact(state.commit_index, b"x"): 1,
    }
    return random.choices(list(weights), list(weights.values()))[0]

"""Calls of the Python API: python -m benchmarks.growth.programs.api FUNCTION SIZE."""

import json
import sys
from collections import deque
from pathlib import Path
from typing import Any

from benchmarks.growth.programs import models

import raftproof


def history_of_records(_: int) -> None:
    with Path("history.jsonl").open(encoding="utf-8") as lines:
        assert raftproof.judge_history(list(map(json.loads, lines)), model="keyvalue").is_positive


def history_of_own_model(_: int) -> None:
    from raftproof.judging.history import UNKNOWN, Model

    class Ledger(Model):
        """A counter that remembers each of its totals, so that its state grows."""

        functions = frozenset({"add", "read"})

        def initial(self) -> tuple[int, ...]:
            return (0,)

        def step(self, state: Any, operation: Any, result: Any) -> tuple[int, ...] | None:
            if operation.function == "add":
                return (*state, state[-1] + operation.value)
            return state if result in (UNKNOWN, state[-1]) else None

    assert raftproof.judge_history("history.jsonl", model=Ledger()).is_positive


def linearizable_store(requests: int) -> None:
    from raftproof.clients import Client, RecordCalls, Register, linearizable

    class Store:
        def initial(self, pid: int) -> None:
            return None

        def inputs(self, value: int | None) -> list[str]:
            return []

        def step(self, value: int | None, input: Any) -> Any:
            request = input.message
            if request.function == "read":
                return raftproof.Step(value, [request.answer(value)])
            return raftproof.Step(request.value, [request.answer()])

    client = Client(*[(0, "write", number) if number % 2 else (0, "read") for number in range(requests)])
    system = raftproof.System([Store(), client], network=raftproof.Network.FIFO, constraint=RecordCalls())
    assert raftproof.check(system, [linearizable(Register())]).is_positive


def graph_of_states(states: int) -> None:
    assert len(raftproof.state_graph(models.grid(states)[0])) > 0.9 * states


def random_walk(steps: int) -> None:
    assert raftproof.simulate(*models.long_way(steps + 1), seed=1, steps=steps, walks=1).is_positive


def own_invariant(terms: int) -> None:
    committed = raftproof.always(
        "Commits Are Stored", lambda node: node.server.commit_index <= node.server.log.last_index
    )
    result = raftproof.check_raft(servers=1 + 2 * terms, terms=1 + terms, writes=0, crashes=0, properties=[committed])
    assert result.is_positive


def core_steps(writes: int) -> None:
    from raftimpl.core import ClientRequest, ElectionTimeout, Raft, Receive, Send

    raft = Raft(servers=3)
    states = [raft.start(server) for server in range(3)]
    for first in [ElectionTimeout(), *(ClientRequest(b"%d" % number) for number in range(writes))]:
        inputs: deque[tuple[int, Any]] = deque([(0, first)])
        while inputs:
            server, input = inputs.popleft()
            states[server], outputs = raft.step(states[server], input)
            inputs += [(sent.to, Receive(server, sent.message)) for sent in outputs if isinstance(sent, Send)]
    assert states[0].commit_index > writes


def nested_majorities(servers: int) -> None:
    from raftproof.proving import Deployment, check_deployment, majority_of

    groups = [majority_of(*(f"s{number}" for number in range(first, servers, 3))) for first in range(3)]
    assert check_deployment(Deployment(rule=majority_of(*groups))).is_positive


if __name__ == "__main__":
    globals()[sys.argv[1]](int(sys.argv[2]))

"""A node of the library for the upgrade test, which also runs it with the code of the previous release.

It answers each line of its input: "issue", "propose ID COMMAND", "lead NAME", "horizon" or "state".
"""

import json
import sys

from raftserver.node import BlockingNode, Limits, RequestFailedError, Timing
from raftserver.node.replica import split_snapshot

PEERS = {"a": "http://127.0.0.1:7101", "b": "http://127.0.0.1:7102", "c": "http://127.0.0.1:7103"}

LIMITS = Limits(snapshot_entries=10, catch_up_entries=2, retained_entries=1, request_ids=8)
"""Ids are soon forgotten, and a node that was down needs a snapshot."""

if hasattr(LIMITS, "request_key_lifetime"):  # the step that the changelog asks of a program with its own keys
    LIMITS = LIMITS._replace(request_key_lifetime=0.1)


class Ledger:
    def __init__(self) -> None:
        self.commands: list[str] = []

    def apply(self, command: str) -> int:
        self.commands.append(command)
        return len(self.commands)

    def snapshot(self) -> bytes:
        return json.dumps(self.commands).encode()

    def restore(self, snapshot: bytes) -> None:
        self.commands = json.loads(snapshot)

    state_hash = snapshot


def known_ids(node: BlockingNode[Ledger]) -> list[str]:
    header, _ = split_snapshot(node._node.driver.replica.to_snapshot())
    return [request_id for request_id, _ in header.requests]


def answer(node: BlockingNode[Ledger], words: list[str]) -> object:
    match words:
        case ["issue"]:
            return node.new_request_id()
        case ["horizon"]:
            return node.read(lambda _: node._node.driver.replica.requests.keeps_horizon)
        case ["propose", request_id, command]:
            return node.propose(command, request_id=request_id)
        case ["lead", name]:
            node.read(id)
            if node.leadership.is_leader:
                node.transfer_leadership(name)
            return node.leadership.leader and node.leadership.leader.name
    return node.read(lambda ledger: (ledger.commands, known_ids(node)))


if __name__ == "__main__":
    name = sys.argv[1]
    with BlockingNode.start(Ledger, name, PEERS, name, limits=LIMITS, timing=Timing(request_timeout=1)) as node:
        for line in sys.stdin:
            try:
                print(json.dumps(answer(node, line.split())), flush=True)
            except RequestFailedError as error:
                print(json.dumps(error.reason.name), flush=True)

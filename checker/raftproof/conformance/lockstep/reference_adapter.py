"""An adapter for the reference implementation: `python -m raftproof.conformance.lockstep.reference_adapter`.

It is also an example for other adapters: docs/guides/lockstep.md explains how to write one.
"""

import argparse
import json
import sys
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from raftimpl import trace
from raftimpl.core import types as core
from raftimpl.core.raft import Raft, persisted
from raftproof.errors import RaftproofError
from raftproof.raft.mutants import MUTANTS
from raftproof.raft.rules import variant_name, variant_named, variant_text

BATCH = 2
"""Maximum number of entries in one AppendEntries: few, so that followers need several messages to catch up."""


class Sent(NamedTuple):
    """A message as the implementation has sent it."""

    sender: int
    to: int
    message: core.Message


class ReferenceAdapter:
    """A cluster of the reference implementation that executes requests."""

    def __init__(self, variant: type[Raft] = Raft, name: str = "raftimpl") -> None:
        self.name = name
        self._variant = variant

    def ask(self, request: Mapping[str, Any]) -> dict[str, Any]:
        """Execute a request; return the steps of the servers."""
        if request["do"] == "begin":
            return self._begin(request["servers"], request.get("spares", ()))
        try:
            return {"steps": self._do(request)}
        except Exception as error:  # any exception is a failure of the implementation
            return {"error": f"{type(error).__name__}: {error}"}

    def _begin(self, members: Sequence[str], spares: Sequence[str]) -> dict[str, Any]:
        names = [*members, *spares]
        self._names = names
        self._raft = self._variant(len(members), BATCH, spares=len(spares))
        self._messages: list[Sent] = []  # the id of a message is its position here
        self._disks = [core.DurableState() for _ in names]
        self._servers = [self._raft.start(server) for server in range(len(names))]
        return {
            "peer": self.name,
            "header": trace.header(members, source=self.name),
            "can": ["crash_after"],
            "steps": [trace.start_record(names, server) for server in self._servers],
        }

    def _do(self, request: Mapping[str, Any]) -> list[dict[str, Any]]:
        if request["do"] == "deliver":
            sender, to, message = self._messages[request["message"]]
            return self._step(to, core.Receive(sender, message), request)
        server = self._names.index(request["server"])
        match request["do"]:
            case "timeout":
                return self._step(server, core.ElectionTimeout(), request)
            case "heartbeat":
                return self._step(server, core.HeartbeatTimeout(), request)
            case "propose":
                return self._step(server, core.ClientRequest(request["value"].encode()), request)
            case "change":
                change = core.Change(self._names.index(request["member"]), core.Membership(request["to"]))
                return self._step(server, core.ClientRequest(None, change), request)
            case "restart":
                return [self._restart(server)]
        return []  # a crash: its volatile state is dropped at the restart

    def _step(self, server: int, input: core.Input, request: Mapping[str, Any]) -> list[dict[str, Any]]:
        """Execute a step of a server, with all outputs or only those before the crash."""
        before = self._servers[server]
        after, outputs = self._raft.step(before, input)
        crash_after = request.get("crash_after")
        done = outputs if crash_after is None else outputs[:crash_after]
        for output in done:
            if isinstance(output, core.Persist):
                self._disks[server] = persisted(self._disks[server], output)
        if done == outputs:
            return self._record(before, input, after, done)
        known = trace.known_of_torn_step(before, after, self._disks[server], done)
        return self._record(before, input if known is after else None, known, done)

    def _record(
        self, before: core.ServerState, input: core.Input | None, after: core.ServerState, done: Sequence[core.Output]
    ) -> list[dict[str, Any]]:
        """Keep the new state and the sent messages; return the record of the step, if anything has happened."""
        self._servers[before.id] = after
        if after == before and not done:
            return []
        record = trace.step_record(self._names, before, input, after, done)
        sends = [output for output in done if isinstance(output, core.Send)]
        for sent, message in zip(sends, record["sends"], strict=True):
            message["id"] = len(self._messages)
            self._messages.append(Sent(before.id, sent.to, sent.message))
        return [record]

    def _restart(self, server: int) -> dict[str, Any]:
        known = self._servers[server].log
        self._servers[server] = self._raft.start(server, self._disks[server])
        return trace.start_record(self._names, self._servers[server], known)


def main() -> None:
    parser = argparse.ArgumentParser(description="Adapter for the reference implementation in lockstep.")
    parser.add_argument("--mutant", choices=MUTANTS, help="use the rules of this broken variant")
    parser.add_argument("--rules", metavar="MODULE:CLASS", help="use this subclass of Raft")
    try:
        name = variant_name(**vars(parser.parse_args()))
    except RaftproofError as error:
        parser.error(str(error))
    adapter = ReferenceAdapter(variant_named(name), f"raftimpl{variant_text(name)}")
    for line in sys.stdin:
        print(json.dumps(adapter.ask(json.loads(line))), flush=True)


if __name__ == "__main__":
    main()

"""A lockstep adapter for PySyncObj: see README.md.

The servers run without sockets, threads and real time. Each has its own clock, which only `timeout` and `heartbeat`
advance, and a transport that hands its messages to the adapter.

How the library maps to a trace (docs/reference/traces.md):

- Every log begins with the same entry of term 0 at index 1. A trace has no such entry, so all indexes are one less.
- `next_node_idx`, the response to `append_entries`, has no term. The trace shows the term of its sender. The receiver
  cannot see this term, and acts on responses of any term. `--discard-late-answers` drops those of older terms, as if
  the library checked the term.
- The library counts votes, but does not remember the voters, so the state has no `votes`.
- `apply_command` (a forwarded proposal) and its response have the type `Other`.
- The library works in ticks of its loop. After each input, the adapter ticks until nothing changes, without advancing
  the clock. Each further tick is a step with the event "other".
- Without `--journal`, nothing is on disk, and crashes are not supported. With it, a crash keeps all data that was
  written to files: the library never fsyncs. Messages to a crashed server are lost, as with TCP; its own still arrive.
- Log compaction and snapshots are off.
"""

import argparse
import json
import pickle
import random
import sys
from collections.abc import Mapping, Sequence
from functools import cache
from operator import attrgetter
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

from pysyncobj import SyncObj, SyncObjConf, replicated, syncobj
from pysyncobj.node import Node
from pysyncobj.transport import Transport
from pysyncobj.version import VERSION

NEVER = 10**9
"""Seconds, or entries, that are never reached."""

EPSILON_S = 0.001
"""Added to a deadline, so that it has passed."""

MAX_TICKS = 10
"""While its clock stands still, the library is idle after two ticks."""

FIRST = 1
"""The library's index of the place before the first entry."""

ROLES = {0: "follower", 1: "candidate", 2: "leader"}


class Clock:
    """Replaces the library's clock. `now` is the time of the running server, in seconds."""

    now = 0.0

    def __call__(self) -> float:
        return self.now


CLOCK = Clock()


class Sent(NamedTuple):
    """A sent message."""

    shown: dict[str, Any]
    """The message in the trace."""
    message: dict[str, Any]
    """The message of the library."""
    receiver_starts: int
    """How often the receiver had started. A restart closes the connection, and the message is lost."""


class Outbox(Transport):
    """A transport that keeps the sent messages, each with the number of its receiver."""

    def __init__(self) -> None:
        super().__init__(None, None, None)
        self.sent: list[tuple[int, dict[str, Any]]] = []

    def send(self, node: Node, message: dict[str, Any]) -> bool:
        self.sent.append((node.id, message))
        return True


class Store(SyncObj):
    """A state machine without state: only the log is judged."""

    @replicated
    def write(self, value: str) -> None:
        pass


class Server:
    """A server of the library.

    Its id is a number, not its name: the library iterates over sets of servers, and the order of a set of strings
    differs between processes.
    """

    def __init__(self, number: int, names: Sequence[str], journal: Path | None) -> None:
        self._number = number
        self._names = names
        self._journal = journal
        self.name = names[number]
        self.starts = 0
        self.is_up = False
        self.shown: dict[str, Any] = {}
        self.log: list[dict[str, Any]] = []
        self._clock = 0.0

    def start(self) -> None:
        """Start from the journal, if there is one."""
        CLOCK.now = self._clock
        self._nodes = {number: Node(number) for number in range(len(self._names))}
        self._transport = Outbox()
        configuration = SyncObjConf(
            autoTick=False,
            logCompactionMinEntries=NEVER,
            logCompactionMinTime=NEVER,
            journalFile=str(self._journal) if self._journal else None,
        )
        others = [node for number, node in self._nodes.items() if number != self._number]
        self._server = Store(self._nodes[self._number], others, configuration, transport=self._transport)
        self.starts += 1
        self.is_up = True

    def crash(self) -> None:
        """Close the files, as the end of a process does."""
        self._private("raftLog")._destroy()
        self.is_up = False

    def connect(self, other: "Server") -> None:
        self._transport._onNodeConnected(self._nodes[other._number])

    def disconnect(self, other: "Server") -> None:
        self._transport._onNodeDisconnected(self._nodes[other._number])

    def receive(self, sender: int, message: dict[str, Any]) -> None:
        CLOCK.now = self._clock
        self._transport._onMessageReceived(self._nodes[sender], message)

    def propose(self, value: str) -> None:
        """Queue a command for the next tick."""
        self._server.write(value)

    def let_election_timeout_pass(self) -> None:
        """Advance the clock past the election deadline, and for a leader past its quorum check."""
        if self.role == "leader":
            self._clock += self._server.conf.leaderFallbackTimeout + EPSILON_S
        self._clock = max(self._clock, self._private("raftElectionDeadline")) + EPSILON_S

    def let_heartbeat_interval_pass(self) -> None:
        self._clock += self._server.conf.appendEntriesPeriod + EPSILON_S

    def tick(self) -> None:
        CLOCK.now = self._clock
        self._server.doTick()

    def take_sent(self) -> list[tuple[int, dict[str, Any]]]:
        """Return the messages since the last call, each with the number of its receiver."""
        sent = self._transport.sent
        self._transport.sent = []
        return sent

    @property
    def role(self) -> str:
        return ROLES[self._private("raftState")]

    def state(self) -> dict[str, Any]:
        """Return the state for the trace."""
        vote = self._private("votedForNodeId")
        state = {
            "term": self._private("raftCurrentTerm"),
            "vote": None if vote is None else self._names[vote],
            "role": self.role,
            "commit": self._private("raftCommitIndex") - FIRST,
            "last": self._private("raftLog")[-1][1] - FIRST,
        }
        if self.role == "leader":
            # The library's match indexes begin at 0, below FIRST.
            match = self._private("raftMatchIndex")
            state["match"] = {
                self._names[node.id]: max(0, match[node] - FIRST) for node in sorted(match, key=attrgetter("id"))
            }
        return state

    def entries(self) -> list[dict[str, Any]]:
        """Return the log for the trace."""
        return [traced_entry(entry) for entry in self._private("raftLog")[FIRST:]]

    def _private(self, name: str) -> Any:
        """Return a private variable: the public API shows neither the log nor the vote."""
        return getattr(self._server, f"_SyncObj__{name}")


@cache
def traced_entry(entry: tuple[bytes, int, int]) -> dict[str, Any]:
    """Return a log entry of the library as a trace has it."""
    command, _, term = entry
    content = bytes(command[1:])  # the first byte is the kind
    return {"term": term, "data": repr(pickle.loads(content)) if content else "no-op"}


def traced_message(message: dict[str, Any], term: int) -> dict[str, Any]:
    """Return a message of the library as a trace has it. `term` is the sender's, for those that carry none."""
    kind = message["type"]
    if kind == "request_vote":
        last_index = message["last_log_index"] - FIRST
        return {
            "type": "RequestVote",
            "term": message["term"],
            "last_index": last_index,
            "last_term": message["last_log_term"],
        }
    if kind == "response_vote":
        return {"type": "RequestVoteResponse", "term": message["term"], "granted": True}
    if kind == "append_entries" and message.get("prevLogIdx") is not None:
        return {
            "type": "AppendEntries",
            "term": message["term"],
            "prev_index": message["prevLogIdx"] - FIRST,
            "prev_term": message["prevLogTerm"],
            "entries": [traced_entry(entry) for entry in message["entries"]],
            "commit": message["commit_index"] - FIRST,
        }
    if kind == "next_node_idx" and message["success"]:
        matches_up_to = message["next_node_idx"] - 1 - FIRST
        return {"type": "AppendEntriesResponse", "term": term, "success": True, "index": max(0, matches_up_to)}
    if kind == "next_node_idx":
        return {"type": "AppendEntriesResponse", "term": term, "success": False}
    # A leader that takes a follower's log to be longer than its own sends append_entries without any place
    return {"type": "Other", "term": message.get("term", term), "what": kind}


class Cluster:
    """Executes the requests of the lockstep protocol."""

    def __init__(self, has_journal: bool, discards_late_answers: bool) -> None:
        self._has_journal = has_journal
        self._discards = discards_late_answers
        self._files: TemporaryDirectory[str] | None = None
        self._names: tuple[str, ...] = ()
        self._servers: dict[str, Server] = {}
        self._sent: list[Sent] = []

    def ask(self, request: Mapping[str, Any]) -> dict[str, Any]:
        """Execute a request; return the response."""
        if request["do"] in ("crash", "restart") and not self._has_journal:
            return {"unsupported": "without a journal a server has nothing on its disk"}
        try:
            if request["do"] == "begin":
                return self._begin(request["servers"], request["seed"])
            return {"steps": self._do(request)}
        except Exception as error:  # any exception is a failure of the library
            return {"error": f"{type(error).__name__}: {error}"}

    def close(self) -> None:
        """End all servers, and remove their files."""
        for server in self._servers.values():
            if server.is_up:
                server.crash()
        self._servers = {}
        if self._files:
            self._files.cleanup()

    def _begin(self, names: Sequence[str], seed: int) -> dict[str, Any]:
        self.close()
        syncobj.random = random.Random(seed)  # for the election timeouts
        self._names = tuple(names)
        self._sent = []
        if self._has_journal:
            self._files = TemporaryDirectory(prefix="pysyncobj-")
        for number, name in enumerate(names):
            journal = Path(self._files.name) / str(number) if self._files else None
            self._servers[name] = Server(number, self._names, journal)
        steps = [step for server in self._servers.values() for step in self._start(server)]
        name = f"PySyncObj {VERSION}, {'with a' if self._has_journal else 'without'} journal"
        name += ", late answers discarded" if self._discards else ""
        header = {"format": "raftproof/trace/1", "servers": list(names), "network": "fifo", "source": name}
        return {"peer": name, "header": header, "steps": steps}

    def _do(self, request: Mapping[str, Any]) -> list[dict[str, Any]]:
        if request["do"] == "deliver":
            return self._deliver(self._sent[request["message"]])
        server = self._servers[request["server"]]
        match request["do"]:
            case "timeout":
                server.let_election_timeout_pass()
            case "heartbeat" if server.role == "leader":
                server.let_heartbeat_interval_pass()
            case "heartbeat":
                return []
            case "propose":
                server.propose(request["value"])
            case "crash":
                return self._crash(server)
            case "restart":
                return self._start(server)
        return self._ticks(server, request["do"])

    def _start(self, server: Server) -> list[dict[str, Any]]:
        server.start()
        for other in self._servers.values():
            if other is not server and other.is_up:
                other.connect(server)
                server.connect(other)
        return [self._step(server, "start"), *self._ticks(server, "other")]

    def _crash(self, server: Server) -> list[dict[str, Any]]:
        server.crash()
        for other in self._servers.values():
            if other.is_up:
                other.disconnect(server)
        return []

    def _deliver(self, sent: Sent) -> list[dict[str, Any]]:
        to = self._servers[sent.shown["to"]]
        if not to.is_up or to.starts != sent.receiver_starts:
            return []
        if self._discards and sent.message["type"] == "next_node_idx" and sent.shown["term"] < to.shown["term"]:
            return []
        to.receive(self._names.index(sent.shown["from"]), sent.message)
        return [{**self._step(to, "receive"), "message": sent.shown}, *self._ticks(to, "other")]

    def _ticks(self, server: Server, event: str) -> list[dict[str, Any]]:
        """Tick a server until nothing changes. The first step has the event `event`."""
        steps: list[dict[str, Any]] = []
        for _ in range(MAX_TICKS):
            before = server.shown
            server.tick()
            step = self._step(server, "other" if steps else event)
            if step["state"] == before and not step["sends"] and "log" not in step:
                return steps
            steps.append(step)
        raise RuntimeError(f"server {server.name} is not idle after {MAX_TICKS} ticks")

    def _step(self, server: Server, event: str) -> dict[str, Any]:
        """Return the changes and messages of a server since its last step."""
        server.shown = server.state()
        step = {"server": server.name, "event": event, "state": server.shown}
        log = server.entries()
        before = server.log
        if log != before:
            pairs = enumerate(zip(log, before, strict=False))
            keep = next((place for place, (new, old) in pairs if new != old), min(len(log), len(before)))
            step["log"] = {"keep": keep, "entries": log[keep:]}
        server.log = log
        step["sends"] = [self._send(server, self._names[to], message) for to, message in server.take_sent()]
        return step

    def _send(self, server: Server, to: str, message: dict[str, Any]) -> dict[str, Any]:
        """Keep a message for a later `deliver`; return it for the trace."""
        shown = {"id": len(self._sent), "from": server.name, "to": to, **traced_message(message, server.shown["term"])}
        self._sent.append(Sent(shown, message, self._servers[to].starts))
        return shown


def main() -> None:
    """Answer the requests on stdin."""
    parser = argparse.ArgumentParser(description="PySyncObj as an adapter for lockstep.")
    parser.add_argument("--journal", action="store_true", help="keep the log in files, so that servers can crash")
    parser.add_argument("--discard-late-answers", action="store_true", help="drop acknowledgements of older terms")
    chosen = parser.parse_args()
    syncobj.monotonicTime = CLOCK
    cluster = Cluster(chosen.journal, chosen.discard_late_answers)
    for line in sys.stdin:
        print(json.dumps(cluster.ask(json.loads(line))), flush=True)
    cluster.close()


if __name__ == "__main__":
    main()

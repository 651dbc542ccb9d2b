"""Turn a request into calls to a `Server`, and report their effects as steps."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from copy import copy
from inspect import iscoroutinefunction
from typing import Any

import msgspec

from raftproof.common.errors import UsageError
from raftproof.kit.python.event_loop import EventLoopServer, RemoteReply
from raftproof.kit.python.failures import FAILURES
from raftproof.kit.python.figure_2 import REPLIES, STATE_FIELDS, LibraryServer, require_index_of_empty_log
from raftproof.kit.python.server import Json, ObservedVote, Sent, Server

ARGUMENTS: Mapping[str, tuple[str, ...]] = {
    "timeout": (),
    "heartbeat": (),
    "propose": ("value",),
    "crash": (),
    "change": ("member", "to"),
    "change_voters": ("add", "remove"),
    "compact": (),
    "read": ("read",),
    "transfer": ("member",),
    "check_quorum": (),
    "unreachable": ("member",),
    "apply": (),
    "advance_clock": (),
}
"""The `Server` methods that requests call, each with the fields of the request that become its arguments."""

METHODS = {"tick": "advance_clock"}
"""The `Server` method that each request calls, where its name differs from the request's."""

OPTIONAL = ("applied", "change", "change_voters", "compact", "read", "transfer", "check_quorum", "unreachable")
"""The optional `Server` methods. Defining one of them declares the capability of the same name."""

CALLED_METHODS = (
    *ARGUMENTS,
    "start",
    "receive",
    "run_once",
    "state",
    "log",
    "describe",
    "applied",
    "store",
    "promises",
)

WRITE_REQUESTS = ("sync", "complete", "fail")

REQUESTS = sorted({*ARGUMENTS, *METHODS, *WRITE_REQUESTS, "deliver", "restart"} - {*METHODS.values()})
"""The requests that a server can declare as unsupported."""

EVENTS = {
    "restart": "start",
    "deliver": "receive",
    "change": "propose",
    "change_voters": "propose",
    "apply": "other",
    "tick": "other",
    "unreachable": "other",
}
"""The `event` under which a request's step is reported, where it differs from the request's name."""

QUIET_EVENTS = ("timeout", "heartbeat", "propose", "other")
"""The kinds of step that are reported only if they have a visible effect."""

STATE_KEYS = {"term", "vote", "role", "commit"}
MUTABLE_KEYS = ("match", "votes")

MAX_ITERATIONS = 100
"""The most iterations of a library's loop after one input. A library that is still busy then counts as failed."""


class Messages:
    """Stores all sent messages and their descriptions by id."""

    def __init__(self) -> None:
        self.sent: list[Sent] = []
        self.described: list[Json] = []

    def add(self, sent: Sent, description: Json) -> Json:
        """Store a message with its sender's description, and return the message as steps report it."""
        self.described.append({**description, "from": sent.sender, "to": sent.to, "id": len(self.sent)})
        self.sent.append(sent)
        return dict(self.described[-1])


class ObservedServer:
    """Wraps a server in order to execute requests on it, and to report the resulting changes as steps."""

    def __init__(self, server: Server, messages: Messages, has_pending_writes: bool = False) -> None:
        self.server = server
        self._messages = messages
        self._has_pending_writes = has_pending_writes
        self._disk: Json = {"term": 0, "vote": None, "log": []}
        self._is_up = False
        self._is_new = True
        self._vote = ObservedVote()
        self._reads_state = type(server).state is Server.state
        self._reads_log = type(server).log is Server.log and "propose" not in server.unsupported
        self._state: Json = {}
        self._log: list[Json] = []
        self._applied: list[Json] = []

    @property
    def capabilities(self) -> list[str]:
        can = [*self.server.can, *(name for name in OPTIONAL if hasattr(self.server, name))]
        if ("tick" in can or self.server.declared_clock) and not self.knows("tick"):
            raise UsageError(f"{type(self.server).__name__} declares a clock: expected the method advance_clock")
        if not (self.knows("timeout") and self.knows("heartbeat")):
            if not (self.knows("tick") and self.clock):
                raise UsageError(
                    f"{type(self.server).__name__} has no timers: expected the methods timeout and heartbeat, "
                    "or the method advance_clock and the attribute declared_clock"
                )
            can += [name for name in ("tick", "own_timers") if name not in can]
        return [*can, "pending_writes"] if hasattr(self.server, "store") else can

    @property
    def lacking(self) -> Mapping[str, str]:
        """The capabilities that the kit normally provides but cannot for this server, each with the reason."""
        return {}

    @property
    def clock(self) -> Mapping[str, float]:
        return self.server.declared_clock

    @property
    def waiting(self) -> Json:
        """The fields of a response that say what the server still waits for: "waits" or "open_calls"."""
        return {}

    @property
    def callbacks(self) -> int:
        """How often the server's timers, tasks and threads have run. This measures the work of simulating it."""
        return 0

    def knows(self, do: str) -> bool:
        method = METHODS.get(do, do)
        if do in ("timeout", "heartbeat"):
            return getattr(type(self.server), do) is not getattr(Server, do)
        return do in ("deliver", "restart", *WRITE_REQUESTS) or (method in ARGUMENTS and hasattr(self.server, method))

    def take(self, request: Mapping[str, Any]) -> None:
        """Give the server the input that a request of the adapter protocol describes."""
        self.server.host.prepare(request)
        if request["do"] == "deliver":
            sender, _, message = self._messages.sent[request["message"]]
            self._receive(sender, message)
        elif request["do"] == "restart":
            self._enter_first_directory()
            self._call("start")
            self._require_methods()
            if self._is_new:
                self._require_empty_start()
            self._is_up, self._is_new = True, False
        elif request["do"] == "crash":
            self._is_up = False
            self._call("crash")
            self.server.host.writes.clear()
            self.server.host.stored = 0
        elif request["do"] in WRITE_REQUESTS:
            getattr(self, f"_{request['do']}")()
        else:
            method = METHODS.get(request["do"], request["do"])
            self._call(method, *(request[field] for field in ARGUMENTS[method]))
        self._complete_at_once()

    def _enter_first_directory(self) -> None:
        self.server.host.directory.return_to_start()

    def _call(self, method: str, *arguments: Any) -> None:
        getattr(self.server, method)(*arguments)

    def _require_methods(self) -> None:
        """Raise UsageError if a method that the kit calls is hidden by an attribute, is async, or is misnamed."""
        owner = type(self.server).__name__
        for name in CALLED_METHODS:
            found = getattr(self.server, name, len)
            if not callable(found):
                raise UsageError(f"{owner}.{name} is {found!r}, but raftproof calls {name}(): rename your attribute")
            if iscoroutinefunction(found) and not isinstance(self.server, EventLoopServer):
                raise UsageError(f"{owner}.{name} is async: expected a plain method, or a subclass of EventLoopServer")
        adapter_classes = (base for base in type(self.server).__mro__ if issubclass(base, Server))
        if any("tick" in vars(base) for base in adapter_classes) and not self.knows("tick"):
            raise UsageError(
                f"raftproof never calls {owner}.tick: expected advance_clock, or another name for a helper"
            )

    def _require_empty_start(self) -> None:
        """Raise UsageError if a new server has entries or a commit index, which means that its indexes are misread."""
        needed = [*STATE_FIELDS * self._reads_state, *["log"] * self._reads_log]
        if needed:
            LibraryServer(self.server).read(*needed)  # one error names all missing fields
        if len(self.server.host.first_members) > 1:  # a sole voter may commit an entry as it starts
            if self._reads_state:
                LibraryServer(self.server).require_no_commit()
            if self._reads_log:
                LibraryServer(self.server).require_empty_log()

    def _receive(self, sender: str, message: Any) -> None:
        self.server.receive(sender, message)

    def _describe(self, message: Any) -> Json:
        return self.server.describe(message)

    def _sync(self) -> None:
        host = self.server.host
        self._call("store", host.writes[host.stored])
        host.stored += 1

    def _complete(self) -> None:
        host = self.server.host
        if not host.stored:
            self._sync()
        host.stored -= 1
        self._call("written", host.writes.pop(0))

    def _fail(self) -> None:
        writes, self.server.host.writes = self.server.host.writes, []
        if not hasattr(self.server, "failed"):
            raise OSError("a write has failed, and the server stops")
        self._call("failed", writes)

    def _complete_at_once(self) -> None:
        """Complete the server's disk writes immediately, unless this run simulates asynchronous writes."""
        while self.server.host.writes and not self._has_pending_writes and self.server.host.may_write():
            self._complete()

    def discard(self) -> None:
        """Let a server that is no longer needed close its files. It may have failed before."""
        with self.server.host.directory:
            if self._is_up:
                with suppress(*FAILURES):
                    self.take({"do": "crash"})
            self._unwind()
        self.server.host.remove_folder()

    def _unwind(self) -> None:
        """End the server's tasks or threads that are still waiting, if it has any."""

    def _read_state(self) -> Json:
        """Return a copy of the server's state, which later steps cannot change. Raises UsageError."""
        host = self.server.host
        reported: object = self.server.state()
        if not isinstance(reported, dict) or not reported.keys() >= STATE_KEYS:
            expected = 'a dict with the keys "term", "vote", "role" and "commit"'
            raise UsageError(f"state() of server {host.name} returned {reported!r}: expected {expected}")
        state = reported | {name: copy(reported[name]) for name in MUTABLE_KEYS if reported.get(name) is not None}
        if type(members := state.get("configuration")) is dict:
            state["configuration"] = {kind: copy(servers) for kind, servers in members.items()}
        self._require_known_servers(state)
        if self.server.forgets_vote:
            state["vote"] = self._observed_vote(state)
        if "last" not in state:
            state["last"] = (
                LibraryServer(self.server).last_index() if self._reads_log else len(self._read_entries("log"))
            )
        return state

    def _observed_vote(self, state: Json) -> str | None:
        """Return the last vote that the server has shown in its term. A candidate or a leader has voted for itself."""
        vote = state["vote"] or (self.server.host.name if state["role"] in ("candidate", "leader") else None)
        if vote and not self.server.host.has_lost_write:
            self._vote.record(state["term"], vote)
        return vote or self._vote.in_term(state["term"])

    def _require_known_servers(self, state: Json) -> None:
        """Raise UsageError if a state names a server that does not exist, which would look like a bug in Raft."""
        host = self.server.host
        servers = [*host.first_members, *host.spares]
        subject = f"state() of server {host.name} returned"
        if state["vote"] is not None and state["vote"] not in servers:
            raise UsageError(f"{subject} vote {state['vote']!r}: expected None or one of {servers}{self._id_advice}")
        for key in MUTABLE_KEYS:
            if isinstance(names := state.get(key), Collection) and any(name not in servers for name in names):
                raise UsageError(f"{subject} {key} {names!r}: expected only the names {servers}")

    def _require_own_vote(self, before: Json) -> None:
        """Raise UsageError if a follower campaigns with a vote for another server, which means that ids are misread."""
        name, now = self.server.host.name, self._state
        campaigns = (before["role"], before["vote"]) == ("follower", None) and now["role"] != "follower"
        if campaigns and now["vote"] not in (None, name):
            raise UsageError(
                f"server {name} campaigns with the vote {now['vote']!r}: expected {name!r}{self._id_advice}"
            )

    @property
    def _id_advice(self) -> str:
        return (
            ". Convert the library's ids with `def name_of(self, server_id): return ...`" if self._reads_state else ""
        )

    def _read_entries(self, method: str) -> list[Json]:
        entries = getattr(self.server, method)()
        if not hasattr(entries, "__iter__"):
            raise UsageError(f"{method}() of server {self.server.host.name} returned {entries!r}: expected a list")
        return [entry.copy() if type(entry) is dict else entry for entry in entries]

    def look(self) -> None:
        """Remember the server's current state, so that the next step reports only what has changed since."""
        self._state = self._read_state()
        self._log = self._read_entries("log")
        self._applied = self._read_entries("applied") if hasattr(self.server, "applied") else []

    def steps(self, request: Mapping[str, Any]) -> list[Json]:
        """Execute a request of the adapter protocol, and return the steps of its response."""
        with self.server.host.directory:
            return self._steps(request)

    def _steps(self, request: Mapping[str, Any]) -> list[Json]:
        self.take(request)
        if request["do"] == "crash":
            return []
        steps = self._whole_step(request)
        if "crash_after" in request:
            self.take({"do": "crash"})
        for _ in self._iterations():
            steps += self._whole_step({"do": "other"})
        return steps

    def _iterations(self) -> Iterator[None]:
        """Run a server's loop until it is idle, and yield after each iteration that did work."""
        for _ in range(MAX_ITERATIONS):
            self.server.host.prepare({})
            if not (self._is_up and self.server.run_once()):
                return
            self._complete_at_once()
            yield
        raise RuntimeError(f"server {self.server.host.name} is not idle after {MAX_ITERATIONS} iterations")

    def _whole_step(self, request: Mapping[str, Any]) -> list[Json]:
        host = self.server.host
        event = EVENTS.get(request["do"], request["do"])
        state = self._state
        log = self._log
        applied = [] if event == "start" else self._applied
        self.look()
        if self._reads_state and event != "start":
            self._require_own_vote(state)
        effects = {
            "log": change_of(log, self._log),
            "applied": change_of(applied, self._applied),
            "answers": host.answers,
            "refused": host.refused,
            "acknowledged": host.acknowledged,
            "read": request.get("read"),
            "failed_call": request.get("failed_call"),
            "disk": self._has_pending_writes and self._disk_change(),
            "pending": self._has_pending_writes and len(host.writes),
        }
        require_no_bytes(effects["log"], host.name)
        step = {"server": host.name, "event": event, "state": self._state}
        received = self._messages.described[request["message"]] if event == "receive" else None
        if received:
            step["message"] = dict(received)
        step |= {name: value for name, value in effects.items() if value}
        step["sends"] = [self._report_sent(sent, received) for sent in host.sent]
        if host.has_lost_write and not (host.sent or host.acknowledged):
            step["lost_write"] = True
        has_effect = state != self._state or host.sent or any(effects.values())
        return [step] if has_effect or event not in QUIET_EVENTS else []

    def _report_sent(self, sent: Sent, received: Json | None) -> Json:
        host = self.server.host
        host.request = received if received and received["from"] == sent.to and received["type"] in REPLIES else None
        description = self._described(sent.message)
        host.request = None
        if self._reads_state and not self._log:
            require_index_of_empty_log(description)
        return self._messages.add(sent, description)

    def _disk_change(self) -> Json | None:
        before = self._disk
        now = self.server.disk_state()  # type: ignore[attr-defined]
        self._disk = {**now, "log": list(now["log"])}
        return None if self._disk == before else {**now, "log": change_of(before["log"], self._disk["log"])}

    def _described(self, message: Any) -> Json:
        description: object = self._describe(message)
        if not isinstance(description, dict):  # such as a message of `raftproof.testing`
            with suppress(TypeError):
                description = msgspec.to_builtins(description)
        if not isinstance(description, dict):
            method = "describe_reply" if isinstance(message, RemoteReply) else "describe"
            raise UsageError(f'{method}() returned {description!r}: expected a dict with a "type" and a "term"')
        if description.get("prev_index") == 0:  # Python's log[-1] gives this index a term, which means nothing
            return description | {"prev_term": 0}
        return description


def require_no_bytes(log_change: Any, server: str) -> None:
    """Raise UsageError if a new entry's data is bytes. JSON would hide the proposed value by encoding it in Base64."""
    for entry in log_change["entries"] if log_change else ():
        if isinstance(data := entry.get("data") if type(entry) is dict else None, bytes):
            raise UsageError(f"log() of server {server} returned an entry with data {data!r}: expected a string")


def change_of(before: Sequence[Json], after: Sequence[Json]) -> Json | None:
    if before == after:
        return None
    keep = 0
    while keep < min(len(before), len(after)) and before[keep] == after[keep]:
        keep += 1
    return {"keep": keep, "entries": after[keep:]}

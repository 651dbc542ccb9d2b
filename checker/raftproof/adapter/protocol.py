"""The protocol between raftproof and an adapter; docs/guides/lockstep.md describes it."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Literal, Protocol

import msgspec

from raftproof.errors import RaftproofError
from raftproof.oracle.steps import FORMAT, TraceHeader, TraceStep

OptionalKind = Literal["compact", "read", "transfer", "check_quorum", "change_voters"]
"""The requests that an adapter gets only if it has declared them."""

EventKind = Literal["timeout", "heartbeat", "propose", "change", "deliver", "crash", "restart", OptionalKind]
Capability = Literal[
    "crash_after", "hears_leader", "pre_vote", "batch", "change", "learners", "applied", "run", OptionalKind
]
Membership = Literal["voter", "learner", "removed"]

BEGIN = 0
"""The number of the request that begins a run; the source of the messages sent there."""


class ClusterOptions(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """The fields of "begin" that set options of the library. An adapter declares those that it knows."""

    pre_vote: bool = False
    batch: int | None = None
    """The maximum number of entries in one AppendEntries."""


NO_OPTIONS = ClusterOptions()


def single_entries(can: Collection[str]) -> ClusterOptions:
    """Ask for one entry in a message, if the adapter can. That gives the most moments at which a link can be cut."""
    return ClusterOptions(batch=1 if "batch" in can else None)


def begin_request(
    servers: Sequence[str], spares: Sequence[str], seed: int, options: ClusterOptions = NO_OPTIONS
) -> dict[str, Any]:
    """Return the request that begins a run. The `spares` are not among the initial members."""
    request = {"do": "begin", "servers": [server for server in servers if server not in spares], "seed": seed}
    if spares:
        request["spares"] = list(spares)
    return {**request, **msgspec.to_builtins(options)}


class LockstepEvent(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """An event of a run. Its meaning does not depend on earlier events, so a schedule can be shrunk."""

    number: int
    """Its identity, from 1. It stays the same when earlier events are removed."""
    do: EventKind
    server: str

    # A delivery names its message by origin, not by the adapter's id: of the messages that `sender` sent to `server`
    # during the event `source`, the one at `position`.
    sender: str | None = None
    source: int = BEGIN
    position: int = 0

    # A change makes `member` a voter or a learner, or removes it. A transfer is to `member`.
    member: str | None = None
    to: Membership | None = None

    # "change_voters" adds and removes these voters at once.
    add: tuple[str, ...] = ()
    remove: tuple[str, ...] = ()

    crash_after: int | None = None
    """If set, the server crashes within the step, after this many effects: writes to disk and sent messages."""

    hears_leader: bool = False
    """Whether the receiver of a vote request has heard from a leader recently (thesis 4.2.3)."""

    @property
    def value(self) -> str:
        """The value that a proposal appends; it is unique in the run."""
        return f"w{self.number}"

    def request(self, message_id: str | int | None = None) -> dict[str, Any]:
        """Return the request for the adapter. A delivery needs the adapter's id of its message."""
        request: dict[str, Any] = {"do": self.do}
        if self.do == "deliver":
            request["message"] = message_id
        else:
            request["server"] = self.server
        if self.do == "propose":
            request["value"] = self.value
        if self.do == "change":
            request |= {"member": self.member, "to": self.to}
        if self.do == "change_voters":
            request |= {"add": list(self.add), "remove": list(self.remove)}
        if self.do == "transfer":
            request["member"] = self.member
        if self.do == "read":
            request["read"] = f"r{self.number}"
        if self.hears_leader:
            request["hears_leader"] = True
        if self.crash_after is not None:
            request["crash_after"] = self.crash_after
        return request


class AdapterResponse(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A response: `steps`, or `error` (the implementation failed), or `unsupported`.

    The response to "begin" also has the name of the implementation, the header of its traces, and its optional
    abilities.
    """

    steps: tuple[TraceStep, ...] | None = None
    error: str | None = None
    unsupported: str | None = None
    implementation: str | None = msgspec.field(default=None, name="peer")
    header: TraceHeader | None = None
    can: tuple[Capability, ...] = ()


class AdapterError(RaftproofError):
    """Raised when an adapter breaks the protocol. This says nothing about the implementation behind it."""


class StoppedError(Exception):
    """Raised when an adapter ends, or closes its output, during a run. The text says which."""


class Adapter(Protocol):
    """An adapter, in this process or another. `name` is the command that started it."""

    name: str

    def ask(self, request: Mapping[str, Any]) -> Any:
        """Send a request; return the response as plain JSON values.

        Raises StoppedError, AdapterError, and InconclusiveError after a timeout: the adapter may be slow or blocked.
        """


def ask_adapter(adapter: Adapter, request: Mapping[str, Any]) -> AdapterResponse:
    """Send a request; return the response. Raises StoppedError, and AdapterError for an invalid response."""
    said = adapter.ask(request)
    try:
        response = msgspec.convert(said, AdapterResponse)
        fault = next(faults(response, request), None)
    except (msgspec.ValidationError, RecursionError) as error:
        fault = str(error)
    if fault:
        raise AdapterError(f"{adapter.name}: invalid response {shown(said)} to {shown(request)}: {fault}")
    return response


def faults(response: AdapterResponse, request: Mapping[str, Any]) -> Iterator[str]:
    """Yield the missing, unexpected and wrong fields of a response."""
    if [response.steps, response.error, response.unsupported].count(None) != 2:
        yield 'expected exactly one of "steps", "error" and "unsupported"'
    header = response.header
    begins = request["do"] == "begin" and response.steps is not None
    if begins != (header is not None) or begins != (response.implementation is not None):
        yield 'expected "peer" and "header" in the response to "begin", and only there'
    elif header is not None and header.format != FORMAT:
        yield f"the header's format is {header.format!r}, expected {FORMAT!r}"
    elif header is not None and (list(header.servers) != request["servers"] or header.learners):
        yield f"the header's servers are {', '.join(header.servers)}, not those of the request"


def shown(said: Any) -> str:
    """Return JSON values as text, shortened to 300 characters."""
    text = msgspec.json.encode(said, enc_hook=str).decode(errors="replace")
    return text if len(text) <= 300 else text[:300] + "..."

"""Judge a single server's steps during an exploration, where a state has many predecessors and successors.

An action of the specification reads only its server and the received message. So do the properties about a single
server, such as One Vote per Term. Properties that involve several servers are left to the caller.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from raftproof.judging.trace.guards import GUARDS
from raftproof.judging.trace.late_messages import NO_PAST, ServerPast
from raftproof.judging.trace.properties import SafetyMonitorState, SafetyProperties
from raftproof.judging.trace.validator import TraceValidator
from raftproof.oracle import steps as msg
from raftproof.oracle.inference import Content
from raftproof.oracle.server import SpecServer, TermIndex

HARMLESS = frozenset(name for name, guard in GUARDS.items() if not guard.is_needed)


class MonitorState(NamedTuple):
    """All that the judge remembers of a server. `server` is None before its first start."""

    server: SpecServer | None = None
    safety: SafetyMonitorState = SafetyMonitorState()
    past: ServerPast = NO_PAST


class ValidatedSteps(NamedTuple):
    """The monitor state after some steps, and the content of each message that they have sent."""

    state: MonitorState
    contents: tuple[Content, ...]


class ServerValidator(TraceValidator):
    """Judges the steps of single servers, in any order. Unsafe deviations are violations, unless they are allowed.

    A server's past multiplies the monitor states, so it is kept only with `remembers_past`. Without it, a late message,
    a resumed campaign and a truncation without entries are violations.
    """

    def __init__(
        self, header: msg.TraceHeader, spares: Sequence[str], allow: Collection[str], remembers_past: bool = False
    ) -> None:
        super().__init__(header, allow=HARMLESS | set(allow), strict=True)
        self._remembers_past = remembers_past
        for spare in spares:
            self._actions.add_server(spare)
        self._message: msg.Message | None = None
        self._received: Content = None
        self._sent: list[Content] = []

    def judge(
        self,
        state: MonitorState,
        log: Sequence[msg.TracedEntry],
        steps: Sequence[msg.TraceStep],
        message: msg.Message | None,
        received: Content,
    ) -> ValidatedSteps:
        """Judge consecutive steps of a server. `log` is its log before them, `received` the content of `message`.

        Raises StepViolation, MalformedStepError and InconclusiveError.
        """
        if not steps:
            return ValidatedSteps(state, ())
        name = steps[0].server
        self._servers = {name: state.server} if state.server else {}
        self._matches.clear()
        self._pasts[name] = state.past
        self._properties = SafetyProperties()
        self._properties.restore(name, state.safety)
        self._properties.check_entries(0, log)
        self._message = message
        self._received = received
        self._sent = []
        for step in steps:
            # Whether another server has reached a term is not known here. No property depends on it.
            self._actions.reached.update((step.state.term - 1, step.state.term))
            self._judge(step, self._servers.get(name))
        after = MonitorState(self._servers[name], self._properties.state_of(name), self._pasts[name])
        return ValidatedSteps(without_old_facts(after, steps[-1].state), tuple(self._sent))

    def _receive(self, message: msg.Message) -> Content:
        return self._received

    def _deliverable_to(self, server: str) -> Iterable[tuple[msg.Message, Content]]:
        return [(self._message, self._received)] if self._message else []

    def _send(self, message: msg.Message, content: Content) -> None:
        self._sent.append(content)

    def _check_reads(self, step: msg.TraceStep) -> None:
        """Leave the reads to the caller, because an answer may come from another server's state machine."""


def without_old_facts(state: MonitorState, reported: msg.TraceState) -> MonitorState:
    """Drop the facts of earlier terms and roles, which allow nothing any more. They would multiply the states."""
    server, safety, past = state
    assert server is not None
    term = server.current_term
    counts_votes = server.candidate or reported.votes is not None
    server = replace(
        server,
        votes_granted=server.votes_granted if counts_votes else frozenset(),
        match_index=tuple(sorted(server.match_index)) if server.leader else (),
        acknowledged=server.acknowledged if server.acknowledged.term == term else TermIndex(),
        leader_commit=server.leader_commit if server.leader_commit.term == term else TermIndex(),
    )
    if safety.vote is not None and safety.vote.term < term:
        safety = safety._replace(vote=None)
    if safety.acknowledged.term < term:
        safety = safety._replace(acknowledged=replace(safety.acknowledged, term=0, last=0))
    return MonitorState(server, safety, past)

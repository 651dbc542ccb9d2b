"""Judges the steps of one server in isolation, for model checking, where steps do not form a single trace.

This works because an action of the specification reads only one server and the received message. The same is true of
properties such as One Vote per Term. Properties that involve several servers are left to the caller.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from raftproof.judging.trace.guards import GUARDS
from raftproof.judging.trace.late_messages import NO_PAST, ServerPast
from raftproof.judging.trace.properties import SafetyMonitorState, SafetyProperties
from raftproof.judging.trace.spec_validator import TraceValidator
from raftproof.oracle import trace_format as msg
from raftproof.oracle.action_inference import Content
from raftproof.oracle.server_state import SpecServer, TermIndex

HARMLESS = frozenset(name for name, guard in GUARDS.items() if not guard.is_needed)


class MonitorState(NamedTuple):
    """What the validator remembers about a server between steps. `server` is None until the server first starts."""

    server: SpecServer | None = None
    safety: SafetyMonitorState = SafetyMonitorState()
    past: ServerPast = NO_PAST


class ValidatedSteps(NamedTuple):
    """The result of judging some steps: the new monitor state, and what is known about each message they sent."""

    state: MonitorState
    contents: tuple[Content, ...]


class ServerValidator(TraceValidator):
    """Checks one server's steps against the specification, from any state that the model checker supplies.

    A deviation that may break safety is a violation, unless `allow` names it.

    Some legal behaviour, such as sending a message that was built earlier, can be recognized only from the server's
    earlier states. Remembering them enlarges the state space, so it is done only if `remembers_past` is set. Otherwise,
    such behaviour is a violation.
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
        """Judge consecutive steps of one server, starting from `state` and `log`.

        `message` is the message that the server receives, if any. `received` is what it carries beyond its fields, such
        as a snapshot's entries; the call that judged its sender returned this.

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

    def _check_writes(self, step: msg.TraceStep, before: SpecServer, after: SpecServer) -> None:
        """Do nothing: whether a write is committed depends on the logs of all servers."""

    def _check_reads(self, step: msg.TraceStep) -> None:
        """Do nothing: checking that reads are linearizable needs all servers, so it is left to the caller."""


def without_old_facts(state: MonitorState, reported: msg.TraceState) -> MonitorState:
    """Return `state` without the votes and acknowledgements of earlier terms and roles.

    They no longer affect any check, and keeping them would make equivalent states look different to the model checker.
    """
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

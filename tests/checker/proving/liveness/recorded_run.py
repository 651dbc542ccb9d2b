"""A run of real drivers with real timers, in virtual time, in which the formulas of the argument can be evaluated.

The views are computed here a second time, from real values. The members are fixed.
"""

import asyncio
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import cache, cached_property, partial
from typing import Any

import z3

from raftimpl.core import types as core
from raftimpl.core.checks import number_faults
from raftimpl.core.raft import Raft
from raftproof.proving.interpreter.terms import as_z3
from raftproof.proving.liveness import assumptions
from raftproof.proving.liveness.logic import WITNESSES, RunFact, Witness
from raftproof.proving.liveness.views import KINDS, Restart
from raftspec.properties import MAX_MESSAGE_NUMBER
from tests.server.node.driver.cluster import TIMING, Nodes

BYSTANDER = 99
"""A server that never joins. Its steps let the time pass; a witness that does not exist is this server."""

MS = 1_000
"""Times are in microseconds."""

DELAY = 30 * MS
HEARTBEAT_INTERVAL = round(TIMING.heartbeat_interval * 1_000 * MS) + 15 * MS
ELECTION_TIMEOUT = round(TIMING.election_timeout * 1_000 * MS) - 15 * MS
"""An input may wait for an fsync before its step."""


class EndOfRunError(Exception):
    """A formula speaks of a step after the last one."""


@dataclass(eq=False)
class RealServer:
    state: core.ServerState
    run: RecordedRun
    acknowledgements: dict[int, int] = field(default_factory=dict)
    last_change = 0
    is_joint = has_left_joint = False

    def __getattr__(self, name: str) -> Any:
        value = getattr(self.state, name)
        return (lambda server: (*value, *[0] * BYSTANDER, 0)[server]) if isinstance(value, tuple) else value

    term = property(lambda self: self.state.current_term)
    role = property(lambda self: list(core.Role).index(self.state.role))
    has_voted = property(lambda self: self.state.voted_for is not None)
    last_index = property(lambda self: self.state.log.last_index)
    has_live_quorum = property(lambda self: 2 * len(self.run.live) > len(self.run.servers))
    missing_voter = property(lambda self: self._live_voter(lambda voter: not self.has_vote_of(voter)))

    def _live_voter(self, test: Callable[[int], bool]) -> int:
        return next((voter for voter in self.run.live if voter != self.state.id and test(voter)), BYSTANDER)

    def follows(self, server: int) -> bool:
        return self.state.leader_id == server

    def term_at(self, index: int) -> int:
        log = self.state.log
        return log.term_at(index) if log.snapshot.last_included_index <= index <= log.last_index else 0

    def acknowledged(self, term: int) -> int:
        return self.acknowledgements.get(term, 0)

    def is_voter(self, server: int) -> bool:
        return server in self.run.servers

    def is_learner(self, server: int) -> bool:
        return False

    is_removed = is_learner

    def has_vote_of(self, server: int) -> bool:
        return server in self.state.votes_granted

    def flow(self, server: int) -> int:
        return list(core.Flow).index(self.state.flow[server]) if server < len(self.state.flow) else 0

    def voter_without(self, index: int) -> int:
        return self._live_voter(lambda voter: self.match_index(voter) < index)

    def voter_before(self, read_round: int) -> int:
        return self._live_voter(lambda voter: self.acked_round(voter) < read_round)

    def is_pending(self, origin: int, request_id: int, read_round: int) -> bool:
        reads = (read for read in self.state.pending_reads if (read.origin, read.request_id) == (origin, request_id))
        return any(read.read_round <= read_round and read.read_index <= self.last_index for read in reads)

    @property
    def has_future_read(self) -> bool:
        reads = self.state.pending_reads
        return any(read.read_round > self.read_round or read.read_index > self.last_index for read in reads)

    def is_confirmed(self, request_id: int, index: int) -> bool:
        return any(read.request_id == request_id and read.read_index <= index for read in self.state.confirmed_reads)


@dataclass(frozen=True)
class RealMessage:
    content: Any = None

    def __getattr__(self, name: str) -> Any:
        return getattr(self.content, name, 0)

    exists = property(lambda self: self.content is not None)
    kind = property(lambda self: KINDS.index(type(self.content)) if self.exists else -1)
    is_granted = property(lambda self: self.vote_granted or self.success)
    is_plausible = property(lambda self: not any(number_faults(self.content, MAX_MESSAGE_NUMBER)))
    has_change = property(lambda self: bool(self.change))
    command = property(lambda self: hash(getattr(self.content, "command", None)))
    leader_commit = property(lambda self: self.end if self.snapshot else getattr(self.content, "leader_commit", 0))

    @property
    def end(self) -> int:
        return self.snapshot.last_included_index if self.snapshot else self.prev_log_index + len(self.entries or ())

    def is_sending_snapshot(self, server: int) -> bool:
        return server in (self.snapshots_under_way or ())


@dataclass
class RealStep:
    time: int
    given: Any
    after: RealServer
    outputs: tuple[core.Output, ...] = ()
    answering: frozenset[int] = frozenset()
    earlier_votes: frozenset[int] = frozenset()
    is_possible_change = False
    is_refused = False

    actor = property(lambda self: self.after.state.id)
    input = property(lambda self: RealMessage(getattr(self.given, "message", self.given)))
    hears_leader = property(lambda self: getattr(self.given, "hears_leader", False))
    resets_timer = property(lambda self: core.ResetElectionTimer() in self.outputs)
    last_command = property(lambda self: hash(self.after.state.log.entries[-1].command))
    finds_quorum = property(
        lambda self: self.after.run.rules.is_quorum(self.after.state, {self.actor, *self.answering})
    )
    silent_voter = property(lambda self: self.after._live_voter(lambda voter: voter not in self.answering))
    answering_failure = property(lambda self: min({self.actor, *self.answering} - self.after.run.live, default=0))

    @property
    def has_quorum_with_sender(self) -> bool:
        return self.after.run.rules.is_quorum(self.after.state, {self.actor, self.given.sender, *self.earlier_votes})

    def has_answered(self, server: int) -> bool:
        return server in self.answering

    def sent(self, to: int, test: Callable[[Any], bool]) -> RealMessage:
        messages = (each.message for each in self.outputs if isinstance(each, core.Send) and each.to == to)
        return RealMessage(next(filter(test, messages), None))

    def answers(self, request_id: int) -> bool:
        return core.ReadReady(request_id) in self.outputs

    def applies(self, index: int) -> bool:
        restored = (each.snapshot.last_included_index for each in self.outputs if isinstance(each, core.Restore))
        applied = (each.index for each in self.outputs if isinstance(each, core.Apply))
        return index in applied or index <= max(restored, default=0)


@dataclass
class RealCluster:
    run: RecordedRun
    k: int
    has_fixed_members = True

    quorum_is_live = majority_is_live = property(lambda self: self.run.server(self.k, 0).has_live_quorum)
    last_commit = property(lambda self: max([0, *(step.after.commit_index for step in self.run.steps[: self.k])]))
    asker = candidate = property(lambda self: self._best(lambda each: (each.term_at(each.last_index), each.last_index)))

    def _best(self, key: Callable[[RealServer], Any]) -> int:
        return max(sorted(self.run.live), key=lambda server: key(self.run.server(self.k, server)))

    def has_had_leader(self, term: int) -> bool:
        states = (step.after.state for step in self.run.steps[: self.k])
        return any(state.role is core.Role.LEADER and state.current_term == term for state in states)

    def newest_voter(self, server: int) -> int:
        return self._best(lambda each: each.term)


class RecordingRaft(Raft):
    record: Callable[[core.Input, core.Step], None]

    def step(self, state: core.ServerState, input: core.Input) -> core.Step:
        result = super().step(state, input)
        self.record(input, result)
        return result


class RecordedRun:
    """Starts the servers of a cluster, and records their steps."""

    def __init__(self, world: Nodes) -> None:
        self._world = world
        self.rules = world.cluster
        self.servers = range(self.rules.id_count)
        self.live = set(self.servers)
        self.stabilization = 0
        self.steps: list[RealStep] = []
        self._states = [{id: RealServer(self.rules.start(id), self) for id in (*self.servers, BYSTANDER)}]
        world.cluster = RecordingRaft(len(self.servers), pre_vote=self.rules.pre_vote)
        world.cluster.record = self._record
        for server in self.servers:
            world.start(server)

    def _record(self, given: Any, result: core.Step) -> None:
        id = result.state.id
        acknowledgements = dict(self._states[-1][id].acknowledgements)
        for message in (each.message for each in result.outputs if isinstance(each, core.Send)):
            if isinstance(message, core.AppendEntriesResponse) and message.success:
                acknowledgements[message.term] = max(message.index, acknowledgements.get(message.term, 0))
        after = RealServer(result.state, self, acknowledgements)
        is_checked = isinstance(given, core.HeartbeatTimeout | core.CheckQuorum) and id != BYSTANDER
        peers = self.rules.peers(result.state) if is_checked else ()
        answering = frozenset(peer for peer in peers if self._world.up[id]._timers.has_answered(peer))
        now = round(asyncio.get_running_loop().time() * 1_000 * MS)
        self.steps.append(
            RealStep(now, given, after, result.outputs, answering, self._states[-1][id].state.votes_granted)
        )
        self._states.append(self._states[-1] | {id: after})

    def restart(self, server: int) -> None:
        self._record(Restart(), core.Step(self._world.start(server).state))

    async def wait(self, seconds: float) -> None:
        for _ in range(round(seconds / 0.05)):
            await asyncio.sleep(0.05)
            self._record(core.HeartbeatTimeout(), core.Step(self.rules.start(BYSTANDER)))

    async def stabilize(self) -> None:
        """Let the last messages of failed servers arrive. The assumptions are about the time after that."""
        await self.wait(0.05)
        self.live = set(self._world.up)
        self.stabilization = len(self.steps) - 1

    # The functions of the argument

    def step(self, k: int) -> RealStep:
        if not 0 <= k < len(self.steps):
            raise EndOfRunError
        return self.steps[k]

    def server(self, k: int, server: int) -> RealServer:
        self.step(max(k - 1, 0))
        return self._states[k][server]

    def first(self, start: int, test: Callable[[int], bool]) -> int:
        for k in range(start, len(self.steps)):
            if test(k):
                return k
        raise EndOfRunError

    @cached_property
    def sources(self) -> dict[int, int]:
        """Equal messages are matched in order, and a duplicate with the latest one."""
        sent_at: dict[tuple[int, core.Send], list[int]] = {}
        delivered: set[tuple[int, core.Send]] = set()
        sources = {}
        for k, step in enumerate(self.steps):
            if isinstance(step.given, core.Receive):
                received = core.Send(step.actor, step.given.message)
                sending_steps = sent_at[step.given.sender, received]
                in_flight = (
                    j
                    for j in sending_steps
                    if (j, received) not in delivered and step.time < self.steps[j].time + DELAY
                )
                sources[k] = next(in_flight, sending_steps[-1])
                delivered.add((sources[k], received))
            for send in (each for each in step.outputs if isinstance(each, core.Send)):
                sent_at.setdefault((step.actor, send), []).append(k)
        return sources

    def arrival(self, message: RealMessage, k: int, server: int) -> int:
        """Return 0 for a message that is lost."""
        late = self.first(k, lambda y: self.steps[y].time >= self.steps[k].time + DELAY)
        arrivals = (y for y in range(k, late) if self.sources.get(y) == k and self.steps[y].actor == server)
        return next((y for y in arrivals if self.steps[y].input == message), 0)

    def beat(self, server: int, t: int) -> int:
        return self._next_check(self.first(0, lambda k: self.steps[k].time > t), server, core.HeartbeatTimeout)

    def quorum_check(self, k: int, server: int) -> int:
        k = self._next_check(k, server, core.HeartbeatTimeout | core.CheckQuorum)
        step = self.steps[k]
        has_passed = isinstance(step.given, core.CheckQuorum) or (step.finds_quorum and step.answering <= self.live)
        is_done = has_passed or self.server(k, server).state.role is not core.Role.LEADER
        return k if is_done else self.quorum_check(k + 1, server)

    def _next_check(self, start: int, server: int, kinds: Any) -> int:
        def is_check(k: int) -> bool:
            leads = server in self.live and self.server(k, server).state.role is core.Role.LEADER
            return not leads or (self.steps[k].actor == server and isinstance(self.steps[k].given, kinds))

        return self.first(start, is_check)

    def is_undisturbed(self, start: int) -> bool:
        """Return whether the facts that define this word are true."""
        if not isinstance(self.step(start).given, core.ElectionTimeout):
            return False
        is_so = partial(self.holds, is_undisturbed=lambda _: True)
        return (
            all(is_so(assumptions.nobody_leads, start, server) for server in self.servers)
            and is_so(assumptions.no_timer_expires, start)
            and all(is_so(assumptions.nothing_is_in_flight, start, k) for k in range(start, len(self.steps)))
        )

    def witness(self, witness: Witness, *arguments: int) -> int:
        variables = z3.Ints([f"argument{position}" for position in range(len(arguments) + 1)])
        holds = partial(self.compiled(witness.holds, *variables), self.functions, *arguments)
        if witness.kind == "server":
            key = partial(self.compiled(witness._key, *variables), self.functions, *arguments)
            return max(filter(holds, self.live), key=key, default=BYSTANDER)
        return next(filter(holds, range(len(self.steps))), -1)

    @cached_property
    def functions(self) -> dict[str, Callable[..., Any]]:
        def member(view: Any, name: str, *arguments: int) -> Any:
            return getattr(view, name)(*arguments) if arguments else getattr(view, name)

        def sent(names: list[str], k: int, to: int) -> RealMessage:
            return self.step(k).sent(to, lambda message: type(message).__name__ in names)

        constants = {
            "stabilization": self.stabilization,
            "delay": DELAY,
            "heartbeat_interval": HEARTBEAT_INTERVAL,
            "election_timeout": ELECTION_TIMEOUT,
            "last_change": 0,
            "live": self.live,
        }
        return {
            **{name: partial(lambda value: value, value) for name, value in constants.items()},
            **{name: cache(partial(self.witness, witness)) for name, witness in WITNESSES.items()},
            **{name: cache(getattr(self, name)) for name in ("arrival", "beat", "quorum_check", "is_undisturbed")},
            "has": lambda servers, server: server in servers,
            "actor": lambda k: self.step(k).actor,
            "time": lambda k: self.step(k).time,
            "input": lambda k: self.step(k).input,
            "source": lambda k: self.sources.get(k, 0),
            "state": self.server,
            "sent": sent,
            "read_response": lambda k, to, id: self.step(k).sent(
                to, lambda each: isinstance(each, core.ReadIndexResponse) and each.request_id == id
            ),
            "lucky_start": lambda k: self.first(k, self.functions["is_undisturbed"]),
            "RunServer": lambda name, view, *arguments: member(view, *name, *arguments),
            "RunMessage": lambda name, view, *arguments: member(view, *name, *arguments),
            "RunStep": lambda name, k, *arguments: member(self.step(k), *name, *arguments),
            "RunCluster": lambda name, k, *arguments: member(RealCluster(self, k), *name, *arguments),
        }

    @staticmethod
    @cache
    def compiled(formula: Callable[..., Any], *variables: Any) -> Callable[..., Any]:
        return compile_term(as_z3(formula(*variables)), [str(variable) for variable in variables])

    def value(self, formula: Callable[..., Any], *values: int, **functions: Callable[..., Any]) -> Any:
        """Return the value of a function that builds a term. Raises EndOfRunError."""
        variables = z3.Ints([f"argument{position}" for position in range(len(values))])
        return self.compiled(formula, *variables)(self.functions | functions if functions else self.functions, *values)

    def holds(self, fact: RunFact, *values: int, **functions: Callable[..., Any]) -> bool:
        return bool(self.value(fact.claim, *values, **functions))

    def violations(self, fact: RunFact, cases: Iterable[tuple[int, ...]]) -> list[tuple[int, ...]]:
        """Return the cases for which a fact is false; cases that depend on the time after the run are omitted."""
        found = []
        for values in cases:
            try:
                found += [] if self.holds(fact, *values) else [values]
            except EndOfRunError:
                continue
        return found


OPERATORS = {
    "and": "and",
    "or": "or",
    "=": "==",
    "distinct": "!=",
    **{sign: sign for sign in ["<", "<=", ">", ">=", "+", "-", "*"]},
}


def compile_term(term: Any, parameters: list[str]) -> Callable[..., Any]:
    """Return a Python function of the unknown functions and of some parameters. It skips operands as Python does."""
    texts: dict[int, str] = {}

    def text(term: Any) -> str:
        if term.get_id() not in texts:
            texts[term.get_id()] = (
                f"({application(term.decl().name(), [text(each) for each in term.children()], term)})"
            )
        return texts[term.get_id()]

    def application(name: str, operands: list[str], term: Any) -> str:
        if z3.is_int_value(term) or z3.is_true(term) or z3.is_false(term) or name in parameters:
            return str(term)
        if name in ("not", "if"):
            return f"not {operands[0]}" if name == "not" else "{1} if {0} else {2}".format(*operands)
        if name in OPERATORS:
            return f" {OPERATORS[name]} ".join(operands)
        function, *names = [name] if name in WITNESSES else name.split(".")
        return f"functions[{function!r}]({', '.join([repr(names)] * bool(names) + operands)})"

    return eval(f"lambda {', '.join(['functions', *parameters])}: {text(term)}")

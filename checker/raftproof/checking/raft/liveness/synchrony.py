"""Liveness under synchrony: from every reachable state, the cluster recovers and serves requests.

All messages in flight are lost. From then on, all servers run, and every message arrives once and in order. Leaders
send heartbeats, and an election timeout expires only without a leader. A design's own timer expires unless a round
of heartbeats starts it again. These conditions determine one behaviour from each state.

On an asynchronous network no consensus protocol is live (Fischer, Lynch & Paterson 1985), and under weak fairness alone
elections can collide forever. So the property assumes synchrony from some point on, and is checked as an invariant: the
search supplies every starting state, and a simulation checks each of them.
"""

from collections import deque
from collections.abc import Callable
from functools import cache, lru_cache
from itertools import count
from typing import Any, NamedTuple

from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.checks import leads
from raftimpl.core.raft import Raft
from raftimpl.description import STANDARD, Description
from raftimpl.features import Feature
from raftimpl.timed_design import Timer, TimerExpired, timers_in
from raftproof.checking.engine.disposal import weakly_bound
from raftproof.checking.engine.semantics import describe
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.liveness.stuck_runs import TakenStep, explain_stuck_run
from raftproof.checking.raft.macro_steps import MAX_TIMEOUTS
from raftproof.checking.raft.membership import LEADER_REMOVES_ITSELF, changed
from raftproof.checking.raft.notation import RaftLabels
from raftproof.checking.raft.own_timers import started_in
from raftproof.checking.raft.process import ModelNode, RaftProcess, at_rest, core_input
from raftproof.checking.raft.rule_effects import StepWatch, watched_rules
from raftproof.checking.raft.state_machine import whole
from raftproof.common.errors import ModelError
from raftproof.common.wording import find_name
from raftproof.model import Deliver, Property, always
from raftspec import properties

LIVENESS = properties.LIVENESS.name

MAX_DELIVERIES = 5_000
"""The maximum number of deliveries after a timeout or request. Any more count as an endless exchange of messages."""

MAX_HEARTBEATS = 50
MAX_ATTEMPTS = 3
"""How often a transfer or a membership change is attempted, and how often each server may campaign in one round."""

FIRST_READ_ID = 10_000
"""The first id for this property's own reads. It is above the id of every read that the bounds can allow."""

LABELS = RaftLabels()

Nodes = tuple[ModelNode, ...]


class StuckError(Exception):
    """The cluster fails to recover or to serve a request. The message says how."""


class AnsweredRead(NamedTuple):
    """A read that a server has answered."""

    server: int
    request_id: int


class Quiet(NamedTuple):
    """A cluster with no messages in flight, and the reads that it answered while it reached this state."""

    nodes: Nodes
    answered: frozenset[AnsweredRead]
    started: frozenset[tuple[int, Timer]] = frozenset()
    """The timers that were started meanwhile, each with its server."""


class StepResult(NamedTuple):
    """The result of a step of one server."""

    node: ModelNode
    deliveries: list[tuple[int, Deliver]]
    """The receiver and the `Deliver` input of each message that the step sends."""
    reads: list[AnsweredRead]
    outputs: tuple[core.Output, ...]


def liveness_property(bounds: Bounds, design: Description = STANDARD, watch: StepWatch | None = None) -> Property:
    """Return the property that the cluster recovers from every state, once the network is synchronous."""
    rules = bounds.raft(design)
    cluster = SynchronousCluster(bounds, watched_rules(bounds, design, watch))

    def explain(nodes: Nodes, _: None) -> str | None:
        recording = RecordingCluster(bounds, rules)
        reason = recording.stuck_reason(nodes)
        if reason is None:
            return None
        lines = explain_stuck_run(
            recording.stuck_run(),
            rules,
            bounds.raft(),
            is_random=False,
            recovers=lambda other: SynchronousCluster(bounds, other).stuck_reason(nodes) is None,
        )
        is_initial = all(node.server == rules.start(node.server.id) for node in nodes)
        network = (
            "although no message is lost" if is_initial else "if all messages in flight are lost, but no later ones"
        )
        return "\n".join([f"{network}, {reason}", *lines])

    return always(
        LIVENESS,
        lambda nodes, _: cluster.stuck_reason(nodes) is None,
        "cluster",
        source=properties.LIVENESS.description,
        view=at_rest,
        ghost_view=lambda _: None,
        explain=explain,
    )


def leader_of(nodes: Nodes) -> core.ServerState | None:
    leaders = (node.server for node in nodes if leads(node.server))
    return max(leaders, key=lambda server: server.current_term, default=None)


def why_not_applied(server: core.ServerState, leader: core.ServerState) -> str:
    """Explain why a server has not applied the leader's whole log, by naming the first stage that is incomplete."""
    if leader.commit_index < leader.log.last_index:
        return f"the leader s{leader.id} never commits its last entry"
    if (server.log.last_index, server.log.last_term) != (leader.log.last_index, leader.log.last_term):
        return f"s{server.id} never catches up with the log of the leader s{leader.id}"
    if server.commit_index < leader.commit_index:
        return f"s{server.id} never learns the commit index of the leader s{leader.id}"
    return f"the state machine of s{server.id} never reflects the committed entries"


class SynchronousCluster:
    """Runs a cluster on a synchronous network. All methods but `stuck_reason` raise StuckError if it gets stuck.

    Runs from different states soon converge, so the results of steps and rounds are cached.
    """

    def __init__(self, bounds: Bounds, rules: Raft) -> None:
        self._bounds = bounds
        self._process = RaftProcess(rules, bounds)
        self._design = self._process.design
        self._is_timed = self._process.design.is_timed
        self._shared = cache(lambda value: value)  # caches compare one object with itself much faster than two
        self._step = cache(weakly_bound(self._execute))
        self._take: Callable[[ModelNode, Any, bool], StepResult] = self._step
        self._next_round = cache(weakly_bound(self._run_round))
        self.serve_requests = cache(weakly_bound(self._serve_requests))

    def stuck_reason(self, nodes: Nodes) -> str | None:
        """Return how the cluster fails to recover or to serve a request; None if it does both."""
        try:
            self.serve_requests(self.settle(nodes).nodes)
        except StuckError as error:
            return str(error)
        return None

    def settle(self, nodes: Nodes) -> Quiet:
        """Let time pass until there is a leader, every member has caught up, and no read waits."""
        answered: frozenset[AnsweredRead] = frozenset()
        halfway = nodes
        for number in range(MAX_HEARTBEATS):
            after = self._next_round(nodes)
            if after is None:
                return Quiet(nodes, answered)
            nodes = after.nodes
            answered |= after.answered
            if number == MAX_HEARTBEATS // 2:
                halfway = nodes
        if max(node.server.current_term for node in nodes) > max(node.server.current_term for node in halfway):
            raise StuckError("no leader lasts: one election follows another")
        raise StuckError(self._missing(nodes) or f"the cluster needs {MAX_HEARTBEATS} rounds of heartbeats to recover")

    def _run_round(self, nodes: Nodes) -> Quiet | None:
        """Send one round of heartbeats, or elect a leader if there is none. Return None if the cluster has settled."""
        if not self._missing(nodes):
            return None
        if leader_of(nodes):
            return self._send_heartbeats(nodes)
        # Timeouts are random, so a server with the most up-to-date log eventually has the first one.
        servers = sorted((node.server for node in nodes), key=lambda s: (-s.log.last_term, -s.log.last_index))
        for server in servers * MAX_ATTEMPTS:
            after = self._campaign(self._expire_timers(Quiet(nodes, frozenset())).nodes, server.id)
            nodes = after.nodes
            if leader_of(nodes):
                return after
        raise StuckError("no leader is elected")

    def _send_heartbeats(self, nodes: Nodes) -> Quiet:
        return self._expire_timers(self._give(nodes, [(pid, core.HeartbeatTimeout()) for pid in range(len(nodes))]))

    def _expire_timers(self, quiet: Quiet) -> Quiet:
        """Let a design's timers expire, except for those that have just started."""
        expiries = [
            (pid, TimerExpired(timer.name, timer.key))
            for pid, node in enumerate(quiet.nodes)
            for timer in timers_in(node.server)
            if (pid, timer) not in quiet.started
        ]
        if not expiries:
            return quiet
        after = self._give(quiet.nodes, expiries)
        return Quiet(after.nodes, quiet.answered | after.answered)

    def _campaign(self, nodes: Nodes, pid: int) -> Quiet:
        """Give a server election timeouts until it campaigns, or until a timeout has no effect.

        One timeout may not be enough, because some rules, such as those with leader priorities, let a few pass first.
        """
        for _ in range(MAX_TIMEOUTS):
            before = at_rest(nodes[pid])
            after = self._give(nodes, [(pid, core.ElectionTimeout())])
            nodes = after.nodes
            has_sent = self._step(before, core.ElectionTimeout(), False).deliveries
            if has_sent or nodes[pid] == before or leader_of(nodes):
                break
        return after

    def _missing(self, nodes: Nodes) -> str | None:
        """Return why the cluster has not settled yet, or None if it has."""
        leader = leader_of(nodes)
        if leader is None:
            return "no leader lasts"
        log = whole(leader.log)
        members = self._process.members_of(leader)
        for pid in sorted(members.members):
            server = nodes[pid].server
            if nodes[pid].applied != log:
                return why_not_applied(server, leader)
            if (server.leader_id, server.current_term) != (leader.id, leader.current_term):
                who = "it" if pid == leader.id else f"s{leader.id}"
                return f"s{pid} never learns that {who} leads term {leader.current_term}"
            # A deposed leader may have confirmed a read at an index that the log has since lost. Such a read is as good
            # as lost, and the driver repeats it. `_read_and_write` requires that the repeated read is answered.
            if server.pending_reads or any(read.read_index <= len(log) for read in server.confirmed_reads):
                return f"a read waits at s{pid} forever"
        for origin, request_id in sorted(nodes[leader.id].unlisted_reads):
            read = f"read {request_id} at s{origin}" if request_id < FIRST_READ_ID else f"a new read at s{origin}"
            return f"the leader s{leader.id} has accepted {read}, but never answers or refuses it"
        if members.outgoing:
            return "joint consensus never ends"
        return None if leader.id in members.voters else f"s{leader.id} is removed, but leads forever"

    # Requests to a cluster that has settled

    def _serve_requests(self, nodes: Nodes) -> None:
        """Require a settled cluster to serve reads, writes, a transfer to each voter, and membership changes."""
        if self._is_timed:  # a new leader may have to wait for a timer before it serves clients
            nodes = self.settle(self._send_heartbeats(nodes).nodes).nodes
        self._read_and_write(nodes)
        leader, members = self._leader_and_members(nodes)
        for voter in () if Feature.TRANSFERS in self._design.omits else sorted(members.voters - {leader}):
            self._transfer(nodes, voter)
        if Feature.CHANGES not in self._design.omits:
            self._change_members(nodes)

    def _change_members(self, nodes: Nodes) -> None:
        """Add an existing voter again, add and promote a new server, and remove the leader."""
        leader, members = self._leader_and_members(nodes)
        self._change(nodes, core.Change(min(members.voters), core.Membership.VOTER))  # as if its address had changed
        new = next(pid for pid in count() if pid not in members.members | members.removed)
        nodes = with_spare = (*nodes, self._process.initial(len(nodes)))
        if Feature.LEARNERS not in self._design.omits:
            nodes = self._change(with_spare, core.Change(new, core.Membership.LEARNER))
        for start in (nodes, with_spare) if self._process.bounds.joint else ():
            self._change(start, core.JointChange(added=frozenset({new}), removed=frozenset({leader})))
        nodes = self._change(nodes, core.Change(new, core.Membership.VOTER))
        if not find_name(LEADER_REMOVES_ITSELF, self._design.waivers):
            self._change(nodes, core.Change(leader, core.Membership.REMOVED))

    def _read_and_write(self, nodes: Nodes) -> None:
        """Require a read and a write at every member to succeed.

        The reads are tried without the writes, because a write could unblock a stuck read and so hide the bug.
        """
        leader, configuration = self._leader_and_members(nodes)
        members = [leader] if Feature.FORWARDING in self._design.omits else sorted(configuration.members)
        if Feature.READS not in self._design.omits:
            after = self._request(nodes, [(pid, core.ReadRequest(FIRST_READ_ID + pid)) for pid in members])
            for pid in members:
                if AnsweredRead(pid, FIRST_READ_ID + pid) not in after.answered:
                    raise StuckError(f"a new read at s{pid} is never answered")
        commands = {pid: b"n%d" % pid for pid in members}
        after = self._request(nodes, [(pid, core.ClientRequest(command)) for pid, command in commands.items()])
        for pid, command in commands.items():
            times = [entry.command for entry in after.nodes[pid].applied].count(command)
            if times != 1:
                outcome = f"applied {times} times" if times else "never applied"
                raise StuckError(f"a new write at s{pid} is {outcome}")

    def _transfer(self, nodes: Nodes, target: int) -> None:
        first, _ = self._leader_and_members(nodes)
        for _ in range(MAX_ATTEMPTS):
            # Only one round of heartbeats: an election after a timeout would hide a transfer that has failed.
            nodes = self._give(nodes, [(first, core.TransferLeadership(target))]).nodes
            if leads(nodes[target].server):
                return
            nodes = self._give(nodes, [(first, core.HeartbeatTimeout())]).nodes
        raise StuckError(f"a leadership transfer from s{first} to s{target} never ends")

    def _change(self, nodes: Nodes, change: core.Change | core.JointChange) -> Nodes:
        """Request a membership change repeatedly until it is committed, and return the resulting cluster.

        The request goes to a follower, or to the leader if there is no follower that would forward it.
        """
        leader, members = self._leader_and_members(nodes)
        asked = min(() if Feature.FORWARDING in self._design.omits else members.members - {leader}, default=leader)
        applied = len(nodes[leader].applied)
        for _ in range(MAX_ATTEMPTS):
            nodes = self._request(nodes, [(asked, core.ClientRequest(None, change))]).nodes
            leader, now = self._leader_and_members(nodes)
            wanted = changed(members, change)
            if self._design.has_own_members and (now.voters, now.learners) == (wanted.voters, wanted.learners):
                return nodes
            if any(entry.configuration == wanted for entry in nodes[leader].applied[applied:]):
                return nodes
        raise StuckError(f"s{asked} {LABELS.input(core.ClientRequest(None, change))}, which is never committed")

    def _request(self, nodes: Nodes, inputs: list[tuple[int, Any]]) -> Quiet:
        """Give requests to servers, and let the cluster settle. A StuckError then also names the requests."""
        asked = self._give(nodes, inputs)
        try:
            settled = self.settle(asked.nodes)
        except StuckError as error:
            pid, input = inputs[-1]
            kind = "read" if isinstance(input, core.ReadRequest) else "write"
            request = f"s{pid} {LABELS.input(input)}" if len(inputs) == 1 else f"a new {kind} at each member"
            raise StuckError(f"{error} (after {request})") from None
        return Quiet(settled.nodes, asked.answered | settled.answered)

    def _leader_and_members(self, settled: Nodes) -> tuple[int, core.Configuration]:
        leader = leader_of(settled)
        assert leader is not None
        return leader.id, self._process.members_of(leader)

    # The network

    def _give(self, nodes: Nodes, inputs: list[tuple[int, Any]]) -> Quiet:
        """Give inputs to servers, and deliver all messages that result from them."""
        now = list(nodes)
        hears_leader = leader_of(nodes) is not None
        answered: set[AnsweredRead] = set()
        started: set[tuple[int, Timer]] = set()
        queue = deque(inputs)
        for _ in range(MAX_DELIVERIES):
            pid, input = queue.popleft()
            if 0 <= pid < len(now):
                now[pid], deliveries, reads, outputs = self._take(now[pid], input, hears_leader)
                if self._is_timed:
                    started.update((pid, start.timer) for start in started_in(outputs))
                queue += deliveries
                if reads:
                    answered.update(reads)
            if not queue:
                return Quiet(tuple(now), frozenset(answered), frozenset(started))
        raise StuckError("the servers keep answering each other forever")

    def _execute(self, node: ModelNode, input: Any, hears_leader: bool) -> StepResult:
        pid = node.server.id
        try:
            step: Any = self._process.step(replace(node, hears_leader=hears_leader), input)
        except MemoryError, ModelError:
            raise
        except Exception as error:
            raise StuckError(f"s{pid} {LABELS.input(input)}, and raises {describe(error)}") from None
        deliveries = [(to, self._shared(Deliver(pid, message))) for to, message in step.sends]
        reads = [AnsweredRead(pid, output.request_id) for output in step.outputs if isinstance(output, core.ReadReady)]
        return StepResult(self._shared(step.state), deliveries, reads, step.outputs)


class Round(NamedTuple):
    """The steps that some inputs cause, and the cluster before and after. `after` is None if the cluster got stuck."""

    before: Nodes
    steps: list[TakenStep]
    after: Nodes | None = None


class RecordingCluster(SynchronousCluster):
    """A cluster that records its steps in order to explain a violation. It is too slow to use during the search."""

    def __init__(self, bounds: Bounds, rules: Raft) -> None:
        super().__init__(bounds, rules)
        self._next_round = lru_cache(maxsize=0)(self._run_round)  # a cached round would not be recorded
        self._take = self._record
        self._rounds: list[Round] = []

    def _give(self, nodes: Nodes, inputs: list[tuple[int, Any]]) -> Quiet:
        self._rounds.append(Round(nodes, []))
        quiet = super()._give(nodes, inputs)
        self._rounds[-1] = self._rounds[-1]._replace(after=quiet.nodes)
        return quiet

    def _record(self, node: ModelNode, input: Any, hears_leader: bool) -> StepResult:
        steps = self._rounds[-1].steps
        given = core_input(replace(node, hears_leader=hears_leader), input)
        steps.append(TakenStep(node.server, given, core.Step(node.server)))  # this remains if the step raises
        result = self._step(node, input, hears_leader)
        steps[-1] = TakenStep(node.server, given, core.Step(result.node.server, result.outputs))
        return result

    def stuck_run(self) -> list[TakenStep]:
        """Return the steps that lead to the round in which the cluster got stuck, followed by that round's steps.

        Several requests are tried from the same state, so some recorded rounds are side branches. They are omitted.
        """
        path = self._rounds[-1:]
        for earlier in reversed(self._rounds[:-1]):
            start = path[0].before
            if earlier.after and earlier.after == start[: len(earlier.after)]:  # a new server may have joined since
                path.insert(0, earlier)
        return [step for taken in path for step in taken.steps]

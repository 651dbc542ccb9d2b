"""The walker, which runs a design at random and checks the properties after every event.

A walk may begin with a given behaviour, such as a deviation, and goes on in *rounds*. Each round gives some random
inputs, lets the leaders serve clients, and usually elects another leader. All of these are macro steps within a
partition: most violations require a whole election by just the right servers, which single random events rarely
complete.

As in swarm testing (Groce et al., ISSTA 2012), each walk draws its own mix of inputs, so that a few kinds occur often
enough to interact.
"""

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from raftimpl.core import types as core
from raftimpl.core.checks import leads
from raftimpl.design import term_of
from raftimpl.timed_design import TimerExpired, timers_in
from raftproof.checking.engine import Event
from raftproof.checking.engine.execution import TakenEvent
from raftproof.checking.engine.property_monitor import Monitor
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.liveness.synchrony import LIVENESS, StuckError, SynchronousCluster
from raftproof.checking.raft.macro_steps import Group, MacroStepRun
from raftproof.checking.raft.own_timers import LateExpiry
from raftproof.checking.raft.process import Crash, CrashWithin, HearsLeader, Resume, at_rest
from raftproof.checking.raft.state_machine import whole
from raftproof.common.randomness import Rng
from raftproof.model import Deliver
from raftproof.model.properties import RAISED
from raftspec.quorum import majority

INPUT_WEIGHTS: Mapping[type, float] = {
    core.ClientRequest: 4,
    core.HeartbeatTimeout: 3,
    core.Change: 3,
    core.Compact: 3,
    core.ReadRequest: 2,
    core.TransferLeadership: 0.5,
    Crash: 1,
    CrashWithin: 0.5,
    HearsLeader: 0.5,
    Deliver: 2,
}
"""The relative frequency of each kind of input. `Deliver` is an old message that arrives late."""

WEIGHT_FACTORS = (0.2, 1, 1, 3)
"""Each walk multiplies each weight by one of these factors."""

PACES = ((1, 1.0), (4, 1.0), (12, 0.4), (12, 0.4))
"""Each walk draws one of these: the most inputs in a round, and the chance of each of its other parts."""

BURSTS = (1, 1, 2, 4)
"""How many requests arrive in a row. Several are needed to fill a message or a window."""

MAX_CHANGE_ATTEMPTS = 8


class WalkPlan(NamedTuple):
    """What a walk does, apart from its random choices. Walks with the same plan share its caches."""

    bounds: Bounds
    semantics: Semantics
    monitor: Monitor
    rounds: int
    start: Sequence[Event] = ()
    """The events with which a walk begins, or which it varies."""
    synchronous: SynchronousCluster | None = None
    """If this is given, the cluster must be able to recover after each round."""


def kind_of_input(input: object) -> type:
    """Return the class of an input. A membership change is a kind of its own, although a client requests it."""
    return core.Change if isinstance(input, core.ClientRequest) and input.change else type(input)


class Walker(MacroStepRun):
    """One random run. It takes no further event once it has `violated` a property."""

    def __init__(self, plan: WalkPlan, rng: Rng) -> None:
        super().__init__(plan.semantics, plan.bounds)
        self.violated: str | None = None
        self._plan = plan
        self._rng = rng
        self._servers = range(plan.bounds.all_servers)
        self._weights = [weight * rng.one_of(WEIGHT_FACTORS) for weight in INPUT_WEIGHTS.values()]
        # The kinds of input that led to one wrong step are likely to lead to another.
        self._suspects = [kind for event in plan.start if (kind := kind_of_input(event.input)) in INPUT_WEIGHTS]

    def walk(self) -> None:
        """Take the start and all rounds of the plan, or stop at a violation."""
        rng = self._rng
        most_inputs, part_chance = rng.one_of(PACES)
        self._replay(self._plan.start)
        for number in range(1, self._plan.rounds + 1):
            if (number > 1 and rng.chance(part_chance)) or not (self._leaders() or (number == 1 and self.events)):
                self._elect()
            # Each server keeps its side of a partition for a whole round, so that logs drift far apart.
            groups = [self._servers if rng.chance(0.3) else self._group(pid) for pid in self._servers]
            for _ in range(rng.below(most_inputs + 1)):
                self._give_any(groups)
            if rng.chance(part_chance):
                self._serve()
            if not self.violated and self._is_stuck(is_last=number == self._plan.rounds):
                self.violated = LIVENESS
            if self.violated:
                return

    def take(self, event: Event) -> TakenEvent | None:
        taken = None if self.violated else super().take(event)
        if taken and taken.move.error:
            self.events.append(event)
            self.violated = RAISED
        elif taken and taken.move.step:
            monitor = self._plan.monitor
            by_step = monitor.broken_by_step(event.pid, taken.before, event.input, taken.move.step, 0)
            self.violated = monitor.broken_by_state(self.execution.without_network(), 0) or by_step
        return taken

    def _is_stuck(self, is_last: bool) -> bool:
        nodes: Any = self.execution.processes
        try:
            if synchronous := self._plan.synchronous:
                settled = synchronous.settle(tuple(map(at_rest, nodes)))
                if is_last:  # serving every kind of request takes ten times as long as settling
                    synchronous.serve_requests(settled.nodes)
        except StuckError:
            return True
        return False

    # The start

    def _replay(self, events: Sequence[Event]) -> None:
        """Take the given events, or similar ones: the shortest wrong behaviour is often harmless."""
        rng = self._rng
        varies = rng.chance(0.5)
        interruption = max(rng.below(len(events)), rng.below(len(events))) if rng.chance(0.4) else None
        answer_chance = rng.one_of((0, 0.2))
        for position, event in enumerate(events):
            if position == interruption:
                self._commit_without({waiting.pid for waiting in (events[position:] if rng.chance(0.5) else [event])})
            is_varied = varies and kind_of_input(event.input) is core.Change
            taken = (None if is_varied else self.take(event)) or self._take_similar(event)
            # A short behaviour loses all messages that it does not need, and a wrong one does harm only if it arrives.
            if taken and rng.chance(answer_chance if position < len(events) - 1 else 0.5):
                self.deliver(taken.move.envelopes, self._servers if rng.chance(0.3) else ())

    def _take_similar(self, event: Event) -> TakenEvent | None:
        """Take the last message of the same type on the same link, or any input of the same kind."""
        if event.envelope:
            to, sender, message = event.envelope
            similar = [Event.delivery(envelope) for envelope in self.messages(type(message), sender, to)[-1:]]
        else:
            similar = [Event(event.pid, input) for input in self._inputs(event.pid, kind_of_input(event.input))]
        return self.take(self._rng.one_of(similar)) if similar else None

    def _commit_without(self, absent: Group) -> None:
        """Let the other servers try to commit a write, under their leader or a new one."""
        if group := [pid for pid in self._servers if pid not in absent]:
            pid = self._rng.one_of([pid for pid in self._leaders() if pid in group] or group)
            if not leads(self.server(pid)):
                self._win(pid, group)
            self.write(pid, group)
            self.heartbeat(pid, group)

    # Elections

    def _elect(self) -> None:
        """Let a server campaign, often one that would lose an applied entry. If such a server wins, it overwrites."""
        rng = self._rng
        lacking = [pid for pid in self._servers if self._lacks_an_applied_entry(pid)]
        pid = rng.one_of(lacking if lacking and rng.chance(0.5) else self._servers)
        voters = self._servers if rng.chance(0.4) else self._group(pid)
        self._win(pid, voters)
        if pid in lacking and leads(self.server(pid)):
            self.heartbeat(pid, voters)
            self.write(pid, voters)

    def _win(self, pid: int, voters: Group) -> None:
        self.campaign(pid, voters)
        if not leads(self.server(pid)):  # its term may have been too old
            self.campaign(pid, voters)

    # Random inputs

    def _give_any(self, groups: Sequence[Group]) -> None:
        """Give an input of a random kind. Requests and heartbeats mostly go to a leader."""
        rng = self._rng
        kind = list(INPUT_WEIGHTS)[rng.weighted(self._weights)]
        if self._suspects and rng.chance(0.4):
            kind = rng.one_of(self._suspects)
        is_for_leader = kind not in (Crash, CrashWithin, HearsLeader, Deliver) and rng.chance(0.7)
        pid = rng.one_of((self._leaders() if is_for_leader else ()) or self._servers)
        among = groups[pid] if rng.chance(0.7) else ()
        node: Any = self.execution.processes[pid]
        if (timers_in(node.server) or node.held is not None) and rng.chance(0.2):
            self.give(pid, rng.one_of(self._inputs(pid, TimerExpired, LateExpiry, Resume)), among)
        if kind in (core.ClientRequest, core.ReadRequest):
            for _ in range(rng.one_of(BURSTS)):
                (self.write if kind is core.ClientRequest else self.read)(pid, among)
        elif kind is core.Change:
            self._change(pid, among)
        elif inputs := self._inputs(pid, kind):
            self.give(pid, rng.one_of(inputs), among)
        elif inbox := [envelope for envelope in self.sent if envelope.to == pid]:
            self.deliver([rng.one_of(inbox)], among)

    def _change(self, pid: int, among: Group) -> None:
        """Request membership changes until one has an effect. Most are refused or redundant in any given state."""
        requests = self._inputs(pid, core.Change)
        # Joint changes are far more numerous, and would otherwise crowd out the others.
        wanted = self._rng.one_of((core.Change, core.JointChange))
        choices = [request for request in requests if isinstance(request.change, wanted)] or requests
        steps = len(self.events)
        for _ in range(min(len(choices), MAX_CHANGE_ATTEMPTS)):
            self.give(pid, self._rng.one_of(choices), among)
            if len(self.events) > steps:
                return

    # Clients

    def _serve(self) -> None:
        """Let each leader write, replicate and read within a part of the cluster, or do nothing."""
        rng = self._rng
        for pid in self._leaders():
            group = self._group(pid)
            if rng.chance(0.4):
                self.write(pid, group if rng.chance(0.5) else ())
            if rng.chance(0.6):
                self._replicate(pid, group)
            if rng.chance(0.3):
                self.read(pid, self._group(pid))
        for pid in self._leaders():
            if self._lacks_an_applied_entry(pid) and rng.chance(0.5):
                self._read_at_deposed_leader(pid)

    def _replicate(self, pid: int, among: Group) -> None:
        """Replicate, and often stop as soon as one more entry is applied: that is when the fewest servers have it."""
        before = len(self._applied())
        stops = self._rng.chance(0.6)
        self.give(pid, core.HeartbeatTimeout(), among, until=lambda: stops and len(self._applied()) > before)

    def _read_at_deposed_leader(self, pid: int) -> None:
        """Ask a leader that has missed a commit, and repeat all messages to it that do not reveal a newer term."""
        term = self.server(pid).current_term
        self.read(pid, [other for other in self._servers if self.server(other).current_term <= term])
        self.deliver(envelope for envelope in self.sent if envelope.to == pid and term_of(envelope.message) <= term)

    # The state of the cluster

    def _leaders(self) -> list[int]:
        return [pid for pid in self._servers if leads(self.server(pid))]

    def _applied(self) -> core.Entries:
        history: Any = self.execution.ghost
        return tuple(committed.entry for committed in history.committed)

    def _lacks_an_applied_entry(self, pid: int) -> bool:
        applied = self._applied()
        return whole(self.server(pid).log)[: len(applied)] != applied

    def _inputs(self, pid: int, *kinds: type) -> list[Any]:
        inputs = self.execution.semantics.inputs(pid, self.execution.processes[pid])
        return [input for input in inputs if kind_of_input(input) in kinds]

    def _group(self, pid: int) -> list[int]:
        """Draw the servers on the same side of a partition as `pid`. Half of the time, they are a bare majority."""
        rng = self._rng
        others = [other for other in self._servers if other != pid]
        if leads(self.server(pid)) and rng.chance(0.7):  # the others would only depose it
            others = [other for other in others if self.server(other).current_term <= self.server(pid).current_term]
        count = majority(self.bounds.servers) - 1 if rng.chance(0.5) else rng.below(len(others) + 1)
        return [pid, *(others.pop(rng.below(len(others))) for _ in range(min(count, len(others))))]

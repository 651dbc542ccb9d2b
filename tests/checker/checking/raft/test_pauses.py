"""Processes pause: a timer's expiry may be handled late, and the timers that it starts then begin late too."""

import dataclasses
from collections import Counter
from random import Random

import pytest
from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.checks import leads
from raftimpl.timed_design import TimedDesign, TimedState, TimePassed, TimerExpired
from raftproof import always, check_raft
from raftproof.checking.engine import Event
from raftproof.checking.engine.counterexamples import counterexample
from raftproof.checking.engine.semantics import Semantics
from raftproof.checking.raft import Bounds, raft_system
from raftproof.checking.raft.clocks import OrderedClocks
from raftproof.checking.raft.liveness.lasting_faults import LastingFault
from raftproof.checking.raft.liveness.timed_cluster import ModelDriver, TimedCluster
from raftproof.checking.raft.liveness.timed_cluster import TimedState as ClusterState
from raftproof.checking.raft.macro_steps import MacroStepRun
from raftproof.checking.raft.own_timers import LateExpiry
from raftproof.checking.raft.process import Resume
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.raft.stages.raft_check import new_check
from raftproof.checking.raft.system import BoundsConstraint
from raftproof.checking.report import counterexample_file
from raftproof.common.report.json_text import json_text
from raftproof.model import Deliver
from tests.support.sizes import sized

TWO_LEADERS = Bounds(servers=2, terms=2, candidates={1: 0, 2: 1}, writes=0, crashes=0, heartbeats=1)


class OneTimerLease(TimedDesign):
    durations = {"promise": 1.0, "lease": 0.9}

    def start_round(self, leader):
        return self.start_timer(replace(leader, read_round=leader.read_round + 1), "lease")

    def handle_heartbeat_timeout(self, state):
        return super().handle_heartbeat_timeout(self.start_round(state) if leads(state) else state)

    def recognize_leader(self, state, leader):
        return self.start_timer(super().recognize_leader(state, leader), "promise")

    def handle_election_timeout(self, state):
        return core.Step(state) if self.is_running(state, "promise") else super().handle_election_timeout(state)


class TwoTimerLease(OneTimerLease):
    durations = {"promise": 1.0, "lease": 0.45, "rest of the lease": 0.45}

    def handle_timer(self, state, name, key):
        return core.Step(self.start_timer(state, "rest of the lease") if name == "lease" else state)


class RenewedLease(OneTimerLease):
    """The lease's expiry starts one more round. Its heartbeats leave after the pause, so its promises do too."""

    def handle_timer(self, state, name, key):
        is_renewed = name == "lease" and leads(state) and state.read_round == 1
        return self.handle_heartbeat_timeout(state) if is_renewed else core.Step(state)


def keeps_promise(a, b) -> bool:
    leader, other = a.server, b.server
    is_confirmed = leads(leader) and leader.acked_round[other.id] >= max(1, leader.read_round)
    return not (is_confirmed and leader.timers and other.current_term > leader.current_term)


KEEPS_PROMISE = always("No election during a lease", keeps_promise, over="pair")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "verdict"), [(TwoTimerLease, "violated"), (OneTimerLease, "holds"), (RenewedLease, "holds")]
)
def test_a_pause_extends_only_a_lease_that_consists_of_several_timers(rules, verdict: str) -> None:
    assert check_raft(TWO_LEADERS, rules, properties=[KEEPS_PROMISE]).verdict == verdict


@pytest.mark.slow
def test_a_paused_step_keeps_the_contract_and_the_symmetry() -> None:
    bounds = Bounds(servers=sized(2, 3), terms=1, writes=0, heartbeats=1)
    result = new_check(bounds, design_of(RenewedLease)).search(())
    assert (result.verdict, result.symmetry) == ("holds", True)


def test_a_pause_is_narrated_saved_and_replayed(tmp_path) -> None:
    run = MacroStepRun(Semantics(raft_system(TWO_LEADERS, RenewedLease)), TWO_LEADERS)
    run.elect(0, (0, 1))
    run.heartbeat(0)
    assert not run.give(0, LateExpiry("lease"))
    assert run.give(0, Resume(), (0, 1))
    name = f"{__file__}:RenewedLease"
    found = counterexample(run.execution.semantics, "Election Safety", run.events)
    document = counterexample_file.recorded(found, TWO_LEADERS, design_of(name), "0")
    texts = [event["text"] for event in document["events"]]
    assert any("is paused when its timer lease runs out" in text for text in texts)
    assert any("resumes after its pause" in text for text in texts)
    (tmp_path / "saved.json").write_text(json_text(document), encoding="utf-8")
    assert counterexample_file.events_of(counterexample_file.load(tmp_path / "saved.json"), name) == run.events


# The model contains every run of a real driver


class Ping(core.Value, frozen=True):
    number: int


class Counting(TimedState, frozen=True):
    count: int = 0


class Restless(TimedDesign):
    """Starts and stops timers, and sends messages, depending on the order of all that has happened to the server."""

    state_class = Counting
    messages = (Ping,)
    durations = {"short": 0.25, "medium": 0.5, "long": 1.0}

    def act(self, state, cause):
        random = Random(f"{state.count} {cause}")
        state = replace(state, count=random.randrange(10**9))
        for name in self.durations:
            if random.random() < 0.4:
                state = self.start_timer(state, name) if random.random() < 0.8 else self.stop_timer(state, name)
        return core.Step(state, (core.Send(1 - state.id, Ping(state.count)),) if random.random() < 0.6 else ())

    def handle_election_timeout(self, state):
        return self.act(state, state.id)

    def handle_timer(self, state, name, key):
        return self.act(state, name)

    def handle_own_message(self, state, sender, message):
        return self.act(state, message.number)


class Observed(Restless):
    """Lists the expiries that `TimePassed` causes, with the time by which each is overdue and its resulting step."""

    def step(self, state, input):
        if isinstance(input, TimePassed):
            self.expiries = []
        step = super().step(state, input)
        if isinstance(input, TimerExpired):
            age = next(timer.age for timer in state.timers if timer.name == input.name)
            self.expiries.append((input, age - self.durations[input.name], step.state))
        return step


def real_run(random: Random) -> tuple[list[Event], list[core.ServerState]]:
    """Run two servers whose clocks drift, and which pause. Return the model's events in order, and the last states."""
    rules = Observed(2)
    servers = [rules.start(0), rules.start(1)]
    rates = [1, random.choice((1, 1 / 1.05))]
    last_ran = [0.0, 0.0]
    timed_events: list[tuple[float, Event]] = []
    in_flight: list[Event] = []

    def give(pid: int, input) -> None:
        servers[pid], outputs = rules.step(servers[pid], input)
        in_flight.extend(Event(send.to, Deliver(pid, send.message)) for send in outputs)

    def wake(pid: int) -> None:
        give(pid, TimePassed((now - last_ran[pid]) * rates[pid]))
        last_ran[pid] = now
        is_paused = False
        for expiry, overdue, after in rules.expiries:
            is_paused |= any(timer.age == 0 for timer in after.timers)
            kind = LateExpiry if is_paused else TimerExpired
            timed_events.append((round(now - overdue / rates[pid], 6), Event(pid, kind(expiry.name))))
        timed_events.extend([(now, Event(pid, Resume()))] * is_paused)

    now = 0.0
    for _ in range(12):
        now += random.random() * random.choice((0.1, 0.5, 3))
        event = random.choice([Event(random.randrange(2), core.ElectionTimeout()), *in_flight[-3:]])
        wake(event.pid)
        delivery = event.input
        give(event.pid, core.Receive(delivery.sender, delivery.message) if type(delivery) is Deliver else delivery)
        timed_events.append((now, event))
    now += 0.001
    wake(0)
    wake(1)
    return [event for _, event in sorted(timed_events, key=lambda timed: timed[0])], servers


@pytest.mark.slow
@pytest.mark.parametrize("is_exact", [True, False])
def test_the_model_contains_every_run_that_time_passed_allows(is_exact: bool) -> None:
    bounds = Bounds(servers=2, terms=1, writes=0, drift=5.001)
    system = raft_system(bounds, Restless)
    if not is_exact:
        clocks = OrderedClocks(Restless.durations, bounds.drift)
        system = dataclasses.replace(system, constraint=BoundsConstraint(bounds, clocks))
    kinds: Counter[type] = Counter()
    for seed in range(sized(100, 5_000)):
        events, servers = real_run(Random(seed))
        model = MacroStepRun(Semantics(system), bounds)
        for event in events:
            assert model.take(event), (seed, event)
        for real in servers:
            server = model.server(real.id)
            assert (server.count, {t.name for t in server.timers}) == (real.count, {t.name for t in real.timers}), seed
        kinds.update(type(event.input) for event in events)
    assert kinds[LateExpiry] > kinds[Resume] > 50  # some pauses contain several expiries


def test_a_lasting_pause_delays_the_expiries_too() -> None:
    rules = TwoTimerLease(1)
    driver = ModelDriver(rules)
    cluster = TimedCluster(driver, 1, LastingFault(pausing=frozenset({0}), pause=(1, 2)))

    def react(server, timers, event):
        timers, inputs = driver.run_timers(server, timers, event, 0.9)
        return [(1.0, *driver.run_core(server, timers, inputs, 0.9))]

    server = rules.start_timer(rules.start(0), "lease")
    state = ClusterState((server,), (driver.start(server, 0.9),))
    for _ in range(driver.ticks_per_timeout + 1):
        ((_, state),) = cluster.tick(state, react)
    assert [(timer.name, timer.age) for timer in state.servers[0].timers] == [("rest of the lease", 0)]

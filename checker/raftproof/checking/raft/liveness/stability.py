"""Leader Stability: under the real timers and without any fault, a leader that all servers follow stays in office.

Nor may any other leader lose its office after it has sent nothing to one of its peers for a whole election timeout.

Recovery cannot notice a needless election, because writes resume after it. Such an election is often rare: it takes,
say, one very long and one very short timeout. So these runs prefer the extremes of each random timeout: two thirds
of their timeouts are nearly the shortest or the longest possible. In two further runs, a leader's followers are as
impatient as they can be, so that no silence escapes by luck. From one state of each kind, there are 14 runs, half of
them without writes.
"""

from collections.abc import Hashable, Iterator, Sequence
from functools import cache
from itertools import pairwise, product
from random import Random
from typing import NamedTuple

from raftimpl.additions import is_own_message
from raftimpl.core import types as core
from raftimpl.core.checks import leads
from raftimpl.core.raft import Raft
from raftimpl.description import Description
from raftimpl.timed_design import TimePassed
from raftimpl.timers import TimerState
from raftproof.checking.engine.semantics import describe
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.liveness.failed_recovery import changed_timer_lines
from raftproof.checking.raft.liveness.lasting_faults import LastingFault
from raftproof.checking.raft.liveness.recovery_survey import MAX_EXPECTED_TIMEOUTS, kind_of_state
from raftproof.checking.raft.liveness.sampling import STEADY_TIMEOUTS
from raftproof.checking.raft.liveness.stuck_runs import input_text, own_field_texts, state_lines, timer_texts
from raftproof.checking.raft.liveness.timed_cluster import (
    ModelDriver,
    Reaction,
    Servers,
    TimedCluster,
    TimedEvent,
    TimedState,
)
from raftproof.checking.raft.own_values import own_names
from raftproof.checking.raft.rule_effects import StepWatch, watched_rules
from raftproof.common.errors import ModelError
from raftproof.model import Property, always
from raftspec import properties

LEADER_STABILITY = properties.LEADER_STABILITY.name

IMPATIENT_SEED = 7
"""In its runs, each timeout that a message starts is the shortest, and expires before a message of the same tick."""

SEEDS = (*range(6), IMPATIENT_SEED)
"""The seeds of the runs from one state. Each is used with and without writes, because a write acts as a heartbeat."""

EXTREME_DRAWS = (0.01, 0.99)


class ObservedStep(NamedTuple):
    """What a server did in a tick."""

    tick: int
    before: core.ServerState
    reaction: Reaction


class HealthyRun:
    """One random run without faults. `writes` is the number of writes that each leader gets."""

    def __init__(self, driver: ModelDriver, start: Servers, seed: int, writes: int) -> None:
        self._driver = driver
        self._start = start
        self._random = Random(seed)
        self._writes = writes
        self._cluster = TimedCluster(driver, len(start), LastingFault(in_step=seed % 2 == 1))
        self._is_impatient = seed == IMPATIENT_SEED
        self._tick = 0
        self._steps: list[ObservedStep] = []

    def _draw(self, follows_message: bool) -> float:
        drawn = self._random.choice((*EXTREME_DRAWS, self._random.random()))
        return 0 if self._is_impatient and follows_message else drawn

    def _react(
        self, server: core.ServerState, timers: TimerState, event: TimedEvent
    ) -> list[tuple[float, Reaction, TimerState]]:
        is_message = isinstance(event, core.Receive)
        timers, inputs = self._driver.run_timers(server, timers, event, self._draw(is_message), self._writes)
        reaction, timers = self._driver.run_core(server, timers, inputs, self._draw(is_message))
        self._steps.append(ObservedStep(self._tick, server, reaction))
        return [(1.0, reaction, timers)]

    def lost_office(self) -> str | None:
        """Return how a leader loses its office, or None. If no leader is elected at all, that is for Recovery."""
        per_timeout = self._driver.ticks_per_timeout
        timers = (self._driver.start(server, self._draw(server.leader_id is not None)) for server in self._start)
        state = TimedState(self._start, tuple(timers))
        leader, since = None, 0
        while self._tick - since < (STEADY_TIMEOUTS if leader else MAX_EXPECTED_TIMEOUTS) * per_timeout:
            self._tick += 1
            leaders = [server for server in state.servers if leads(server)]
            ((_, state),) = self._cluster.tick(state, self._react)
            if any(isinstance(sent.message, core.TimeoutNow) for _, sent in self._messages_of_tick()):
                return None  # the rules hand the office over on purpose
            for deposed in (old for old in leaders if not is_in_office(state.servers[old.id], old)):
                if leader and leader.id == deposed.id:
                    return "\n".join(self._story(deposed, since, f"all servers follow s{deposed.id}"))
                if (elected := self._start_of_silent_office(deposed)) is not None:
                    return "\n".join(self._story(deposed, elected, f"s{deposed.id} leads"))
            if leader is None and (leader := followed_leader(state.servers, self._driver.raft)):
                since = self._tick
        return None

    def _start_of_silent_office(self, leader: core.ServerState) -> int | None:
        """Return when a deposed leader took office, if it has left a peer without a message for an election timeout."""
        steps = [step for step in self._steps if step.before.id == leader.id]
        in_office = [step for step in steps if is_in_office(step.reaction.state, leader)]
        raft = self._driver.raft
        for peer in raft.peers(leader) if in_office and raft.configuration(leader) == raft.first_configuration else ():
            sent = [step.tick for step in in_office if any(to == peer for to, _ in step.reaction.messages)]
            ticks = pairwise((in_office[0].tick, *sent, self._tick))
            if any(later - earlier >= self._driver.ticks_per_timeout for earlier, later in ticks):
                return in_office[0].tick
        return None

    def _messages_of_tick(self) -> Iterator[tuple[int, core.Receive]]:
        for step in reversed(self._steps):
            if step.tick < self._tick:
                return
            yield from step.reaction.messages

    def _story(self, leader: core.ServerState, since: int, beginning: str) -> Iterator[str]:
        name = f"s{leader.id}"
        steps = [step for step in self._steps if step.tick > since]
        yield f"{name} loses its office in term {leader.current_term}, although all servers and links work"
        yield f"An election timeout lasts at least {self._driver.ticks_per_timeout} ticks. In this run:"
        in_office = [step for step in steps if step.before.id == leader.id and is_in_office(step.before, leader)]
        sending = [step.tick for step in in_office[:-1] if step.reaction.messages and step.tick < self._tick]
        steps = self._steps[: self._steps.index(in_office[-1]) + 1]
        silence = (max(sending, default=since), f"after this, {name} sends nothing before tick {self._tick}")
        events = [(since, beginning), silence, *notable_events(steps, since)]
        yield from (f"  tick {tick}: {text}" for tick, text in sorted(events, key=lambda event: event[0]))
        if own_names(type(leader)):
            yield "At that point:"
            yield from state_lines(step.reaction.state for step in steps)


def notable_events(steps: Sequence[ObservedStep], since: int) -> Iterator[tuple[int, str]]:
    """Yield each server's last own message and last change of own fields, and all later roles and terms."""
    last_message, last_change = {}, {}
    for position, (_, before, (after, inputs, *_)) in enumerate(steps):
        if any(isinstance(input, core.Receive) and is_own_message(input.message) for input in inputs):
            last_message[before.id] = position
        if own_field_texts(before, after):
            last_change[before.id] = position
    for position, (tick, before, (after, inputs, _, resets_election)) in enumerate(steps):
        is_turn = tick > since and (before.role, before.current_term) != (after.role, after.current_term)
        if not (is_turn or position in (last_message.get(before.id), last_change.get(before.id))):
            continue
        effects = [*timer_texts(before, inputs[0], after), *own_field_texts(before, after)]
        if is_turn:
            effects.append(f"is {after.role.value} in term {after.current_term}")
        elif position == last_message.get(before.id) and not leads(after):
            effects.append("resets its election timer" if resets_election else "does not reset its election timer")
        causes = [input for input in inputs if not isinstance(input, TimePassed)] or inputs
        yield tick, ", and ".join([f"s{before.id} {' and '.join(map(input_text, causes))}", *effects])


def is_in_office(server: core.ServerState, leader: core.ServerState) -> bool:
    return leads(server) and server.current_term == leader.current_term


def followed_leader(servers: Servers, raft: Raft) -> core.ServerState | None:
    """Return the leader that all its peers follow, unless a membership change may still oblige it to step down."""
    for leader in filter(leads, servers):
        peers = [server for server in servers if server.id in raft.peers(leader)]
        is_followed = all((peer.leader_id, peer.current_term) == (leader.id, leader.current_term) for peer in peers)
        if is_followed and raft.configuration(leader) == raft.first_configuration:
            return leader
    return None


def first_loss(driver: ModelDriver, start: Servers) -> str | None:
    """Return how a leader loses its office in one of the runs from a state, or None."""
    for seed, writes in product(SEEDS, (0, 1)):
        try:
            if story := HealthyRun(driver, start, seed, writes).lost_office():
                return story
        except MemoryError, ModelError:
            raise
        except Exception as error:
            return f"a run without faults ends with {describe(error)}"
    driver.require_pure_timers()
    return None


def stability_property(bounds: Bounds, design: Description, watch: StepWatch | None = None) -> Property:
    """Return the property. Like Recovery, it tries one state of each kind, and must be checked without symmetry."""
    get_driver = cache(lambda: ModelDriver(watched_rules(bounds, design, watch)))  # most checks only list the property
    stable: set[Hashable] = set()

    def is_stable(servers: Servers, _: object) -> bool:
        kind = kind_of_state(servers)
        if kind not in stable and first_loss(get_driver(), servers) is None:
            stable.add(kind)
        return kind in stable

    def explain(servers: Servers, _: object) -> str | None:
        driver = get_driver()
        story = first_loss(driver, servers)
        outcome = "no leader loses its office in the same runs"
        changed = changed_timer_lines(driver, lambda other: first_loss(other, servers) is None, outcome)
        return story and "\n".join([story, *changed])

    return always(
        LEADER_STABILITY,
        is_stable,
        "cluster",
        source=properties.LEADER_STABILITY.description,
        view=lambda node: node.server,
        ghost_view=lambda _: None,
        explain=explain,
    )

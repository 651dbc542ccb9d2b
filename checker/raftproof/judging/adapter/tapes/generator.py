"""Generate random runs (tapes) by swarm testing (Groce et al., ISSTA 2012).

A tape is built from fragments, each of a few operations that belong together, such as a partition followed by an
election. Fragments tend to undo each other. For example, a restart empties the queue that a burst of writes was about
to overflow. A tape that used every fragment a little would therefore reach few extreme states, so each phase of a tape
uses only a few kinds of fragments, and uses them heavily.

The generator never sees a cluster, and no fragment exists for the sake of a particular bug.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from typing import NamedTuple

from msgspec.structs import replace

from raftproof.common.randomness import Rng
from raftproof.judging.adapter.capabilities import ANY_CHANGE, Capabilities, draw_options, has_all
from raftproof.judging.adapter.protocol import MODES, ClusterSetup
from raftproof.judging.adapter.tapes.interpreter import MAX_RUN_EVENTS
from raftproof.judging.adapter.tapes.operations import (
    EVERYONE,
    FAILS_CALLS,
    ITSELF,
    MESSAGE_TYPES,
    NEWCOMER,
    Milestone,
    Selector,
    Tape,
    TapeOperation,
)
from raftproof.judging.adapter.tapes.operations import OperationKind as Do

CLUSTER_SIZES: Mapping[tuple[int, int], float] = {
    (3, 0): 12, (3, 1): 10, (2, 1): 4, (1, 2): 2.5, (3, 2): 2.5, (5, 0): 2.5, (4, 0): 1.2, (4, 1): 1.2,
    (7, 0): 2, (2, 0): 0.4, (1, 0): 0.2,
}  # fmt: skip
"""The weights for drawing (members, spares) for a random run. Most bugs show with three servers, the cheapest case."""

PENDING_WRITES_CHANCE = 0.3

FRESH_CHANCE = 0.3
"""The share of the tapes that do not continue a tape of the corpus."""

ONE_INPUT_CHANCE = 0.4
"""The chance that a tape from the corpus is extended by just one input, for the server of its last event."""

DENSITIES = (0.15, 0.3, 0.5)
"""The probabilities from which a phase of a tape picks its chance of enabling each kind of fragment."""

HEAVY_USE = 3
"""The factor by which a phase of a tape boosts the frequency of a random third of its enabled fragments."""

BURSTS = (1, 1, 1, 1, 2, 3)
WRITE_BURSTS = (1, 1, 1, 2, 3, 5, 9)
"""The sizes to draw for a burst of writes without deliveries in between. Bursts fill queues and windows."""

BACKGROUND_CHANCE = 0.6
BACKGROUND_OPERATIONS = (
    *[TapeOperation(Do.COMPACT, Selector.NEWEST_LEADER)] * 2,
    *[TapeOperation(Do.PROPOSE, Selector.OLDEST_LEADER)] * 2,
    TapeOperation(Do.COMPACT, Selector.LATEST),
    TapeOperation(Do.READ, Selector.NEWEST_LEADER),
    TapeOperation(Do.READ, Selector.OLDEST_LEADER),
)
"""The operations of which a phase may repeat one after most fragments, as a busy client or a background task would."""

MAX_LAST_TICKS = 100

WHOLE_CLUSTER = 15
"""The size argument of a PARTITION operation that puts all servers on one side, and so heals all links."""


class TapeGenerator:
    """Generates random runs (tapes) for one adapter.

    `base` sets the kind of network and whether the library's own timers run. `members` fixes the initial cluster size.

    Attributes:
        sizes: The relative frequencies of members and spares. The caller deletes those that the adapter refuses.
    """

    def __init__(self, capabilities: Capabilities, base: ClusterSetup, members: int | None, rng: Rng) -> None:
        self._capabilities = capabilities
        self._base = base
        self._rng = rng
        self.sizes: dict[tuple[int, int], float] = {}
        for (usual_members, spares), weight in CLUSTER_SIZES.items():
            if not spares or has_all(capabilities.can, [ANY_CHANGE]):
                size = (members or usual_members, spares)
                self.sizes[size] = self.sizes.get(size, 0) + weight

    def could_write(self, setup: ClusterSetup) -> bool:
        """Return whether this generator could have chosen `setup`, and so can reuse a saved tape with that setup."""
        can, declared, options = self._capabilities.can, self._capabilities.options, setup.options
        return (
            (len(setup.members), len(setup.spares)) in self.sizes
            and options.ticks == self._base.options.ticks
            and options.batch in (None, 1 if "batch" in can else None)
            and all(mode.capability in can for name, mode in MODES.items() if getattr(options, name))
            and all(value in declared.get(name, ()) for name, value in options.library)
        )

    def write(self, start: Tape | None) -> tuple[Tape, int]:
        """Generate a tape, often by extending `start`. Return the tape and the index of its first new operation."""
        rng = self._rng
        if start is None or rng.chance(FRESH_CHANCE):
            size = list(self.sizes)[rng.weighted(list(self.sizes.values()))]
            setup = self._redraw(self._base.resized(*size))
            operations = list(self._warm_up(setup))
            since = 0
            for _ in range(1 + rng.below(3)):
                operations += self._phase(setup, 4 + rng.below(12))
        elif rng.chance(ONE_INPUT_CHANCE):
            setup, operations, since = start.setup, list(start.operations()), start.length
            operations += TapePhase(setup, self._capabilities.can, rng).write_one_input()
        else:
            setup, operations, since = self._mutate(start)
            operations += self._phase(setup, rng.below(2 << rng.below(4)), is_focused=True)
        return self.with_liveness_test(Tape(setup).with_operations(self._respect_leases(operations))), since

    def with_liveness_test(self, tape: Tape) -> Tape:
        """Return the tape with a liveness test appended, sometimes preceded by a few last faults."""
        rng = self._rng
        down = rng.one_of((0, EVERYONE, EVERYONE, EVERYONE, rng.below(256)))
        liveness_test = TapeOperation(Do.RECOVER, rng.below(len(tape.setup.servers)), down, rng.below(2))
        ending = tape.with_operations([*self._last_events(tape.setup), liveness_test])
        return tape._replace(code=tape.code + ending.code)

    def write_extreme_variant(self, tape: Tape) -> Tape:
        """Return a more extreme variant of a tape, by repeating some of its operations or letting more time pass."""
        rng, operations = self._rng, list(tape.operations())
        position = rng.below(len(operations))
        if tape.setup.options.ticks and rng.chance(0.5):
            more = [TapeOperation(Do.TICK, 0, MAX_LAST_TICKS)]
        else:
            more = operations[max(0, position - 1 - rng.below(4)) : position]
        operations[position:position] = more * (1 + rng.below(4))
        return tape.with_operations(self._respect_leases(operations))

    def _warm_up(self, setup: ClusterSetup) -> Iterator[TapeOperation]:
        """Yield operations that usually elect a first leader, and sometimes add a learner.

        Random operations would need many steps to get there.
        """
        rng = self._rng
        settle = TapeOperation(Do.RUN, Selector.NEWEST_LEADER, MAX_RUN_EVENTS, 1)
        if rng.chance(0.7):
            yield from (TapeOperation(Do.CAMPAIGN, rng.below(len(setup.members))), settle)
            if setup.spares and self._capabilities.can >= {"change", "learners"} and rng.chance(0.5):
                yield from (TapeOperation(Do.CHANGE, Selector.NEWEST_LEADER, NEWCOMER, 1), settle)

    def _redraw(self, setup: ClusterSetup) -> ClusterSetup:
        rng, can = self._rng, self._capabilities.can
        options = draw_options(setup.options, can, self._capabilities.options, rng)
        has_pending_writes = "pending_writes" in can and rng.chance(PENDING_WRITES_CHANCE)
        return setup._replace(seed=rng.below(2**31), options=replace(options, pending_writes=has_pending_writes))

    def _mutate(self, tape: Tape) -> tuple[ClusterSetup, list[TapeOperation], int]:
        """Randomly change a tape's options, remove or insert operations, or leave the tape as it is.

        Returns the setup, the operations, and the index from which the run may differ from the original.
        """
        rng = self._rng
        setup, operations = tape.setup, list(tape.operations())
        since = len(operations)
        match rng.one_of(("none", "none", "none", "library options", "modes", "removal", "insertion", "insertion")):
            case "library options":
                options = replace(setup.options, library=self._redraw(setup).options.library)
                setup = setup._replace(options=options)
            case "modes":
                setup, since = self._redraw(setup), 0
            case "removal":
                since = rng.below(len(operations))
                del operations[since : since + 1 + rng.below(6)]
            case "insertion":
                since = max(0, len(operations) - 1 - rng.below(2 << rng.below(6)))
                operations[since:since] = self._phase(setup, 1 + rng.below(2))
        return setup, operations, since

    def _phase(self, setup: ClusterSetup, fragments: int, is_focused: bool = False) -> list[TapeOperation]:
        return list(TapePhase(setup, self._capabilities.can, self._rng).write(fragments, is_focused))

    def _last_events(self, setup: ClusterSetup) -> Iterator[TapeOperation]:
        """Yield random crashes, compactions and timeouts to precede a liveness test, because many stalls need them.

        A crash erases a leader's role and often its commit index. A compaction erases entries that other servers may
        need.
        """
        rng = self._rng
        everyone = list(range(len(setup.servers)))
        if setup.options.ticks and rng.chance(0.4):  # servers time out only while the faults last
            yield TapeOperation(Do.TICK, 0, rng.below(MAX_LAST_TICKS))
        leader, one = [Selector.NEWEST_LEADER.value], [rng.one_of(everyone)]
        followers = [Selector.NON_LEADER + position for position in everyone]
        if rng.chance(0.45):
            yield from (TapeOperation(Do.COMPACT, server) for server in rng.one_of((leader, followers, followers, one)))
        for kind, chance in ((Do.CRASH, 0.4), (Do.TIMEOUT, 0.1)):
            if rng.chance(chance):
                yield from (TapeOperation(kind, server) for server in rng.one_of((leader, one, everyone)))

    def _respect_leases(self, operations: list[TapeOperation]) -> list[TapeOperation]:
        """Remove all reads that follow a process pause, unless the library serves reads without a lease.

        A pause breaks the bound on clock drift, so even a correct lease could then allow a stale read.
        """
        pause = next((position for position, operation in enumerate(operations) if operation.kind == Do.PAUSE), None)
        if pause is None or "lease_free_reads" in self._capabilities.can:
            return operations
        return operations[:pause] + [operation for operation in operations[pause:] if operation.kind != Do.READ]


class TapeFragment(NamedTuple):
    """A building block of random runs, such as "crash a server and restart it", and how often to choose it."""

    write: Callable[[], Iterator[TapeOperation]]
    rate: float
    is_possible: bool = True
    base_rate: float = 0
    """The fragment's frequency even in a phase that has not enabled it. It is set for essential ones, like writes."""


class TapePhase:
    """Generates one section of a tape, with its own random mixture of requests and faults."""

    def __init__(self, setup: ClusterSetup, can: Collection[str], rng: Rng) -> None:
        self._setup = setup
        self._can = can
        self._rng = rng
        self._servers = len(setup.servers)
        self._at_leader_chance = rng.one_of((0.5, 0.9))
        self._run_chance = rng.one_of((0.5, 0.8, 0.95))
        self._early_stop_chance = rng.one_of((0.1, 0.5))
        self._heartbeats = rng.one_of((0, 1, 1, 3))
        self._focus_chance = 0.0
        self._usual_order = sorted(range(self._servers), key=lambda _: self._byte())
        """The phase's preferred order for filling one side of a partition, so that the same servers fall far behind."""
        self._member = rng.one_of((rng.below(self._servers), NEWCOMER, NEWCOMER, ITSELF))
        """The usual target of this phase's membership changes and transfers, so that its status changes often."""
        self._inputs_and_elections = [
            fragment for fragment in self._list_inputs_and_elections() if fragment.is_possible
        ]
        self._faults = [fragment for fragment in self._list_faults() if fragment.is_possible]
        self._background = rng.one_of(BACKGROUND_OPERATIONS) if rng.chance(BACKGROUND_CHANCE) else None

    def write(self, count: int, is_focused: bool) -> Iterator[TapeOperation]:
        """Yield the operations for `count` random fragments: short sequences, such as a crash and a restart.

        With `is_focused`, the first fragments tend to target the server at which the previous event happened.
        """
        options = self._setup.options
        for kind, has_effect in ((Do.HANG_MACHINES, options.lagging_apply), (Do.HANG_DISKS, options.pending_writes)):
            if has_effect and count and self._rng.chance(0.3 if is_focused else 0.6):
                yield from self._slow_down(kind)  # unless something hangs, these modes change nothing
        rates = self._draw_rates(self._inputs_and_elections + self._faults)
        for number in range(count):
            self._focus_chance = 0.5 / (1 + number) if is_focused else 0
            yield from self._fragment(self._inputs_and_elections + self._faults, rates)

    def write_one_input(self) -> Iterator[TapeOperation]:
        """Yield operations that give the most recently active server one random input, and deliver what it sends.

        Appended to a run that ends in a rare state, they test how the server handles that input in that state.
        """
        options = self._setup.options
        kinds = [Do.PROPOSE, Do.TIMEOUT, Do.HEARTBEAT, Do.CRASH, Do.REPEAT]
        kinds += self._declared(Do.READ, Do.COMPACT, Do.TRANSFER, Do.CHANGE, Do.CHANGE_VOTERS)
        kinds += [Do.APPLY] * 3 * options.lagging_apply + [Do.COMPLETE] * 3 * options.pending_writes
        kind = self._rng.one_of(kinds)
        yield self._request(kind, Selector.LATEST) if kind != Do.REPEAT else next(self._repeat(Selector.LATEST))
        yield TapeOperation(Do.RESTART, 0, EVERYONE * (kind == Do.CRASH))
        yield self._run()

    def _declared(self, *kinds: Do) -> list[Do]:
        return [kind for kind in kinds if kind.name.lower() in self._can]

    def _draw_rates(self, fragments: list[TapeFragment]) -> list[float]:
        rng = self._rng
        density = rng.one_of(DENSITIES)
        rates = [fragment.rate * rng.one_of((1, 1, HEAVY_USE)) if rng.chance(density) else 0 for fragment in fragments]
        return [rate + fragment.base_rate for rate, fragment in zip(rates, fragments, strict=True)]

    def _fragment(self, fragments: list[TapeFragment], rates: list[float]) -> Iterator[TapeOperation]:
        rng = self._rng
        yield from fragments[rng.weighted(rates)].write()
        if rng.chance(self._run_chance):
            yield self._run()
        if self._background is not None and rng.chance(0.6):
            yield self._background

    def _list_inputs_and_elections(self) -> Iterator[TapeFragment]:
        can, options = self._can, self._setup.options
        changes = self._declared(Do.CHANGE, Do.CHANGE_VOTERS) if self._setup.spares else []
        yield TapeFragment(lambda: self._inputs(Do.PROPOSE, WRITE_BURSTS), 2, base_rate=1)
        yield TapeFragment(self._elect, 2, base_rate=0.5)
        yield TapeFragment(self._time_out, 1)
        yield TapeFragment(self._heartbeat, 1.5)
        yield TapeFragment(lambda: self._inputs(Do.CHECK_QUORUM), 0.3, "check_quorum" in can and not options.ticks)
        yield TapeFragment(lambda: self._inputs(Do.READ), 2, "read" in can)
        yield TapeFragment(lambda: self._inputs(Do.COMPACT, (1,)), 2, "compact" in can)
        yield TapeFragment(lambda: self._inputs(Do.TRANSFER), 1, "transfer" in can)
        yield TapeFragment(lambda: self._inputs(changes[0]), 4, bool(changes), base_rate=1)
        yield TapeFragment(lambda: self._inputs(changes[1]), 2, len(changes) > 1)
        yield TapeFragment(self._crash, 1.5)

    def _list_faults(self) -> Iterator[TapeFragment]:
        can, options = self._can, self._setup.options
        yield TapeFragment(self._short_terms, 4)
        yield TapeFragment(self._crash_within, 1, "crash_after" in can and not options.pending_writes)
        yield TapeFragment(self._pause, 2, options.ticks)
        yield TapeFragment(self._partition, 2)
        yield TapeFragment(self._isolate, 4)
        yield TapeFragment(self._cut_links, 1)
        yield TapeFragment(self._heal, 1.5)
        yield TapeFragment(self._hold, 1)
        yield TapeFragment(self._drop, 1)
        yield TapeFragment(self._fail_calls, 4, "unreachable" in can)
        yield TapeFragment(self._shuffle, 2)
        yield TapeFragment(self._repeat, 2)
        yield TapeFragment(self._replay, 1)
        yield TapeFragment(self._split_brain, 4 if options.ticks else 1.5)
        yield TapeFragment(lambda: self._slow_down(Do.HEAR_LEADER), 1, "hears_leader" in can and not options.ticks)
        yield TapeFragment(lambda: self._slow_down(Do.HANG_MACHINES), 3, options.lagging_apply)
        yield TapeFragment(lambda: self._work(Do.APPLY), 2, options.lagging_apply, base_rate=0.7)
        yield TapeFragment(lambda: self._slow_down(Do.HANG_DISKS), 3, options.pending_writes)
        yield TapeFragment(lambda: self._work(Do.COMPLETE, Do.COMPLETE, Do.SYNC), 3, options.pending_writes)
        yield TapeFragment(self._lose_writes, 1.5, options.pending_writes)

    # Parts of fragments

    def _byte(self) -> int:
        return self._rng.below(256)

    def _at(self, selector: Selector) -> int:
        """Return the byte that selects an operation's server: by `selector`, or at times the last active server."""
        if self._focus_chance and self._rng.chance(self._focus_chance):
            selector = Selector.LATEST
        return selector + self._rng.below(self._servers)

    def _target(self) -> int:
        """Choose and encode the server that receives a client's request, which is usually a leader."""
        rng = self._rng
        if not rng.chance(self._at_leader_chance):
            return self._at(Selector.POSITION)
        return self._at(Selector.NEWEST_LEADER if rng.chance(0.8) else Selector.OLDEST_LEADER)

    def _separate(self, server: int, size: int, may_repeat: bool = True) -> TapeOperation:
        """Return an operation that partitions the cluster, with `size` servers on the side of `server`.

        A size of 0 stands for the smallest quorum.
        """
        order = list(self._usual_order)
        if not (may_repeat and self._rng.chance(0.5)):
            order.sort(key=lambda _: self._byte())
        others = [position for position in order if position != server]
        companions = others[: size - 1 if size else self._servers // 2]
        return TapeOperation(Do.PARTITION, server, sum({1 << position % 8 for position in companions}), size)

    def _run(self) -> TapeOperation:
        rng = self._rng
        limit, milestone = MAX_RUN_EVENTS, 0
        if rng.chance(self._early_stop_chance):
            if rng.chance(0.5):
                limit = 1 + rng.below(2 << rng.below(4))
            else:
                milestone = rng.one_of((Milestone.APPEND, Milestone.COMMIT, Milestone.COMMIT, Milestone.ELECTION))
        return TapeOperation(Do.RUN, Selector.NEWEST_LEADER, limit, milestone | self._heartbeats)

    def _settle(self) -> TapeOperation:
        return TapeOperation(Do.RUN, Selector.NEWEST_LEADER, MAX_RUN_EVENTS, 3)

    def _ticks(self, most: int) -> TapeOperation:
        return TapeOperation(Do.TICK, 0, 1 + self._rng.below(most), self._rng.one_of((0, self._byte())))

    def _maybe_drop_all(self) -> Iterator[TapeOperation]:
        """With a chance of 70%, yield an operation that drops all messages in flight."""
        if self._rng.chance(0.7):
            yield TapeOperation(Do.DROP, 0, EVERYONE)

    def _request(self, kind: Do, server: int) -> TapeOperation:
        rng = self._rng
        if kind == Do.CHANGE_VOTERS:
            return TapeOperation(kind, server, self._byte())
        member = rng.one_of((rng.below(self._servers), rng.below(self._servers), NEWCOMER, ITSELF))
        if rng.chance(0.5):
            member = self._member
        return TapeOperation(kind, server, member, rng.one_of((0, 0, 1)))

    # Inputs

    def _inputs(self, kind: Do, bursts: tuple[int, ...] = BURSTS) -> Iterator[TapeOperation]:
        rng = self._rng
        if rng.chance(0.8):  # most inputs are wasted on a cluster without a leader
            yield TapeOperation(Do.CAMPAIGN, rng.below(self._servers), 0, 1)
        is_change = kind in (Do.CHANGE, Do.CHANGE_VOTERS)
        if is_change and rng.chance(0.5):  # most leaders refuse a change before they have committed an entry
            yield self._settle()
        server = self._at(Selector.NEWEST_LEADER) if is_change and rng.chance(0.8) else self._target()
        for _ in range(rng.one_of(bursts)):
            yield self._request(kind, server)
            server = self._target() if kind == Do.READ else server

    def _time_out(self) -> Iterator[TapeOperation]:
        if self._setup.options.ticks:
            yield self._ticks(self._rng.one_of((8, 20, 60)))
        else:
            yield from (TapeOperation(Do.TIMEOUT, self._at(Selector.POSITION)) for _ in range(self._rng.one_of(BURSTS)))

    def _heartbeat(self) -> Iterator[TapeOperation]:
        yield self._ticks(3) if self._setup.options.ticks else TapeOperation(Do.HEARTBEAT, self._target())

    def _work(self, *kinds: Do) -> Iterator[TapeOperation]:
        server = self._at(Selector.BUSY)
        return (TapeOperation(self._rng.one_of(kinds), server) for _ in range(self._rng.one_of(BURSTS)))

    # Elections

    def _elect(self) -> Iterator[TapeOperation]:
        """Let a server campaign, often with only a smallest quorum reachable, so that the others fall behind."""
        rng = self._rng
        candidate = self._at(Selector.NON_LEADER)
        if rng.chance(0.6):
            yield from self._maybe_drop_all()
            yield self._separate(candidate, 0)
        yield TapeOperation(Do.CAMPAIGN, candidate, rng.below(2))

    def _short_terms(self) -> Iterator[TapeOperation]:
        yield from self._short_term()
        for _ in range(self._rng.below(3)):
            yield self._settle()
            yield from self._short_term()

    def _short_term(self) -> Iterator[TapeOperation]:
        """Elect a leader whose entries reach only a few servers, as happens repeatedly in Figure 8 of the paper."""
        rng = self._rng
        candidate = self._at(Selector.POSITION)
        yield TapeOperation(Do.DROP, 0, EVERYONE)
        yield self._separate(candidate, 0, may_repeat=False)
        if rng.chance(0.3):  # only a restart lets a deposed leader campaign before it learns of its successor
            yield TapeOperation(Do.CRASH, candidate)
            yield TapeOperation(Do.RESTART, 0, EVERYONE)
        yield TapeOperation(Do.CAMPAIGN, candidate, 1 + rng.below(2))
        if rng.chance(0.4):
            yield self._settle()
        if rng.chance(0.7):
            changes = self._declared(Do.CHANGE, Do.CHANGE, Do.CHANGE_VOTERS) if self._setup.spares else []
            yield self._request(rng.one_of([Do.PROPOSE, *changes]), candidate)
        yield self._separate(candidate, rng.one_of((1, 1, 2, 2, 2, 3, 0)), may_repeat=False)

    def _split_brain(self) -> Iterator[TapeOperation]:
        """Cut the leader off in a minority, let the majority elect another, and send client requests to both."""
        rng = self._rng
        yield TapeOperation(Do.CAMPAIGN, rng.below(self._servers), 0, 1)
        yield from (self._settle(), *self._heartbeat()) if rng.chance(0.5) else ()
        yield from self._maybe_drop_all()
        yield self._separate(Selector.OLDEST_LEADER, 1 + rng.below(max(1, self._servers // 2)))
        if self._setup.options.ticks:  # during a campaign, all clocks run at the same speed
            yield TapeOperation(Do.TICK, 0, 1 + rng.below(4), self._byte())
        for _ in range(1 if self._setup.options.ticks else 1 + rng.below(2)):
            yield TapeOperation(Do.CAMPAIGN, self._at(Selector.NON_LEADER), 1)
        yield TapeOperation(Do.PROPOSE, Selector.NEWEST_LEADER)
        yield self._settle()
        yield TapeOperation(Do.READ if "read" in self._can and rng.chance(0.7) else Do.PROPOSE, Selector.OLDEST_LEADER)
        if rng.chance(0.4):
            yield TapeOperation(Do.REPLAY, Selector.OLDEST_LEADER, rng.below(8), self._byte())

    # Faults of servers

    def _crash(self) -> Iterator[TapeOperation]:
        if self._rng.chance(0.3):
            yield TapeOperation(Do.RESTART, 0, EVERYONE)
        yield TapeOperation(Do.CRASH, self._target() if self._rng.chance(0.5) else self._at(Selector.POSITION))
        if self._rng.chance(0.85):
            yield TapeOperation(Do.RESTART, 0, EVERYONE)

    def _crash_within(self) -> Iterator[TapeOperation]:
        rng = self._rng
        yield TapeOperation(Do.CRASH_WITHIN, 0, self._byte(), rng.below(2 << rng.below(3)))
        yield from self._time_out() if rng.chance(0.5) else self._inputs(Do.PROPOSE)
        yield self._run()
        yield TapeOperation(Do.RESTART, 0, EVERYONE)

    def _lose_writes(self) -> Iterator[TapeOperation]:
        server = self._at(Selector.BUSY)
        yield TapeOperation(self._rng.one_of((Do.CRASH, Do.CRASH, Do.FAIL)), server)
        yield TapeOperation(Do.RESTART, 0, EVERYONE)

    def _pause(self) -> Iterator[TapeOperation]:
        yield TapeOperation(Do.PAUSE, self._target())
        yield self._ticks(self._rng.one_of((8, 30)))
        if self._rng.chance(0.5):
            yield TapeOperation(Do.PROPOSE, Selector.NEWEST_LEADER)
            yield self._run()
        if self._rng.chance(0.8):
            yield TapeOperation(Do.RESTART, 0, EVERYONE)
            yield from self._inputs(Do.READ) if "read" in self._can and self._rng.chance(0.5) else ()

    def _slow_down(self, kind: Do) -> Iterator[TapeOperation]:
        """Start a lasting fault, such as a hanging disk. It often affects only one server, so that a quorum remains."""
        rng = self._rng
        others, has_selected = rng.one_of(((0, 0), (0, 1), (0, 1), (self._byte(), 1), (EVERYONE, 0), (EVERYONE, 0)))
        yield TapeOperation(
            kind, self._at(rng.one_of((Selector.NEWEST_LEADER, Selector.POSITION))), others, has_selected
        )

    # Faults of the network

    def _partition(self) -> Iterator[TapeOperation]:
        yield from self._maybe_drop_all()
        size = self._rng.one_of((0, 0, 1 + self._rng.below(self._servers)))
        yield self._separate(self._target(), size)

    def _isolate(self) -> Iterator[TapeOperation]:
        """Cut a server off, and usually reconnect it after it has missed something."""
        rng = self._rng
        yield from self._maybe_drop_all()
        yield TapeOperation(Do.PARTITION, self._at(rng.one_of((Selector.NEWEST_LEADER, Selector.NON_LEADER))), 0, 1)
        if rng.chance(0.7):
            yield from self._meanwhile()
            yield from self._heal()
            yield from self._heartbeat()

    def _meanwhile(self) -> Iterator[TapeOperation]:
        """Yield a few random operations, such as writes and elections, to run between a fault and its healing."""
        rates = self._draw_rates(self._inputs_and_elections)
        for _ in range(1 + self._rng.below(4)):
            yield from self._fragment(self._inputs_and_elections, rates)

    def _cut_links(self) -> Iterator[TapeOperation]:
        yield TapeOperation(Do.CUT_LINKS, self._target(), self._byte(), 1 + self._rng.below(3))

    def _heal(self) -> Iterator[TapeOperation]:
        yield from self._maybe_drop_all()
        yield TapeOperation(Do.PARTITION, 0, 0, WHOLE_CLUSTER)
        yield TapeOperation(Do.HOLD)
        yield TapeOperation(Do.RESTART, 0, EVERYONE)

    def _hold(self) -> Iterator[TapeOperation]:
        """Hold back one or two types of messages for a while."""
        rng = self._rng
        held = 1 << rng.below(len(MESSAGE_TYPES)) | 1 << rng.below(len(MESSAGE_TYPES))
        yield TapeOperation(Do.HOLD, 0, held & 0xFF, held >> 8)
        yield from self._meanwhile()
        if rng.chance(0.8):
            yield from self._maybe_drop_all()
            yield TapeOperation(Do.HOLD)

    def _drop(self) -> Iterator[TapeOperation]:
        yield TapeOperation(Do.DROP, 0, self._rng.one_of((EVERYONE, self._byte())))

    def _fail_calls(self) -> Iterator[TapeOperation]:
        """Make a server send RPCs, and then fail some of them, by losing either the request or the response."""
        rng = self._rng
        yield from rng.one_of((self._time_out, self._heartbeat))() if rng.chance(0.7) else self._inputs(Do.PROPOSE)
        if "read" in self._can and rng.chance(0.3):
            yield TapeOperation(Do.READ, self._target())
        caller = Selector.LATEST
        if rng.chance(0.3):
            yield TapeOperation(Do.DELIVER, 0, rng.below(3), 1)
            caller = rng.one_of((Selector.NEWEST_LEADER, Selector.NON_LEADER))
        yield TapeOperation(Do.DROP, caller, rng.one_of((EVERYONE, self._byte())), FAILS_CALLS)

    def _shuffle(self) -> Iterator[TapeOperation]:
        """Deliver messages in random order, often after a burst of writes, so that the followers' logs differ."""
        rng = self._rng
        deliveries = rng.one_of((1, 1, 2, 4))
        if rng.chance(0.4):
            yield from self._inputs(Do.PROPOSE, (2, 3, 4))
            deliveries = rng.below(6 * self._servers)
        spread = rng.one_of((3, 256))
        yield from (TapeOperation(Do.DELIVER, 0, rng.below(spread), rng.below(2)) for _ in range(deliveries))

    def _repeat(self, selector: Selector = Selector.POSITION) -> Iterator[TapeOperation]:
        rng = self._rng
        kind = rng.one_of((0, 1, self._byte(), self._byte()))
        servers = range(self._servers) if rng.chance(0.3) else [self._at(selector)] * rng.one_of(BURSTS)
        return (TapeOperation(Do.REPEAT, server, kind, rng.below(2 << rng.below(6))) for server in servers)

    def _replay(self) -> Iterator[TapeOperation]:
        yield TapeOperation(Do.REPLAY, self._target(), self._rng.below(2 << self._rng.below(6)), self._byte())

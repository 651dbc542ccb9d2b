"""The merging search: explores all states with the same summaries and ghost as one; see docs/design/exploration.md.

A *merged state* has a set of nodes for each process, and the messages of all its states. It stands for every
combination of these nodes, so it includes unreachable states. The merged states grow until no step leaves them. Then
they are an inductive invariant, and a claim that is true of them is true of all behaviours (trace partitioning: Rival
and Mauborgne, "The trace partitioning abstract domain", TOPLAS 2007).

The converse is false: a violation or a witness in a merged state may be unreachable. So this search reports no
violations, and accepts witnesses only from real behaviours.

All values are numbered, sets too. Functions of these numbers are cached.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import cache, partial
from itertools import permutations, product
from typing import Any, NamedTuple

from raftproof.budget import Budget, LimitError
from raftproof.engine.audit.determinism import Answers
from raftproof.engine.audit.orbits import verify_symmetric
from raftproof.engine.behaviour import MAX_CACHED
from raftproof.engine.covering.search import refuse_unless_valid
from raftproof.engine.jit.tiering import interpreting
from raftproof.engine.monitor import Monitor
from raftproof.engine.protocol import SearchOptions
from raftproof.engine.result import Counterexample
from raftproof.engine.semantics import Semantics, describe
from raftproof.engine.simulation.scheduler import Faults
from raftproof.engine.simulation.walks import RandomWalk
from raftproof.engine.symmetry import Symmetry, inverse
from raftproof.engine.tables.columns import Column, Interner
from raftproof.engine.tables.evaluator import PropertyEvaluator
from raftproof.engine.tables.kernels import DISABLED, FORBIDDEN_GHOST, NOTICE
from raftproof.engine.tables.transitions import BrokenStepError, Tables
from raftproof.errors import UsageError
from raftproof.model import Deliver, Kind, Property, System, Value
from raftproof.model.system import require_hashable

Numbers = tuple[int, ...]

WATCH_EVERY = 256
MAX_SET_SIZE = 10_000

MAX_WALKS, MAX_WALK_STEPS = 20_000, 100
"""Limits of the random search for witnesses."""


class Effect(NamedTuple):
    """A step of the tables under a permutation, and the scenario's notice of the original step (-1: none)."""

    step: int
    permutation: int
    notice: int


class Exit(NamedTuple):
    """All steps of a process that lead to one summary and ghost: the nodes after them, and messages by receiver."""

    summary: int
    ghost: int
    nodes: int
    sent: Numbers


def require_small(items: Collection[int]) -> None:
    """Raise OverflowError for a set that may grow without end: unreachable states need not be finite."""
    if len(items) > MAX_SET_SIZE:
        raise OverflowError(f"a process has more than {MAX_SET_SIZE:,} states or messages")


class Sets(Interner[Numbers]):
    """Numbered sets of nodes, or of messages. `renamed_items` has the permutations of their items."""

    def __init__(self, renamed_items: Column) -> None:
        super().__init__()
        self.union = cache(lambda one, other: self.of({*self.values[one], *self.values[other]}))
        self.renamed = cache(
            lambda one, permutation: self.of(renamed_items.array[self.values[one], permutation].tolist())
        )

    def of(self, items: Collection[int]) -> int:
        require_small(items)
        return self.number(tuple(sorted(items)))


class LocalSearch:
    """Explores one process with a fixed inbox. `tick` is called regularly; it may raise LimitError."""

    def __init__(self, tables: Tables, summarize: Callable[[Any, Any], Value], tick: Callable[[], None]) -> None:
        self._tables, self._summarize, self._tick = tables, summarize, tick
        self.inverses = [tables.symmetry.number_of[inverse(names)] for names in tables.symmetry.permutations]
        self.node_sets, self.inboxes = Sets(tables.permuted_nodes), Sets(tables.permuted_messages)
        self._summaries: Interner[Value] = Interner()
        self.renamed_summaries = Column(len(self.inverses))
        self._equal_effects: dict[Value, Effect] = {}
        self.exits, self.summary_after = cache(self._explore), cache(self._number_summary)
        self._effects, self._outcome = cache(self._open), cache(self._take)
        self._ghost_after, self.by_receiver = cache(self._observe), cache(self._split)

    def _explore(self, summary: int, ghost: int, nodes: int, inbox: int) -> list[Exit]:
        """Return the results of all steps; first that of the steps that change neither summary nor ghost."""
        messages, queue = self.inboxes.values[inbox], list(self.node_sets.values[nodes])
        results: dict[tuple[int, int], tuple[set[int], set[int]]] = defaultdict(lambda: (set(), set()))
        staying, _ = results[summary, ghost]
        staying.update(queue)
        taken: set[Effect] = set()
        for node in queue:  # it grows during the loop
            require_small(queue)
            of_inputs, of_message = self._effects(node)
            for effect in set(filter(None, (*of_inputs, *map(of_message, messages)))) - taken:
                taken.add(effect)
                after = ghost if effect.notice < 0 else self._ghost_after(ghost, effect.notice, effect.permutation)
                if after != FORBIDDEN_GHOST:
                    target, sends = self._outcome(effect)
                    targets, sent = results[summary if target is None else self.summary_after(summary, target), after]
                    if targets is staying and target is not None and target not in staying:
                        queue.append(target)
                    targets.add(node if target is None else target)
                    sent.update(sends)
        return [
            Exit(*key, self.node_sets.of(targets), self.by_receiver(self.inboxes.of(sent)))
            for key, (targets, sent) in results.items()
        ]

    def _split(self, sent: int) -> Numbers:
        envelopes, pids = self._tables.messages.values, self._tables.symmetry.permutations[0]
        return tuple([self.inboxes.of([m for m in self.inboxes.values[sent] if envelopes[m].to == to]) for to in pids])

    def _open(self, node: int) -> tuple[list[Effect], Callable[[int], Effect | None]]:
        """Return the effects of a node's inputs, and a function for those of messages.

        The tables repeat each step under its permutations, so only the least permutation of a node is executed here.
        """
        permutation = int(self._tables.permuted_nodes.array[node].argmin())
        least = int(self._tables.permuted_nodes.array[node, permutation])
        of_inputs = [self._effect(step, self.inverses[permutation]) for step in self._tables.input_steps(least)]
        return of_inputs, cache(partial(self._deliver, least, permutation))

    def _deliver(self, least: int, permutation: int, message: int) -> Effect | None:
        _, sender, content = self._tables.messages.values[self._tables.permuted_messages.array[message, permutation]]
        step = self._tables.step(least, Deliver(sender, content))
        return None if step == DISABLED else self._effect(step, self.inverses[permutation])

    def _effect(self, step: int, permutation: int) -> Effect:
        """Return the effect of a step. Without a notice, steps with the same outcome share one."""
        self._tick()
        effect = Effect(step, permutation, int(self._tables.step_rows.array[step, NOTICE]))
        return effect if effect.notice >= 0 else self._equal_effects.setdefault(self._take(effect), effect)

    def _take(self, effect: Effect) -> tuple[int | None, Numbers]:
        """Judge an allowed step; return the node after it (None: unchanged), and the messages that it sends."""
        tables = self._tables
        after, sends = tables.outcome(effect.step)
        stays = after == tables.befores.array[effect.step]
        target = None if stays else int(tables.permuted_nodes.array[after, effect.permutation])
        return target, tuple(tables.permuted_messages.array[sends, effect.permutation].tolist())

    def _observe(self, ghost: int, notice: int, permutation: int) -> int:
        renamed = self._tables.permuted_ghosts
        after = self._tables.next_ghost(int(renamed.array[ghost, self.inverses[permutation]]), notice)
        return after if after == FORBIDDEN_GHOST else int(renamed.array[after, permutation])

    def _number_summary(self, before: int | None, node: int) -> int:
        tables = self._tables
        _, state = tables.nodes.values[node]
        summary = self._summarize(None if before is None else self._summaries.values[before], state)
        require_hashable(summary, "summarize")
        if summary not in self._summaries:
            tables.number_orbit(self._summaries, self.renamed_summaries, summary, tables.symmetry.value)
        return self._summaries.number(summary)


class MergedEvaluator:
    """Evaluates a property of states for every combination of nodes, once for each distinct view."""

    def __init__(self, checked: Property, tables: Tables, node_sets: Sets, tick: Callable[[], None]) -> None:
        self.property, self._sets, self._tick = checked, node_sets, tick
        self._judge = judge = PropertyEvaluator(checked, tables)
        self._distinct = cache(lambda nodes: node_sets.of({*map(judge.states.representative, node_sets.values[nodes])}))
        self._ghost, self._finds_in = cache(judge.ghosts.representative), cache(self._evaluate)
        self._is_wanted = cache(self._ask)

    def finds(self, nodes: Numbers, ghost: int) -> bool:
        """Return whether a merged state has a violation of a claim, or a witness."""
        if self.property.over == "cluster":
            return self._finds_in(tuple(map(self._distinct, nodes)), self._ghost(ghost))
        count = 1 if self.property.over == "process" else 2
        return any(map(self._finds_in, permutations(map(self._distinct, nodes), count)))

    def _ask(self, argument: Numbers) -> bool:
        self._tick()
        return self._judge.is_ever(self.property.kind is Kind.SOMETIMES, argument)

    def _evaluate(self, nodes: Numbers, *ghost: int) -> bool:
        return any(map(self._is_wanted, product(*[self._sets.values[each] for each in nodes], *zip(ghost))))


class MergingSearch:
    """The `Engine` of mode "merging"."""

    counterexample: Counterexample | None = None
    all_states = local_tuples = stuck = warning = None

    def __init__(self, system: System, properties: Sequence[Property], options: SearchOptions) -> None:
        refuse_unless_valid(system, properties, "merging")
        if system.summarize is None:
            raise UsageError('merging mode needs a system with a summarize function; or use mode="covering"')
        self.semantics = Semantics(system)
        self.limits = options.limits
        self.budget = Budget(options.limits, options.progress)
        self.monitor, self._merged_monitor = Monitor(properties), Monitor(properties)
        self.symmetry = Symmetry(system, options.symmetry, self.monitor.steps_tell_names_apart)
        self.tables = Tables(self.semantics, self.symmetry, self._merged_monitor)
        self.transitions = self.depth = self._ticks = 0
        self.limit: str | None = None
        self.inconclusive_reason: str | None = None
        self.visited_all = False
        self._local = LocalSearch(self.tables, system.summarize, self._tick)
        self._judges = [
            MergedEvaluator(p, self.tables, self._local.node_sets, self._tick) for p in self.monitor.state_properties
        ]
        self._merged: dict[Numbers, tuple[Numbers, Numbers]] = {}  # ghost and summaries -> nodes and inboxes
        self._grown: dict[Numbers, None] = {}  # keys of the states to expand, in order
        self._least_names = cache(self._permutations_to_least)

    @property
    def states(self) -> int:
        return len(self._merged)

    @property
    def local_states(self) -> int:
        return len({state for _, state in self.tables.nodes.values})

    @property
    def local_transitions(self) -> int:
        return self.tables.local_transitions

    @property
    def uses_symmetry(self) -> bool:
        return self.symmetry.is_used

    @property
    def judged_steps(self) -> Collection[tuple[int, Value, Value]]:
        return self.tables.monitor.judged_steps

    def fingerprints(self) -> bytes:
        return b""

    def verify_symmetry(self) -> None:
        verify_symmetric(self.semantics, self.symmetry, self.answers(), ())

    def answers(self) -> Answers:
        return self.tables.calls()

    def configurations(self) -> Iterator[tuple[tuple[Value, ...], Value]]:
        """Yield the process states and ghost of every combination in every merged state."""
        for (ghost, *_), (nodes, _) in self._merged.items():
            yield from map(self.tables.combination, product(*[self._local.node_sets.values[n] for n in nodes], [ghost]))

    def run(self) -> None:
        """Explore until no merged state grows, then find the witnesses. Raises LimitError."""
        self._begin()
        try:
            with interpreting():  # the tables use a few small kernels
                self._explore()
        except BrokenStepError as error:
            self.inconclusive_reason = f"{error.name!r} may be violated"
        except (LimitError, MemoryError):
            raise
        except Exception as error:  # a model need not be prepared for unreachable states
            self.inconclusive_reason = f"a merged state causes {describe(error)}"
        if not self.inconclusive_reason:
            self._find_witnesses()
        self.visited_all = not self.inconclusive_reason

    def _begin(self) -> None:
        initial, local = self.semantics.initial(), self._local
        self.symmetry.verify_initial(initial)
        nodes = [self.tables.node(pid, state) for pid, state in enumerate(initial.processes)]
        summaries, sets = [local.summary_after(None, n) for n in nodes], [local.node_sets.of([n]) for n in nodes]
        sent = local.inboxes.of(set(map(self.tables.message, self.semantics.initial_messages)))
        self._merge(self.tables.ghost(initial.ghost), summaries, sets, list(local.by_receiver(sent)))

    def _explore(self) -> None:
        while self._grown:
            if self.depth == self.limits.max_depth:
                raise LimitError(f"max_depth={self.depth}")
            for key in list(self._grown):
                del self._grown[key]
                self._tick()
                self._expand(key)
                self._judge(key)
                if self.inconclusive_reason:
                    return
            self.depth += bool(self._grown)

    def _expand(self, key: Numbers) -> None:
        """Take all steps within a merged state, then those that leave it."""
        ghost, *summaries = key
        nodes, inboxes = self._merged[key]
        before, union = None, self._local.inboxes.union
        exits: list[list[Exit]]
        while inboxes != before:
            before, exits = inboxes, []
            for pid, summary in enumerate(summaries):
                exits.append(self._local.exits(summary, ghost, nodes[pid], inboxes[pid]))
                inboxes = tuple(map(union, inboxes, exits[pid][0].sent))
        nodes = tuple([of_process[0].nodes for of_process in exits])
        self._merged[key] = nodes, inboxes
        for pid, (_, *leaving) in enumerate(exits):
            self.transitions += len(leaving)
            summaries_after, nodes_after = list(summaries), list(nodes)
            for summary, after, targets, sent in leaving:
                summaries_after[pid], nodes_after[pid] = summary, targets
                self._merge(after, summaries_after, nodes_after, list(map(union, inboxes, sent)))

    def _merge(self, ghost: int, summaries: list[int], nodes: list[int], inboxes: list[int]) -> None:
        """Add nodes and messages to the merged state that has the least permutation of a ghost and summaries."""
        local, renamed = self._local, self._local.renamed_summaries.array.item
        least, permutations = self._least_names(ghost)
        key, permutation, pids = min(
            [((least, *[renamed(summaries[p], r) for p in pids]), r, pids) for r, pids in permutations]
        )
        if permutation:
            nodes = [local.node_sets.renamed(nodes[pid], permutation) for pid in pids]
            inboxes = [local.inboxes.renamed(inboxes[pid], permutation) for pid in pids]
        known, merged = self._merged.get(key), (tuple(nodes), tuple(inboxes))
        if known and merged != known:
            merged = (
                tuple(map(local.node_sets.union, known[0], nodes)),
                tuple(map(local.inboxes.union, known[1], inboxes)),
            )
        if merged != known:
            self._merged[key], self._grown[key] = merged, None

    def _permutations_to_least(self, ghost: int) -> tuple[int, list[tuple[int, Numbers]]]:
        """Return the least permutation of a ghost, and the permutations that lead to it, each with its inverse."""
        ghosts = self.tables.permuted_ghosts.array[ghost].tolist()
        least = min(ghosts)
        return least, [(r, inverse(names)) for r, names in enumerate(self.symmetry.permutations) if ghosts[r] == least]

    def _judge(self, key: Numbers) -> None:
        nodes, _ = self._merged[key]
        for judge in [judge for judge in self._judges if judge.finds(nodes, key[0])]:
            if judge.property.kind is Kind.ALWAYS:
                self.inconclusive_reason = f"{judge.property.name!r} may be violated"
                return
            self._merged_monitor.witness_depth[judge.property.name] = self.depth
            self._judges.remove(judge)

    def _find_witnesses(self) -> None:
        """Find a real behaviour for each witness in the merged states. Other witnesses are certainly unreachable."""
        semantics, found = Semantics(self.semantics.system, MAX_CACHED), self.monitor.witness_depth
        wanted = [p for p in self.monitor.properties if p.name in self._merged_monitor.witness_depth]
        for seed in range(min(MAX_WALKS, self.local_transitions + 1)):  # in a small system, covering mode is faster
            walk = RandomWalk(semantics, wanted, seed, Faults(), {})
            while wanted and len(walk.events) < MAX_WALK_STEPS and not walk.is_at_its_end:
                self._tick()
                walk.step()
            found.update(walk.monitor.witness_depth)
            wanted = [witness for witness in wanted if witness.name not in found]
            if not wanted:
                return
        self.inconclusive_reason = f"{wanted[0].name!r} may be unreachable"

    def _tick(self) -> None:
        if self._ticks % WATCH_EVERY == 0:
            # A single merged state can grow without end, so its nodes count too.
            states = max(self.states, len(self.tables.nodes) // len(self.symmetry.permutations))
            self.budget.require_within_limits(states, self.transitions, self.depth, len(self._grown))
        self._ticks += 1

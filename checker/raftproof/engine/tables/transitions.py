"""Results of the model's Python functions as numbers, for compiled code, which asks for missing ones.

A *node* is a process in one of its states. With symmetry, every value is numbered together with all its renamings, and
every step is also executed under renamings. If the results differ, the model is not symmetric, which is an error.
"""

from collections.abc import Callable, Iterable
from functools import cache
from typing import NamedTuple, NoReturn

import numpy as np

from raftproof.engine.audit.determinism import Answers, Observation
from raftproof.engine.covering.kernels import Mail
from raftproof.engine.monitor import Monitor
from raftproof.engine.semantics import Semantics, ghost_after
from raftproof.engine.symmetry import Symmetry, compose
from raftproof.engine.tables import kernels
from raftproof.engine.tables.columns import (
    Array,
    Column,
    ExactInterner,
    IntegerMap,
    Interner,
    by_kind,
    questions,
    waiting,
    with_room,
)
from raftproof.engine.tables.kernels import JUDGE, OBSERVE, OPEN, REACT, CacheMisses
from raftproof.engine.tables.row_kernels import WORD
from raftproof.errors import ModelError
from raftproof.model import Deliver, Envelope, Network, NoticingScenario, Step, Value
from raftproof.model.properties import RAISED
from raftproof.model.system import noticing

FORBIDDEN = 2**31 - 2
"""Takes the place of the ghost after a step that the scenario forbids."""


class Executed(NamedTuple):
    """One executed step of a process."""

    pid: int
    before: Value
    input: Value
    step: Step


class BrokenStepError(Exception):
    """Raised when a step breaks a property or raises. `node` took `input`."""

    def __init__(self, name: str, node: int, input: Value) -> None:
        super().__init__(name)
        self.name, self.node, self.input = name, node, input


class Tables:
    """All known facts about a system's processes.

    `depth` is the current depth of the search. `answers` holds a function for each kind of question; other tables add
    theirs.
    """

    def __init__(self, semantics: Semantics, symmetry: Symmetry, monitor: Monitor) -> None:
        self.semantics, self.symmetry, self.monitor = semantics, symmetry, monitor
        self.depth = 0
        self.steps_that_move = self.ghosts_that_change = 0
        self.nodes: Interner[tuple[int, Value]] = Interner()
        self.ghosts: Interner[Value] = Interner()
        self.messages: Interner[Envelope] = Interner()
        self.notices: Interner[Value] = ExactInterner()
        self._inputs: list[Value] = []
        self._examples: list[int] = []
        self._probes = [0, *symmetry.step_probes]
        self._renamed_input = {first: cache(symmetry.value) for first in semantics.same_process}
        self._renamings = len(symmetry.permutations)
        self._step_numbers: dict[tuple[int, Value], int] = {}
        self._scenario = semantics.system.scenario
        self._noticed: dict[int, list[Value | None]] = {}
        self._raising: set[int] = set()  # steps; each is a violation as soon as the scenario allows it
        self._allowed: dict[tuple[int, int], bool] = {}
        self._input_starts, self.input_counts = Column(fill=kernels.UNKNOWN), Column()
        self._input_steps = Column()
        self._reactions: Array = np.full((16, 16), kernels.UNKNOWN, np.int32)
        self.places, self.receivers, self.senders = Column(), Column(), Column()
        self.step_rows, self._sends, self.befores = Column(width=6), Column(), Column()
        self.ghost_after = IntegerMap()
        self.renamed_nodes, self.renamed_ghosts = Column(self._renamings), Column(self._renamings)
        self.renamed_messages = Column(self._renamings)
        self._messages_to = [0] * len(semantics.system.processes)
        self.answers: dict[int, Callable[[Array], None]] = {
            OPEN: for_each(self._open),
            REACT: for_each(self._react),
            OBSERVE: for_each(self._observe),
            JUDGE: for_each(self._judge),
        }

    @property
    def local_transitions(self) -> int:
        return len(self._step_numbers)

    def local(self) -> kernels.Local:
        """Return the tables for compiled code; valid until the next question is answered."""
        self._reactions = with_room(self._reactions, len(self.nodes), self.most_places, fill=kernels.UNKNOWN)
        return kernels.Local(
            self._input_starts.array,
            self.input_counts.array,
            self._input_steps.array,
            self._reactions,
            self.places.array,
            self.receivers.array,
            self.step_rows.array,
            self._sends.array,
            self.ghost_after.keys,
            self.ghost_after.values,
            FORBIDDEN,
            self.renamed_nodes.array,
            self.renamed_ghosts.array,
            np.array(self.symmetry.permutations, np.int32),
        )

    def executed(self, number: int, renaming: int = 0) -> Executed:
        """Return a step, or its renaming. Only `semantics` stores the results of steps."""
        return self._execute(self.befores.array[number], self._inputs[number], renaming)

    def _execute(self, node: int, input: Value, renaming: int) -> Executed:
        pid, before = self.nodes.values[self.renamed_nodes.array[node, renaming]]
        rename = self._renamed_input[self.semantics.same_process[pid]]
        given = rename(input, self.symmetry.permutations[renaming]) if renaming else input
        return Executed(pid, before, given, self.semantics.step(pid, before, given))  # type: ignore[arg-type]

    # Numbers

    def node(self, pid: int, state: Value) -> int:
        if (pid, state) not in self.nodes:
            first = len(self.nodes)
            self.number_orbit(self.nodes, self.renamed_nodes, (pid, state), self._rename_node)
            for renamed in self.nodes.values[first:]:
                self.semantics.add_state(*renamed)
            self._input_starts.reserve(len(self.nodes))
            self.input_counts.reserve(len(self.nodes))
        return self.nodes.number((pid, state))

    def ghost(self, ghost: Value) -> int:
        if ghost not in self.ghosts:
            first = len(self.ghosts)
            self.number_orbit(self.ghosts, self.renamed_ghosts, ghost, self.symmetry.value)
            for renamed in self.ghosts.values[first:]:
                self.semantics.ghosts.add(renamed)
        return self.ghosts.number(ghost)

    def message(self, envelope: Envelope) -> int:
        if envelope not in self.messages:
            first = len(self.messages)
            self.number_orbit(self.messages, self.renamed_messages, envelope, self.symmetry.envelope)
            for renamed in self.messages.values[first:]:
                self.semantics.add_message(renamed)
                to, sender, _ = renamed
                self.places.append(self._messages_to[to])
                self._messages_to[to] += 1
                self.receivers.append(to)
                self.senders.append(sender)
        return self.messages.number(envelope)

    def _rename_node(self, node, permutation):  # type: ignore[no-untyped-def]
        pid, state = node
        return permutation[pid], self.symmetry.value(state, permutation)

    def number_orbit(self, interner, column, value, rename) -> None:  # type: ignore[no-untyped-def]
        """Number a value and all its renamings, and record how they are renamed into each other."""
        first, permutations = len(interner), self.symmetry.permutations
        orbit = [interner.number(value)]
        orbit += [interner.number(rename(value, permutation)) for permutation in permutations[1:]]
        if len(orbit) > 1 and rename(rename(value, permutations[1]), permutations[-1]) != rename(
            value, compose(permutations[-1], permutations[1])
        ):
            raise ModelError(f"permute is not a permutation: renaming {value!r} twice leads to something else")
        chosen = {number: position for position, number in reversed(list(enumerate(orbit)))}
        for number in range(first, len(interner)):
            column.append([orbit[product] for product in self.symmetry.products(chosen[number])])

    # Queries of searches in Python

    def input_steps(self, node: int) -> list[int]:
        """Return the steps of a node's inputs."""
        if self._input_starts.array[node] == kernels.UNKNOWN:
            self._open(node)
        first = self._input_starts.array[node]
        return [int(step) for step in self._input_steps.array[first : first + self.input_counts.array[node]]]

    def outcome(self, step: int) -> tuple[int, Array]:
        """Return the node after an allowed step, and the messages that it sends. Raises BrokenStepError."""
        if not self.step_rows.array[step, kernels.JUDGED]:
            self._judge(step)
        after, _, _, first, count, _ = self.step_rows.array[step].tolist()
        return after, self._sends.array[first : first + count]

    def observed(self, ghost: int, notice: int) -> int:
        """Return the ghost after a step with this notice, or FORBIDDEN."""
        key = ghost << 32 | notice
        if self.ghost_after[key] < 0:
            self._observe(key)
        return self.ghost_after[key]

    # Answers

    def answer(self, asked: Iterable[CacheMisses]) -> None:
        """Answer questions. Raises BrokenStepError for a violating step."""
        for kind, about in by_kind(asked):
            self.answers[kind](about)

    def enter_all(
        self, keys: Array, enter: Callable[[Array, int, CacheMisses], int], make_room: Callable[[int], None]
    ) -> None:
        """Insert keys into another table, answering the questions that come up.

        `enter(keys, first, questions)` inserts keys from `first` on, and returns how many are done when the table is
        full. `make_room` then makes room for the next key.
        """
        while len(keys):
            asked = questions(4 * len(keys), len(keys))
            done = 0
            while done < len(keys):
                make_room(int(keys[done]))
                done = enter(keys, done, asked)
            self.answer([asked])
            keys = waiting(asked)

    def _open(self, node: int) -> None:
        pid, state = self.nodes.values[node]
        inputs = self.semantics.inputs(pid, state)
        self.symmetry.verify_inputs(pid, state, inputs)
        steps = [step for step in (self.step(node, input) for input in inputs) if step != kernels.DISABLED]
        self._input_starts.array[node] = self._input_steps.count
        self.input_counts.array[node] = len(steps)
        for step in steps:
            self._input_steps.append(step)

    def _react(self, key: int) -> None:
        node, message = key >> 32, key & 0xFFFFFFFF
        _, sender, content = self.messages.values[message]
        step = self.step(node, Deliver(sender, content))
        has_result = step != kernels.DISABLED and step not in self._raising
        if has_result and self.semantics.system.network is Network.DUPLICATING:
            _, before, _, done = self.executed(step)
            if done.state == before and not done.sends and self.step_rows.array[step, kernels.NOTICE] < 0:
                self._judge(step)
                step = kernels.DISABLED
        self._reactions[node, self.places.array[message]] = step

    def _observe(self, key: int) -> None:
        """Show a step to the scenario; with symmetry, its renamings too."""
        ghost, example = key >> 32, self._examples[key & 0xFFFFFFFF]
        after = self._ghost_of(self.ghosts.values[ghost], example, 0)
        self.semantics.ghosts.add_after(self.ghosts.values[ghost], after)
        for probe, renaming in enumerate(self.symmetry.step_probes, 1):
            renamed = self.ghosts.values[self.renamed_ghosts.array[ghost, renaming]]
            expected = None if after is None else self.symmetry.value(after, self.symmetry.permutations[renaming])
            if self._ghost_of(renamed, example, probe) != expected:
                self._refuse_scenario(self.executed(example))
        self.ghost_after.add(key, FORBIDDEN if after is None else self.ghost(after))
        self.ghosts_that_change += after not in (None, self.ghosts.values[ghost])

    def _ghost_of(self, ghost: Value, number: int, probe: int) -> Value | None:
        """Return the ghost after a step, as it is (probe 0) or under one of the probes."""
        assert self._scenario is not None
        if number in self._raising:
            pid, before, input, _ = self.executed(number, self._probes[probe])
            return None if noticing(self._scenario).forbids(ghost, pid, before, input) else ghost
        if isinstance(self._scenario, NoticingScenario):
            notice = self._noticed[number][probe]
            return ghost if notice is None else ghost_after(self._scenario.update(ghost, notice))
        return ghost_after(self._scenario.observe(ghost, *self.executed(number, self._probes[probe])))

    def _refuse_scenario(self, executed: Executed) -> NoReturn:
        self.symmetry.refuse(f"the scenario tells process {executed.pid} from others after {executed.input!r}")

    def _judge(self, number: int) -> None:
        """Judge an allowed step and its renamings, because a predicate may depend on process names.

        The state after the step is numbered only now, so states behind forbidden steps never get numbers.
        """
        executed = self.executed(number)
        if number in self._raising:
            raise BrokenStepError(RAISED, self.node(executed.pid, executed.before), executed.input)
        for pid, before, input, step in (executed, *(self.executed(number, probe) for probe in self._probes[1:])):
            broken = self.monitor.broken_by_step(pid, before, input, step, self.depth)
            if broken is not None:
                raise BrokenStepError(broken, self.node(executed.pid, executed.before), executed.input)
        pid, before, _, step = executed
        sends = [self.message(envelope) for envelope in self.semantics.envelopes(pid, step.sends)]
        after = self.node(pid, step.state)
        self.steps_that_move += step.state != before
        notice = self.step_rows.array[number, kernels.NOTICE]
        self.step_rows.array[number] = (after, notice, True, self._sends.count, len(sends), pid)
        for message in sends:
            self._sends.append(message)

    def step(self, node: int, input: Value) -> int:
        """Execute a step, and check its renamings; return its number, or DISABLED."""
        key = (node, input)
        if key not in self._step_numbers:
            pid, before = self.nodes.values[node]
            step = self.semantics.step(pid, before, input)
            if isinstance(step, Exception):
                self._step_numbers[key] = self._add_raising_step(node, input)
                return self._step_numbers[key]
            renamed = [self._renamed(node, input, step, renaming) for renaming in self.symmetry.step_probes]
            self._step_numbers[key] = kernels.DISABLED if step is None else len(self._inputs)
            if step is not None:
                self._add_step(node, [Executed(pid, before, input, step), *renamed])
        return self._step_numbers[key]

    def _renamed(self, node: int, input: Value, step: Step | None, renaming: int) -> Executed:
        """Execute a renamed step. Raises ModelError if the result is not the renamed one."""
        names = self.symmetry.permutations[renaming]
        renamed = self._execute(node, input, renaming)
        if isinstance(renamed.step, Exception) or not self.symmetry.is_renamed(step, names, renamed.step):
            first, state = self.nodes.values[node]
            self.symmetry.refuse(f"process {first} in {state!r} does with {input!r} other than its permutations")
        return renamed

    def _add_step(self, node: int, named: list[Executed]) -> None:
        for pid, _, _, step in named:
            self.semantics.envelopes(pid, step.sends)  # raises for an unknown receiver
        self._inputs.append(named[0].input)
        self.befores.append(node)
        notice = -1 if self._scenario is None else self._notice_of(len(self._inputs) - 1, named)
        self.step_rows.append((kernels.UNKNOWN, notice, False, 0, 0, named[0].pid))

    def _add_raising_step(self, node: int, input: Value) -> int:
        """Number a step that raised, with a notice of its own. Raises BrokenStepError if nothing can forbid it."""
        if self._scenario is None:
            raise BrokenStepError(RAISED, node, input)
        number = self.befores.append(node)
        self._inputs.append(input)
        self._raising.add(number)
        self._examples.append(number)
        pid, _ = self.nodes.values[node]
        self.step_rows.append((kernels.UNKNOWN, self.notices.number(object()), False, 0, 0, pid))
        return number

    def _notice_of(self, number: int, named: list[Executed]) -> int:
        """Return the number of the scenario's notice of a step, -1 if it has none.

        If a scenario does not define notices, every step has its own. Steps with the same notice must also share one
        when renamed, because only one of them is shown to the scenario.
        """
        if not isinstance(self._scenario, NoticingScenario):
            self._examples.append(number)
            return self.notices.number(number)
        noticed = [self._scenario.notice(*executed) for executed in named]
        notice = -1 if noticed[0] is None else self.notices.number(noticed[0])
        if notice == len(self._examples):
            self._examples.append(number)
            self._noticed[number] = noticed
        expected = [None] * len(noticed) if notice < 0 else self._noticed[self._examples[notice]]
        if noticed != expected:
            self._refuse_scenario(named[0])
        return notice

    def calls(self) -> Answers:
        nodes = self.nodes.values
        opened = np.flatnonzero(self._input_starts.array[: len(nodes)] != kernels.UNKNOWN)
        is_entry = self.ghost_after.keys >= 0
        observations = []
        for key, after in zip(self.ghost_after.keys[is_entry], self.ghost_after.values[is_entry], strict=True):
            executed = self.executed(self._examples[int(key) & 0xFFFFFFFF])
            ghost = None if after == FORBIDDEN else self.ghosts.values[after]
            if isinstance(executed.step, Step):
                observations.append(Observation(self.ghosts.values[int(key) >> 32], *executed, ghost))
        return Answers(
            [nodes[node] for node in opened],
            [(*nodes[node], input) for node, input in self._step_numbers],
            observations,
        )

    def combination(self, row: Iterable[int]) -> tuple[tuple[Value, ...], Value]:
        *nodes, ghost = (int(number) for number in row)
        return tuple(self.nodes.values[node][1] for node in nodes), self.ghosts.values[ghost]

    # Queries of the covering search

    @property
    def most_places(self) -> int:
        return max(self._messages_to)

    def mail(self, words: int) -> Mail:
        """Return the messages as bits, with `words` words for each receiver."""
        count = len(self.messages)
        bits = self.receivers.array[:count] * (words * WORD) + self.places.array[:count]
        messages = np.full(len(self._messages_to) * words * WORD, kernels.UNKNOWN, np.int32)
        messages[bits] = np.arange(count)
        return Mail(bits, messages, self.renamed_messages.array)

    def allows(self, ghost: int, notice: int) -> bool:
        """Return whether the scenario allows a notice under a ghost.

        The two may never meet in a real behaviour. If the scenario raises for them, the step counts as allowed.
        """
        key = (ghost, notice)
        if key not in self._allowed:
            try:
                self._allowed[key] = self._ghost_of(self.ghosts.values[ghost], self._examples[notice], 0) is not None
            except MemoryError:
                raise
            except Exception:
                self._allowed[key] = True
        return self._allowed[key]

    def renamed_notices(self, limited: Iterable[int]) -> Array:
        """Return each notice under every renaming; -1 if the result is unseen or not in `limited`."""
        result = np.full((len(self.notices), self._renamings), -1, np.int32)
        for notice in limited:
            assert isinstance(self._scenario, NoticingScenario)
            example = self._examples[notice]
            _, _, input, step = self.executed(example)
            result[notice, 0] = notice
            for renaming in () if example in self._raising else range(1, self._renamings):
                renamed = self._renamed(int(self.befores.array[example]), input, step, renaming)
                result[notice, renaming] = self.notices.known(self._scenario.notice(*renamed))
        return result


def for_each(answer: Callable[[int], None]) -> Callable[[Array], None]:
    """Return a function that answers many questions, given one that answers one."""

    def answer_all(about: Array) -> None:
        for key in about.tolist():
            answer(key)

    return answer_all

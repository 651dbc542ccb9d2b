"""Executes deliveries in advance, to learn the *effect* of each message in each process state (node).

An effect is a number. Two deliveries have the same effect if they give the same next state, messages and label; a
delivery that changes nothing has NO_EFFECT. `relevance_kernels` compares these numbers, and documents the arrays.

Many of these deliveries occur in no real behaviour. So they are kept apart from the steps of the search:

- Their results get no numbers in `Tables`, and do not count as reached.
- A delivery that raises or breaks a property is not a violation. It gets an effect of its own, which equals no other.
  So its message stays relevant, and the search reports the violation if the delivery is really possible.
- There are too many deliveries to repeat under all permutations. Each delivery is verified under one permutation, and
  the audit covers the rest.
"""

from typing import NamedTuple, NoReturn

import numpy as np

from raftproof.engine.audit.determinism import MIN_CALLS, Repetition
from raftproof.engine.semantics import execute_step, without_traceback
from raftproof.engine.subsumption.relevance_kernels import NO_EFFECT, EffectArrays
from raftproof.engine.symmetry import inverse
from raftproof.engine.tables.columns import Array, Column, ExactInterner, Interner, with_room
from raftproof.engine.tables.kernels import NO_LABEL, UNKNOWN
from raftproof.engine.tables.row_kernels import LOW_32
from raftproof.engine.tables.transitions import Tables
from raftproof.errors import ModelError
from raftproof.model import Deliver, Envelope, LabelledConstraint, Step, Value
from raftproof.model.equality import is_identical


class Delivery(NamedTuple):
    """The process `pid`, in the state `before`, receives a message."""

    pid: int
    before: Value
    input: Deliver


class Effects:
    """Owns the `EffectArrays`, and computes their entries."""

    def __init__(self, tables: Tables) -> None:
        self._tables = tables
        self._semantics = tables.semantics
        self._symmetry = tables.symmetry
        self._monitor = tables.monitor
        constraint = tables.semantics.system.constraint
        self._constraint = constraint if isinstance(constraint, LabelledConstraint) else None
        self._repetition = Repetition(tables.semantics)
        self._probes = tables.symmetry.step_probes
        self.executed = 0  # the number of deliveries
        self.probed_once: list[Delivery] = []  # for the audit: those that were verified under only one permutation

        # By row.
        self._table: Array = np.full((16, 16), UNKNOWN, np.int32)
        self._least_nodes: list[int] = []
        self._row_of_least: dict[int, int] = {}
        self._witnesses: list[tuple[int, int]] = []  # (row, place) of the deliveries that are missing witnesses

        # By node.
        self._rows = Column()
        self._to_least = Column()
        self._from_least = Column()

        # By effect.
        self._is_reply = Column(dtype=np.bool_)
        self._labels = Column()
        self._reply_starts = Column()
        self._reply_lengths = Column()
        self._envelopes = Column()
        self._envelope_numbers: Interner[Envelope] = ExactInterner()
        self._permuted_envelopes = Column(len(tables.symmetry.permutations))
        self._results: Interner[Value] = ExactInterner()
        self._effect_of_result: list[int] = []
        self._new_effect()  # NO_EFFECT

    def arrays(self) -> EffectArrays:
        """Return the arrays for kernels; valid until the next `compute`."""
        tables = self._tables
        for node in range(self._rows.count, len(tables.nodes)):
            self._add_node(node)
        self._table = with_room(self._table, len(self._least_nodes), tables.max_places, fill=UNKNOWN)
        return EffectArrays(
            table=self._table,
            rows=self._rows.array,
            to_least=self._to_least.array,
            from_least=self._from_least.array,
            is_reply=self._is_reply.array,
            labels=self._labels.array,
            reply_starts=self._reply_starts.array,
            reply_lengths=self._reply_lengths.array,
            envelopes=self._envelopes.array,
            permuted_envelopes=self._permuted_envelopes.array,
            places=tables.places.array,
            permuted_messages=tables.permuted_messages.array,
            permuted_nodes=tables.permuted_nodes.array,
        )

    def compute(self, keys: Array) -> None:
        """Execute deliveries, given as `(row << 32) | message`."""
        for key in keys.tolist():
            row = key >> 32
            message = key & LOW_32
            self._table[row, self._tables.places.array[message]] = self._effect(row, message)

    def forget_witnesses(self) -> None:
        """Forget the effects that were relevant only as witnesses: the search may have found these by now."""
        for row, place in self._witnesses:
            self._table[row, place] = UNKNOWN
        self._witnesses.clear()

    def _add_node(self, node: int) -> None:
        """Assign a new node to the row of its least permutation."""
        orbit = self._tables.permuted_nodes.array[node]
        to_least = int(np.argmin(orbit))
        least = int(orbit[to_least])
        if least not in self._row_of_least:
            self._row_of_least[least] = len(self._least_nodes)
            self._least_nodes.append(least)
        self._rows.append(self._row_of_least[least])
        self._to_least.append(to_least)
        self._from_least.append(self._symmetry.number_of[inverse(self._symmetry.permutations[to_least])])

    # Executing

    def _effect(self, row: int, message: int) -> int:
        delivery = self._delivery(row, message, 0)
        step = self._execute(delivery)
        self.executed += 1
        if self._probes:
            probe = self._probes[(row + message) % len(self._probes)]  # in turn, so that all are used
            self._verify_permuted(delivery, step, self._delivery(row, message, probe), probe)
        if len(self._probes) > 1 and self._semantics.system.audit and not isinstance(step, Exception):
            self.probed_once.append(delivery)
        if step is None:
            return NO_EFFECT
        if isinstance(step, Exception):
            return self._new_effect()
        try:
            matters = self._matters_to_properties(row, message, delivery, step)
            label = self._constraint.label(*delivery, step) if self._constraint else None
        except MemoryError:
            raise
        except Exception:
            matters = True  # it will raise again if the search really makes this delivery
        return self._new_effect() if matters else self._shared_effect(delivery, step, label)

    def _delivery(self, row: int, message: int, permutation: int) -> Delivery:
        tables = self._tables
        pid, before = tables.nodes.values[tables.permuted_nodes.array[self._least_nodes[row], permutation]]
        _, sender, content = tables.messages.values[tables.permuted_messages.array[message, permutation]]
        return Delivery(pid, before, Deliver(sender, content))

    def _execute(self, delivery: Delivery) -> Step | Exception | None:
        """Execute one delivery without caching it, because there are too many.

        The delivery may be impossible in a real behaviour, so an unknown receiver counts as an exception too.
        """
        pid, before, input = delivery
        step = execute_step(self._semantics.system.processes[pid], before, input)
        if not self._probes:
            # No probe will repeat this call, so test its determinism here; several times while there are few calls.
            for _ in range(max(1, MIN_CALLS // (self.executed + 1))):
                self._repetition.verify_result(pid, before, input, step)
        try:
            if isinstance(step, Step):
                self._semantics.envelopes(pid, step.sends)
        except ModelError as error:
            return without_traceback(error)
        return step

    def _verify_permuted(
        self, delivery: Delivery, step: Step | Exception | None, permuted: Delivery, permutation: int
    ) -> None:
        """Raise ModelError unless the permuted delivery gives the permuted step."""
        permuted_step = self._execute(permuted)
        if isinstance(step, Exception) or isinstance(permuted_step, Exception):
            is_same = isinstance(step, Exception) and isinstance(permuted_step, Exception)
        elif step is not None and permuted_step is not None and does_nothing(permuted_step, permuted.before):
            is_same = does_nothing(step, delivery.before)  # this saves permuting the state
        else:
            is_same = self._symmetry.is_permuted(step, self._symmetry.permutations[permutation], permuted_step)
        if not is_same:
            self._refuse(permuted)

    def _matters_to_properties(self, row: int, message: int, delivery: Delivery, step: Step) -> bool:
        """Return whether the step, under any permutation, breaks a property or is a missing witness."""
        is_broken, is_witness = self._monitor.remark_on_step(delivery.before, delivery.input, step)
        if self._monitor.steps_tell_names_apart:
            for probe in self._probes:
                permuted = self._delivery(row, message, probe)
                permuted_step = self._execute(permuted)
                if not isinstance(permuted_step, Step):
                    self._refuse(permuted)
                breaks, witnesses = self._monitor.remark_on_step(permuted.before, permuted.input, permuted_step)
                is_broken = is_broken or breaks
                is_witness = is_witness or witnesses
        if is_witness and not is_broken:
            self._witnesses.append((row, int(self._tables.places.array[message])))
        return is_witness or is_broken

    def _refuse(self, delivery: Delivery) -> NoReturn:
        pid, before, input = delivery
        self._symmetry.refuse(
            f"process {pid} in {before!r} reacts to {input!r} differently once the processes are renamed"
        )

    # Numbering

    def _shared_effect(self, delivery: Delivery, step: Step, label: Value | None) -> int:
        """Return the effect that all deliveries with an identical next state, messages and label have."""
        before = delivery.before
        stays = step.state is before or (step.state == before and is_identical(step.state, before))
        sent = frozenset(self._semantics.envelopes(delivery.pid, step.sends))
        only_sends = stays and label is None
        if only_sends and not sent:
            return NO_EFFECT
        result = self._results.number((stays, None if stays else step.state, sent, label))
        if result == len(self._effect_of_result):
            label_number = NO_LABEL if label is None else self._tables.labels.find(label)
            self._effect_of_result.append(self._new_effect(label_number, sent if only_sends else frozenset()))
        return self._effect_of_result[result]

    def _new_effect(self, label: int = NO_LABEL, reply: frozenset[Envelope] = frozenset()) -> int:
        """Return an effect that equals no earlier one. It is a reply if `reply` has envelopes."""
        numbers = sorted(map(self._envelope_number, reply))
        self._labels.append(label)
        self._reply_starts.append(self._envelopes.count)
        self._reply_lengths.append(len(numbers))
        for number in numbers:
            self._envelopes.append(number)
        return self._is_reply.append(bool(reply))

    def _envelope_number(self, envelope: Envelope) -> int:
        numbers = self._envelope_numbers
        if envelope not in numbers:
            self._tables.number_orbit(numbers, self._permuted_envelopes, envelope, self._symmetry.envelope)
        return numbers.number(envelope)


def does_nothing(step: Step, before: Value) -> bool:
    return not step.sends and step.state == before

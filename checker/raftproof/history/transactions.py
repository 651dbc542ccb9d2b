"""Transactions on lists and registers, as in Elle (Kingsbury & Alvaro 2020). Anomalies have Adya's names.

Each value is written to its key only once, so a read shows who wrote it. `dependencies` searches for cycles.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import groupby
from typing import Any

from raftproof.errors import FormatError
from raftproof.history.events import UNKNOWN, ClientCall, ClientHistory, Operation
from raftproof.history.models.base import Anomaly, Model, SingleValueModel, State, StepCounter
from raftproof.history.models.workloads import require
from raftproof.history.values import distinct, name_of, same, short_text

ISOLATION_LEVELS = (
    "strict-serializable", "strong-session-serializable", "serializable",
    "strong-snapshot-isolation", "strong-session-snapshot-isolation", "snapshot-isolation",
)  # fmt: skip

READS = ("r", "read")

INITIAL = -1
"""The writer of the initial version of a key."""


def actions(operation: Operation, result: Any) -> Iterator[tuple[bool, Hashable, Any]]:
    """Yield the writes and the known reads of a transaction: whether it is a read, its key and its value."""
    listed: Any = operation.value if result is UNKNOWN else result
    for function, key, value in listed:
        if not (is_read := name_of(function) in READS) or result is not UNKNOWN:
            yield is_read, key, value


class MultiRegister(SingleValueModel):
    """Registers with `txn` [[:w key value] [:r key nil] ...], for linearizability. Values may repeat."""

    name = "multi-register"
    functions = frozenset({"txn"})
    unit = "key"
    writes: tuple[str, ...] = ("w", "write")

    def initial(self) -> State:
        return frozenset()

    def step(self, state: Any, operation: Operation, result: Any) -> State | None:
        values = dict(state)
        for is_read, key, value in actions(operation, result):
            if not is_read:
                values[distinct(key)] = value
            elif not same(value, values.get(distinct(key), self.first)):
                return None
        return frozenset(values.items())

    def is_read(self, operation: Operation, result: Any) -> bool:
        return all(is_read for is_read, _, _ in actions(operation, result))

    def observes(self, call: ClientCall) -> bool:
        return any(is_read for is_read, _, _ in actions(call.operation, call.result))

    def check(self, operation: Operation, result: Any) -> None:
        requests = []
        for listed in (operation.value,) if result is UNKNOWN else (operation.value, result):
            require(isinstance(listed, tuple), "a list of reads and writes", listed)
            for action in (steps := listed if isinstance(listed, tuple) else ()):
                is_valid = isinstance(action, tuple) and len(action) == 3 and name_of(action[0]) in READS + self.writes
                require(is_valid, f"[:r key value] or [:{self.writes[0]} key value]", action)
            requests.append(tuple(action[:2] if name_of(action[0]) in READS else action for action in steps))
        require(same(requests[0], requests[-1]), "the reads and writes of the invocation", result)

    def show(self, state: State) -> str:
        return short_text(state)


@dataclass
class Versions:
    """The versions of one key. Transactions are positions in the list of calls; a version has the name of its writer.

    `writes` has the values of each writer, `reads` the value that each reader found at its start. `ordered` are the
    first versions, in a known order; `readers` has the readers of each version.
    """

    key: Hashable
    writes: dict[int, list[Any]] = field(default_factory=dict)
    reads: dict[int, Any] = field(default_factory=dict)
    ordered: list[int] = field(default_factory=lambda: [INITIAL])
    readers: dict[int, list[int]] = field(default_factory=lambda: defaultdict(list))


Finding = tuple[str, str, tuple[int, ...]]
"""An anomaly of one key: its name, its reason, and its transactions."""


class ReadWriteRegister(MultiRegister):
    """Registers with `txn` [[:w key value] [:r key nil] ...], for an isolation level."""

    name = "rw-register"
    consistencies = ISOLATION_LEVELS
    needs_search = False
    likely_staleness: tuple[int, ...] = (0, 64)
    """Executions close to real time are tried first: there are far fewer of them."""

    def fitted(self, history: ClientHistory) -> Model:
        model: Any = super().fitted(history)
        written = set()
        for call in history.calls:
            for _, key, value in actions(call.operation, UNKNOWN):
                if (write := distinct((call.operation.key, key, value))) in written or same(value, model.first):
                    problem = f"key {short_text(key)} gets the value {short_text(value)} twice: expected unique values"
                    raise FormatError(history.name, call.line, problem)
                written.add(write)
        return model  # type: ignore[no-any-return]

    def anomalies(self, calls: Sequence[Any], consistency: str, count: StepCounter) -> Iterator[Anomaly]:
        from raftproof.history.dependencies import DependencyGraph  # slow to import

        keys: dict[Hashable, Versions] = {}
        for number, call in enumerate(calls):
            for is_read, key, value in actions(call.operation, call.result):
                versions = keys.get(distinct(key)) or keys.setdefault(distinct(key), Versions(key))
                if not is_read:
                    versions.writes.setdefault(number, []).append(value)
                elif not self._add_read(versions, number, value):
                    reason = f"a read of key {short_text(key)} contradicts earlier steps of its own transaction"
                    yield Anomaly("internal", reason, (call,))
        for versions in keys.values():
            for name, reason, numbers in self._find_writers(versions):
                yield Anomaly(name, f"key {short_text(versions.key)}: {reason}", tuple(calls[n] for n in numbers))
        graph = partial(DependencyGraph, calls, list(keys.values()), consistency, count)
        if consistency in ("strict-serializable", "strong-snapshot-isolation"):
            yield from graph().anomalies(max_staleness=0)
        elif all(any(graph().anomalies(events)) for events in self.likely_staleness):
            yield from graph().anomalies()

    def _add_read(self, versions: Versions, reader: int, value: Any) -> bool:
        """Record a read; return whether it agrees with the earlier steps of its transaction."""
        own = versions.writes.get(reader)
        return same(value, own[-1] if own else versions.reads.setdefault(reader, value))

    def _elements(self, read: Any) -> tuple[Any, ...]:
        return () if same(read, self.first) else (read,)

    def _find_writers(self, versions: Versions) -> Iterator[Finding]:
        writers = writers_of(versions)
        for reader, read in versions.reads.items():
            writer = INITIAL
            for value in self._elements(read):
                if distinct(value) not in writers:
                    yield (
                        "G1a",
                        f"{short_text(value)} is read, but its write failed or is not in the history",
                        (reader,),
                    )
                writer = writers[distinct(value)]
            if writer != INITIAL and not same(value, versions.writes[writer][-1]):
                yield "G1b", f"{short_text(value)} is read, but its transaction wrote more after it", (writer, reader)
            versions.readers[writer].append(reader)


def writers_of(versions: Versions) -> dict[Hashable, int]:
    return {distinct(value): writer for writer, values in versions.writes.items() for value in values}


class ListAppend(ReadWriteRegister):
    """Lists with `txn` [[:append key value] [:r key nil] ...], for an isolation level."""

    name = "list-append"
    writes = ("append",)
    likely_staleness = ()
    with_initial_value = Model.with_initial_value

    def step(self, state: Any, operation: Operation, result: Any) -> State | None:
        lists = dict(state)
        for is_read, key, value in actions(operation, result):
            items = lists.get(distinct(key), ())
            if not is_read:
                lists[distinct(key)] = (*items, value)
            elif not same(value or (), items):
                return None
        return frozenset(lists.items())

    def check(self, operation: Operation, result: Any) -> None:
        super().check(operation, result)
        for is_read, _, value in actions(operation, result):
            require(not is_read or isinstance(value, tuple | None), "a list or nil", value)

    def _add_read(self, versions: Versions, reader: int, value: Any) -> bool:
        own, value = tuple(versions.writes.get(reader, ())), value or ()
        return same(versions.reads.setdefault(reader, value[: len(value) - len(own)]) + own, value)

    def _elements(self, read: Any) -> tuple[Any, ...]:
        return tuple(read)

    def _find_writers(self, versions: Versions) -> Iterator[Finding]:
        yield from super()._find_writers(versions)
        witness, longest = max(versions.reads.items(), key=lambda item: len(item[1]), default=(INITIAL, ()))
        if len(set(map(distinct, longest))) < len(longest):
            yield "duplicate-elements", "an element occurs twice", (witness,)
        for reader, read in versions.reads.items():
            if not same(read, longest[: len(read)]):
                yield "incompatible-order", "neither read is a prefix of the other", (reader, witness)
        writers = writers_of(versions)
        for writer, values in groupby(longest, key=lambda value: writers[distinct(value)]):
            if not same(tuple(values), tuple(versions.writes[writer])):
                yield "G0", "the appends of a transaction are not read together and in order", (writer, witness)
            versions.ordered.append(writer)

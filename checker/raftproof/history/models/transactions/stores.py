"""Models of stores whose operations are transactions: lists of reads and writes."""

from collections.abc import Hashable, Iterator, Sequence
from itertools import groupby
from typing import Any, NamedTuple

from raftproof.errors import FormatError
from raftproof.history.events import UNKNOWN, ClientCall, ClientHistory, Operation
from raftproof.history.models.base import Anomaly, Model, SingleValueModel, State, StepCounter, require
from raftproof.history.models.transactions.versions import INITIAL, Versions
from raftproof.history.values import distinct, name_of, same, short_text

ISOLATION_LEVELS = (
    "strict-serializable",
    "strong-session-serializable",
    "serializable",
    "strong-snapshot-isolation",
    "strong-session-snapshot-isolation",
    "snapshot-isolation",
)

READS = ("r", "read")


class MicroOperation(NamedTuple):
    """A read or a write within a transaction."""

    is_read: bool
    key: Hashable
    value: Any


def actions(operation: Operation, result: Any) -> Iterator[MicroOperation]:
    """Yield the writes of a transaction, and its reads if it has a result."""
    listed: Any = operation.value if result is UNKNOWN else result
    for function, key, value in listed:
        is_read = name_of(function) in READS
        if not is_read or result is not UNKNOWN:
            yield MicroOperation(is_read, key, value)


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
        return all(action.is_read for action in actions(operation, result))

    def observes(self, call: ClientCall) -> bool:
        return any(action.is_read for action in actions(call.operation, call.result))

    def check(self, operation: Operation, result: Any) -> None:
        request = self._request_in(operation.value)
        if result is not UNKNOWN:
            require(same(request, self._request_in(result)), "the reads and writes of the invocation", result)

    def _request_in(self, listed: Any) -> tuple[Any, ...]:
        """Return a list of reads and writes without the values of the reads. Raises ValueError if it is invalid."""
        require(isinstance(listed, tuple), "a list of reads and writes", listed)
        request = []
        for action in listed if isinstance(listed, tuple) else ():
            is_valid = isinstance(action, tuple) and len(action) == 3 and name_of(action[0]) in READS + self.writes
            require(is_valid, f"[:r key value] or [:{self.writes[0]} key value]", action)
            function, key, _ = action
            request.append((function, key) if name_of(function) in READS else action)
        return tuple(request)

    def show(self, state: State) -> str:
        return short_text(state)


class KeyAnomaly(NamedTuple):
    """An anomaly of one key. `transactions` are indexes in the list of calls."""

    name: str
    reason: str
    transactions: tuple[int, ...]


class ReadWriteRegister(MultiRegister):
    """Registers with `txn` [[:w key value] [:r key nil] ...], for an isolation level."""

    name = "rw-register"
    consistencies = ISOLATION_LEVELS
    needs_search = False
    likely_staleness: tuple[int, ...] = (0, 64)
    """Executions that lag at most this many events behind real time are tried first: there are far fewer of them."""

    def fitted(self, history: ClientHistory) -> Model:
        model: Any = super().fitted(history)
        written = set()
        for call in history.calls:
            for _, key, value in actions(call.operation, UNKNOWN):
                write = distinct((call.operation.key, key, value))
                if write in written or same(value, model.first):
                    problem = f"key {short_text(key)} gets the value {short_text(value)} twice: expected unique values"
                    raise FormatError(history.name, call.line, problem)
                written.add(write)
        return model  # type: ignore[no-any-return]

    def anomalies(self, calls: Sequence[Any], consistency: str, count: StepCounter) -> Iterator[Anomaly]:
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
            for found in self._find_writers(versions):
                reason = f"key {short_text(versions.key)}: {found.reason}"
                yield Anomaly(found.name, reason, tuple(calls[number] for number in found.transactions))
        yield from self._cycles(calls, list(keys.values()), consistency, count)

    def _cycles(
        self, calls: Sequence[ClientCall], keys: Sequence[Versions], level: str, count: StepCounter
    ) -> Iterator[Anomaly]:
        from raftproof.history.models.transactions.dependencies import DependencyGraph  # networkx is slow to import

        def anomaly_with(max_staleness: int | None) -> Anomaly | None:
            return DependencyGraph(calls, keys, level, count).anomaly(max_staleness)

        if level in ("strict-serializable", "strong-snapshot-isolation"):
            anomaly = anomaly_with(max_staleness=0)
        elif any(anomaly_with(staleness) is None for staleness in self.likely_staleness):
            anomaly = None
        else:
            anomaly = anomaly_with(max_staleness=None)
        if anomaly:
            yield anomaly

    def _add_read(self, versions: Versions, reader: int, value: Any) -> bool:
        """Record a read; return whether it agrees with the earlier steps of its transaction."""
        own = versions.writes.get(reader)
        return same(value, own[-1] if own else versions.reads.setdefault(reader, value))

    def _elements(self, read: Any) -> tuple[Any, ...]:
        """Return the written values that a read shows."""
        return () if same(read, self.first) else (read,)

    def _find_writers(self, versions: Versions) -> Iterator[KeyAnomaly]:
        """Record who reads each version. Yield the anomalies of reads whose values are no committed version."""
        writers = versions.writers_by_value()
        for reader, read in versions.reads.items():
            writer = INITIAL
            for value in self._elements(read):
                if distinct(value) not in writers:
                    reason = f"{short_text(value)} is read, but its write failed or is not in the history"
                    yield KeyAnomaly("G1a", reason, (reader,))
                writer = writers[distinct(value)]
            if writer != INITIAL and not same(value, versions.writes[writer][-1]):
                reason = f"{short_text(value)} is read, but its transaction wrote more after it"
                yield KeyAnomaly("G1b", reason, (writer, reader))
            versions.readers[writer].append(reader)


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
        own = tuple(versions.writes.get(reader, ()))
        items = value or ()
        before_own = versions.reads.setdefault(reader, items[: len(items) - len(own)])
        return same(before_own + own, items)

    def _elements(self, read: Any) -> tuple[Any, ...]:
        return tuple(read)

    def _find_writers(self, versions: Versions) -> Iterator[KeyAnomaly]:
        """Also record the order of the versions: the longest read shows it, and all others must be its prefixes."""
        yield from super()._find_writers(versions)
        witness, longest = max(versions.reads.items(), key=lambda item: len(item[1]), default=(INITIAL, ()))
        if len(set(map(distinct, longest))) < len(longest):
            yield KeyAnomaly("duplicate-elements", "an element occurs twice", (witness,))
        for reader, read in versions.reads.items():
            if not same(read, longest[: len(read)]):
                yield KeyAnomaly("incompatible-order", "neither read is a prefix of the other", (reader, witness))
        writers = versions.writers_by_value()
        for writer, values in groupby(longest, key=lambda value: writers[distinct(value)]):
            if not same(tuple(values), tuple(versions.writes[writer])):
                yield KeyAnomaly(
                    "G0", "the appends of a transaction are not read together and in order", (writer, witness)
                )
            versions.ordered.append(writer)

"""Models of stores whose operations are transactions: lists of reads and writes."""

from collections import defaultdict
from collections.abc import Collection, Hashable, Iterable, Iterator, Sequence
from copy import copy
from graphlib import CycleError, TopologicalSorter
from itertools import chain, groupby, pairwise
from typing import Any, NamedTuple

from raftproof.common.errors import FormatError
from raftproof.common.wording import counted
from raftproof.judging.history.events import UNKNOWN, ClientCall, ClientHistory, Operation
from raftproof.judging.history.models.anomaly import Anomaly
from raftproof.judging.history.models.base import KeyAccess, Model, State, StepCounter, require
from raftproof.judging.history.models.persistent.sorted_map import SortedMap
from raftproof.judging.history.models.registers import SingleValueModel
from raftproof.judging.history.models.transactions.consistent_view import ConsistentViewGraph
from raftproof.judging.history.models.transactions.dependencies import DependencyGraph
from raftproof.judging.history.models.transactions.isolation import ISOLATION_LEVELS, Isolation, IsolationLevel
from raftproof.judging.history.models.transactions.unique_transactions import decide_transactions
from raftproof.judging.history.models.transactions.versions import INITIAL, VersionRead, Versions
from raftproof.judging.history.unique_values import Decision
from raftproof.judging.history.values import MappingItems, Name, distinct, distinct_items, same, short_text, text_of


def spellings(*names: str) -> frozenset[Hashable]:
    """Return every way in which a history may spell these names: as strings, keywords or symbols."""
    return frozenset(spelling for name in names for spelling in (name, Name(f":{name}"), Name(name)))


READS = spellings("r", "read")

MicroOperation = tuple[bool, Hashable, Any]
"""One read or write in a transaction, as (is_read, key, value). It is a plain tuple, because there are millions."""


def actions(operation: Operation, result: Any) -> list[MicroOperation]:
    """Return the reads and writes of a transaction. If its result is unknown, return only the writes."""
    if result is UNKNOWN:
        requested: Any = operation.value
        return [(False, action[1], action[2]) for action in requested if action[0] not in READS]
    return [(function in READS, key, value) for function, key, value in result]


class Registers:
    """The immutable state of a store of transactions: a value for each key that has one."""

    __slots__ = ("_by_hash",)

    def __init__(self, by_hash: SortedMap[int, frozenset[Any]] = SortedMap()) -> None:  # noqa: B008 - it is immutable
        # The keys of a history cannot be sorted, but their hashes can. An item is (key, distinct(value), value).
        self._by_hash = by_hash

    def __hash__(self) -> int:
        return hash(self._by_hash)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Registers) and self._by_hash == other._by_hash

    def get(self, key: Hashable, default: Any) -> Any:
        key = distinct(key)
        for other, _, value in self._by_hash.get(hash(key)) or ():
            if other == key:
                return value
        return default

    def put(self, key: Hashable, value: Hashable) -> Registers:
        key = distinct(key)
        others = [item for item in self._by_hash.get(hash(key)) or () if item[0] != key]
        return Registers(self._by_hash.put(hash(key), frozenset([*others, (key, distinct(value), value)])))

    def pairs(self) -> frozenset[tuple[Hashable, Hashable]]:
        return frozenset((key, value) for _, items in self._by_hash.items() for key, _, value in items)


class MultiRegister(SingleValueModel):
    """Registers with `txn` [[:w key value] [:r key nil] ...], checked for linearizability. Values may repeat."""

    name = "multi-register"
    functions = frozenset({"txn"})
    unit = "key"
    writes = spellings("w", "write")

    def initial(self) -> State:
        return Registers()

    def step(self, state: Any, operation: Operation, result: Any) -> Any:
        for is_read, key, value in actions(operation, result):
            if not is_read:
                state = state.put(key, value)
            elif not same(value, state.get(key, self.first)):
                return None
        return state

    def observable(self, state: State) -> Hashable:
        return state

    def without_unseen_writes(self, calls: Sequence[ClientCall]) -> Sequence[ClientCall]:
        """Drop the timed-out transactions of which no read has returned any write. They can explain no result."""
        if all(call.completed is not None for call in calls):
            return calls
        seen = {
            (distinct(key), distinct(value))
            for call in calls
            for is_read, key, result in actions(call.operation, call.result)
            if is_read
            for value in self.values_in(result)
        }
        return [
            call
            for call in calls
            if call.completed is not None
            or any((distinct(key), distinct(value)) in seen for _, key, value in actions(call.operation, UNKNOWN))
        ]

    def simplified(self, calls: Sequence[ClientCall]) -> Sequence[ClientCall]:
        return self.without_unseen_writes(calls)

    def decide_by_unique_values(self, calls: Sequence[ClientCall], count: StepCounter) -> Decision | None:
        if type(self).step is not MultiRegister.step or any(self.repeated_writes(calls)):
            return None
        return decide_transactions(calls, ReadWriteRegister(self.first).serial_order, count)

    def repeated_writes(self, calls: Sequence[ClientCall]) -> Iterator[tuple[ClientCall, Hashable, Any]]:
        """Yield the transaction, key and value of each write of a value that the key starts with or already gets."""
        written = set()
        for call in calls:
            for _, key, value in actions(call.operation, UNKNOWN):
                write = distinct((call.operation.key, key, value))
                if write in written or same(value, self.first):
                    yield call, key, value
                written.add(write)

    def values_in(self, read: Any) -> Iterable[Hashable]:
        """Return the written values that the result of a read shows."""
        return (read,)

    def is_read(self, operation: Operation, result: Any) -> bool:
        return all(is_read for is_read, _, _ in actions(operation, result))

    def observes(self, call: ClientCall) -> bool:
        return any(is_read for is_read, _, _ in actions(call.operation, call.result))

    def key_access(self, call: ClientCall) -> KeyAccess:
        read: list[Hashable] = []
        written: list[Hashable] = []
        for is_read, key, _ in actions(call.operation, call.result):
            (read if is_read else written).append(key if call.operation.key is None else (call.operation.key, key))
        return KeyAccess(read, written)

    def check(self, operation: Operation, result: Any) -> None:
        request = self._request_in(operation.value, is_result=False)
        if result is not UNKNOWN:
            require(same(request, self._request_in(result, True)), "the reads and writes of the invocation", result)

    def _request_in(self, listed: Any, is_result: bool) -> tuple[Any, ...]:
        """Return what a transaction requested, so that its invocation and its completion can be compared.

        The result is a flat tuple of its reads and writes, without the values that the reads returned. For example,
        [[:r :x 1] [:w :y 2]] becomes (:r :x :w :y 2). Raises ValueError for a malformed read or write.
        """
        require(isinstance(listed, tuple), "a list of reads and writes", listed)
        request: list[Any] = []
        for action in listed if isinstance(listed, tuple) else ():
            size = len(action) if isinstance(action, tuple) else 0
            if (size == 3 or (size == 2 and not is_result)) and action[0] in READS:
                request += action[:2]
            elif size == 3 and action[0] in self.writes:
                request += action
            else:
                write = min(name for name in self.writes if isinstance(name, str))
                require(False, f"[:r key value] or [:{write} key value]", action)
        return tuple(request)

    def show(self, state: Any) -> str:
        written = frozenset(pair for pair in state.pairs() if not same(pair[1], self.first))
        return text_of(MappingItems(written)) if written else f"{text_of(self.first)} for every key"


class KeyAnomaly(NamedTuple):
    """An anomaly of one key. `transactions` are indexes in the list of calls."""

    name: str
    reason: str
    transactions: tuple[int, ...]


def impossible_reads(reads: Sequence[VersionRead], versions: Versions) -> Iterator[KeyAnomaly]:
    """Yield the anomalies in the reads of a list that are forbidden even under read uncommitted.

    These are a list that contains an element twice, and transactions that disagree on the order of the elements.
    """
    if not reads:
        return
    order: TopologicalSorter[Hashable] = TopologicalSorter()
    shown_by: dict[tuple[Hashable, Hashable], int] = {}
    for reader, elements, own in reads:
        items = distinct_items(elements + own)
        if len(set(items)) < len(items):
            yield KeyAnomaly("duplicate-elements", "an element occurs twice", (reader,))
        shown_by |= dict.fromkeys(pairwise(items), reader)
    for writer, values in versions.writes.items():
        shown_by |= dict.fromkeys(pairwise(distinct_items(tuple(values))), writer)
    for earlier, later in shown_by:
        order.add(later, earlier)
    try:
        order.prepare()
    except CycleError as error:
        shown = tuple(dict.fromkeys(shown_by[pair] for pair in pairwise(error.args[1])))
        yield KeyAnomaly("incompatible-order", "the transactions disagree on the order of the elements", shown)


def unordered_keys(history: ClientHistory) -> int:
    """Count the registers whose committed writers do not form one chain, in which each has read the previous one."""
    last_writes: dict[Hashable, list[tuple[Hashable, Hashable]]] = defaultdict(list)  # the value read, and the written
    for call in (call for call in history.calls if call.completed is not None):
        read: dict[Hashable, Hashable] = {}
        written: dict[Hashable, Hashable] = {}
        for is_read, register, value in actions(call.operation, call.result):
            key = distinct((call.operation.key, register))
            if not (is_read and key in written):
                (read if is_read else written)[key] = distinct(value)
        for key, value in written.items():
            last_writes[key].append((read.get(key, UNKNOWN), value))
    # In a chain, all values but the last have been read by a writer.
    return sum(len({new for _, new in pairs} - {old for old, _ in pairs}) > 1 for pairs in last_writes.values())


class ReadWriteRegister(MultiRegister):
    """Registers with `txn` [[:w key value] [:r key nil] ...], checked against an isolation level."""

    name = "rw-register"
    write_noun = "write"
    consistencies = tuple(ISOLATION_LEVELS)
    needs_search = False
    likely_staleness: tuple[int, ...] = (0, 64)
    """Bounds on staleness, in events, to try before an unrestricted search.

    Most stores are only slightly stale, and a search within such a bound is much faster.
    """

    _failed_writes: Collection[Hashable] = ()

    def fitted(self, history: ClientHistory) -> Model:
        model: Any = copy(super().fitted(history))
        model._failed_writes = {
            distinct((call.operation.key, key, value))
            for call in history.failed
            for _, key, value in actions(call.operation, UNKNOWN)
        }
        for call, key, value in model.repeated_writes(history.calls):
            problem = f"key {short_text(key)} gets the value {short_text(value)} twice: expected unique values"
            raise FormatError(history.name, call.line, problem)
        return model  # type: ignore[no-any-return]

    def anomalies(self, calls: Sequence[Any], consistency: str, count: StepCounter) -> Iterator[Anomaly]:
        level = ISOLATION_LEVELS[consistency]
        keys: dict[Hashable, Versions] = {}
        yield from self._collect_versions(calls, level, keys)
        yield from self._cycles(calls, list(keys.values()), level, count)

    def caveats(self, history: ClientHistory, consistency: str) -> Iterator[str]:
        # At the stronger levels, the search orders all writes. Here any order fits the reads, so a cycle can hide.
        if ISOLATION_LEVELS[consistency].isolation <= Isolation.READ_COMMITTED and (keys := unordered_keys(history)):
            yield f"write cycles (G0) were not checked on {counted(keys, 'key')} whose order of writes no read shows"

    def serial_order(self, calls: Sequence[ClientCall], count: StepCounter) -> list[ClientCall] | Anomaly:
        """Return an order of the committed transactions that respects real time, or the anomaly that rules it out."""
        level = ISOLATION_LEVELS["strict-serializable"]
        keys: dict[Hashable, Versions] = {}
        if anomaly := next(self._collect_versions(calls, level, keys), None):
            return anomaly
        graph = DependencyGraph(calls, list(keys.values()), level, count)
        return graph.anomaly(max_staleness=0) or graph.execution()

    def _collect_versions(
        self, calls: Sequence[ClientCall], level: IsolationLevel, keys: dict[Hashable, Versions]
    ) -> Iterator[Anomaly]:
        """Fill `keys` with the versions of each key, and yield the anomalies that concern a single key."""
        is_weak = level.isolation <= Isolation.READ_COMMITTED
        may_be_dirty = level.isolation is Isolation.READ_UNCOMMITTED
        for number, call in enumerate(calls):
            for is_read, key, value in actions(call.operation, call.result):
                versions = keys.get(distinct(key)) or keys.setdefault(distinct(key), Versions(key, self.write_noun))
                if not is_read:
                    versions.writes.setdefault(number, []).append(value)
                elif not self._add_read(versions, number, value, is_weak):
                    reason = f"a read of key {short_text(key)} contradicts earlier steps of its own transaction"
                    yield Anomaly("internal", reason, (call,))
        for versions in keys.values():
            dirty_reads = versions.reads if may_be_dirty else []
            if dirty_reads:
                self._forget_uncommitted(versions, calls)
            for found in chain(self._find_writers(versions, may_be_dirty), impossible_reads(dirty_reads, versions)):
                reason = f"key {short_text(versions.key)}: {found.reason}"
                yield Anomaly(found.name, reason, tuple(calls[number] for number in found.transactions))

    def _forget_uncommitted(self, versions: Versions, calls: Sequence[ClientCall]) -> None:
        """Remove from each read the values written by aborted or timed-out transactions.

        Read uncommitted allows such dirty reads, so the later checks must not see them.
        """
        writers = versions.writers_by_value()
        store = calls[0].operation.key

        def counts(value: Any) -> bool:
            writer = writers.get(distinct(value))
            if writer is None:
                return distinct((store, versions.key, value)) not in self._failed_writes
            return calls[writer].completed is not None

        versions.reads = [read._replace(elements=tuple(filter(counts, read.elements))) for read in versions.reads]

    def _cycles(
        self, calls: Sequence[ClientCall], keys: Sequence[Versions], level: IsolationLevel, count: StepCounter
    ) -> Iterator[Anomaly]:
        graph = ConsistentViewGraph if level.isolation is Isolation.CONSISTENT_VIEW else DependencyGraph

        def anomaly_with(max_staleness: int | None) -> Anomaly | None:
            return graph(calls, keys, level, count).anomaly(max_staleness)

        if level.order == "realtime":
            anomaly = anomaly_with(max_staleness=0)
        elif level.isolation > Isolation.READ_COMMITTED and any(
            anomaly_with(staleness) is None for staleness in self.likely_staleness
        ):
            anomaly = None
        else:
            anomaly = anomaly_with(max_staleness=None)
        if anomaly:
            yield anomaly

    def _add_read(self, versions: Versions, reader: int, value: Any, may_differ: bool) -> bool:
        """Add a read to `versions`, and return whether it is consistent with the rest of its transaction.

        If the transaction has already written the key, the read must return that write. Otherwise, it must return the
        same value as the transaction's previous read of the key, unless `may_differ` allows non-repeatable reads.
        """
        if own := versions.writes.get(reader):
            return same(value, own[-1])
        return versions.add_read(VersionRead(reader, () if same(value, self.first) else (value,)), may_differ)

    def _find_writers(self, versions: Versions, may_be_dirty: bool) -> Iterator[KeyAnomaly]:
        """Match each read with the transaction that wrote its value.

        Yield an anomaly for each read of an aborted (G1a) or intermediate (G1b) write.
        """
        writers = versions.writers_by_value()
        for reader, elements, _ in versions.reads:
            if not all(map(writers.__contains__, distinct_items(elements))):
                value = next(value for value in elements if distinct(value) not in writers)
                reason = f"{short_text(value)} is read, but no committed transaction writes it"
                yield KeyAnomaly("G1a", reason, (reader,))
            writer = writers[distinct(elements[-1])] if elements else INITIAL
            if writer == INITIAL or same(elements[-1], versions.writes[writer][-1]):
                versions.readers[writer].append(reader)
            elif not may_be_dirty:
                reason = f"{short_text(elements[-1])} is read, but it is only an intermediate write of its transaction"
                yield KeyAnomaly("G1b", reason, (writer, reader))


class ListAppend(ReadWriteRegister):
    """Lists with `txn` [[:append key value] [:r key nil] ...], checked against an isolation level."""

    name = "list-append"
    writes = spellings("append")
    write_noun = "append"
    likely_staleness = ()
    with_initial_value = Model.with_initial_value
    caveats = Model.caveats  # every read of a list shows the order of its appends

    def step(self, state: Any, operation: Operation, result: Any) -> Any:
        for is_read, key, value in actions(operation, result):
            items = state.get(key, ())
            if not is_read:
                state = state.put(key, (*items, value))
            elif not same(value or (), items):
                return None
        return state

    def values_in(self, read: Any) -> Iterable[Hashable]:
        return read or ()

    def check(self, operation: Operation, result: Any) -> None:
        super().check(operation, result)
        for is_read, _, value in actions(operation, result):
            require(not is_read or isinstance(value, tuple | None), "a list or nil", value)

    def _add_read(self, versions: Versions, reader: int, value: Any, may_differ: bool) -> bool:
        items = value or ()
        own = tuple(versions.writes.get(reader, ()))
        before_own = items[: len(items) - len(own)]
        has_own = not own or same(before_own + own, items)
        return has_own and versions.add_read(VersionRead(reader, before_own, own if may_differ else ()), may_differ)

    def _find_writers(self, versions: Versions, may_be_dirty: bool) -> Iterator[KeyAnomaly]:
        """Match reads with their writers, derive the order of the appends, and yield any anomalies.

        The longest read shows the order, and every other read must be a prefix of it.
        """
        yield from super()._find_writers(versions, may_be_dirty)
        lists = [(read.reader, read.elements + read.own) for read in versions.reads]
        longest_reader, longest = max(lists, key=lambda pair: len(pair[1]), default=(INITIAL, ()))
        order = distinct_items(longest)
        if len(set(order)) < len(order):
            yield KeyAnomaly("duplicate-elements", "an element occurs twice", (longest_reader,))
        for reader, items in lists:
            if distinct_items(items) != order[: len(items)]:
                yield KeyAnomaly(
                    "incompatible-order", "neither read is a prefix of the other", (reader, longest_reader)
                )
        writers = versions.writers_by_value()
        groups = [(writer, tuple(values)) for writer, values in groupby(order, key=writers.__getitem__)]
        for number, (writer, values) in enumerate(groups, 1):
            appended = distinct_items(tuple(versions.writes[writer]))
            # The last transaction may still be open. If its reader must not see that, it is G1b.
            if values != (appended[: len(values)] if number == len(groups) else appended):
                reason = "the appends of a transaction are not read together and in order"
                yield KeyAnomaly("G0", reason, (writer, longest_reader))
            versions.ordered.append(writer)

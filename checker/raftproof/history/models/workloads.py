"""Models for Jepsen's tests of locks, counters, queues, sets and banks.

Their invariants are similar to Jepsen's checkers. They follow from linearizability, and need no search.
"""

from collections import Counter as Multiset
from collections import deque
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from typing import Any, NamedTuple

from raftproof.history.events import UNKNOWN, ClientCall, ClientHistory, Operation
from raftproof.history.models.base import INVARIANTS, LINEARIZABLE, Anomaly, Model, State, StepCounter
from raftproof.history.refusals import Refusal
from raftproof.history.values import Items, ResultAtRevision, distinct, name_of, same, short_text

MAX_COMPARED = 32
"""Elements at the end of a queue that a new one is compared with."""

FREE_INTERVALS = 100
"""Intervals of sums that do not count for the limit of a search: it stops exponential work, not long histories."""


def require(is_valid: object, expected: str, value: Any) -> None:
    if not is_valid and value is not UNKNOWN:
        raise ValueError(f"expected {expected}, not {short_text(value)}")


def answered(calls: Sequence[ClientCall], *functions: str) -> list[Any]:
    return [call for call in calls if call.operation.function in functions and call.completed is not None]


def by_key(history: ClientHistory) -> Iterable[list[ClientCall]]:
    """Return the operations of each key in the order of their invocations, including the failed ones."""
    groups: dict[Hashable, list[ClientCall]] = {}
    for call in sorted((*history.calls, *history.failed), key=invocation):
        groups.setdefault(distinct(call.operation.key), []).append(call)
    return groups.values()


def has_final_answer(calls: Sequence[ClientCall], *functions: str) -> bool:
    """Return whether the last operation with one of these functions has a result, after another function began."""
    tried = [call for call in calls if call.operation.function in functions and not call.is_stale]
    first_other = next((call.invoked for call in calls if call.operation.function not in functions), 0)
    return bool(tried) and (tried[-1].completed or 0) > first_other


class Mutex(Model):
    """A lock with `acquire` and `release`, free at first. As in Knossos, any process may release it."""

    name = "mutex"
    functions = frozenset({"acquire", "release"})
    blind = frozenset({"release"})

    def initial(self) -> State:
        return "free"

    def step(self, state: State, operation: Operation, result: Any) -> State | None:
        after = "held" if operation.function == "acquire" else "free"
        return None if state == after else after

    def check(self, operation: Operation, result: Any) -> None:
        require(operation.value is None, "no value (name a lock with :key)", operation.value)
        require(result is None or result is True, "no result (a refused operation has the type fail)", result)


class Workload(Model):
    """A model with invariants, whose state is `first` at the beginning."""

    consistencies = (LINEARIZABLE, INVARIANTS)
    without_value = frozenset({"read", "dequeue", "drain"})
    blind = frozenset({"add", "enqueue", "transfer"})

    def __init__(self, first: Any) -> None:
        self.first = first

    def initial(self) -> Any:
        return self.first

    def is_read(self, operation: Operation, result: Any) -> bool:
        return operation.function == "read"

    def with_initial_value(self, value: Any) -> Model:
        self.check(Operation("read"), value)
        return type(self)(value)

    def assumptions(self) -> tuple[str, ...]:
        first = "any balances that explain its first read" if self.first is None else short_text(self.first)
        return (f"the {self.name} begins with {first}",)


class Counter(Workload):
    """A whole number with `add` n and `read`."""

    name = "counter"
    functions = frozenset({"add", "read"})

    def step(self, state: Any, operation: Operation, result: Any) -> Any:
        if operation.function == "add":
            return state + operation.value
        return state if result in (state, UNKNOWN) else None

    def check(self, operation: Operation, result: Any) -> None:
        number = operation.value if operation.function == "add" else result
        require(type(number) is int, "a whole number", number)
        require(operation.function == "read" or result is None, "no result of add", result)

    def anomalies(self, calls: Sequence[Any], consistency: str, count: StepCounter) -> Iterator[Anomaly]:
        """A read has all additions that completed before it, and some of the others that began before its end."""
        events = {at: call for call in calls for at in (call.invoked, call.completed) if at is not None}
        completed = self.first
        unknown = [(0, 0)]  # the sums of the additions that never complete
        running: dict[int, int] = {}  # the other open additions by number
        reads: dict[int, tuple[int, list[int]]] = {}  # for each open read: the sum before it, and concurrent additions
        for at, call in sorted(events.items()):
            amount = call.operation.value
            if call.completed is None:
                unknown = with_optional(unknown, [amount] if call.operation.function == "add" else [], count)
            elif call.operation.function == "add" and at == call.invoked:
                running[call.number] = amount
                for _, concurrent in reads.values():
                    concurrent.append(amount)
            elif call.operation.function == "add":
                completed += running.pop(call.number)
            elif at == call.invoked:
                reads[call.number] = completed, list(running.values())
            else:
                before, concurrent = reads.pop(call.number)
                sums = [(before + low, before + high) for low, high in with_optional(unknown, concurrent, count)]
                least = min(low for low, _ in sums)
                most = max(high for _, high in sums)
                if not least <= call.result <= most:
                    yield Anomaly("out-of-bounds", f"the additions allow only {least} to {most}", (call,))
                elif not any(low <= call.result <= high for low, high in sums):
                    yield Anomaly("unexpected", f"no choice of the open additions gives {call.result}", (call,))


def with_optional(sums: list[tuple[int, int]], amounts: Sequence[int], count: StepCounter) -> list[tuple[int, int]]:
    """Return the sums after adding any of the amounts. Sums are sorted intervals, which merge for small amounts."""
    for amount in amounts:
        count(max(0, len(sums) - FREE_INTERVALS))
        merged: list[tuple[int, int]] = []
        for low, high in sorted(sums + [(low + amount, high + amount) for low, high in sums]):
            if merged and low <= merged[-1][1] + 1:
                low, earlier_high = merged.pop()
                high = max(high, earlier_high)
            merged.append((low, high))
        sums = merged
    return sums


class Queue(Workload):
    """First in, first out: `enqueue` v, `dequeue` (nil if it is empty), and `drain`, which returns all elements."""

    name = "queue"
    functions = frozenset({"enqueue", "dequeue", "drain"})
    _knows_all = False
    _taken: Mapping[Hashable, tuple[Any, Any]] = {}  # by key and element: the earliest and the latest time

    def guided(self, calls: Sequence[Any]) -> Model:
        guide = Queue(self.first)
        guide._taken = {
            (call.operation.key, value): ((call.invoked, place), (call.completed, place))
            for call, place, value in taken_in(calls)
        }
        guide._knows_all = all(call.completed or call.operation.function == "enqueue" for call in calls)
        return guide

    def _overtakes(self, enqueue: Operation, other: Hashable) -> bool:
        """Return whether a new element is taken before another one that is in the queue."""
        new, old = (self._taken.get((enqueue.key, value)) for value in (enqueue.value, other))
        if not (new and old):
            return bool(new) and self._knows_all
        return bool(new[1] < old[0] or (new[0][0] == old[0][0] and new < old))

    def step(self, state: Any, operation: Operation, result: Any) -> State | None:
        if operation.function == "enqueue":
            is_hopeless = self._taken and any(self._overtakes(operation, other) for other in state[-MAX_COMPARED:])
            return None if is_hopeless else (*state, operation.value)
        taken, rest = (state, ()) if operation.function == "drain" else (state[0] if state else None, state[1:])
        return rest if result is UNKNOWN or same(taken, result) else None

    def is_read(self, operation: Operation, result: Any) -> bool:
        return operation.function == "dequeue" and result is None

    def refusals(self) -> Mapping[tuple[str, Refusal], Hashable]:
        return {("dequeue", Refusal.EMPTY): None, ("drain", Refusal.EMPTY): ()}

    def check(self, operation: Operation, result: Any) -> None:
        if operation.function == "enqueue":
            require(operation.value is not None, "an element", None)
        elif operation.function == "dequeue":
            require(not isinstance(result, ResultAtRevision), "no revision", result)
        else:
            require(isinstance(result, tuple), "a list", result)

    def lacks_evidence(self, history: ClientHistory, consistency: str) -> str:
        failed = set(map(id, history.failed))
        for calls in by_key(history) if consistency == INVARIANTS else ():
            enqueued = (*self.first, *(call.operation.value for call in answered(calls, "enqueue")))
            if not Multiset(map(distinct, enqueued)) - Multiset(distinct(value) for _, _, value in taken_in(calls)):
                continue
            if any(c.operation.function == "drain" and not c.completed and id(c) not in failed for c in calls):
                return "elements are never taken: they are lost, or a drain of unknown outcome has them"
            if not has_final_answer(calls, "dequeue", "drain"):
                return "elements are never taken, and no final dequeue or drain shows whether they are lost"
        return super().lacks_evidence(history, consistency)

    def anomalies(self, calls: Sequence[Any], consistency: str, count: StepCounter) -> Iterator[Anomaly]:
        """No element is taken more often than it was enqueued. Elements from before an empty queue are taken."""
        enqueues = [call for call in calls if call.operation.function == "enqueue"]
        waiting = deque(enqueues)
        offered = Multiset(map(distinct, self.first))
        taken = Multiset[Hashable]()
        for call, _, value in sorted(taken_in(calls), key=lambda found: found[0].completed or 0):
            while waiting and waiting[0].invoked < call.completed:
                offered[distinct(waiting.popleft().operation.value)] += 1
            taken[key := distinct(value)] += 1
            if taken[key] > offered[key]:
                reason = f"{short_text(value)} is taken more often than it was enqueued before"
                yield Anomaly("duplicated" if offered[key] else "unexpected", reason, (call,))
        offered.update(distinct(call.operation.value) for call in waiting)
        if consistency == LINEARIZABLE:
            yield from reordered([call for call in enqueues if offered[distinct(call.operation.value)] == 1], calls)
        empties = [
            c for c in answered(calls, "drain", "dequeue") if c.result is None or c.operation.function == "drain"
        ]
        unknown = Multiset(call.operation.function for call in calls if call.completed is None)
        for drain in [] if unknown["drain"] else empties[-1:]:
            before = [call for call in answered(calls, "enqueue") if call.completed < drain.invoked]
            lost = Multiset(map(distinct, (*self.first, *(call.operation.value for call in before)))) - taken
            if lost.total() > unknown["dequeue"]:
                causes = [call for call in before if distinct(call.operation.value) in lost]
                yield Anomaly("lost", "elements are never taken, although the queue became empty", (*causes, drain))


def taken_in(calls: Sequence[ClientCall]) -> Iterator[tuple[ClientCall, int, Hashable]]:
    """Yield each element that is taken from a queue, after its operation and its place in the result."""
    for call in answered(calls, "dequeue", "drain"):
        values = call.result if call.operation.function == "drain" else {call.result} - {None}
        yield from ((call, place, value) for place, value in enumerate(values))


def reordered(unique_enqueues: Sequence[Any], calls: Sequence[ClientCall]) -> Iterator[Anomaly]:
    taken: Any = {distinct(value): (call.invoked, place, call) for call, place, value in taken_in(calls)}
    events = {at: call for call in unique_enqueues for at in (call.invoked, call.completed) if at is not None}
    latest: Any = None  # of the completed enqueues, the one whose element is taken last
    for at, call in sorted(events.items()):
        if not (own := taken.get(distinct(call.operation.value))):
            continue
        if at == call.completed:
            latest = max(latest, (*own, call)) if latest else (*own, call)
        elif latest and (own[1] < latest[1] if own[2] is latest[2] else own[2].completed < latest[0]):
            causes = tuple({*latest[2:], call, own[2]})
            yield Anomaly("reordered", f"{short_text(call.operation.value)} overtakes an earlier element", causes)


class GrowingSet(Workload):
    """A set with `add` v and `read`. The reads fix the order of all operations, so there is no search."""

    name = "set"
    functions = frozenset({"add", "read"})
    needs_search = False

    def step(self, state: Any, operation: Operation, result: Any) -> State | None:
        if operation.function == "add":
            return (*state, operation.value)
        is_right = result is UNKNOWN or Multiset(map(distinct, result)) == Multiset(set(map(distinct, state)))
        return tuple(state) if is_right else None

    def check(self, operation: Operation, result: Any) -> None:
        if operation.function == "read":
            require(isinstance(result, tuple | frozenset), "a set or a list", result)
        else:
            require(result is None, "no result of add", result)

    def observes(self, call: Any) -> bool:
        return len(call.result) > len(self.first) if call.is_stale else super().observes(call)

    def lacks_evidence(self, history: ClientHistory, consistency: str) -> str:
        for calls in by_key(history) if consistency == INVARIANTS else ():
            if not has_final_answer(calls, "read"):
                seen = {distinct(value) for read in answered(calls, "read")[-1:] for value in read.result}
                if any(distinct(add.operation.value) not in seen for add in answered(calls, "add")):
                    return "elements are never read, and no final read shows whether they are lost"
        return super().lacks_evidence(history, consistency)

    def anomalies(self, calls: Sequence[Any], consistency: str, count: StepCounter) -> Iterator[Anomaly]:
        """Sort the reads by size, with the additions between them, and compare that order with real time.

        The invariants allow stale reads, except the last: it has the elements of earlier additions and reads.
        """
        reads = answered(calls, "read")
        adds: dict[Hashable, list[ClientCall]] = {}
        for call in (call for call in calls if call.operation.function == "add"):
            adds.setdefault(distinct(call.operation.value), []).append(call)
        if consistency == INVARIANTS and reads:
            last = set(map(distinct, reads[-1].result))
            for read in (read for read in reads if read.completed < reads[-1].invoked):
                for value in (value for value in read.result if distinct(value) not in last):
                    yield Anomaly("lost", f"{short_text(value)} was read, but not in the end", (read, reads[-1]))
            for read in reads[:-1]:
                yield from invented(read, set(map(distinct, self.first)), adds)
            del reads[:-1]
        yield from self._disorder(sorted(reads, key=lambda read: len(read.result)), adds)

    def _disorder(self, reads: Sequence[Any], adds: Mapping[Hashable, list[ClientCall]]) -> Iterator[Anomaly]:
        known, latest, previous = set(map(distinct, self.first)), None, list[ClientCall]()
        for _, group in groupby(reads, key=lambda read: len(read.result)):
            for read in (equal := list(group)):
                values = dict.fromkeys(map(distinct, read.result))
                if not known <= values.keys():
                    reason = "each read has an element that the other lacks" if previous else "an initial one is absent"
                    yield Anomaly("lost", reason, (*previous, read))
                new = [key for key in values if key not in known]
                yield from invented(read, known, adds)
                yield from missed(latest, [add for key in new for add in adds[key]], "stale")
                latest = max(filter(None, [latest, *(adds[key][0] for key in new)]), key=invocation, default=None)
                known, previous = set(values), [read]
            yield from missed(latest, equal, "stale")
            latest = max(filter(None, [latest, *equal]), key=invocation)
        yield from missed(latest, [add for key in adds if key not in known for add in adds[key]], "lost", previous)


def invented(read: Any, known: set[Hashable], adds: Mapping[Hashable, list[ClientCall]]) -> Iterator[Anomaly]:
    """Yield an anomaly if a read has an element twice, or one that is neither known nor added before its end."""
    values = {distinct(value): value for value in read.result}
    if len(values) < len(read.result):
        yield Anomaly("duplicated", "an element occurs twice", (read,))
    for key, value in values.items():
        if key not in known and (key not in adds or adds[key][0].invoked > read.completed):
            yield Anomaly("unexpected", f"{short_text(value)} was not added before", (read,))


def invocation(call: ClientCall) -> int:
    return call.invoked


def missed(first: Any, later: Sequence[Any], name: str, shown_by: Sequence[Any] = ()) -> Iterator[Anomaly]:
    """Yield an anomaly if an operation must follow `first`, but completed before its invocation."""
    for call in later if first else ():
        if call.completed is not None and call.completed < first.invoked:
            reason = f"the reads put line {first.line} before line {call.line}, which had completed before it began"
            yield Anomaly(name, reason, (call, first, *(read for read in shown_by if read is not first)))


class BankState(NamedTuple):
    """The balances that are not 0, by account.

    Before the first read they are not known. Then `amounts` has the least balances that the transfers allow, and `most`
    the greatest that the refused ones allow.
    """

    amounts: frozenset[tuple[str, int]]
    is_known: bool
    most: frozenset[tuple[str, int]] = frozenset()

    def allows(self, accounts: Mapping[str, int]) -> bool:
        """Return whether a read may return these balances."""
        if self.is_known:
            return self.amounts == nonzero(accounts)
        has_enough = all(accounts.get(account, 0) >= least for account, least in self.amounts)
        return has_enough and all(accounts.get(account, 0) <= most for account, most in self.most)


class Transfer(NamedTuple):
    """A transfer of an amount that is not negative."""

    payer: str
    payee: str
    amount: int


class Bank(Workload):
    """Accounts with `transfer` {:from :to :amount} and `read`, which returns all balances."""

    name = "bank"
    functions = frozenset({"transfer", "read"})
    allows_overdraft = False

    def initial(self) -> State:
        return BankState(nonzero(balances(self.first or ())), is_known=self.first is not None)

    def step(self, state: Any, operation: Operation, result: Any) -> State | None:
        if operation.function == "read":
            if result is UNKNOWN:
                return state  # type: ignore[no-any-return]
            return BankState(nonzero(balances(result)), is_known=True) if state.allows(balances(result)) else None
        payer, payee, amount = transfer_of(operation)
        accounts = Multiset(dict(state.amounts))
        most = dict(state.most)
        if result is Refusal.INSUFFICIENT_FUNDS:
            most[payer] = min(most.get(payer, amount), amount - 1)
        else:
            for account, change in ((payer, -amount), (payee, amount)):
                accounts[account] += change
                if account in most:
                    most[account] += change
        if not state.is_known:
            accounts = Multiset() if self.allows_overdraft else +accounts
        is_overdrawn = min(accounts.values(), default=0) < 0 and not self.allows_overdraft
        if is_overdrawn or any(accounts[account] > limit for account, limit in most.items()):
            return None
        return BankState(nonzero(accounts), state.is_known, frozenset(() if state.is_known else most.items()))

    def refusals(self) -> Mapping[tuple[str, Refusal], Hashable]:
        return {} if self.allows_overdraft else {("transfer", Refusal.INSUFFICIENT_FUNDS): Refusal.INSUFFICIENT_FUNDS}

    def is_read(self, operation: Operation, result: Any) -> bool:
        return operation.function == "read" and (self.first is not None or result is UNKNOWN)

    def observable(self, state: State) -> Hashable:
        return state

    def check(self, operation: Operation, result: Any) -> None:
        if operation.function == "read":
            require(isinstance(result, Items | tuple), "a map or a list of balances", result)
            is_unique = not isinstance(result, Items) or len(balances(result)) == len(result.pairs)
            require(is_unique, "one balance for each account", result)
        else:
            fields = balances(operation.value) if isinstance(operation.value, Items) else {}
            is_valid = {"from", "to"} <= fields.keys() and type(fields.get("amount")) is int
            require(is_valid, "a transfer such as {:from 0, :to 1, :amount 5}", operation.value)
            is_valid = result is None or result is True or result is Refusal.INSUFFICIENT_FUNDS
            require(is_valid, "no result (a refused transfer has the type fail)", result)

    def with_initial_value(self, value: Any) -> Model:
        model = super().with_initial_value(value)
        require(all(type(amount) is int for amount in balances(value).values()), "whole numbers", value)
        return model

    def show(self, state: Any) -> str:
        return "{" + ", ".join(f"{account} {amount}" for account, amount in sorted(state.amounts)) + "}"

    def anomalies(self, calls: Sequence[Any], consistency: str, count: StepCounter) -> Iterator[Anomaly]:
        """All reads have the same total, no negative balance, and no money in accounts that nothing explains."""
        reads = answered(calls, "read")
        transfers = [call for call in calls if call.operation.function == "transfer"]
        named = {account for call in transfers for account in transfer_of(call.operation)[:2]}
        done = [call for call in answered(calls, "transfer") if call.result is not Refusal.INSUFFICIENT_FUNDS]
        largest = max(done, key=lambda call: moved_amount(call.operation), default=None)
        for read in reads:
            amounts = balances(read.result).values()
            if any(type(amount) is not int for amount in amounts):
                yield Anomaly("nil-balance", "a balance is not a whole number", (read,))
            first = balances(reads[0].result if self.first is None else self.first)
            total = sum(first.values())
            causes = (reads[0], read) if self.first is None else (read,)
            if sum(amounts) != total:
                yield Anomaly("wrong-total", f"the total is {sum(amounts)} instead of {total}", causes)
            if min(amounts, default=0) < 0 and not self.allows_overdraft:
                yield Anomaly("negative-value", "a balance is negative; the model overdraft-bank allows that", (read,))
            for account, _ in sorted(nonzero(balances(read.result))):
                if account not in first and account not in named:
                    yield Anomaly("unexpected-key", f"no transfer explains the account {account}", causes)
            if largest and total < moved_amount(largest.operation) and not self.allows_overdraft:
                yield Anomaly("wrong-total", f"the total {total} is less than a successful transfer", (largest, read))

    def lacks_evidence(self, history: ClientHistory, consistency: str) -> str:
        has_transfers = any(call.operation.function == "transfer" for call in history.calls)
        is_total_compared = self.first is not None or len(answered(history.calls, "read")) != 1
        if consistency == INVARIANTS and has_transfers and not is_total_compared:
            return "the total of the only read cannot be compared with another: give --initial"
        return super().lacks_evidence(history, consistency)


class OverdraftBank(Bank):
    """A bank whose balances may be negative: Jepsen's :negative-balances?."""

    name = "overdraft-bank"
    allows_overdraft = True


def account_name(account: Any) -> str:
    """Return an account as text, because JSON turns the keys of maps into text."""
    return name_of(account) or str(account)


def balances(value: Any) -> dict[str, Any]:
    return {account_name(key): item for key, item in (value.pairs if isinstance(value, Items) else enumerate(value))}


def nonzero(accounts: Mapping[str, int]) -> frozenset[tuple[str, int]]:
    return frozenset((account, amount) for account, amount in accounts.items() if amount)


def moved_amount(operation: Operation) -> int:
    transfer = transfer_of(operation)
    return 0 if transfer.payer == transfer.payee else transfer.amount


def transfer_of(operation: Operation) -> Transfer:
    fields = balances(operation.value)
    source = account_name(fields["from"])
    target = account_name(fields["to"])
    amount = fields["amount"]
    return Transfer(source, target, amount) if amount >= 0 else Transfer(target, source, -amount)

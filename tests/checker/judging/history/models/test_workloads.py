"""The verdicts of the models for Jepsen's workloads equal those of trying all executions of a plain store."""

from collections import Counter
from collections.abc import Iterator, Sequence
from copy import deepcopy
from itertools import combinations, count, permutations, product
from random import Random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftproof import judge_history
from raftproof.judging.history import UNKNOWN, ClientCall, ClientEvent
from raftproof.judging.history.models.transactions import ISOLATION_LEVELS
from raftproof.judging.history.values import from_hashable, to_hashable
from tests.checker.judging.history.brute import answer_without_violation, orders
from tests.support.sizes import sized

REFUSED = object()
TRANSACTIONS = ("list-append", "rw-register")
EMPTY = {"mutex": [], "counter": [], "queue": [], "set": set(), "overdraft-bank": [3, 3, 3], "multi-register": {}}
EMPTY["bank"] = [3, 3, 3]
SEEDS = st.integers(0, 2**32)


def request(model: str, random: Random, unique: Iterator[int], keys: int) -> tuple[str, Any]:
    small = random.randrange(3)
    read = ("read", None)
    write = "append" if model == "list-append" else "w"
    steps = [
        random.choice([("r", key, None), (write, key, next(unique) if model in TRANSACTIONS else small)])
        for key in random.choices(range(keys), k=random.randint(1, 3))
    ]
    requests = {
        "mutex": [("acquire", None), ("release", None)],
        "counter": [read, ("add", small * 2 - 1)],
        "queue": [("enqueue", small), ("enqueue", next(unique)), ("dequeue", None), ("drain", None)],
        "set": [read, ("add", small)],
        "bank": [read, ("transfer", {"from": small, "to": random.randrange(3), "amount": 2})],
    }
    return random.choice(requests.get(model.removeprefix("overdraft-"), [("txn", steps)]))


def execute(model: str, store: Any, function: str, value: Any) -> Any:  # noqa: C901 - a case for each function
    match function, model:
        case "acquire", _:
            return REFUSED if store else store.append("held")
        case "release", _:
            return store.clear() if store else REFUSED
        case "add" | "enqueue", _:
            (store.add if model == "set" else store.append)(value)
        case "read", _:
            return sum(store) if model == "counter" else to_hashable(store)
        case "dequeue", _:
            return store.pop(0) if store else None
        case "drain", _:
            return tuple(store.pop(0) for _ in list(store))
        case "transfer", _:
            store[value["from"]] -= value["amount"]
            store[value["to"]] += value["amount"]
            return REFUSED if model == "bank" and min(store) < 0 else None
        case "txn", _:
            result = []
            for action, key, written in value:
                if action != "r":
                    store[key] = written if action == "w" else (*store.get(key, ()), written)
                result.append((action, key, store.get(key) if action == "r" else written))
            return tuple(result)
    return None


def simulated(model: str, random: Random, size: int, faults: float, keys: int = 2) -> Iterator[ClientEvent]:
    """Yield a history of a store that sometimes works on an old copy, loses a write, or reports a wrong outcome."""
    copies = [EMPTY.get(model, {})]
    unique = count(1)
    pending = {}
    while size or pending:
        process = random.randrange(4)
        if process not in pending and size:
            function, value = pending[process] = request(model, random, unique, keys)
            size -= 1
            yield ClientEvent("invoke", process, function, value=value)
        elif isinstance(pending.get(process), ClientEvent):
            yield pending.pop(process)
        elif process in pending:
            (function, value), old = pending[process], random.choice(copies) if random.random() < faults else copies[-1]
            result = execute(model, store := deepcopy(old), function, value)
            if function == "txn":
                store = copies[-1] | dict(store.items() - old.items())
                if random.random() < faults / 2:
                    other = execute(model, dict(random.choice([*copies, store])), function, value)
                    result = tuple(map(random.choice, zip(result, other, strict=True)))
            copies.append(old if result is REFUSED else store)
            kind = random.choices(["ok", "info", "fail"], [1, 0.15, faults / 8])[0]
            kind = "fail" if result is REFUSED else kind
            pending[process] = ClientEvent(kind, process, function, result=result if kind == "ok" else None)


def agrees(model: str, store: Any, call: ClientCall) -> bool:
    result = execute(model, store, call.operation.function, from_hashable(call.operation.value))
    return result is not REFUSED and call.result in (UNKNOWN, result)


def outcomes(calls: Sequence[ClientCall]) -> Iterator[list[ClientCall]]:
    unknown = [call for call in calls if call.completed is None]
    for size in range(len(unknown) + 1):
        yield from ([call for call in calls if call not in failed] for failed in combinations(unknown, size))


def is_linearizable(model: str, calls: Sequence[ClientCall]) -> bool:
    tries = ((deepcopy(EMPTY[model]), order) for some in outcomes(calls) for order in orders(some))
    return any(all(agrees(model, store, call) for call in order) for store, order in tries)


def must_follow(level: str, call: ClientCall, other: ClientCall) -> bool:
    applies = call.process == other.process if "session" in level or level == "sequential" else level.startswith("str")
    return applies and other.completed is not None and other.completed < call.invoked


def last_writes(call: Any) -> dict[int, int]:
    return {key: value for action, key, value in call.operation.value if action != "r"}


def written(call: Any) -> set[int]:
    return set(last_writes(call))


def has_consistent_views(left: list[ClientCall], pasts: dict[ClientCall, set[ClientCall]], level: str = "") -> bool:
    """Try all orders of the commits, and for each transaction all sets of earlier ones that it may see.

    It sees all that those have seen, and all earlier writers of the keys that it writes (Adya 1999, section 4.1).
    With sessions, it also sees the earlier transactions of its process.
    """
    for call in left:
        if any(must_follow(level, call, other) for other in left):
            continue
        needed = {other for other in pasts if written(call) & written(other) or must_follow(level, call, other)}
        for seen in (set(some) for size in range(len(pasts) + 1) for some in combinations(pasts, size)):
            if not (needed <= seen and all(pasts[other] <= seen for other in seen)):
                continue
            store: dict[int, Any] = {}
            for other in filter(seen.__contains__, pasts):
                execute("", store, "txn", other.operation.value)
            if agrees("", store, call):
                if has_consistent_views([other for other in left if other != call], pasts | {call: seen}, level):
                    return True
                break  # a larger past only restricts the later transactions
    return not left


def can_commit(level: str, left: list[ClientCall], done: list[ClientCall], stores: list[Any]) -> bool:
    """Try all orders of the commits, and for each transaction all snapshots; the first committer wins."""

    for call in left:
        for seen in range(0 if "snapshot" in level else len(done), len(done) + 1):
            store = dict(stores[seen])
            concurrent = done[seen:]
            if any(must_follow(level, call, other) for other in left + concurrent) or not agrees("", store, call):
                continue
            if not any(written(call) & written(other) for other in concurrent):
                after = stores[-1] | {key: store[key] for key in written(call)}
                if can_commit(level, [other for other in left if other != call], [*done, call], [*stores, after]):
                    return True
                break
    return not left


def commit_orders(level: str, calls: Sequence[ClientCall]) -> Iterator[Sequence[Any]]:
    every = permutations(calls)
    return (order for order in every if not any(must_follow(level, *pair) for pair in combinations(order, 2)))


def is_written_in_time(
    key: int, value: Any, reader: Any, earlier: list[Any], committed: Sequence[Any], dirty: set[Any]
) -> bool:
    """Return whether read uncommitted lets a register return a value. The reader's own write must follow it."""
    others = (call for call in committed if call is not reader and key in written(reader))
    if any(last_writes(call).get(key, REFUSED) == value for call in others):
        return value in [store.get(key) for store in earlier]
    clean = {(key, item) for call in committed for action, key, item in call.operation.value if action != "r"}
    return value is None or (key, value) in clean | dirty


def has_weak_order(level: str, committed: Sequence[Any], others: Sequence[Any]) -> bool:
    """Try all orders of the commits. They are the order of the writes, too."""
    dirty = {(key, value) for call in others for action, key, value in call.operation.value if action != "r"}

    def may_read(key: int, value: Any, own: Any, earlier: list[Any], reader: Any, last: Any) -> bool:
        """`earlier` are the stores up to the transaction's turn. `own` is None without a write of the key."""
        if level.endswith("read-committed"):
            return (value or None) in ([own] if own else [store.get(key) for store in earlier])
        if not isinstance(value, tuple):
            return value == own if own else is_written_in_time(key, value, reader, earlier, committed, dirty)
        kept = tuple(item for item in value if (key, item) not in dirty)
        mine = own[len(earlier[-1].get(key, ())) :] if own else ()
        return value[len(value) - len(mine) :] == mine and kept == last.get(key, ())[: len(kept)]

    for order in commit_orders(level, committed):
        stores: list[Any] = [{}]
        reads = []
        for call in order:
            store = dict(stores[-1])
            for action, key, value in call.operation.value if call.result is UNKNOWN else call.result:
                if action != "r":
                    execute("", store, "txn", [(action, key, value)])
                elif call.result is not UNKNOWN:
                    own = store[key] if store.get(key) != stores[-1].get(key) else None
                    reads.append((key, value, own, list(stores), call))
            stores.append(store)
        if all(may_read(*read, stores[-1]) for read in reads):
            return True
    return False


def is_sequential(model: str, calls: Sequence[ClientCall]) -> bool:
    def keeps_processes(order: Sequence[ClientCall]) -> bool:
        return not any(b.process == a.process and b.completed and b.end < a.invoked for a, b in combinations(order, 2))

    every = (order for some in outcomes(calls) for order in permutations(some) if keeps_processes(order))
    tries = ((deepcopy(EMPTY[model]), order) for order in every)
    return any(all(agrees(model, store, call) for call in order) for store, order in tries)


def compared(model: str, level: str, seed: int, size: int) -> str:
    events = list(simulated(model, Random(seed), size, faults=0.5))
    initial = EMPTY[model] if "bank" in model else UNKNOWN
    judgement = judge_history(events, model=model, consistency=level, initial=initial, shrink=False)
    calls = judgement.history.calls
    if level.endswith("committed"):
        everything = [*calls, *judgement.history.failed]
        is_allowed = any(
            has_weak_order(level, some, [c for c in everything if c not in some]) for some in outcomes(calls)
        )
    elif level.endswith("consistent-view"):
        is_allowed = any(has_consistent_views(some, {}, level) for some in outcomes(calls))
    elif model in TRANSACTIONS:
        is_allowed = any(can_commit(level, some, [], [{}]) for some in outcomes(calls))
    else:
        is_allowed = (is_sequential if level == "sequential" else is_linearizable)(model, calls)
    assert judgement.verdict == (answer_without_violation(judgement) if is_allowed else "reject"), str(judgement)
    return judgement.verdict


CASES = [*product(EMPTY, ["linearizable", "sequential"]), *product(TRANSACTIONS, ISOLATION_LEVELS)]


@pytest.mark.slow
@pytest.mark.parametrize(("model", "level"), CASES)
@settings(max_examples=sized(15, 600))
@given(SEEDS, st.integers(3, 6))
def test_the_verdict_is_that_of_brute_force(model: str, level: str, seed: int, size: int) -> None:
    compared(model, level, seed, size)


# This store hardly ever breaks read uncommitted with registers. test_levels.py has histories that do.
@pytest.mark.slow
@pytest.mark.parametrize(
    ("model", "level"),
    [(model, level) for model, level in CASES if model != "rw-register" or "uncommitted" not in level],
)
def test_the_comparison_sees_both_verdicts(model: str, level: str) -> None:
    seeds = 150 if level == "sequential" or "uncommitted" in level else 40
    answers = Counter(compared(model, level, seed, 5) for seed in range(seeds))
    assert min(answers["accept"], answers["reject"]) >= 2


@pytest.mark.slow
@pytest.mark.parametrize("level", ["serializable", "snapshot-isolation", "consistent-view"])
def test_orders_of_writes_that_need_backtracking(level: str) -> None:
    """Each transaction reads from an earlier one and writes blindly. All are concurrent, so their order is hidden."""
    for seed in range(sized(150, 1500)):
        random = Random(seed)
        writes = []
        events = []
        for process in random.sample(range(7), 7):
            reads = [("r", *write) for write in random.sample(writes, min(1, len(writes)))]
            writes += (own := [(key, process) for key in random.sample(range(4), 2)])
            value = [*reads, *(("w", *write) for write in own)]
            events += [ClientEvent(kind, process, "txn", value=value, result=value) for kind in ("invoke", "ok")]
        events.sort(key=lambda event: (event.type, event.process))
        judgement = judge_history(events, model="rw-register", consistency=level)
        calls = judgement.history.calls
        is_allowed = (
            has_consistent_views(calls, {}) if level == "consistent-view" else can_commit(level, calls, [], [{}])
        )
        assert judgement.verdict == ("accept" if is_allowed else "reject")


@pytest.mark.parametrize(("model", "level"), [*CASES, ("counter", "invariants"), ("queue", "invariants")])
def test_a_correct_store_is_accepted(model: str, level: str) -> None:
    events = simulated(model, Random(1), 300 if model in (*TRANSACTIONS, "set") else 40, faults=0, keys=5)
    assert judge_history(events, model=model, consistency=level).is_accepted

"""Histories of a simulated etcd, with all that the model knows. Its logic is written here a second time."""

from collections.abc import Iterator
from copy import deepcopy
from itertools import count
from random import Random
from typing import Any, NamedTuple

from raftproof.judging.history import ClientEvent
from raftproof.judging.history.values import ResultAtRevision, to_hashable

EVERYTHING = ("get", "put", "put", "delete", "cas", "list", "range", "txn", "update", "lease", "revoke", "compact")
NUMBERS = ("version", "create_revision", "mod_revision")


class Traffic(NamedTuple):
    """What the clients ask, and what they record.

    Attributes:
        timeouts: The share of the operations that time out.
        effective: The share of these that take effect.
        values: How many different values are written; 0 for a new one each time.
        numbers: The numbers in a record.
        omitted: The share of the revisions and of the optional results that are not recorded.
        broken: The share of the operations that a faulty store answers from an earlier state.
        late: The share of the timeouts that take effect much later, if at all.
        outage: After a timeout, so many operations in a row time out.
    """

    operations: int
    clients: int = 3
    keys: int = 2
    functions: tuple[str, ...] = EVERYTHING
    timeouts: float = 0.3
    effective: float = 0.5
    values: int = 0
    numbers: tuple[str, ...] = NUMBERS
    omitted: float = 0.0
    broken: float = 0.0
    late: float = 0.0
    outage: int = 1


LONG = {
    "plain": Traffic(0, functions=("get", "put"), keys=10, numbers=()),
    "many keys": Traffic(0, functions=("get", "put"), keys=1_000),
    "all take effect": Traffic(0, functions=("get", "put", "delete"), keys=50, effective=1.0),
    "outages": Traffic(0, functions=("get", "put", "delete", "list"), keys=50, outage=20),
    "kubernetes": Traffic(0, functions=("update", "update", "list", "compact"), keys=30, numbers=("mod_revision",)),
    "only values": Traffic(0, functions=("get", "put"), keys=100, numbers=(), effective=1.0),
    "late": Traffic(0, functions=("get", "put"), keys=100, late=0.5),
    "late values": Traffic(0, functions=("get", "put", "cas"), keys=20, numbers=(), late=0.5),
    "few values": Traffic(0, functions=("get", "put", "cas", "delete"), keys=5, values=5, numbers=()),
    "late deletions": Traffic(0, functions=("get", "get", "put", "put", "delete"), keys=10, late=0.5),
    "everything": Traffic(0, keys=10),
}
"""Kinds of long histories."""


class SimulatedEtcd:
    def __init__(self, traffic: Traffic, random: Random) -> None:
        self.traffic = traffic
        self.random = random
        self.state: dict[str, Any] = {"revision": 1, "compacted": -1, "revoked": set(), "records": {}}
        self.earlier: list[dict[str, Any]] = []
        self.fresh = count()

    def events(self) -> Iterator[ClientEvent]:
        traffic, random = self.traffic, self.random
        waiting: dict[int, ClientEvent] = {}
        delayed: list[ClientEvent] = []
        left, failing = traffic.operations, 0
        while left or waiting:
            client = random.randrange(traffic.clients)
            event = waiting.pop(client, None)
            if event and event.type == "invoke":
                failing = failing or traffic.outage * (random.random() < traffic.timeouts / traffic.outage)
                if delayed and random.random() < traffic.timeouts * traffic.late:
                    self.answer(delayed.pop(random.randrange(len(delayed))))
                result = None
                if failing and random.random() < traffic.late:
                    delayed.append(event)
                elif not failing or random.random() < traffic.effective:
                    result = self.answer(event)
                kind: Any = "info" if failing or result is REFUSED else "ok"
                waiting[client] = ClientEvent(kind, client, event.function, result=result if kind == "ok" else None)
                failing = max(0, failing - 1)
            elif event:
                yield event
            elif left:
                left -= 1
                waiting[client] = ClientEvent("invoke", client, *self.request())
                yield waiting[client]

    def request(self) -> tuple[str, Any, Any]:
        random, traffic = self.random, self.traffic
        key, other = (f"k{random.randrange(traffic.keys):04}" for _ in range(2))
        value = random.randrange(traffic.values) if traffic.values else next(self.fresh)
        old = self.state["records"].get(key, {})
        put, get = {"f": "put", "key": key, "value": value}, {"f": "get", "key": key}
        inner = [put, get, {"f": "delete", "key": other}, {"f": "put", "key": other, "value": value}]
        compare = {"key": other, "target": random.choice(NUMBERS), "sign": random.choice("=<>"), "value": value % 4}
        same = {"key": key, "target": "mod_revision", "value": old.get("mod_revision", 0)}
        lease = self.state["revision"] // 10 + 1
        function = random.choice(traffic.functions)
        return {
            "put": ("put", key, value),
            "cas": ("cas", key, (random.choice([None, old.get("value")]), value)),
            "list": ("list", key[:-1], None),
            "range": (
                "range",
                min(key, other),
                {"end": random.choice([None, max(key, other)]), "limit": 1 + value % 3},
            ),
            "txn": ("txn", None, {"compare": [compare], "success": random.sample(inner, 2), "failure": inner[1:3]}),
            "update": ("txn", None, {"compare": [same], "success": [put], "failure": [get]}),
            "lease": ("txn", None, {"success": [put | {"lease": lease}]}),
            "revoke": ("revoke", None, lease),
            "compact": (random.choice(["compact", "has_revision"]), None, self.state["revision"] - value % 2),
        }.get(function, (function, key, None))

    def answer(self, request: ClientEvent) -> Any:
        state = self.state
        if self.traffic.broken:
            self.earlier.append(deepcopy(state))
            state = deepcopy(self.random.choice(self.earlier)) if self.random.random() < self.traffic.broken else state
        self.next_revision = state["revision"] + 1
        result = self.execute(state, request.function, request.key, request.value)
        if result is REFUSED:
            return result
        has_revision = request.function != "compact" and not self.omits()
        return ResultAtRevision(to_hashable(result), state["revision"]) if has_revision else to_hashable(result)

    def omits(self) -> bool:
        return self.random.random() < self.traffic.omitted

    def shown(self, record: Any) -> Any:
        return record and {name: record[name] for name in ("value", *self.traffic.numbers)}

    def execute(self, state: dict[str, Any], function: str, key: Any, value: Any, lease: int = 0) -> Any:
        records = state["records"]
        old = records.get(key)
        if function == "get":
            return self.shown(old)
        if function == "put":
            created, version = (old["create_revision"], old["version"]) if old else (self.next_revision, 0)
            records[key] = {"value": value, "create_revision": created, "version": version + 1, "lease": lease}
            records[key]["mod_revision"] = state["revision"] = self.next_revision
            return None if self.omits() or self.random.random() < 0.5 else {"previous": self.shown(old)}
        if function == "delete":
            state["revision"] = self.next_revision if records.pop(key, None) else state["revision"]
            return None if self.omits() else {"deleted": int(old is not None)}
        if function == "cas":
            if matches := (old and old["value"]) == value[0]:
                self.execute(state, "put", key, value[1])
            return matches
        if function in ("list", "range"):
            return self.scan(records, key, value)
        return self.transact(state, value) if function == "txn" else self.maintain(state, function, value)

    def scan(self, records: dict[str, Any], key: str, options: Any) -> Any:
        if options is None:
            return [self.shown(records[name]) | {"key": name} for name in sorted(records) if name.startswith(key)]
        names = sorted(name for name in records if key <= name < (options["end"] or "z"))
        found = [self.shown(records[name]) | {"key": name} for name in names[: options["limit"]]]
        return {"records": found} if self.omits() else {"records": found, "count": len(names)}

    def transact(self, state: dict[str, Any], asked: Any) -> Any:
        def holds(each: Any) -> bool:
            difference = state["records"].get(each["key"], {}).get(each["target"], 0) - each["value"]
            return bool({"=": difference == 0, "<": difference < 0, ">": difference > 0}[each.get("sign", "=")])

        succeeded = all(map(holds, asked.get("compare", ())))
        branch = asked["success" if succeeded else "failure"]
        if any(each.get("lease") in state["revoked"] for each in branch):
            return REFUSED
        results = [
            self.execute(state, each["f"], each["key"], each.get("value"), each.get("lease", 0)) for each in branch
        ]
        return {"succeeded": succeeded} if self.omits() else {"succeeded": succeeded, "responses": results}

    def maintain(self, state: dict[str, Any], function: str, number: int) -> Any:
        if function == "revoke":
            if number in state["revoked"]:
                return REFUSED
            state["revoked"].add(number)
            for key in [key for key, record in state["records"].items() if record["lease"] == number]:
                self.execute(state, "delete", key, None)
            return None
        if number > state["revision"]:
            return "future" if function == "compact" else REFUSED
        if function == "has_revision":
            return number >= state["compacted"]
        result = "compacted" if number <= state["compacted"] else None
        state["compacted"] = max(state["compacted"], number)
        return result


REFUSED = object()


def etcd_history(traffic: Traffic, seed: int) -> list[ClientEvent]:
    return list(SimulatedEtcd(traffic, Random(seed)).events())

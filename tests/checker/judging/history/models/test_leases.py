"""A lease lives from its grant to its end. It may expire at any time, but only once, and with all its keys."""

import json
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import count
from pathlib import Path
from random import Random
from typing import Any

import pytest

from raftproof import judge_history
from raftproof.cli.main import main
from raftproof.judging.history import ClientCall, ClientEvent, ClientHistory
from raftproof.judging.history.models.etcd import Etcd
from raftproof.judging.history.report.picture import picture
from raftproof.judging.history.values import ResultAtRevision, from_hashable, to_hashable
from tests.checker.judging.history.simulated import calls_of
from tests.checker.judging.history.watches.reports import ReferenceStore, in_sequence, transaction, watch, write_report
from tests.support.sizes import sized


def leased_put(key: str, value: Any, lease: int) -> dict[str, Any]:
    return {"success": [{"f": "put", "key": key, "value": value, "lease": lease}]}


def records_of(script: str, has_revisions: bool) -> Iterator[dict[str, Any]]:
    """Yield the history of one client. "put a 7 @2" attaches a to lease 7 at revision 2, and "gone a @3" reads nil.

    A request that ends with "@info" or "@fail" has that outcome.
    """
    for step in script.split("; "):
        request, revision = step.split(" @")
        match request.split():
            case ["put", key, lease]:
                asked, result = {"f": "txn", "value": leased_put(key, 1, int(lease))}, {"succeeded": True}
            case ["gone" | "see" as word, key]:
                asked, result = {"f": "get", "key": key}, {"value": 1} if word == "see" else None
            case [function, lease]:
                asked, result = {"f": function, "value": int(lease)}, None
        yield {"type": "invoke", "process": 0, **asked}
        if not revision.isdigit():
            yield {"type": revision, "process": 0, "f": asked["f"]}
            continue
        answer = {"type": "ok", "process": 0, "f": asked["f"], "result": result}
        yield answer | {"revision": int(revision)} if has_revisions else answer


BOTH = "grant 7 @1; put a 7 @2; put b 7 @3"

SCRIPTS = {
    "no expiry": (f"{BOTH}; see a @3", []),
    "an expiry": (f"{BOTH}; see a @3; gone b @4; gone a @4", [(7, ("a", "b"))]),
    "an unrecorded grant": ("put a 7 @2; gone a @3", [(7, ("a",))]),
    "one of two leases": ("put a 7 @2; put b 8 @3; gone b @4; see a @4", [(8, ("b",))]),
    "a key that left its lease": (f"{BOTH}; put b 0 @4; gone a @5; see b @5", [(7, ("a",))]),
    "an id granted again": (f"{BOTH}; revoke 7 @4; grant 7 @4; put a 7 @5; see a @5", []),
    "two expiries of an id": (
        "grant 7 @1; put a 7 @2; gone a @3; grant 7 @3; put b 7 @4; gone b @5",
        [(7, ("a",)), (7, ("b",))],
    ),
    "an expiry before a new grant that nobody saw": ("grant 7 @1; put a 7 @2; grant 7 @3; gone a @3", [(7, ("a",))]),
    "an expiry without keys": ("grant 7 @1; grant 7 @1; put a 7 @2; see a @2", [(7, ())]),
    "an expiry after the key has left": ("grant 7 @1; put a 7 @2; put a 0 @3; grant 7 @3; see a @3", [(7, ())]),
    "ids that etcd chooses": ("grant 0 @1; grant 0 @1; put a 7 @2; see a @2", []),
    "a grant that timed out": ("grant 7 @info; put a 7 @2; see a @2; revoke 7 @3", []),
    "a repeated grant that timed out": ("grant 7 @info; grant 7 @1; put a 7 @2; see a @2", []),
    "a late grant that timed out": ("grant 7 @info; grant 7 @1; revoke 7 @1; put a 7 @2; see a @2", []),
    "a refused second grant": (f"{BOTH}; grant 7 @fail; grant 7 @info; see a @3", []),
    "a repeated revocation that timed out": (f"{BOTH}; revoke 7 @info; revoke 7 @4; gone a @4", []),
    "a revocation that failed": (f"{BOTH}; revoke 7 @fail; put c 7 @4; revoke 7 @5; gone a @5", []),
    "a second revocation": (f"{BOTH}; revoke 7 @4; gone a @4; revoke 7 @4", None),
    "a second revocation without keys": ("grant 7 @1; revoke 7 @1; revoke 7 @1; gone a @1", None),
    "a second revocation of an older lease": ("revoke 7 @1; revoke 7 @1; gone a @1", None),
    "two revocations of one grant that timed out": ("grant 7 @info; revoke 7 @1; revoke 7 @1; gone a @1", None),
    "a revocation before the grant": ("revoke 7 @1; grant 7 @1; gone a @1", None),
    "a revocation of no lease": ("revoke 0 @1; gone a @1", None),
    "a grant of a live lease": ("grant 7 @1; put a 7 @2; grant 7 @2; see a @2", None),
    "a put before the grant": ("put a 7 @2; see a @2; grant 7 @2", None),
    "a put before a grant that timed out": ("put a 7 @2; see a @2; grant 7 @info", None),
    "a put after a grant that failed": ("grant 7 @fail; put a 7 @2; see a @2", None),
    "a put after a new grant that failed": ("grant 7 @1; revoke 7 @1; grant 7 @fail; put a 7 @2; see a @2", None),
    "only some keys": (f"{BOTH}; gone a @4; see b @4", None),
    "only the keys before the grant": ("put a 7 @2; grant 7 @2; put b 7 @3; gone a @4; see b @4", None),
    "a key that comes back": (f"{BOTH}; gone a @4; see a @4", None),
    "a put after the expiry": (f"{BOTH}; gone a @4; put c 7 @5", None),
    "a revocation after the expiry": (f"{BOTH}; gone a @4; revoke 7 @4", None),
    "a put after the revocation": (f"{BOTH}; revoke 7 @4; put a 7 @5; see a @5", None),
    "a key without a lease": (f"{BOTH}; put c 0 @4; gone c @5", None),
    "a key that had left its lease": (f"{BOTH}; put b 0 @4; gone b @5", None),
}
"""Histories, each with its expiries, or with None if it is faulty."""


@pytest.mark.parametrize("consistency", ["linearizable", "sequential"])
@pytest.mark.parametrize("has_revisions", [False, True])
@pytest.mark.parametrize("name", SCRIPTS)
def test_the_verdict_and_the_expiries(name: str, has_revisions: bool, consistency: str) -> None:
    script, expiries = SCRIPTS[name]
    judgement = judge_history(records_of(script, has_revisions), consistency=consistency)
    assert judgement.verdict == ("reject" if expiries is None else "accept")
    assert [(expiry.lease, expiry.keys) for expiry in judgement.expiries] == (expiries or [])
    assert ("may have expired" in judgement.headline) == bool(expiries)
    assert judgement.checked <= script.count("@")
    assert picture(judgement)


@pytest.mark.parametrize("script", [f"{BOTH}; gone a @3", f"{BOTH}; gone a @4; gone b @5", f"{BOTH}; see a @4"])
def test_an_expiry_takes_exactly_one_revision(script: str) -> None:
    assert judge_history(records_of(script, has_revisions=True)).verdict == "reject"


def test_a_lease_without_a_recorded_grant_is_an_assumption_and_a_caveat() -> None:
    judgement = judge_history(records_of("put a 7 @2; see a @2", has_revisions=False))
    assert any("granted before the history began" in text for text in judgement.assumptions)
    assert judgement.caveats == ("1 lease was used without a recorded grant",)
    assert not judge_history(records_of("grant 7 @1; put a 7 @2; see a @2", has_revisions=False)).caveats


def test_a_store_that_did_not_begin_empty_may_have_had_the_lease() -> None:
    records = list(records_of("put a 7 @2; gone a @3; grant 7 @3", has_revisions=True))
    assert judge_history(records).verdict == "reject"
    assert [expiry.lease for expiry in judge_history(records, initial={"revision": 1}).expiries] == [7]


@pytest.mark.parametrize(("granted_at", "verdict"), [(1, "accept"), (2, "reject")])
def test_revisions_order_a_put_and_a_concurrent_grant(granted_at: int, verdict: str) -> None:
    request, response = (record | {"process": 1} for record in records_of(f"grant 7 @{granted_at}", has_revisions=True))
    assert judge_history([request, *records_of("put a 7 @2", has_revisions=True), response]).verdict == verdict


@pytest.mark.parametrize(
    ("script", "explanation"),
    [
        ("grant 7 @1; revoke 7 @1; revoke 7 @1", "lease 7 has been revoked as often as it was granted"),
        ("grant 8 @1; put a 7 @2; grant 7 @2", "lease 7 has not been granted"),
        ("grant 7 @1; put a 7 @2; grant 7 @2", 'lease 7 is granted at revision 2, but still has "a"'),
        ("grant 7 @1; put a 7 @2; gone a @3; revoke 7 @3", "must have been revision 3: empty (no live lease)."),
        ("grant 7 @1; grant 8 @1; put a 7 @2; gone a @3; put a 7 @4", "empty (possibly live leases: 8)."),
    ],
)
def test_the_report_shows_what_is_wrong_with_the_lease(script: str, explanation: str) -> None:
    assert explanation in " ".join(str(judge_history(records_of(script, has_revisions=True))).split())


@pytest.mark.parametrize(
    "script", ["grant 7 @1; revoke 7 @1; revoke 7 @1", "put a 7 @2; grant 7 @2", "grant 7 @1; put a 7 @2; grant 7 @2"]
)
def test_a_plain_misuse_needs_no_search(script: str) -> None:
    assert judge_history(records_of(script, has_revisions=True), max_configurations=1).verdict == "reject"


def test_a_put_may_precede_a_concurrent_revocation() -> None:
    request, response = (record | {"process": 1} for record in records_of("put a 7 @2", has_revisions=True))
    grant, granted, *rest = records_of("grant 7 @1; revoke 7 @3; gone a @3", has_revisions=True)
    assert judge_history([grant, granted, request, *rest, response]).is_accepted


def test_a_key_that_its_own_transaction_detaches_does_not_keep_the_lease_alive() -> None:
    records = list(records_of("grant 7 @1; put a 7 @2; grant 7 @2; see a @2", has_revisions=True))
    records[2]["value"]["success"].append({"f": "put", "key": "a", "value": 1})
    assert judge_history(records).is_accepted


def test_the_report_names_a_needed_grant_that_is_recorded_as_failed() -> None:
    judgement = judge_history(records_of("grant 7 @fail; put a 7 @2", has_revisions=False))
    assert judgement.violation
    assert "the grant of lease 7 by process 0 (lines 1-2) is recorded as failed" in judgement.violation.reason


def test_the_first_impossible_event_is_not_the_expiry() -> None:
    judgement = judge_history(records_of(f"{BOTH}; gone a @4; revoke 7 @4", has_revisions=False))
    assert judgement.impossible
    assert judgement.impossible.operation.function == "revoke"
    assert "lease 7 expires (assumed)" in str(judgement)


def test_an_expiry_in_a_sequential_order_is_listed() -> None:
    late_reader = [record | {"process": 1} for record in records_of("see a @2", has_revisions=False)]
    records = [*records_of("put a 7 @2; gone a @3", has_revisions=False), *late_reader]
    assert judge_history(records).verdict == "reject"
    assert [expiry.lease for expiry in judge_history(records, consistency="sequential").expiries] == [7]


def test_only_a_transaction_that_timed_out_may_have_noticed_the_expiry() -> None:
    unless_present = {"compare": [{"key": "a", "value": 1}], "failure": [{"f": "put", "key": "b", "value": 1}]}
    timed_out = {"type": "invoke", "process": 1, "f": "txn", "value": unless_present}
    records = [*records_of("put a 7 @2", has_revisions=False), timed_out, *records_of("see b @4", has_revisions=False)]
    assert [expiry.lease for expiry in judge_history(records).expiries] == [7]


def test_the_report_and_the_json_list_the_expiries(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "history.jsonl"
    file.write_text("\n".join(map(json.dumps, records_of(f"{BOTH}; gone a @4", has_revisions=True))), encoding="utf-8")
    assert main(["judge", "history", str(file), "--json", str(tmp_path / "report.json")]) == 0
    assert 'Assumed expiries:\n  lease 7, which deleted "a" and "b" at revision 4\n' in capsys.readouterr().out
    details = json.loads((tmp_path / "report.json").read_text(encoding="utf-8"))["details"]
    assert details["expiries"] == [{"lease": 7, "keys": ["a", "b"], "revision": 4}]
    assert details["operations"] == 4


@pytest.mark.parametrize("is_watched", [False, True])
def test_in_a_robustness_report_only_a_watch_shows_an_expiry(is_watched: bool, tmp_path: Path) -> None:
    store = ReferenceStore()
    operations = [(transaction({"a": "1"}, lease=7), store.apply({"a": "1"}))]
    store.apply({"a": None})
    operations.append(({"Type": "range", "Range": {"Start": "a"}}, {"Range": {}, "Revision": 3}))
    watches = [watch(2, store.batch(2, 3))] if is_watched else []
    judgement = judge_history(write_report(tmp_path, [in_sequence(operations)], watches))
    assert judgement.verdict == ("accept" if is_watched else "reject")
    assert ('lease 7, which deleted "a" at revision 3' in str(judgement)) == is_watched


@pytest.mark.parametrize("is_revoked", [False, True])
def test_in_a_robustness_report_a_lease_without_keys_does_not_expire(is_revoked: bool, tmp_path: Path) -> None:
    grant = ({"Type": "leaseGrant", "LeaseGrant": {"LeaseID": 7}}, {"Revision": 1})
    revoke = ({"Type": "leaseRevoke", "LeaseRevoke": {"LeaseID": 7}}, {"Error": "timeout"})
    operations = [grant, revoke, grant] if is_revoked else [grant, grant]
    judgement = judge_history(write_report(tmp_path, [in_sequence(operations)], []))
    assert judgement.verdict == ("accept" if is_revoked else "reject")


def test_a_watch_may_show_the_expiry_of_an_id_that_is_revoked_later(tmp_path: Path) -> None:
    store = ReferenceStore()
    grant = {"Type": "leaseGrant", "LeaseGrant": {"LeaseID": 7}}
    operations = [(grant, {"Error": "timeout"}), (transaction({"a": "1"}, lease=7), store.apply({"a": "1"}))]
    store.apply({"a": None})
    operations += [(grant, {"Revision": 3}), ({"Type": "leaseRevoke", "LeaseRevoke": {"LeaseID": 7}}, {"Revision": 3})]
    judgement = judge_history(write_report(tmp_path, [in_sequence(operations)], [watch(2, store.batch(2, 3))]))
    assert [expiry.keys for expiry in judgement.expiries] == [("a",)]


@dataclass(frozen=True)
class LeaseStore:
    """etcd's leases, written a second time. A record is (value, version, lease)."""

    numbers: str
    revision: int = 1
    records: dict[str, tuple[int, int, int]] = field(default_factory=dict)
    live: frozenset[int] = frozenset()

    def with_records(self, records: dict[str, tuple[int, int, int]]) -> LeaseStore:
        return replace(self, records=records, revision=self.revision + (records != self.records))

    def end(self, lease: int) -> LeaseStore:
        rest = {key: record for key, record in self.records.items() if record[2] != lease}
        return replace(self.with_records(rest), live=self.live - {lease})

    def put(self, key: str, value: int, lease: int = 0) -> LeaseStore:
        return self.with_records(self.records | {key: (value, self.records.get(key, (0, 0))[1] + 1, lease)})

    def shown(self, key: str) -> Any:
        record = self.records.get(key)
        return record and {"value": record[0]} | ({"version": record[1]} if self.numbers == "versions" else {})

    def answer(self, function: str, key: Any, value: Any) -> tuple[LeaseStore, Any] | None:
        """Return the next store and the response, or None if etcd refuses the request."""
        after, result = self, None
        match function:
            case "get":
                result = self.shown(key)
            case "list":
                result = [self.shown(name) | {"key": name} for name in sorted(self.records) if name.startswith(key)]
            case "delete":
                after = self.with_records({name: old for name, old in self.records.items() if name != key})
            case "cas":
                result = (self.shown(key) or {}).get("value") == value[0]
                after = self.put(key, value[1]) if result else self
            case "txn" if (put := value["success"][0])["lease"] in {0, *self.live}:
                after, result = self.put(put["key"], put["value"], put["lease"]), {"succeeded": True}
            case "grant" if value not in self.live:
                after = replace(self, live=self.live | {value})
            case "revoke" if value in self.live:
                after = self.end(value)
            case _:
                return None
        result = to_hashable(result)
        return after, ResultAtRevision(result, after.revision) if self.numbers == "revisions" else result


def random_request(random: Random, keys: int, leases: Sequence[int], value: int) -> tuple[str, Any, Any]:
    key = f"k{random.randrange(keys):03}"
    lease = random.choice(leases)
    requests = {
        ("txn", None, to_hashable(leased_put(key, value, lease))): 6,
        ("txn", None, to_hashable(leased_put(key, value, 0))): 1,
        ("get", key, None): 6,
        ("list", key[:-1], None): 1,
        ("delete", key, None): 1,
        ("cas", key, (None, value)): 1,
        ("revoke", None, lease): 3 if len(leases) == 2 else 0.5,
        ("grant", None, lease): 4 if len(leases) == 2 else 0,
    }
    return random.choices(list(requests), list(requests.values()))[0]


def lease_history(
    random: Random, numbers: str, size: int, keys: int, live: int, timeouts: float, faults: float
) -> Iterator[ClientEvent]:
    """Yield a history of three clients that use `live` leases at a time. A faulty store loses or restores some state.

    With two leases, the clients grant the same ids again. Otherwise they replace a lease that has ended by a new one.
    """
    leases = list(range(1, live + 1))
    store = previous = LeaseStore(numbers, live=frozenset(leases))
    fresh = count(live + 1)
    pending: dict[int, Any] = {}
    for lease in leases:
        yield ClientEvent("invoke", 0, "grant", value=lease)
        yield ClientEvent("ok", 0, "grant", result=ResultAtRevision(None, 1) if numbers == "revisions" else None)
    while size or pending:
        client = random.randrange(3)
        if random.random() < 0.08:
            previous, store = store, store.end(random.choice(leases))
        if random.random() < faults:
            without_key = store.with_records(dict(list(store.records.items())[1:]))
            store = random.choice([previous, without_key, replace(store, live=store.live ^ {random.choice(leases)})])
        if isinstance(pending.get(client), ClientEvent):
            yield pending.pop(client)
        elif client in pending:
            function, key, value = pending[client]
            outcome = store.answer(function, key, from_hashable(value))
            kind: Any = "info" if random.random() < timeouts else "ok" if outcome else "fail"
            store = outcome[0] if outcome else store
            pending[client] = ClientEvent(
                kind, client, function, result=outcome[1] if outcome and kind == "ok" else None
            )
        elif size:
            size -= 1
            pending[client] = random_request(random, keys, leases, value=size)
            requests = (request for request in pending.values() if isinstance(request, tuple))
            granting = {lease for function, _, lease in requests if function == "grant"}
            if live > 2 and (ended := set(leases) - store.live - granting):
                leases.remove(min(ended))
                leases.append(next(fresh))
                pending[client] = ("grant", None, leases[-1])
            yield ClientEvent("invoke", client, *pending[client])


def has_execution(start: LeaseStore, calls: Sequence[ClientCall], may_expire: bool) -> bool:
    """Try every order of the operations, with every expiry at every place."""
    seen = set()
    todo = [(start, frozenset(range(len(calls))))]
    while todo:
        store, left = todo.pop()
        if (key := (store.revision, frozenset(store.records.items()), store.live, left)) in seen:
            continue
        seen.add(key)
        deadline = min((calls[number].end for number in left if calls[number].completed is not None), default=None)
        if deadline is None:
            return True
        todo += [(store.end(lease), left) for lease in store.live if may_expire]
        for call in (calls[number] for number in left if calls[number].invoked < deadline):
            outcome = store.answer(call.operation.function, call.operation.key, from_hashable(call.operation.value))
            if outcome and (call.completed is None or outcome[1] == call.result):
                todo.append((outcome[0], left - {call.number}))
    return False


class LastingLeases(Etcd):
    """The model for a robustness report without watches, in which no lease expires."""

    def fitted(self, history: ClientHistory) -> Etcd:
        return super().fitted(replace(history, has_lasting_leases=True))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("numbers", "may_expire"), [("none", True), ("versions", True), ("revisions", True), ("revisions", False)]
)
def test_the_verdict_is_that_of_brute_force(numbers: str, may_expire: bool) -> None:
    outcomes: Counter[tuple[bool, bool]] = Counter()
    for seed in range(sized(120, 4_000)):
        random = Random(seed)
        live, timeouts = random.choice([2, 3]), random.choice([0.1, 0.3])
        events = list(lease_history(random, numbers, 9, 2, live, timeouts, faults=0.08))
        judgement = judge_history(events, model=Etcd() if may_expire else LastingLeases(), shrink=False)
        assert (judgement.verdict != "reject") == has_execution(LeaseStore(numbers), calls_of(events), may_expire), seed
        outcomes[judgement.is_accepted, bool(judgement.expiries)] += 1
    assert min(outcomes[True, may_expire], outcomes[True, False], outcomes[False, False]) >= 10


@pytest.mark.slow
@pytest.mark.parametrize(
    ("numbers", "keys", "live"),
    [("none", 3, 3), ("none", 60, 30), ("versions", 3, 3), ("revisions", 3, 3), ("revisions", 200, 100)],
)
def test_a_long_history_with_many_leases_needs_few_configurations(numbers: str, keys: int, live: int) -> None:
    size = sized(400, 3_000)
    events = list(lease_history(Random(1), numbers, size, keys, live, timeouts=0, faults=0))
    judgement = judge_history(events, model="etcd", max_configurations=20 * size)
    assert judgement.is_accepted
    assert len(judgement.expiries) > 10
    invented = to_hashable({"value": "never written"})
    if numbers == "revisions":
        invented = ResultAtRevision(invented, max(getattr(event.result, "revision", 0) for event in events))
    events += [ClientEvent("invoke", 0, "get", "k000"), ClientEvent("ok", 0, "get", result=invented)]
    assert judge_history(events, model="etcd", shrink=False, max_configurations=20 * size).verdict == "reject"

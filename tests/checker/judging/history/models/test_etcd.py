"""The search by revisions, and the anomalies that need none: against brute force, and on long histories."""

from dataclasses import replace
from random import Random
from typing import Any
from unittest.mock import patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from raftproof import judge_history
from raftproof.judging.history import ClientEvent
from raftproof.judging.history.models.etcd import Etcd
from raftproof.judging.history.values import ResultAtRevision, to_hashable
from tests.checker.judging.history.brute import is_legal, is_linearizable
from tests.checker.judging.history.etcd_clients import EVERYTHING, LONG, NUMBERS, Traffic, etcd_history
from tests.checker.judging.history.simulated import changed
from tests.support.sizes import sized


def histories(operations: st.SearchStrategy[int]) -> st.SearchStrategy[list[ClientEvent]]:
    traffic = st.builds(
        Traffic,
        operations=operations,
        clients=st.integers(1, 3),
        keys=st.integers(1, 3),
        functions=st.just(EVERYTHING) | st.lists(st.sampled_from(EVERYTHING), min_size=2, max_size=4).map(tuple),
        timeouts=st.sampled_from([0.2, 0.5]),
        effective=st.sampled_from([0.5, 1.0]),
        values=st.sampled_from([0, 2]),
        numbers=st.lists(st.sampled_from(NUMBERS), unique=True).map(tuple),
        omitted=st.sampled_from([0.0, 0.0, 0.3, 1.0]),
        broken=st.sampled_from([0.0, 0.0, 0.3]),
        late=st.sampled_from([0.0, 0.5]),
        outage=st.just(1),
    )
    return st.builds(damaged, traffic, st.integers(0, 2**32), st.booleans())


def damaged(traffic: Traffic, seed: int, has_wrong_number: bool) -> list[ClientEvent]:
    random = Random(seed)
    events = etcd_history(traffic, seed)
    places = [at for at, event in enumerate(events) if isinstance(event.result, ResultAtRevision)]
    if has_wrong_number and places:
        at = random.choice(places)
        old: Any = events[at].result
        new = random.choice([(changed(random, old.result), old.revision), (old.result, changed(random, old.revision))])
        if events[at].function == "txn":  # the responses of the other branch would be invalid
            new = to_hashable({"succeeded": random.random() < 0.5}), new[1]
        events[at] = replace(events[at], result=ResultAtRevision(*new))
    return events


def is_rejected(events: list[ClientEvent]) -> bool:
    judgement = judge_history(events, model="etcd", shrink=False, max_configurations=None)
    for _, found in judgement.parts:
        assert not found.linearizable or is_legal(judgement.model, found.order)
    return judgement.verdict == "reject"


@pytest.mark.slow
@settings(max_examples=sized(125, 5_000))
@given(histories(st.integers(3, 6)))
def test_the_verdict_is_that_of_brute_force(events: list[ClientEvent]) -> None:
    judgement = judge_history(events, model="etcd")
    calls = [*judgement.history.calls, *judgement.model.assumed_calls(judgement.history)]
    expected = not is_linearizable(judgement.model, calls)
    assert (judgement.verdict == "reject") == expected
    with patch.object(Etcd, "anomalies", return_value=()):
        assert is_rejected(events) == expected


@pytest.mark.slow
@settings(max_examples=sized(125, 5_000))
@given(histories(st.integers(7, 14)))
def test_the_verdict_is_that_of_the_plain_search(events: list[ClientEvent]) -> None:
    found = is_rejected(events)
    with patch.object(Etcd, "anomalies", return_value=()), patch.object(Etcd, "hints", return_value=None):
        assert found == is_rejected(events)


@pytest.mark.slow
@settings(max_examples=sized(125, 2_000))
@given(histories(st.integers(3, 6)))
def test_a_plainly_stale_get_has_no_linearization(events: list[ClientEvent]) -> None:
    judgement = judge_history(events, model="etcd", shrink=False)
    model = judgement.model
    calls = [*judgement.history.calls, *model.assumed_calls(judgement.history)]
    if any(model.is_plainly_stale(call, calls) for call in calls):
        assert not is_linearizable(model, calls)


@pytest.mark.parametrize(("value", "is_invented"), [("first", False), ("put", False), ("cas", False), ("else", True)])
def test_only_a_value_without_any_source_is_plainly_stale(value: str, is_invented: bool) -> None:
    events = [
        ClientEvent("invoke", 0, "txn", value={"failure": [{"f": "put", "key": "k", "value": "put"}]}),
        ClientEvent("invoke", 1, "cas", "k", ("first", "cas")),
        ClientEvent("invoke", 2, "get", "k"),
        ClientEvent("ok", 2, "get", result={"value": value}),
    ]
    judgement = judge_history(events, model="etcd", initial={"records": [{"key": "k", "value": "first"}]})
    calls = judgement.history.calls
    assert judgement.model.is_plainly_stale(calls[-1], calls) == is_invented


@pytest.mark.slow
@pytest.mark.parametrize("operations", sized([400], plus=[10_000]))
@pytest.mark.parametrize("name", LONG)
def test_a_long_history_with_timeouts_needs_few_configurations(name: str, operations: int) -> None:
    events = etcd_history(LONG[name]._replace(operations=operations, clients=8, timeouts=0.1), seed=1)
    assert judge_history(events, model="etcd", max_configurations=10 * operations).verdict == "accept"


@pytest.mark.parametrize("has_revision", [True, False])
def test_revisions_leave_one_order_of_writes_that_timed_out(has_revision: bool) -> None:
    keys = [f"/pods/{number:02}" for number in range(30)]
    order = keys[1::2] + keys[::2]
    records = to_hashable([{"key": key, "value": 1, "mod_revision": 2 + order.index(key)} for key in keys])
    events = [*(ClientEvent("invoke", key, "put", key, 1) for key in keys), ClientEvent("invoke", 0, "list", "/pods/")]
    events.append(ClientEvent("ok", 0, "list", result=ResultAtRevision(records, 31) if has_revision else records))
    assert judge_history(events, model="etcd", max_configurations=100).verdict == "accept"


def called(function: str, key: str | None, value: Any, result: Any, revision: int) -> list[ClientEvent]:
    answer = ResultAtRevision(to_hashable(result), revision)
    return [ClientEvent("invoke", 0, function, key, value), ClientEvent("ok", 0, function, result=answer)]


def writes_to_try(events: list[ClientEvent], done: int) -> list[Any]:
    """Return the values of the timed-out writes that the hints offer after the first `done` operations."""
    judgement = judge_history(events, model="etcd")
    assert judgement.verdict == "accept"
    model, calls = judgement.model, judgement.history.calls
    state = model.initial()
    for call in calls[:done]:
        state = model.step(state, call.operation, call.result)
    unused = [call for call in calls[done:] if call.completed is None]
    return [call.operation.value for call in model.hints(calls).next_writes(state, unused, [])]


def timed_out_puts(*values: str) -> list[ClientEvent]:
    return [ClientEvent("invoke", value, "put", "a", value) for value in values]


def test_a_failed_creation_does_not_hide_that_a_write_is_needed() -> None:
    events = [*called("put", "a", "first", None, 2), *timed_out_puts("seen", "unseen")]
    events += [*called("cas", "a", (None, "new"), False, 3), *called("get", "a", None, {"value": "seen"}, 4)]
    judgement = judge_history(events, model="etcd")
    assert judgement.verdict == "accept"
    assert list(judgement.model.record_spans(judgement.history.calls).needed) == [("a", '"seen"')]


@pytest.mark.parametrize(("later", "offered"), [(["unseen"], []), (["unseen", "seen"], ["seen", "unseen"])])
def test_a_needed_write_is_overwritten_only_if_another_can_restore_it(later: list[str], offered: list[str]) -> None:
    events = [*called("put", "a", "first", None, 2), ClientEvent("invoke", 1, "put", "a", "seen")]
    events += [*timed_out_puts(*later), *(ClientEvent("invoke", n, "put", "b", "elsewhere") for n in (2, 3))]
    events += called("get", "a", None, {"value": "seen"}, 5)
    assert sorted(set(writes_to_try(events, done=2)) - {"elsewhere"}) == offered


def test_a_transaction_may_delete_a_key_and_create_it_again() -> None:
    again = {"success": [{"f": "delete", "key": "a"}, {"f": "put", "key": "a", "value": 2}]}
    events = [ClientEvent("invoke", 1, "put", "a", 1), *called("txn", None, again, {"succeeded": True}, 3)]
    events += called("get", "a", None, {"value": 2, "version": 1}, 3)
    assert judge_history(events, model="etcd").verdict == "accept"


@pytest.mark.parametrize(("unseen_puts", "verdict"), [(0, "reject"), (1, "reject"), (2, "accept")])
def test_a_refused_compaction_may_be_the_only_trace_of_later_writes(unseen_puts: int, verdict: str) -> None:
    """Compacting revision 2 is refused only if the compaction of revision 4 has succeeded, which needs two writes."""
    events = called("put", "a", 1, None, 2)
    events += [ClientEvent("invoke", f"late {number}", "put", "a", number) for number in range(unseen_puts)]
    events += [ClientEvent("invoke", 1, "compact", None, 4), ClientEvent("invoke", 0, "compact", None, 2)]
    events.append(ClientEvent("ok", 0, "compact", result="compacted"))
    assert judge_history(events, model="etcd").verdict == verdict


UPDATE = {"compare": [{"key": "a", "target": "mod_revision", "value": 43}], "success": []}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("last", "name"),
    [
        (("get", "a", None, {"value": 1}, 42), "revision-goes-back"),
        (("get", "a", None, {"value": 1}, 43), "incompatible-records"),
        (("get", "a", None, {"value": 1}, 44), "incompatible-records"),
        (("get", "a", None, {"value": 2, "version": 3}, 43), "incompatible-records"),
        (("list", "a", None, [], 44), "incompatible-records"),
        (("get", "a", None, {"value": 2, "mod_revision": 44}, 43), "future-revision"),
        (("get", "b0", None, {"value": "never"}, 43), "unwritten-record"),
        (("range", "c", {}, {"records": [], "count": 1}, 43), "malformed-range"),
        (("put", "a", 3, None, 43), "revision-goes-back"),
        (("put", "a", 3, None, 10**15), "unexplained-revision"),
        (("txn", None, UPDATE, {"succeeded": False}, 43), "wrong-branch"),
    ],
)
def test_an_anomaly_after_many_unseen_writes_has_few_operations(last: Any, name: str) -> None:
    events = [ClientEvent("invoke", f"late {number}", "put", f"b{number}", number) for number in range(60)]
    events += [*called("put", "a", 1, None, 42), *called("put", "a", 2, None, 43)]
    assert judge_history(events, model="etcd", max_configurations=100).verdict == "accept"
    anomaly = judge_history([*events, *called(*last)], model="etcd", max_configurations=100).anomaly
    assert anomaly is not None
    assert (anomaly.name, anomaly.last_call.number) == (name, 62)
    assert len(anomaly.calls) <= 3

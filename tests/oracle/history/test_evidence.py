"""Readers and models keep the information that decides a verdict, and a history without any is undecided."""

import json
from itertools import product
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftcheck.oracle.history import judge_history
from raftcheck.oracle.history.events import ClientEvent


def edn_of(operations: str) -> str:
    """Return a sequential history for operations such as "ok write 1; info read nil"."""
    lines = []
    for process, operation in enumerate(operations.split("; ")):
        outcome, function, value = operation.split(" ", 2)
        argument = "nil" if function in ("read", "get", "dequeue", "drain") else value
        lines.append(f"{{:process {process} :type :invoke :f :{function} :value {argument}}}")
        lines.append(f"{{:process {process} :type :{outcome} :f :{function} :value {value}}}")
    return "\n".join(lines)


TRANSFER = "ok transfer {:from 0 :to 1 :amount 5}"


@pytest.mark.parametrize(
    ("model", "consistency", "operations", "answer"),
    [
        ("register", None, "info write 1; info read nil; fail read nil", "undecided"),
        ("register", None, "ok write 1; info read nil", "undecided"),
        ("register", None, "ok write 12345678901234567.02M; ok read 12345678901234567.01M", "reject"),
        ("register", None, "ok write 12345678901234567.02M; ok read 12345678901234567.020M", "accept"),
        ("register", None, "ok write 1e400; ok read 2e400", "reject"),
        ("register", None, "ok write 0.1; ok read 0.10000000000000001", "accept"),
        ("queue", "invariants", "ok enqueue 1; ok enqueue 2; ok drain [1]; info drain nil", "undecided"),
        ("queue", "invariants", "ok enqueue 1; ok drain [1]; info drain nil", "accept"),
        ("queue", None, "ok enqueue 1; fail dequeue nil :error :empty", "reject"),
        ("queue", None, "ok enqueue 1; fail dequeue :exhausted", "reject"),
        ("queue", None, "ok enqueue 1; fail dequeue nil :error :no-leader; ok dequeue 1", "accept"),
        ("bank", None, f"{TRANSFER}; ok read {{0 10 1 0}}", "reject"),
        ("bank", None, f"{TRANSFER}; ok read {{0 0 1 5}}", "accept"),
        ("bank", None, f"{TRANSFER}; ok transfer {{:from 1 :to 0 :amount 7}}; ok read {{0 10 1 0}}", "accept"),
        ("overdraft-bank", None, f"{TRANSFER}; ok read {{0 10 1 -1}}", "accept"),
        ("counter", "invariants", "info add 7; ok read 3", "reject"),
    ],
)
def test_sequential_histories(tmp_path: Path, model: str, consistency: str, operations: str, answer: str) -> None:
    (path := tmp_path / "history.edn").write_text(edn_of(operations))
    assert judge_history(path, model=model, consistency=consistency).answer == answer


@given(st.lists(st.tuples(st.integers(-9, 9), st.sampled_from(["ok", "info"])), max_size=5))
def test_a_counter_has_the_sum_of_some_concurrent_additions(additions: list[tuple[int, Any]]) -> None:
    sums = set(map(sum, product(*((0, amount) for amount, _ in additions))))
    begun = [ClientEvent("invoke", process, "add", value=amount) for process, (amount, _) in enumerate(additions)]
    ended = [ClientEvent(outcome, process, "add") for process, (_, outcome) in enumerate(additions)]
    for result in range(min(sums) - 1, max(sums) + 2):
        events = [
            *begun[:2],
            ClientEvent("invoke", 9, "read"),
            *begun[2:],
            *ended,
            ClientEvent("ok", 9, "read", result=result),
        ]
        assert judge_history(events, model="counter", consistency="invariants").is_accepted == (result in sums)


def test_the_result_of_a_cas_in_an_array_of_events_counts(tmp_path: Path) -> None:
    events = [
        {"type": "invoke", "process": 0, "f": "cas", "value": [None, 2]},
        {"type": "ok", "process": 0, "f": "cas", "result": False},
    ]
    (path := tmp_path / "history.json").write_text(json.dumps(events))
    assert judge_history(path).answer == "reject"


@pytest.mark.parametrize(
    ("record", "revision", "answer"),
    [
        ({"value": "a", "mod_revision": 2}, 2, "accept"),
        (None, 1, "accept"),
        ({"value": "never written"}, 2, "reject"),
        ({"value": "a", "mod_revision": 9}, 2, "reject"),
        ({"value": "a"}, 1, "reject"),
    ],
)
def test_a_serializable_read_invents_nothing(tmp_path: Path, record: Any, revision: int, answer: str) -> None:
    events = [
        {"type": "invoke", "process": 0, "f": "put", "key": "k", "value": "a"},
        {"type": "ok", "process": 0, "f": "put", "revision": 2},
        {"type": "invoke", "process": 1, "f": "get", "key": "k", "serializable": True},
        {"type": "ok", "process": 1, "f": "get", "result": record, "revision": revision},
    ]
    (path := tmp_path / "history.jsonl").write_text("\n".join(map(json.dumps, events)))
    assert judge_history(path).answer == answer

from typing import Any

import pytest

from raftspec.keyvalue import (
    CompareAndSet,
    DeleteDocument,
    GetDocument,
    ListPrefix,
    Operation,
    OperationResult,
    PutDocument,
    Store,
    apply,
    document,
)

ONE = document({"n": 1})
TWO = document({"n": 2})

EXAMPLES: list[tuple[Store, Operation, Store, OperationResult]] = [
    ({}, PutDocument("a", ONE), {"a": ONE}, OperationResult(True)),
    ({"a": ONE}, PutDocument("a", TWO), {"a": TWO}, OperationResult(True, (("a", ONE),))),
    ({"a": ONE, "b": TWO}, PutDocument("a", TWO), {"a": TWO, "b": TWO}, OperationResult(True, (("a", ONE),))),
    ({}, DeleteDocument("a"), {}, OperationResult(False)),
    ({"a": ONE, "b": TWO}, DeleteDocument("a"), {"b": TWO}, OperationResult(True, (("a", ONE),))),
    ({}, CompareAndSet("a", None, ONE), {"a": ONE}, OperationResult(True)),
    ({"a": ONE}, CompareAndSet("a", None, TWO), {"a": ONE}, OperationResult(False, (("a", ONE),))),
    ({"a": ONE}, CompareAndSet("a", ONE, TWO), {"a": TWO}, OperationResult(True, (("a", ONE),))),
    ({"a": ONE}, CompareAndSet("a", TWO, TWO), {"a": ONE}, OperationResult(False, (("a", ONE),))),
    ({}, CompareAndSet("a", ONE, TWO), {}, OperationResult(False)),
    ({"a": ONE}, GetDocument("a"), {"a": ONE}, OperationResult(True, (("a", ONE),))),
    ({"a": ONE}, GetDocument("b"), {"a": ONE}, OperationResult(False)),
    ({"b/2": TWO, "b/1": ONE, "c": ONE}, ListPrefix("b/"), {"b/2": TWO, "b/1": ONE, "c": ONE},
     OperationResult(True, (("b/1", ONE), ("b/2", TWO)))),
    ({"b": TWO, "a": ONE}, ListPrefix(), {"b": TWO, "a": ONE}, OperationResult(True, (("a", ONE), ("b", TWO)))),
    ({}, ListPrefix("x"), {}, OperationResult(True)),
]  # fmt: skip


@pytest.mark.parametrize(("before", "operation", "after", "result"), EXAMPLES)
def test_operations(before: Store, operation: Operation, after: Store, result: OperationResult) -> None:
    untouched = dict(before)
    assert apply(before, operation) == (after, result)
    assert before == untouched


def test_equal_documents_have_equal_texts() -> None:
    assert document({"b": [1, 2.5, None], "a": "ü"}) == document({"a": "ü", "b": [1, 2.5, None]})
    assert document({"b": 1, "a": True}) == '{"a":true,"b":1}'
    assert len({document(value) for value in (1, True, "1", 1.0, None, [1])}) == 6


@pytest.mark.parametrize("value", [float("nan"), {1, 2}, object(), {1: 2}, [{"a": {2: 3}}], b"x", "\ud800"])
def test_a_document_must_be_json(value: Any) -> None:
    with pytest.raises(ValueError, match="not a JSON document"):
        document(value)

"""A sentence about the value before an impossible operation names every legal value, or says that it does not."""

from collections.abc import Iterator
from dataclasses import replace
from random import Random
from typing import Any

import pytest

from raftproof import judge_history
from raftproof.judging.history import ARBITRARY, UNKNOWN, ClientEvent, HistoryJudgement
from raftproof.judging.history.events import cut
from raftproof.judging.history.report.picture import picture
from tests.checker.judging.history.brute import orders
from tests.checker.judging.history.models import test_workloads as workloads
from tests.checker.judging.history.simulated import WORLDS, faulty
from tests.support.sizes import sized


def done(function: str, value: Any = None, result: Any = None, **fields: Any) -> list[ClientEvent]:
    return [ClientEvent("invoke", 0, function, value=value, **fields), ClientEvent("ok", 0, function, result=result)]


def timed_out(*values: int) -> list[ClientEvent]:
    return [ClientEvent("invoke", f"late {value}", "write", value=value) for value in values]


OVERWRITTEN = [*done("write", 1), *done("write", 2)]
STALE_READ = done("read", result=1)
OVERLAPPING = [*timed_out(3), STALE_READ[0], ClientEvent("ok", "late 3", "write"), STALE_READ[1]]
TRANSFER = {"from": 0, "to": 1, "amount": 5}


@pytest.mark.parametrize(
    ("events", "clause"),
    [
        ([*OVERWRITTEN, *STALE_READ], "must have been 2."),
        ([*OVERWRITTEN, *OVERLAPPING], "must have been 2 or 3."),
        ([*OVERWRITTEN, *timed_out(10, 9), *STALE_READ], "must have been 2, 9 or 10."),
        ([*OVERWRITTEN, *timed_out(*range(3, 30)), *STALE_READ], "could have been 2, "),
        ([*OVERWRITTEN, *done("read", result=7, is_stale=True)], "must have been 1, 2 or nil."),
        ([*done("acquire"), *done("acquire")], "must have been held."),
        ([*done("txn", [("w", 0, 1)] * 2, [("w", 0, 1)] * 2), *done("txn", [("r", 0, None)], [("r", 0, 2)])], "{0 1}."),
    ],
)
def test_the_report_and_the_picture_name_the_legal_values(events: list[ClientEvent], clause: str) -> None:
    judgement = judge_history(events)
    assert clause in str(judgement)
    assert clause in picture(judgement)
    assert ("for example" in str(judgement)) == ("could" in clause)


def test_bounds_on_unknown_balances_are_not_shown_as_balances() -> None:
    judgement = judge_history([*done("transfer", TRANSFER), *done("read", result={0: 9, 1: 1})], model="bank")
    assert "must have been any balances of at least {1 5}." in str(judgement)


def overlapping_reads(one: Any, other: Any) -> list[ClientEvent]:
    return [ClientEvent("invoke", 1, "read"), *done("read", result=one), ClientEvent("ok", 1, "read", result=other)]


@pytest.mark.parametrize(
    ("model", "events", "clause"),
    [
        ("bank", overlapping_reads({0: 6, 1: 4}, {0: 7, 1: 3}), "could have been {0 6, 1 4}, for example"),
        ("overdraft-bank", overlapping_reads([6, 4], [7, 3]), "could have been {0 6, 1 4}, for example"),
        ("register", overlapping_reads(1, 2), "could have been 1, for example"),
        ("register", [*done("cas", (1, 2), False), *done("read", result=1)], "must have been an unknown value (not 1)"),
        ("keyvalue", [*done("append", ""), *done("get")], 'must have been an unknown value that ends with ""'),
        ("multi-register", done("txn", [("r", 0, None)] * 2, [("r", 0, 1), ("r", 0, 2)]), None),
    ],
)
def test_no_vague_state_seems_to_allow_the_result(model: str, events: list[ClientEvent], clause: str | None) -> None:
    explanation = judge_history(events, model=model, initial=ARBITRARY).explanation
    assert explanation
    assert (explanation.legal_states and explanation.legal_states.clause) == (clause and f"the value {clause}")


def test_a_compaction_is_part_of_the_state() -> None:
    events = [*done("put", 1, key="a"), *done("compact", 2), *done("has_revision", 1, result=True)]
    assert "must have been revision 2: a = 1 (compacted at 2)." in str(judge_history(events, model="etcd"))


def test_a_counter_names_its_possible_sums() -> None:
    events = [*done("add", 1), ClientEvent("invoke", 1, "add", value=5), *done("read", result=0)]
    assert "the additions allow only 1 or 6" in str(judge_history(events))


def test_a_search_that_is_cut_short_gives_examples() -> None:
    events = [*(event for value in range(3, 1_100) for event in done("write", value)), *OVERWRITTEN, *OVERLAPPING]
    assert "could have been 3, for example." in str(judge_history(events, shrink=False))


def legal_by_brute_force(judgement: HistoryJudgement) -> dict[str, bool]:
    """Return the state before the impossible operation in every legal order, and whether it allows the result."""
    assert judgement.explanation
    model, impossible = judgement.model, judgement.explanation.call
    calls = list(cut(judgement.explanation.part.calls, judgement.explanation.position))
    texts = {}
    for order in (order for some in workloads.outcomes(calls) for order in orders(some)):
        state = model.initial()
        for call in order:
            if call == impossible:
                before = {model.show(state): model.step(state, call.operation, call.result) is not None}
                after = model.step(state, call.operation, UNKNOWN)
                state = state if after is None else after
            elif (state := model.step(state, call.operation, call.result)) is None:
                break
        else:
            texts |= before
    return texts


def generated(name: str, initial: Any) -> Iterator[HistoryJudgement]:
    for seed in range(sized(150, 3_000)):
        random = Random(seed)
        if name in WORLDS:
            events = faulty(WORLDS[name], random, 6, 4)
        else:
            events = list(workloads.simulated(name, random, 6, faults=0.5))
        if name == "etcd":  # with revisions, most violations are anomalies, which name no values
            events = [replace(event, result=getattr(event.result, "result", None)) for event in events]
        yield judge_history(events, model=name, initial=initial)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "initial"),
    [
        *((name, UNKNOWN) for name in (*WORLDS, "mutex", "queue", "bank", "overdraft-bank", "multi-register")),
        *((name, ARBITRARY) for name in ("register", "keyvalue", "multi-register")),
    ],
)
def test_the_legal_values_are_those_of_brute_force(name: str, initial: Any) -> None:
    sizes = set()
    for judgement in generated(name, initial):
        if judgement.explanation:
            found = judgement.explanation.legal_states
            states = legal_by_brute_force(judgement)
            expected = {text for text, allows_result in states.items() if not allows_result}
            if found is None:
                assert initial is ARBITRARY or "bank" in name
                continue
            assert set(found.texts) == expected if found.is_complete else set(found.texts) <= expected
            assert found.is_complete == (len(expected) == len(states) <= 10)
            sizes.add(len(expected))
    assert max(sizes) > 1 or name == "mutex"

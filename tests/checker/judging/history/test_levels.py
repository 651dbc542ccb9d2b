"""Each of Elle's levels is checked under its own meaning or refused, and advice never hides a fault."""

from itertools import count
from pathlib import Path
from random import Random
from typing import Any

import pytest

from raftproof import judge_history
from raftproof.common.errors import FormatError, UsageError
from raftproof.judging.history import ClientEvent
from raftproof.judging.history.models.transactions import ISOLATION_LEVELS
from tests.checker.judging.history.models.test_workloads import has_consistent_views, simulated
from tests.checker.judging.history.test_evidence import edn_of
from tests.support.sizes import sized


def in_sequence(*transactions: tuple[int, list[Any]]) -> list[ClientEvent]:
    return [
        ClientEvent(kind, process, "txn", value=steps, result=steps if kind == "ok" else None)
        for process, steps in transactions
        for kind in ("invoke", "ok")
    ]


def append(key: str, value: int) -> tuple[Any, ...]:
    return ("append", key, value)


def read(key: str, *values: int) -> tuple[Any, ...]:
    return ("r", key, values)


REAL_TIME = {"strict-serializable", "strong-snapshot-isolation", "strong-read-committed"}
VIEWS = {"consistent-view", "strong-session-consistent-view"}
SESSIONS = {
    "strong-session-serializable",
    "sequential",
    "strong-session-snapshot-isolation",
    "strong-session-consistent-view",
}
SERIAL = {"strict-serializable", "strong-session-serializable", "sequential", "serializable", "repeatable-read"}
SNAPSHOTS = SERIAL | {"strong-snapshot-isolation", "strong-session-snapshot-isolation", "snapshot-isolation"}
ORDERED_WRITES = REAL_TIME | {"strong-read-uncommitted"}

ANOMALIES = {
    "a read of a later write": (in_sequence((1, [read("x", 1)]), (2, [append("x", 1)])), REAL_TIME),
    "a read of the session's later write": (
        in_sequence((1, [read("x", 1)]), (1, [append("x", 1)])),
        REAL_TIME | SESSIONS | {"strong-session-read-committed"},
    ),
    "reordered writes": (
        in_sequence((1, [append("x", 1)]), (2, [append("x", 2)]), (3, [read("x", 2, 1)])),
        ORDERED_WRITES,
    ),
    "reordered writes of a session": (
        in_sequence((1, [append("x", 1)]), (1, [append("x", 2)]), (3, [read("x", 2, 1)])),
        ORDERED_WRITES | SESSIONS | {"strong-session-read-committed", "strong-session-read-uncommitted"},
    ),
    "a stale read": (
        in_sequence((1, [append("x", 1)]), (2, [read("x")])),
        {"strict-serializable", "strong-snapshot-isolation"},
    ),
    "a session that misses its own write": (
        in_sequence((1, [append("x", 1)]), (1, [read("x")])),
        SESSIONS | {"strict-serializable", "strong-snapshot-isolation"},
    ),
    "a session that misses the cause of what it has read": (
        in_sequence((1, [append("x", 1)]), (1, [append("y", 1)]), (2, [read("y", 1)]), (2, [read("x")])),
        SESSIONS | {"strict-serializable", "strong-snapshot-isolation"},
    ),
    "read skew": (
        in_sequence((1, [append("x", 1), append("y", 1)]), (2, [read("x"), read("y", 1)])),
        SNAPSHOTS | VIEWS,
    ),
    "a lost update": (
        in_sequence((1, [read("x"), append("x", 1)]), (2, [read("x"), append("x", 2)])),
        SNAPSHOTS | VIEWS,
    ),
    "a long fork": (
        in_sequence(
            (1, [append("x", 1)]), (2, [append("y", 1)]), (3, [read("x", 1), read("y")]), (4, [read("x"), read("y", 1)])
        ),
        SNAPSHOTS,
    ),
    "write skew": (
        in_sequence((1, [read("x"), append("y", 1)]), (2, [read("y"), append("x", 1)])),
        SERIAL | {"strong-snapshot-isolation"},
    ),
}
"""Histories of lists, each with the levels that forbid it."""


@pytest.mark.parametrize("name", ANOMALIES)
def test_an_anomaly_is_rejected_by_exactly_the_levels_that_forbid_it(name: str) -> None:
    events, forbidding = ANOMALIES[name]
    verdicts = {level: judge_history(events, consistency=level).verdict for level in ISOLATION_LEVELS}
    assert verdicts == {level: "reject" if level in forbidding else "accept" for level in ISOLATION_LEVELS}


@pytest.mark.parametrize(
    ("name", "level"),
    [
        ("PL-1", "read-uncommitted"),
        ("PL-2", "read-committed"),
        (":PL-2+", "consistent-view"),
        ("strong-session-PL-2+", "strong-session-consistent-view"),
        ("PL-2.99", "repeatable-read"),
        ("pl-3", "serializable"),
        ("PL-SI", "snapshot-isolation"),
        ("PL-SS", "strict-serializable"),
        ("conflict-serializable", "serializable"),
        ("strong-serializable", "strict-serializable"),
        ("linearizable", "strict-serializable"),
        ("strong-PL-1", "strong-read-uncommitted"),
        ("strong-PL-2", "strong-read-committed"),
        ("strong-session-PL-1", "strong-session-read-uncommitted"),
        ("strong-session-PL-2", "strong-session-read-committed"),
    ],
)
def test_another_name_of_a_level(name: str, level: str) -> None:
    assert judge_history(ANOMALIES["read skew"][0], consistency=name).consistency == level


def overwrite(key: str, old: int | None, new: int) -> list[Any]:
    return [("r", key, old), ("w", key, new)]


@pytest.mark.parametrize(
    ("transactions", "anomaly"),
    [
        ([[("w", "x", 1), *overwrite("y", 2, 1)], [("w", "y", 2), *overwrite("x", 1, 2)]], "G0"),
        ([overwrite("x", 3, 1), overwrite("x", 1, 2), overwrite("x", 2, 3)], "G0"),
        # Both keys have the same order of writes.
        ([[("w", "x", 1), ("w", "y", 1)], [*overwrite("y", 1, 2), *overwrite("x", 1, 2)]], None),
        # A dirty read alone orders no writes.
        ([[("w", "x", 1), ("r", "y", 2)], [("w", "y", 2), *overwrite("x", 1, 2)]], None),
        # The last write of x by the first transaction may have come after the second transaction's.
        ([[("w", "x", 1), *overwrite("y", 2, 1), ("w", "x", 3)], [("w", "y", 2), *overwrite("x", 1, 2)]], None),
    ],
)
def test_a_register_is_written_after_the_value_that_was_read(transactions: list[Any], anomaly: str | None) -> None:
    judgement = judge_history(in_sequence(*enumerate(transactions)), consistency="read-uncommitted")
    assert judgement.verdict == ("reject" if anomaly else "accept")
    assert (judgement.anomaly and judgement.anomaly.name) == anomaly


def test_a_session_cannot_overwrite_its_own_later_write() -> None:
    events = in_sequence((1, overwrite("x", 2, 1)), (1, [("w", "x", 2)]))
    assert judge_history(events, consistency="read-uncommitted").is_accepted
    assert "anomaly G0-process" in judge_history(events, consistency="strong-session-read-uncommitted").headline


@pytest.mark.parametrize(
    ("second", "level", "is_unchecked"),
    [
        ([("w", "x", 2)], "read-uncommitted", True),
        (overwrite("x", None, 2), "read-committed", True),
        (overwrite("x", 1, 2), "read-uncommitted", False),
        ([("w", "x", 2)], "consistent-view", False),
    ],
)
def test_the_verdict_says_where_a_write_cycle_could_hide(second: list[Any], level: str, is_unchecked: bool) -> None:
    judgement = judge_history(in_sequence((1, [("w", "x", 1)]), (2, second), (3, [("r", "x", 2)])), consistency=level)
    assert judgement.is_accepted
    assert ("write cycles (G0) were not checked on 1 key" in judgement.headline) == is_unchecked


def test_transactions_with_repeated_values_can_be_strictly_serializable() -> None:
    events = in_sequence((1, [("w", "x", 1)]), (1, [("w", "x", 1)]), (2, [("r", "x", None)]))
    assert judge_history(events, consistency="strict-serializable").verdict == "reject"
    assert judge_history(events, consistency="strong-session-serializable").verdict == "accept"


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("cursor-stability", "the next stronger level is consistent-view"),
        ("forward-consistent-view", "the next stronger level is snapshot-isolation"),
        ("parallel-snapshot-isolation", "the next stronger level is snapshot-isolation"),
        ("update-serializable", "the next stronger level is serializable"),
        ("PRAM", "the next stronger level is sequential"),
        ("strong-repeatable-read", "the model list-append has strict-serializable, "),
        ("strong-consistent-view", "the model list-append has"),
        ("strict-read-committed", "the model list-append has"),
        ("strong-serialisable", "the model list-append has"),
        ("strong-read-commited", "did you mean 'strong-read-committed'"),
    ],
)
def test_a_refusal_suggests_no_weaker_level(name: str, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        judge_history(ANOMALIES["read skew"][0], consistency=name)


def lagging_sites(random: Random, size: int, keys: int, faults: float) -> list[ClientEvent]:
    """Return a history of four sites that learn of each other's transactions late, but in causal order.

    A writer first learns of the key's previous writer. With the probability `faults`, a step overlooks a write.
    """
    views: list[frozenset[int]] = [frozenset()] * 4
    pasts: list[frozenset[int]] = []
    writes: dict[int, list[tuple[int, int]]] = {key: [] for key in range(keys)}
    values = count(1)
    timed = []
    for number in range(size):
        site = random.randrange(4)
        chosen = random.sample(range(keys), random.randint(2, 3))
        written = [key for key in chosen if random.random() < 0.5]
        known = [writes[key][-1][0] for key in written if writes[key] and random.random() >= faults]
        view = views[site].union(*(pasts[writer] for writer in known))
        steps: list[Any] = []
        for key in chosen:
            if key in written:
                writes[key].append((number, next(values)))
                steps.append(("w", key, writes[key][-1][1]))
            else:
                seen = [value for writer, value in writes[key] if writer in view and random.random() >= faults]
                steps.append(("r", key, seen[-1] if seen else None))
        views[site] = view | {number}
        pasts.append(views[site])
        timed.append((number - 8 * random.random(), ClientEvent("invoke", number, "txn", value=steps)))
        timed.append((number + 8 * random.random(), ClientEvent("ok", number, "txn", result=steps)))
    return [event for _, event in sorted(timed, key=lambda pair: pair[0])]


@pytest.mark.slow
def test_a_consistent_view_is_decided_as_by_brute_force() -> None:
    kinds = set()
    for seed in range(sized(200, 5_000)):
        events = lagging_sites(Random(seed), size=6, keys=4, faults=0.15)
        judgement = judge_history(events, model="rw-register", consistency="consistent-view")
        assert (judgement.verdict != "reject") == has_consistent_views(judgement.history.calls, {}), seed
        snapshots = judge_history(events, model="rw-register", consistency="snapshot-isolation")
        kinds.add((judgement.verdict, snapshots.verdict))
    assert kinds >= {("accept", "accept"), ("accept", "reject"), ("reject", "reject")}


@pytest.mark.slow
def test_a_long_history_is_checked_for_a_consistent_view() -> None:
    events = lagging_sites(Random(1), size=500, keys=20, faults=0)
    assert judge_history(events, consistency="consistent-view", max_configurations=100_000).is_accepted
    events += in_sequence(*((0, [("r", 0, 0), ("w", 0, value)]) for value in (-1, -2)), (0, [("w", 0, 0)]))
    lost_update = judge_history(events, consistency="consistent-view", max_configurations=100_000)
    assert lost_update.anomaly
    assert (lost_update.anomaly.name, len(lost_update.anomaly.calls)) == ("G-single", 2)


def judge_text(operations: str, tmp_path: Path, **options: Any) -> Any:
    file = tmp_path / "history.edn"
    file.write_text(edn_of(operations), encoding="utf-8")
    return judge_history(file, **options)


@pytest.mark.parametrize(
    ("operations", "advice"),
    [
        ("ok add 3; ok read 0; ok read 3 :final? true", "to converge, use --consistency final-reads"),
        ("ok add 3; ok add -1; ok read -1; ok read 2", "mark the final reads and use --consistency final-reads"),
        ("ok add 3; ok read 0; ok read 2 :final? true; ok read 3", None),
        ("ok add 3; ok read 3; ok read 0", None),
        # No delay explains a value that the writes so far cannot produce.
        ("ok add 2; ok add 3; ok read 90; ok read 5 :final? true", None),
        ("ok add 2; ok add 3; ok read 4; ok read 5", None),
        ("ok add 2; ok read 3; ok add 3; ok read 5", None),
        ("ok add 2; fail add 3; ok read 3; ok read 2", None),
        ("ok add 1; ok read [1 1]; ok read [1]", None),
        ("ok add 1; ok read [2]; ok add 2; ok read [1 2] :final? true", None),
        ("ok add 1; ok add 2; ok read [1]; ok read [2]; ok read [1 2] :final? true", "use --consistency final-reads"),
        ("ok add 1; ok add 2; ok read [1]; ok read [2]; ok read [1 2]", "reads, or use --consistency invariants"),
        ("ok add 1; ok add 2; ok read [1]; ok read [2]", None),
    ],
)
def test_only_a_store_that_converges_gets_a_hint(operations: str, advice: str | None, tmp_path: Path) -> None:
    judgement = judge_text(operations, tmp_path)
    assert judgement.verdict == "reject"
    if advice:
        assert judgement.violation.reason.endswith(advice)
    else:
        assert "--consistency" not in str(judgement)


def test_replicas_that_diverge_get_a_hint_at_the_sequential_level(tmp_path: Path) -> None:
    judgement = judge_text("ok add 1; ok add 2; ok read 1; ok read 2; ok read 3", tmp_path, consistency="sequential")
    assert judgement.violation.reason.endswith("use --consistency final-reads")


def test_a_set_that_lacks_an_initial_element_gets_no_hint(tmp_path: Path) -> None:
    for early, has_hint in (("[0]", True), ("[1]", False)):
        judgement = judge_text(f"ok add 1; ok read {early}; ok read [0 1]", tmp_path, initial=[0])
        assert ("--consistency" in judgement.violation.reason) == has_hint


TRANSFER = "transfer {:from 0 :to 1 :amount 5}"


@pytest.mark.parametrize(
    ("operations", "has_hint"),
    [
        (f"ok {TRANSFER}; ok read {{0 -5 1 15}}", True),
        (f"ok {TRANSFER}; ok read {{0 -6 1 16}}", False),
        (f"ok {TRANSFER}; ok read {{0 15 1 -5}}", False),
        (f"ok read {{0 -5 1 15}}; ok {TRANSFER}", False),
        (f"ok {TRANSFER}; ok read {{0 -5 1 15}}; ok read {{0 -90 1 100}}", False),
    ],
)
def test_only_debts_that_transfers_explain_suggest_overdrafts(operations: str, has_hint: bool, tmp_path: Path) -> None:
    judgement = judge_text(operations, tmp_path, model="bank")
    assert judgement.anomaly.name == "negative-value"
    assert ("overdraft-bank" in str(judgement)) == has_hint


@pytest.mark.parametrize(("model", "has_hint"), [("bank", False), ("counter", True)])
def test_a_limit_suggests_no_level_that_accepts_any_balances(model: str, has_hint: bool) -> None:
    judgement = judge_history(simulated(model, Random(1), 40, faults=0), model=model, max_configurations=5)
    assert judgement.verdict == "inconclusive"
    assert ("--consistency invariants" in judgement.inconclusive_reason) == has_hint


@pytest.mark.parametrize(
    ("read", "model"), [("read 0", "register"), ("read #{1}", "set"), ("txn [[:r :x []]]", "rw-register")]
)
def test_reads_alone_are_not_rejected_under_a_guessed_model(read: str, model: str, tmp_path: Path) -> None:
    guessed = judge_text(f"ok {read}; ok {read}", tmp_path)
    assert guessed.verdict == "inconclusive"
    assert guessed.inconclusive_reason.endswith(f"the model {model} is only a guess: choose one with --model")
    assert judge_text(f"ok {read}", tmp_path, model=model).verdict == "reject"


@pytest.mark.parametrize(("read", "verdict"), [("1", "reject"), ("nil", "inconclusive"), ("0", "accept")])
def test_a_read_that_differs_from_the_given_start_under_every_model_is_rejected(
    read: str, verdict: str, tmp_path: Path
) -> None:
    assert judge_text(f"ok read {read}", tmp_path, initial=0).verdict == verdict  # a counter may return nil for 0


@pytest.mark.parametrize(
    ("operations", "verdict"),
    [
        ("ok read nil", "accept"),
        ("ok read 0; ok write 1", "reject"),
        ("ok read 0; fail write 1", "reject"),
        ("ok read 0; ok add 1", "accept"),
    ],
)
def test_any_write_shows_the_model(operations: str, verdict: str, tmp_path: Path) -> None:
    assert judge_text(operations, tmp_path).verdict == verdict


@pytest.mark.parametrize(
    "operations",
    ["info add 2; info read nil; info add 6", "ok add 2; fail read nil", "ok add 2", f"info {TRANSFER}; info read nil"],
)
def test_a_history_without_evidence_needs_no_choice_of_model(operations: str, tmp_path: Path) -> None:
    assert judge_text(operations, tmp_path).inconclusive_reason == "no completed operation shows the state of the store"


@pytest.mark.parametrize("evidence", ["ok read {0 0 1 5}", f"fail {TRANSFER} :error :insufficient-funds"])
def test_a_history_with_evidence_needs_a_choice_of_model(evidence: str, tmp_path: Path) -> None:
    with pytest.raises(FormatError, match="ambiguous: choose --model bank or overdraft-bank"):
        judge_text(f"ok {TRANSFER}; {evidence}", tmp_path)


@pytest.mark.parametrize("additions", ["ok add 0", "ok add 1; ok add -1"])
def test_no_counter_is_guessed_if_a_set_would_have_lost_its_elements(additions: str, tmp_path: Path) -> None:
    with pytest.raises(FormatError, match="ambiguous: choose --model counter or set"):
        judge_text(f"{additions}; ok read nil", tmp_path)
    assert judge_text(f"ok read nil; {additions}", tmp_path).verdict == "accept"
    assert judge_text("ok add 0; ok add 1; ok read nil", tmp_path).verdict == "reject"

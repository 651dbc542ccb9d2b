"""Deadlock and liveness, of processes, also compared with TLC on small systems."""

import os
import re
import subprocess
from itertools import product
from pathlib import Path
from random import Random
from typing import Any

import pytest

from raftproof import (
    DEFER,
    Deliver,
    Network,
    Send,
    Step,
    System,
    check,
    describe,
    eventually,
    leads_to,
    no_deadlock,
)
from raftproof.checking.engine import liveness
from raftproof.common.errors import UsageError
from raftproof.common.resource_limits import Budget, Limit, LimitError, LimitKind
from tests.checker.proving.export.test_tlc import needs_tlc
from tests.support.models.small import LookupProcess
from tests.support.sizes import sized


class RandomProcess:
    """One of two. It sends at the start, and at most one message for each that it receives."""

    def __init__(self, random: Random, pid: int) -> None:
        self.other = 1 - pid
        self.rules = {
            (state, cause): (random.randrange(3), random.choice(["m", "n", ""]) if cause in "mn" else "")
            for state, cause in product(range(3), "imn")
            if random.random() < 0.7
        }

    def initial(self, pid: int) -> Step:
        return Step(0, (Send(self.other, "m"),))

    def inputs(self, state: int) -> list[str]:
        return ["i"]

    def step(self, state: int, input: Any) -> Any:
        after, sent = self.rules.get((state, getattr(input, "message", input)), (None, ""))
        return DEFER if after is None else Step(after, tuple(Send(self.other, message) for message in sent))


INBOXES = {
    Network.DUPLICATING: ("{}", r"m \in box", "box", r"box \cup {m}"),
    Network.UNORDERED: (r"[m \in M |-> 0]", "box[m] > 0", "[box EXCEPT ![m] = @ - 1]", "[box EXCEPT ![m] = @ + 1]"),
    Network.FIFO: ("<<>>", r"box # <<>> /\ Head(box) = m", "Tail(box)", "Append(box, m)"),
}
MODULE = r"""---- MODULE Model ----
EXTENDS Naturals, Sequences
VARIABLES at, net, pending
vars == <<at, net, pending>>
P == 0..1
M == {"m", "n"}
Duplicates == %s
Empty == %s
Has(box, m) == %s
Take(box, m) == %s
Put(box, m) == IF m = "" THEN box ELSE %s
LookupProcess(p, cause) == {r \in {%s} : r[1] = p /\ r[2] = at[p] /\ r[3] = cause}
Input(p) == \E r \in LookupProcess(p, "i") : at' = [at EXCEPT ![p] = r[4]] /\ UNCHANGED <<net, pending>>
Deliver(p, m) == Has(net[p], m) /\ \E r \in LookupProcess(p, m) :
    at' = [at EXCEPT ![p] = r[4]] /\ net' = [net EXCEPT ![p] = Take(@, m), ![1 - p] = Put(@, r[5])]
    /\ pending' = IF Duplicates THEN [pending EXCEPT ![p] = @ \ {m}, ![1 - p] = Put(@, r[5])] ELSE pending
First(p, m) == m \in pending[p] /\ Deliver(p, m)
Lose(p, m) == %s /\ Has(net[p], m) /\ net' = [net EXCEPT ![p] = Take(@, m)] /\ UNCHANGED <<at, pending>>
Next == (\E p \in P : Input(p) \/ \E m \in M : Deliver(p, m) \/ Lose(p, m)) /\ vars' # vars
Init == at = [p \in P |-> 0] /\ net = [p \in P |-> Put(Empty, "m")]
    /\ pending = [p \in P |-> IF Duplicates THEN {"m"} ELSE M]
Spec == Init /\ [][Next]_vars /\ \A p \in P : WF_vars(Input(p)) /\ \A m \in M : WF_vars(First(p, m))
Eventually == <>(\E p \in P : at[p] = 2)
LeadsTo == \A p \in P : (at[p] = 1) ~> (at[p] = 2)
====
"""
RING_PROPERTIES = {
    "": no_deadlock(),
    "PROPERTY Eventually": eventually("Eventually", lambda state: state == 2),
    "PROPERTY LeadsTo": leads_to("LeadsTo", lambda state: state == 1, lambda state: state == 2),
}


@needs_tlc
@pytest.mark.parametrize("seed", range(sized(3, 30)))
def test_tlc_has_the_same_verdicts(seed: int, tmp_path: Path) -> None:
    random = Random(seed)
    processes = [RandomProcess(random, pid) for pid in range(2)]
    network = random.choice(list(Network))
    # The module has no fair loss, which `test_fair_loss` compares with its definition.
    system = System(processes, network, lossy=random.random() < 0.3 and network is not Network.DUPLICATING)
    rules = ", ".join(
        f'<<{pid}, {state}, "{cause}", {after}, "{sent}">>'
        for pid, process in enumerate(processes)
        for (state, cause), (after, sent) in process.rules.items()
    )
    has_duplicates = system.network is Network.DUPLICATING
    constants = (str(has_duplicates).upper(), *INBOXES[system.network], rules, str(system.lossy).upper())
    (tmp_path / "Model.tla").write_text(MODULE % constants)
    for option, checked in RING_PROPERTIES.items():
        if has_duplicates and not option:
            continue  # for TLC, a state is not a deadlock if a duplicate can change it
        (tmp_path / "Model.cfg").write_text(f"SPECIFICATION Spec {option}")
        command = ["java", "-XX:TieredStopAtLevel=1", "-cp", os.environ["TLA2TOOLS"], "tlc2.TLC", "Model.tla"]
        if option:
            command.insert(-1, "-deadlock")  # turns the check off; older versions do not know CHECK_DEADLOCK
        output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False).stdout
        result = check(system, [checked])
        states = r"\d+" if has_duplicates else result.states  # the result does not count pending messages
        holds = rf"No error has been found.* {states} distinct states found, 0 states left"
        expected = {"holds": holds, "violated": "Deadlock reached|Temporal propert.* violated"}[
            result.properties[0].verdict
        ]
        assert re.search(expected, output, re.DOTALL), output


class Moves:
    """A process that takes the input "ab" from state "a" to state "b"."""

    def __init__(self, *moves: str) -> None:
        self.moves = moves

    def initial(self, pid: int) -> str:
        return "a"

    def inputs(self, state: str) -> list[str]:
        return [move for move in self.moves if move[0] == state]

    def step(self, state: str, input: str) -> Step:
        return Step(input[1])


@pytest.mark.parametrize("mode", ["bfs", "reference"])
@pytest.mark.parametrize(
    ("processes", "checked", "shown"),
    [
        ([Moves("ab", "ba"), Moves("az")], eventually("p", "z".__eq__), "HOLDS"),
        ([Moves("ab", "ba", "az")], eventually("p", "z".__eq__), "Steps 1 to 2 repeat forever"),
        ([Moves("az")], eventually("p", "z".__eq__, unfair="az".__eq__), "Nothing more happens"),
        ([Moves("az")], eventually("p", "y".__eq__), "is it misspelt?"),
        ([Moves("ab", "bz", "za")], leads_to("p", "b".__eq__, "z".__eq__), "HOLDS"),
        ([Moves("ab"), Moves("az")], leads_to("p", "b".__eq__, "z".__eq__), "VIOLATED"),
        ([Moves("az", "zb")], leads_to("p", "b".__eq__, "z".__eq__), "VIOLATED"),
        ([Moves("az")], leads_to("p", "B".__eq__, "z".__eq__), "VACUOUS"),
        ([Moves("ab", "ba")], no_deadlock(), "HOLDS"),
        ([Moves("ab", "bb")], no_deadlock(), "Step 1: no process can take a step"),
        ([Moves("az")] * 2, no_deadlock(unless="z".__eq__), "HOLDS"),
        ([Moves("az"), Moves("ab")], no_deadlock(unless="z".__eq__), "Step 2: no process"),
    ],
)
def test_small_systems(processes: list[Moves], checked: Any, shown: str, mode: Any) -> None:
    assert shown in describe(check(System(processes), [checked], mode=mode))


def test_the_report_says_that_one_process_is_enough_for_a_goal() -> None:
    properties = [
        eventually("One", "z".__eq__),
        eventually("Can", lambda a, b: a != b, "pair"),
        eventually("All", lambda states, _: set(states) == {"z"}, "cluster"),
    ]
    system = System([Moves("az"), Moves()])
    text = describe(check(system, properties[:2]))
    assert "✓ One (in some process)" in text
    assert "✓ Can (in some pair)" in text
    assert "✗ All: violated" in describe(check(system, properties[2:]))


WAKE_UP = Step("boss", (Send(1, "wake up"),))
SLEEPER = {"starting": {"falls asleep": Step("asleep")}, "asleep": {"!wake up": Step("awake")}}
WAKES = [
    eventually("Wakes", "awake".__eq__),
    leads_to("Wakes", "asleep".__eq__, "awake".__eq__),
    no_deadlock(unless=lambda state: state in ("boss", "awake")),
]


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["bfs", "reference"])
@pytest.mark.parametrize("checked", WAKES)
def test_progress_does_not_rely_on_a_duplicate(checked: Any, mode: Any) -> None:
    def result_of(boss: dict[str, Any], sleeper: dict[str, Any]) -> Any:
        processes = [LookupProcess(WAKE_UP, {"boss": boss}), LookupProcess("starting", sleeper)]
        return check(System(processes, lossy=False), [checked], mode=mode)

    early = result_of({}, SLEEPER).counterexample
    assert [event.input for event in early.events] == [Deliver(0, "wake up"), "falls asleep"]
    patient = SLEEPER | {"starting": {"falls asleep": Step("asleep"), "!wake up": DEFER}}
    assert result_of({}, patient).verdict == "holds"
    assert result_of({"repeats": WAKE_UP}, SLEEPER).verdict == "holds"
    refusing = SLEEPER | {"starting": {"falls asleep": Step("asleep"), "!wake up": Step("starting", (Send(0, "no"),))}}
    assert result_of({}, refusing).verdict == "violated"
    assert result_of({"!no": WAKE_UP}, refusing).verdict == "holds"


def test_a_duplicate_may_still_prevent_progress() -> None:
    worker = LookupProcess(
        "starting", {"starting": {"!wake up": Step("up")}, "up": {"!wake up": Step("x"), "go": Step("awake")}}
    )
    for checked in (WAKES[0], WAKES[2]):
        assert check(System([LookupProcess(WAKE_UP, {}), worker], lossy=False), [checked]).verdict == "violated"


def test_resending_forever_neither_avoids_an_input_nor_ends_a_deadlock() -> None:
    refuser = LookupProcess("starting", {"starting": {"!wake up": Step("starting", (Send(0, "no"),))}})
    boss = LookupProcess(WAKE_UP, {"boss": {"repeats": WAKE_UP, "gives up": Step("awake")}})
    assert check(System([boss, refuser]), [WAKES[0]]).verdict == "holds"
    stubborn = System([LookupProcess(WAKE_UP, {"boss": {"repeats": WAKE_UP}}), refuser])
    assert check(stubborn, [no_deadlock()]).verdict == "violated"
    assert check(stubborn, [WAKES[0]]).verdict == "violated"


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(sized(10, 300)))
def test_a_violation_on_a_perfect_network_is_one_on_the_default_network(seed: int) -> None:
    random = Random(seed)
    processes = [RandomProcess(random, pid) for pid in range(2)]
    for checked in RING_PROPERTIES.values():
        perfect = check(System(processes, Network.UNORDERED, lossy=False), [checked], mode="reference")
        reliable = check(System(processes, lossy=False), [checked], mode="reference")
        default = check(System(processes), [checked], mode="reference")
        for gentler, harsher in ((perfect, reliable), (reliable, default)):
            assert harsher.verdict == "violated" or gentler.verdict != "violated"
            if (found := harsher.counterexample) and found.loop_start is not None:
                assert found.states[found.loop_start] == found.states[-1]


def test_a_limit_after_the_search_of_states_is_no_proof(monkeypatch: pytest.MonkeyPatch) -> None:
    def expire(*_: Any) -> None:
        raise LimitError(Limit.at(LimitKind.TIME, 1))

    monkeypatch.setattr(liveness, "VISITS_PER_BUDGET_CHECK", 1)
    monkeypatch.setattr(Budget, "require_within_limits", expire)
    result = check(System([Moves("ab")]), [eventually("p", "z".__eq__)])
    assert (result.verdict, result.properties[0].verdict) == ("inconclusive", "inconclusive")


@pytest.mark.parametrize("checked", RING_PROPERTIES.values())
def test_abstraction_mode_refuses(checked: Any) -> None:
    with pytest.raises(UsageError, match='use mode="bfs"'):
        check(System([Moves()]), [checked], mode="abstraction")

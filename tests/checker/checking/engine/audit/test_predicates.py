"""In a user's own model, a test that never succeeds is an error only if the model shows that it is a mistake."""

import enum
from collections.abc import Callable
from dataclasses import dataclass, make_dataclass
from pathlib import Path
from typing import Any, Literal, NamedTuple

import pytest

from raftproof import (
    START,
    Deliver,
    ModelError,
    Property,
    Send,
    Step,
    System,
    always,
    always_step,
    check,
    eventually,
    shared_variables,
    simulate,
    sometimes,
)
from raftproof.cli.main import main
from tests.support.models.small import LookupProcess


class Mode(enum.Enum):
    IDLE = enum.auto()
    ACTIVE = enum.auto()
    BROKEN = enum.auto()


@dataclass(frozen=True)
class Ping:
    number: int


@dataclass(frozen=True)
class Abort:
    number: str


class Node(NamedTuple):
    mode: Mode = Mode.IDLE
    color: Literal["red", "green"] = "red"
    peer: int | None = None
    phase: str = "start"
    wrongly_annotated: int = "text"  # type: ignore[assignment]
    anything: Any = Mode.IDLE
    owner: Any = 0

    def is_broken(self) -> bool:
        return self.mode == "broken"  # type: ignore[comparison-overlap]


OtherPing = make_dataclass("Ping", ["number"], frozen=True)


class Pinger:
    """Two of these greet each other. Only with `faults` can they fail."""

    def __init__(self, faults: bool = False) -> None:
        self.faults = faults

    def initial(self, pid: int) -> Step:
        return Step(Node(), (Send(1 - pid, Ping(1)), Send(1 - pid, "stop"), Send(1 - pid, ("ack", pid))))

    def inputs(self, node: Node) -> list[str]:
        return ["wake", "stop"] if self.faults else ["wake"]

    def step(self, node: Node, input: Any) -> Step | None:
        if input == "wake":
            return Step(node._replace(mode=Mode.ACTIVE), outputs=("awake",))
        if input == "stop":
            return Step(node._replace(phase="Ready", color="blue"), (Send(0, Abort("all")),))  # type: ignore[arg-type]
        return Step(node._replace(peer=input.sender, phase="ready")) if isinstance(input.message, Ping) else None


SYSTEM = System([Pinger()] * 2)


def number_of(value: Any) -> int:
    if isinstance(value, Ping):
        return value.number
    return value.peer or 0


def never(expression: str) -> Property:
    names = globals() | {"START": START, "Deliver": Deliver}
    if "node" in expression:
        return always("P", eval(f"lambda node: not ({expression})", names))
    return always_step("P", eval(f"lambda before, input, step: not ({expression})", names))


MISTAKES = {
    "isinstance(input, Ping)": "test input.message instead",
    "input == Ping(1)": "test input.message instead",
    "isinstance(input, Deliver) and isinstance(input.message, OtherPing)": "expected tests.",
    "isinstance(input, Deliver) and input.message == Ping": "equals the class",
    "isinstance(input, Deliver) and input.sender == 'p0'": "expected the number 0",
    "input == Deliver(0, ('ACK', 0))": "expected 'ack'",
    "input == 'Wake'": "expected 'wake'",
    "'Awake' in step.outputs": "expected 'awake'",
    "any(isinstance(sent, Ping) for sent in step.sends)": "test step.sends[...].message instead",
    "any(sent.to == 'p1' for sent in step.sends)": "expected the number 1",
    "any(isinstance(output, Send) for output in step.outputs)": "are in step.sends",
    "node.mode == 'broken'": "expected Mode.BROKEN",
    "node.mode == 3": "expected Mode.IDLE, Mode.ACTIVE or Mode.BROKEN",
    "node.anything == 'broken'": "expected Mode.BROKEN",
    "node.color == 'grean'": "expected 'red' or 'green'",
    "node.peer == 'p1'": "expected the number 1",
    "node.owner == 'p1'": "expected the number 1",
    "node.phase == 'START'": "expected 'start'",
    "input == 'Ping'": "use isinstance with input.message",
    "node.is_broken()": "expected Mode.BROKEN",
    "node == Mode.BROKEN": "test state.mode instead",
    "node == 'start'": "test state.phase instead",
    "isinstance(node, Mode)": "test state.mode instead",
    "isinstance(node, Pinger)": "sees the state of a process: expected Node",
    "isinstance(node, Ping)": "expected Node; Ping occurs in input.message",
    "getattr(node, 'colour', None) == 'green'": "expected 'color'",
    "isinstance(step, Node)": "expected Step; Node occurs in state",
    "step.sends == []": "expected tuple",
    "isinstance(input, Deliver) and input.sender == 2": "expected a process number from 0 to 1",
    "any(to == -1 for to, _ in step.sends)": "expected a process number from 0 to 1",
}

CORRECT = [
    "node.phase == 'error'",
    "node.phase == 'Ready'",
    "node.color in ('green', 'blue')",
    "node.mode is Mode.BROKEN",
    "node.peer == 4",
    "node.wrongly_annotated == 'other text'",
    "node.anything == 'error'",
    "node == 'crashed'",
    "input == 'stop'",
    "input == 'crash'",
    "input == ('crash', 0)",
    "input is START and not step.sends",
    "isinstance(input, Deliver) and isinstance(input.message, Abort) and input.message.number == 'p1'",
    "input == Deliver(0, ('nack', 'p0'))",
    "hasattr(input, 'message') and getattr(input.message, 'number', 0) == 'all'",
    "'failed' in step.outputs",
    "isinstance(node, Abort)",
    "number_of(node) > 1",
    "any(isinstance(output, Ping) for output in step.outputs)",
    "getattr(node, 'error', None) is not None",
    "isinstance(input, Deliver) and input.sender in (1, 2) and input.message == 'wake'",
    "node.peer not in (None, '', 0, 1)",
]


@pytest.mark.parametrize(("expression", "correction"), MISTAKES.items())
def test_a_mistake_is_refused_with_its_correction(expression: str, correction: str) -> None:
    for run in (check, lambda *arguments: simulate(*arguments, seed=1, walks=3, steps=30)):
        with pytest.raises(ModelError, match="which is never true") as refusal:
            run(SYSTEM, [never(expression)])
        assert correction in str(refusal.value)


@pytest.mark.parametrize("expression", CORRECT)
def test_a_test_that_could_succeed_still_holds(expression: str) -> None:
    assert check(SYSTEM, [never(expression)]).verdict == "holds"
    assert simulate(SYSTEM, [never(expression)], seed=1, walks=1, steps=3).verdict == "not violated"


@pytest.mark.parametrize("expression", ["node.phase == 'Ready'", "node.color == 'blue'", "input == 'stop'"])
def test_other_bounds_do_make_such_a_test_succeed(expression: str) -> None:
    assert check(System([Pinger(faults=True)] * 2), [never(expression)]).verdict == "violated"


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["reference", "bfs", "abstraction"])
def test_every_mode_refuses_the_same_predicates(mode: Any) -> None:
    for expression in MISTAKES:
        with pytest.raises(ModelError, match="which is never true"):
            check(SYSTEM, [never(expression)], mode=mode)
    for expression in CORRECT:
        assert check(SYSTEM, [never(expression)], mode=mode).verdict == "holds"


@pytest.mark.parametrize("mode", ["variables", "reference"])
@pytest.mark.parametrize(
    "checked",
    [
        always("P", lambda light: light != "On"),
        always_step("P", lambda before, action, step: action != "Switch_on"),
        sometimes("P", lambda light: light == "On"),
        eventually("P", lambda light: light == "On"),
        eventually("P", lambda light: light == "on", unfair=lambda action: action == "switch-on"),
    ],
)
def test_shared_variables(checked: Property, mode: Any) -> None:
    with pytest.raises(ModelError, match=r"expected '(switch )?on'"):
        check(shared_variables("off", {"switch on": lambda light: "on"}), [checked], mode=mode)


@dataclass(frozen=True)
class Waiting:
    attempts: int = 0


@dataclass(frozen=True)
class Refused:
    attempt: int


class Client:
    def initial(self, pid: int) -> Waiting:
        return Waiting()

    def inputs(self, state: Any) -> list[str]:
        return ["timeout"] if state == Waiting() else []

    def step(self, state: Any, input: Any) -> Step:
        return Step(Waiting(1), (Send(0, Ping(1)),)) if input == "timeout" else Step(Refused(1))


class Server:
    """It refuses a message only if it is `strict`."""

    def __init__(self, start: Any = None, strict: bool = False) -> None:
        self.start = start or Node()
        self.strict = strict

    def initial(self, pid: int) -> Any:
        return self.start

    def inputs(self, state: Any) -> list[str]:
        return []

    def step(self, state: Any, input: Any) -> Step:
        return Step(Refused(0)) if self.strict else Step(state)


def never_in_the_cluster(condition: Callable[[Any], bool]) -> Property:
    return always("P", lambda states, _: not condition(states), "cluster")


def never_sends(message: Any) -> Property:
    return always_step("P", lambda before, input, step: all(sent.message != message for sent in step.sends))


@pytest.mark.parametrize("mode", [None, pytest.param("bfs", marks=pytest.mark.slow)])
@pytest.mark.parametrize(
    ("checked", "correction"),
    [
        (
            never_in_the_cluster(lambda states: isinstance(states[0], Waiting)),
            "expected Node; Waiting occurs in states",
        ),
        (never_in_the_cluster(lambda states: isinstance(states[1], Client)), "sees the state of a process"),
        (never_in_the_cluster(lambda states: states[0].mode == "idle"), "expected Mode.IDLE"),
        (never_in_the_cluster(lambda states: states.count(Mode.BROKEN) > 0), "test state.mode instead"),
        (never_sends("Ping"), "use isinstance with .*Ping"),
        (never_sends("timeout"), "test input instead"),
    ],
)
def test_processes_of_several_classes(checked: Property, correction: str, mode: Any) -> None:
    with pytest.raises(ModelError, match=correction):
        check(System([Server(), Client()]), [checked], mode=mode)


def test_a_process_may_have_the_states_that_its_code_mentions() -> None:
    checked = never_in_the_cluster(lambda states: isinstance(states[0], Refused))
    assert check(System([Server(), Client(), Server(Refused(0))]), [checked]).verdict == "holds"
    assert check(System([Server(strict=True), Client()]), [checked]).verdict == "violated"


class Crashed(NamedTuple):
    reason: str


def test_a_named_tuple_is_not_taken_for_another() -> None:
    sender = LookupProcess(Step(Waiting(), (Send(0, ("ping",)),)), {})
    crashed = never_in_the_cluster(lambda states: states[1] == Crashed("disk"))
    for start in (Node(), Refused(0)):
        assert check(System([Server(start), Client(), sender]), [crashed]).verdict == "holds"


def test_a_state_may_be_any_message_if_one_state_is_a_message() -> None:
    checked = always("P", lambda state: not isinstance(state, Abort))
    sender = LookupProcess(Step(Waiting(), (Send(0, Ping(1)), Send(0, Abort("all")))), {})
    processes = [sender, Client()]
    assert check(System([Server(Ping(0)), *processes]), [checked]).verdict == "holds"
    with pytest.raises(ModelError, match=r"Abort occurs in input\.message"):
        check(System([Server(), *processes]), [checked])


def test_a_predicate_gets_tuples_even_if_the_step_has_lists() -> None:
    rules: Any = {"idle": {"go": Step("sent", [Send(0, "m")], ["output"])}}  # type: ignore[arg-type]
    checked = always_step("P", lambda before, input, step: type(step.sends) is type(step.outputs) is tuple)
    assert check(System([LookupProcess("idle", rules)]), [checked]).verdict == "holds"


MODEL = """from raftproof import always, shared_variables
SYSTEM = shared_variables("off", {"switch": lambda light: "on"})
PROPERTIES = [always("Dark", lambda light: light != "ON")]
"""


@pytest.mark.parametrize("command", ["check", "simulate"])
def test_the_command_line_gives_one_line(command: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "light.py").write_text(MODEL)
    assert main([command, str(tmp_path / "light.py")]) == 2
    error = " ".join(capsys.readouterr().err.split())
    assert "light.py:3: the predicate of 'Dark' tests whether state equals 'ON', which is never true" in error

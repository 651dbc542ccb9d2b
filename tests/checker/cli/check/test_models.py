"""`check`, `simulate` and `explorer` on a model in a file."""

import json
import shlex
from pathlib import Path

import networkx as nx
import pytest

from raftproof.cli.main import main
from tests.conftest import ROOT
from tests.support.screens import assert_fits_the_screen, run_on_screen

PETERSON = str(ROOT / "examples/peterson.py")

CLOCK = """\
from raftproof import always, shared_variables

def tick(hour):
    if hour == 13:
        return 1
    if hour == 11:
        return None
    return hour + 1

SYSTEM = shared_variables(0, {"tick": tick})
PROPERTIES = [always("On the dial", lambda hour: hour < 12)]
"""

COUNTER = """\
from typing import NamedTuple
from raftproof import always, shared_variables

class State(NamedTuple):
    count: int

def is_small(state):
    return state.count < 3

SYSTEM = shared_variables([State(0), State(1)], {"add": lambda state: State(state.count + 1)}, constraint=is_small)
PROPERTIES = [always("Not 2", lambda state: state.count != 2), always("Below 4", lambda state: state.count < 4)]
"""

ONE_FINISHES = """\
from raftproof import Process, Step, System, always_eventually

class Worker(Process):
    def initial(self, pid):
        return "stuck" if pid else "busy"

    def inputs(self, state):
        return ["finishes"] if state == "busy" else []

    def step(self, state, input):
        return Step("done")

SYSTEM = System([Worker(), Worker()])
PROPERTIES = [always_eventually("Done", lambda state: state == "done")]
"""

FAILING_START = """\
from raftproof import System, always

class Broken:
    initial = inputs = step = lambda *_: {}["key"]

SYSTEM = System([Broken()])
PROPERTIES = [always("True", bool)]
"""


def test_petersons_lock_holds_under_the_named_fairness(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["check", PETERSON]) == 0
    shown = capsys.readouterr().out
    assert "weak fairness of each action" in shown
    assert "never did" not in shown


@pytest.mark.parametrize("command", [["check"], ["simulate", "--seed", "1"]])
def test_a_violation_is_saved(command: list[str], tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main([*command, f"{PETERSON}:WRONG", "--save", str(tmp_path), "--json", "-"]) == 1
    assert json.loads(capsys.readouterr().out)["verdict"] == "violated"
    assert "enter(0)" in (tmp_path / "peterson-mutual-exclusion.html").read_text(encoding="utf-8")


def test_lines_that_never_ran_are_listed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "queue.py").write_text(CLOCK, encoding="utf-8")
    assert main(["check", str(tmp_path / "queue.py")]) == 0
    assert "3 of 4 statements ran; line 5 never did\n" in capsys.readouterr().out


def test_a_function_that_is_never_called_is_listed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    actions = '{"tick": lambda hour: tick(hour) if hour > 20 else (hour + 1) % 12}'
    (tmp_path / "model.py").write_text(CLOCK.replace('{"tick": tick}', actions) + "print(1)", encoding="utf-8")
    assert main(["check", str(tmp_path / "model.py"), "--json", "-"]) == 0
    assert json.loads(capsys.readouterr().out)["coverage"]["missing_lines"] == [4, 5, 6, 8]


@pytest.mark.parametrize("result", ["Step(12)", "DEFER", "hour > 12 and 1"])
def test_an_action_must_return_a_state(result: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    source = CLOCK.replace("hour + 1", result).replace("import always", "import DEFER, Step, always")
    (tmp_path / "model.py").write_text(source, encoding="utf-8")
    assert main(["check", str(tmp_path / "model.py")]) == 2
    assert "the action tick returned" in capsys.readouterr().err


def test_a_module_beside_the_model_is_blamed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "broken_process.py").write_text(FAILING_START, encoding="utf-8")
    (tmp_path / "model.py").write_text("from broken_process import SYSTEM, PROPERTIES", encoding="utf-8")
    assert main(["check", str(tmp_path / "model.py")]) == 2
    assert "broken_process.py, line 4: KeyError" in capsys.readouterr().err


@pytest.fixture
def counter(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    monkeypatch.chdir(tmp_path)
    Path("counter.py").write_text(COUNTER, encoding="utf-8")
    return "counter.py"


def test_the_graph_shows_variables_violations_and_the_constraint(counter: str) -> None:
    assert main(["check", counter, "--graph", "states.dot"]) == 1
    dot = Path("states.dot").read_text(encoding="utf-8")
    assert dot.count("peripheries=2") == 2
    assert r'2 [label="2 violates Not 2\lcount = 2\l"' in dot
    assert r'3 [label="3\lcut off by the constraint\lcount = 3\l"' in dot
    assert '2 -> 3 [label="add"]' in dot


def test_a_graph_and_json_alone_on_stdout(counter: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["check", counter, "--property", "Below 4", "--graph", "states.graphml", "--json", "-"]) == 0
    document = json.loads(capsys.readouterr().out)
    assert (document["state_constraint"], document["cut_off"], document["states"]) == ("is_small", 1, 4)
    graph = nx.read_graphml("states.graphml", node_type=int)
    assert [node for node, is_cut_off in graph.nodes(data="cut_off") if is_cut_off] == [3]
    assert list(graph.edges()) == [(0, 1), (1, 2), (2, 3)]


@pytest.mark.parametrize(
    ("options", "error"),
    [
        (["--graph", "states.svg"], "invalid --graph states.svg"),
        (["--graph", "states.dot", "--graph-max-states", "3"], "allow more with --graph-max-states"),
    ],
)
def test_an_impossible_graph_is_refused(
    counter: str, options: list[str], error: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["check", counter, *options]) == 2
    assert error in capsys.readouterr().err
    assert not Path(options[1]).exists()


def test_the_graph_of_a_model_with_messages(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["check", f"{ROOT}/examples/lease_lock.py", "--graph", str(tmp_path / "states.dot")]) == 0
    assert "states.dot: 280 states, 610 transitions." in capsys.readouterr().out
    assert "p1 receives" in (tmp_path / "states.dot").read_text(encoding="utf-8")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "not_covered"),
    [
        ("textbook/allocator.py", "deadlock and larger bounds"),
        ("peterson.py --property 'Mutual exclusion'", "2 other properties, deadlock, liveness"),
    ],
)
def test_a_success_fits_the_screen(arguments: str, not_covered: str, capsys: pytest.CaptureFixture[str]) -> None:
    code, shown = run_on_screen(f"check {shlex.quote(str(ROOT))}/examples/{arguments}", capsys)
    assert code == 0
    assert_fits_the_screen(shown)
    assert f"Not covered: {not_covered}" in shown
    assert shown.splitlines()[-1].startswith("HOLDS")


def test_a_goal_of_some_process_is_pointed_out(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "model.py").write_text(ONE_FINISHES, encoding="utf-8")
    assert main(["check", str(tmp_path / "model.py")]) == 0
    assert "Not covered: whether every process reaches the goals" in capsys.readouterr().out


def test_a_limit_is_no_pass() -> None:
    assert main(["check", PETERSON, "--max-states", "3"]) == 3


def test_a_model_with_messages() -> None:
    assert main(["check", f"{ROOT}/examples/lease_lock.py:WRONG"]) == 1


def test_the_explorer_shows_a_model(tmp_path: Path) -> None:
    assert main(["explorer", PETERSON, "--html", str(tmp_path / "page.html")]) == 0
    assert "wants" in (tmp_path / "page.html").read_text(encoding="utf-8")


@pytest.mark.parametrize("command", ["check", "simulate", "explorer"])
@pytest.mark.parametrize(
    ("source", "arguments", "error"),
    [
        ("", ["other.py"], "cannot read other.py: there is no such file"),
        ("def (", ["model.py"], "model.py, line 1: SyntaxError"),
        ("\n1 / 0", ["model.py"], "model.py, line 2: ZeroDivisionError"),
        ("raise SystemExit(0)", ["model.py"], "model.py, line 1: SystemExit"),
        (FAILING_START, ["model.py"], "model.py, line 4: KeyError: 'key'"),
        ("", ["model.py"], "model.py: expected SYSTEM = System"),
        (CLOCK, ["model.py:SYSTEN"], "did you mean 'SYSTEM'?"),
        (CLOCK + "PROPERTIES = [1]", ["model.py"], "expected a list of properties"),
        (CLOCK + "PROPERTIES = []", ["model.py"], "expected a list of properties"),
        (CLOCK + "PROPERTIES = [always('P', lambda a, b: False, 'pair')]", ["model.py"], "only one process"),
        (FAILING_START.replace("*_", "self"), ["model.py"], "expected initial(self, pid)"),
        (CLOCK, ["model.py", "--servers", "3"], "--servers cannot be combined with a model file"),
    ],
)
def test_bad_input_gets_one_line(
    command: str,
    source: str,
    arguments: list[str],
    error: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("model.py").write_text(source, encoding="utf-8")
    assert main([command, *arguments]) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert error in line


@pytest.mark.parametrize(
    ("setting", "error"),
    [
        ("N", "expected NAME=VALUE"),
        ("K=1", "expected a constant of"),
        ("N=many", "expected a value such as 6"),
    ],
)
def test_an_invalid_setting_is_refused(setting: str, error: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["check", str(ROOT / "examples/textbook/token_ring.py"), "--set", setting]) == 2
    assert error in capsys.readouterr().err

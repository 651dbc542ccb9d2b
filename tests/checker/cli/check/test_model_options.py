"""An option that a model file cannot use is refused for its own reason."""

from pathlib import Path

import pytest

from raftproof.cli.main import main

MODEL = """\
from raftproof import always, shared_variables

SYSTEM = shared_variables(0, {"count": lambda n: (n + 1) % 4})
PROPERTIES = [always("Small", lambda n: n < 4)]
"""


@pytest.fixture(autouse=True)
def model(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "model.py").write_text(MODEL)
    monkeypatch.chdir(tmp_path)


def test_a_simulation_keeps_within_any_number_of_workers() -> None:
    assert main(["simulate", "model.py", "--workers", "2", "--steps", "5", "--walks", "1"]) == 0


@pytest.mark.parametrize(
    ("command", "cause"),
    [
        ("simulate model.py --workers 0", "workers"),
        ("simulate model.py --ray local", "walks run in this process"),
        ("simulate model.py --trace out.jsonl", "the trace format"),
        ("simulate model.py --mutant half-rounded-down", "changes Raft"),
        ("simulate model.py --servers 3", "its own bounds"),
        ("check model.py --list", "the built-in suite"),
        ("check model.py --exploration any", "the built-in suite"),
        ("check model.py --cases 2", "cannot be split"),
        ("check model.py --cut s0-s1", "its own bounds"),
        ("explorer model.py --rules rules:Mine --html out.html", "changes Raft"),
        ("explorer run.json --terms 7 --html out.html", "--terms cannot be combined with run.json"),
    ],
)
def test_a_refusal_names_its_cause(command: str, cause: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(command.split()) == 2
    error = capsys.readouterr().err
    assert cause in error
    assert "bounds" in cause or "bounds" not in error

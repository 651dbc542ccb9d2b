"""Initial values: given, or suggested when one explains a reject."""

from pathlib import Path
from typing import Any

import pytest

from raftproof import judge_history
from raftproof.cli.main import main
from raftproof.common.errors import FormatError
from raftproof.judging.history import ClientEvent, KeyValue

BEGAN_WITH_0 = """{:process 0, :type :invoke, :f :read, :value nil}
{:process 0, :type :ok, :f :read, :value 0}
"""


def reads(*told: tuple[Any, Any]) -> list[ClientEvent]:
    """Return successive reads of keys, with their results."""
    return [
        event
        for key, value in told
        for event in (ClientEvent("invoke", 1, "read", key), ClientEvent("ok", 1, "read", key, result=value))
    ]


def write(key: Any, value: Any) -> list[ClientEvent]:
    return [ClientEvent("invoke", 1, "write", key, value), ClientEvent("ok", 1, "write", key)]


def reason(events: list[ClientEvent], **options: Any) -> str:
    judgement = judge_history(events, model="register", **options)
    assert judgement.violation is not None
    _, separator, advice = judgement.violation.reason.partition("; ")
    return separator + advice


def test_the_command(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "history.edn"
    file.write_text(BEGAN_WITH_0, encoding="utf-8")
    command = ["judge", "history", str(file), "--model", "register"]
    assert main(command) == 1
    out = " ".join(capsys.readouterr().out.split())
    assert "; the history would be linearizable with the initial value 0: if that is correct, use --initial 0 " in out
    assert "- a register that was never written holds nil" in out
    assert main([*command, "--initial", "0"]) == 0
    assert "- a register that was never written holds 0" in capsys.readouterr().out
    assert main([*command, "--initial", "1"]) == 1
    for bad in ("[", "1 2", "", "]["):
        assert main([*command, "--initial", bad]) == 2
        assert capsys.readouterr().err.startswith(
            f"raftproof: {tmp_path}/history.edn: invalid --initial {bad!r}: expected a value as in the history"
        )


@pytest.mark.parametrize(
    ("form", "lines", "value"),
    [
        ("jepsen", ["INFO  jepsen.util - 0 :invoke :read nil", "INFO  jepsen.util - 0 :ok :read 3"], "3"),
        (
            "porcupine",
            [
                '{:process 0, :type :invoke, :f :get, :key "k", :value nil}',
                '{:process 0, :type :ok, :f :get, :key "k", :value "a b"}',
            ],
            '"a b"',
        ),
        (
            "json",
            [
                '{"type": "invoke", "process": 1, "f": "get"}',
                '{"type": "ok", "process": 1, "f": "get", "result": true}',
            ],
            "true",
        ),
    ],
)
def test_each_format_has_its_own_values(
    form: str, lines: list[str], value: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "history"
    file.write_text("\n".join(lines), encoding="utf-8")
    model = [] if form != "json" else ["--model", "keyvalue"]
    command = ["judge", "history", str(file), "--format", form, *model]
    assert main(command) == 1
    assert f"the initial value {value}:" in " ".join(capsys.readouterr().out.split())
    assert main([*command, "--initial", value]) == 0


def test_a_value_that_explains_nothing_is_not_named() -> None:
    assert reason(reads((None, 0), (None, 1))) == ""
    assert reason([*write(None, 1), *reads((None, 0))]) == ""
    assert reason([*reads((None, 0)), *write(None, 1), *reads((None, 0))]) == ""


def test_a_successful_compare_and_set_reveals_the_initial_value() -> None:
    events = [ClientEvent("invoke", 1, "cas", value=(4, 5)), ClientEvent("ok", 1, "cas", value=(4, 5), result=True)]
    assert "--initial 4" in reason(events)
    assert judge_history(events, model="register", initial=4).is_accepted


def test_keys_that_began_with_the_same_value() -> None:
    events = [*reads(("x", 0), ("y", 0)), *write("z", 1)]
    assert "the history would be linearizable with the initial value 0" in reason(events)
    assert judge_history(events, model="register", initial=0).is_accepted


def test_keys_that_began_with_different_values() -> None:
    """No single value explains them, so the advice is an unknown value."""
    events = reads(("x", 0), ("y", 1))
    assert reason(events).endswith("use --initial unknown")
    assert "this key would be linearizable with the initial value 0, but not all others" in reason(events)
    assert "--initial 0" not in reason(reads(("x", 0), ("y", None)))
    assert judge_history([*write("x", 0), *write("y", 1), *events], model="register").is_accepted


def test_a_deleted_key_is_empty_despite_an_initial_value() -> None:
    events = [ClientEvent("invoke", 1, "delete"), ClientEvent("ok", 1, "delete"), ClientEvent("invoke", 1, "get")]
    for result, answer in ((None, "accept"), (0, "reject")):
        judged = judge_history([*events, ClientEvent("ok", 1, "get", result=result)], model=KeyValue(), initial=0)
        assert judged.verdict == answer


def test_a_history_may_tell_its_initial_value(tmp_path: Path) -> None:
    file = tmp_path / "history.jsonl"
    lines = [
        '{"schema": "raftproof/history/1", "initial": 0}',
        '{"type": "invoke", "process": 1, "f": "read"}',
        '{"type": "ok", "process": 1, "f": "read", "result": 0}',
    ]
    file.write_text("\n".join(lines), encoding="utf-8")
    assert judge_history(file, format="json", model="register").is_accepted
    with pytest.raises(FormatError, match="invalid initial value: Expected `object`, got `int`"):
        judge_history([ClientEvent("invoke", 1, "get", "k")], model="etcd", initial=0)

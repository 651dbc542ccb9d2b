"""The command `raftproof judge lockstep`, its files and its exit codes."""

import json
import shlex
from pathlib import Path

import pytest

from raftproof.adapter import judge_trace, replay_lockstep
from raftproof.adapter import shrinking as schedules
from raftproof.cli.main import main
from tests.checker.adapter.lockstep.adapters import COMMAND

PEER = shlex.join(COMMAND)


def lockstep(*arguments: str) -> int:
    return main(["judge", "lockstep", "--adapter", PEER, *arguments])


@pytest.mark.thorough
def test_a_correct_adapter(capsys: pytest.CaptureFixture[str]) -> None:
    assert lockstep("--steps", "800", "--seed", "1", "--json", "-") == 0
    document = json.loads(capsys.readouterr().out)
    assert (document["verdict"], document["unit"], document["violation"]) == ("accept", "steps", None)
    assert document["details"]["statistics"]["recoveries"] == {"count": 2, "reference": 2}


def test_a_script(capsys: pytest.CaptureFixture[str]) -> None:
    assert lockstep("--script", "figure-8") == 0
    assert main(["judge", "lockstep", "--script", "figure-8", "--adapter", f"{PEER} --mutant commit-old-terms"]) == 1
    assert "Leader Completeness" in capsys.readouterr().out
    assert lockstep("--script", "figure-8", "--check-adapter") == 2


def test_a_wrong_adapter_is_saved_and_replayed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "new" / "found.json"
    adapter = f"{PEER} --mutant compare-term-only"
    assert main(["judge", "lockstep", "--adapter", adapter, "--steps", "2000", "--seed", "1", "--save", str(file)]) == 1
    out = capsys.readouterr().out
    command = out[out.index("to run it again: ") :].removeprefix("to run it again: ").splitlines()[0]
    assert main(shlex.split(command)[1:]) == 1
    again = capsys.readouterr().out
    breaks = [line for line in out.splitlines() if "  breaks Leader Completeness" in line]
    assert breaks
    assert breaks == [line for line in again.splitlines() if "  breaks " in line]
    schedule = [line for line in out.splitlines() if line.startswith("  1") or " -> " in line]
    assert schedule == [line for line in again.splitlines() if line in schedule]
    assert any("receives RequestVote(term 1, " in line for line in schedule)
    assert main(["judge", "lockstep", "--adapter", PEER, "--replay", str(file)]) == 3  # the last message is never sent
    trace = tmp_path / "trace.jsonl"
    found = schedules.read_schedule(file)
    trace.write_bytes(b"".join(schedules.msgspec.json.encode(line) + b"\n" for line in (found.header, *found.trace)))
    judged = judge_trace(trace)
    assert judged.violation is not None
    assert judged.violation.rule == found.rule == "Leader Completeness"


@pytest.mark.thorough
def test_a_schedule_that_is_not_possible_says_nothing(tmp_path: Path) -> None:
    file = tmp_path / "found.json"
    adapter = [*COMMAND, "--mutant", "send-before-persist"]
    assert (
        main(
            [
                "judge",
                "lockstep",
                "--adapter",
                shlex.join(adapter),
                "--steps",
                "2000",
                "--seed",
                "1",
                "--save",
                str(file),
            ]
        )
        == 1
    )
    schedule = schedules.read_schedule(file)
    changed = schedules.msgspec.structs.replace(
        schedule, events=[e for e in schedule.events if e.do != "deliver"] + [schedule.events[-1]] * 2
    )
    schedules.write_schedule(changed, file)
    judgement = replay_lockstep(COMMAND, file)
    assert judgement.verdict == "inconclusive"
    assert "were not possible or had no effect" in judgement.inconclusive_reason


NO_SUCH_SERVER = """{"format": "raftproof/lockstep/1", "servers": ["1"], "network": "any", "seed": 1, "rule": "",
"reason": "", "peer": "", "trace": [], "header": {"format": "raftproof/trace/1", "servers": ["1"]},
"events": [{"number": 8, "do": "timeout", "server": "2"}]}"""

BAD_FILES = {
    "a server that is not there": (NO_SUCH_SERVER, "event 8 names server '2', which is not in `servers`"),
    "missing": (None, "found.json: No such file or directory"),
    "no JSON": ("hello", "invalid lockstep schedule: JSON is malformed"),
    "another thing": ("{}", "invalid lockstep schedule: Object missing required field"),
}


@pytest.mark.parametrize(("text", "complaint"), BAD_FILES.values(), ids=BAD_FILES)
def test_a_bad_file(text: str | None, complaint: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "found.json"
    if text is not None:
        file.write_text(text)
    assert lockstep("--replay", str(file)) == 2
    assert complaint in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        (["--network", "tcp"], "unknown network 'tcp': expected one of duplicating, unordered, fifo"),
        (["--servers", "99"], "invalid servers 99: expected an integer from 1 to 9"),
        (["--steps", "0"], "steps is too small: 0"),
    ],
)
def test_a_bad_request(arguments: list[str], complaint: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert lockstep(*arguments) == 2
    assert complaint in capsys.readouterr().err

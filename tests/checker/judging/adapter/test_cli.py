"""The command `raftproof judge adapter`: its options, its files, its exit codes, and Ctrl-C."""

import json
import os
import re
import shlex
import signal
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from raftproof import judge_trace, replay_schedule
from raftproof.cli.main import main
from raftproof.judging.adapter.reference import ReferenceAdapter
from tests.checker.judging.adapter.adapters import REFERENCE, mutant, two_leaders
from tests.conftest import ROOT
from tests.support.sizes import sized

Capture = pytest.CaptureFixture[str]


def judge(*arguments: str) -> int:
    return main(["judge", "adapter", *arguments])


@pytest.mark.slow
def test_a_correct_adapter_is_accepted(capsys: Capture) -> None:
    assert judge(REFERENCE, "--effort", "0.002", "--servers", "1", "--workers", "1", "--json", "-") == 0
    document = json.loads(capsys.readouterr().out)
    assert (document["verdict"], document["unit"], document["violation"]) == ("accept", "steps", None)
    assert all(document["details"][part] for part in ("questions", "sampled", "skipped"))


@pytest.mark.slow
def test_a_finding_is_saved_and_replayed(tmp_path: Path, capsys: Capture) -> None:
    directory = tmp_path / "new" / "found"
    options = ["--only", "scripts", "--servers", "4", "--workers", "1", "--junit", str(tmp_path / "junit.xml")]
    assert judge(f"{REFERENCE} --mutant change-before-own-commit", *options, "--save", str(directory)) == 1
    out, err = capsys.readouterr()
    assert "finding: Leader Completeness is violated" in err
    assert (directory / "report.html").is_file()
    assert "<failure" in (tmp_path / "junit.xml").read_text(encoding="utf-8")
    assert main(shlex.split(out.partition("To repeat finding 1: raftproof")[2].splitlines()[0])) == 1
    again = capsys.readouterr().out
    steps = re.compile(r"^ +\d+\. server .*", re.MULTILINE)
    assert steps.findall(out)
    assert steps.findall(out) == steps.findall(again)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("workers", "stop"), sized([("1", signal.SIGINT)], plus=[("2", signal.SIGINT), ("2", signal.SIGTERM)])
)
def test_ctrl_c_keeps_the_findings(workers: str, stop: signal.Signals, tmp_path: Path) -> None:
    """The budget is far too large to end by itself."""
    options = ["--effort", "1000", "--workers", workers, "--save", str(tmp_path)]
    with subprocess.Popen(
        [sys.executable, "-m", "raftproof", "judge", "adapter", f"{REFERENCE} --mutant half-rounded-down", *options],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # a background job ignores it
    ) as process:
        assert any("finding: " in line for line in process.stderr)
        os.killpg(process.pid, stop)  # as a terminal does, or a CI job at its limit
        out, err = process.communicate()
    assert (process.returncode, out[:6]) == (1, "REJECT")
    assert "The suite has ended early (interrupted)" in out
    assert "Traceback" not in err
    assert (tmp_path / "report.html").is_file()
    (file,) = tmp_path.glob("finding-1-*.json")
    assert replay_schedule(mutant("half-rounded-down"), file).verdict == "reject"


def test_a_saved_schedule_has_a_trace_for_judge_trace(tmp_path: Path) -> None:
    saved = two_leaders()
    file = tmp_path / "trace.jsonl"
    file.write_bytes(msgspec.json.Encoder().encode_lines([saved.header, *saved.trace]))
    assert judge_trace(file).violation.requirement == saved.requirement == "Election Safety"


def test_a_schedule_that_is_not_possible_says_nothing() -> None:
    saved = two_leaders()
    without_timeouts = tuple(event for event in saved.events if event.do != "timeout")
    judgement = replay_schedule(ReferenceAdapter(), msgspec.structs.replace(saved, events=without_timeouts))
    assert judgement.verdict == "inconclusive"
    assert "requests were not possible" in judgement.inconclusive_reason


def test_a_committed_schedule_is_replayed() -> None:
    file = ROOT / "tests/data/schedules/two-leaders.json"
    assert replay_schedule(mutant("half-rounded-down"), file).violation.requirement == "Election Safety"
    assert replay_schedule(ReferenceAdapter(), file).is_accepted


NO_SUCH_SERVER = """{"format": "raftproof/schedule/1", "servers": ["1"], "network": "duplicating", "seed": 1,
"requirement": "", "reason": "", "peer": "", "trace": [], "numbered_steps": [],
"header": {"format": "raftproof/trace/1", "servers": ["1"]},
"events": [{"number": 8, "do": "timeout", "server": "2"}]}"""

BAD_FILES = {
    "an unknown server": (NO_SUCH_SERVER, "event 8 names server '2', which is not in `servers`"),
    "a later format": (NO_SUCH_SERVER.replace("schedule/1", "schedule/2"), "the format is 'raftproof/schedule/2'"),
    "missing": (None, "found.json: No such file or directory"),
    "no JSON": ("hello", "not an adapter schedule: JSON is malformed"),
    "another object": ("{}", "not an adapter schedule: Object missing required field"),
}


@pytest.mark.parametrize(("text", "complaint"), BAD_FILES.values(), ids=BAD_FILES)
def test_a_bad_file_gets_one_line(text: str | None, complaint: str, tmp_path: Path, capsys: Capture) -> None:
    file = tmp_path / "found.json"
    if text is not None:
        file.write_text(text)
    assert judge("never-started", "--replay", str(file)) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert complaint in line


@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "complaint"),
    [
        ("--network tcp", "unknown network 'tcp': expected one of duplicating, unordered, fifo"),
        ("--servers 0", "invalid servers 0: expected 1 to 9"),
        ("--servers 10", "invalid servers 10: expected 1 to 9"),
        ("--seed -1", "invalid seed -1"),
        ("--effort 0", "invalid effort 0.0"),
        ("--effort nan", "invalid effort nan"),
        ("--workers 0", "invalid --workers 0"),
        ("--max-seconds -1", "invalid"),
        ("--only script", "did you mean 'scripts'?"),
        ("--rules mine:Raft", "cannot load --rules mine:Raft"),
        ("--replay x --effort 2", "--replay cannot be combined with --effort"),
        ("--replay x --only random", "--replay cannot be combined with --only"),
        ("--replay x --seed 0", "--replay cannot be combined with --seed"),
    ],
)
def test_invalid_options_get_one_line(options: str, complaint: str, capsys: Capture) -> None:
    assert judge(REFERENCE, *options.split()) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert complaint in line

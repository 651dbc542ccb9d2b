"""`raftproof check --adapter`: its options, its report and its files."""

import json
import shlex
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path

import pytest

from raftproof.cli.main import main
from raftproof.judging.adapter.protocol import Adapter
from raftproof.judging.adapter.reference import ReferenceAdapter
from tests.checker.judging.adapter.adapters import REFERENCE, mutant
from tests.checker.judging.adapter.model_checking.support import declaring, without_self_check

TINY = "--servers 2 --terms 1 --writes 0 --crashes 0"

Check = Callable[..., tuple[int, str]]


@pytest.fixture
def check(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Check:
    """Return a function that runs the command on an adapter in this process, and returns its exit code and output."""

    def run(options: str, adapter: Adapter | None = None) -> tuple[int, str]:
        for module in ("judging.adapter.model_checking.api", "cli.check.adapter"):
            monkeypatch.setattr(f"raftproof.{module}.running", lambda *_: nullcontext(adapter or ReferenceAdapter()))
        with without_self_check():
            code = main(["check", "--adapter", "./adapter", *shlex.split(options)])
        output = capsys.readouterr()
        return code, output.out or output.err

    return run


@pytest.mark.slow
def test_the_default_explorations_finish_and_fit_the_screen(check: Check, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    code, text = check("")
    assert (code, text.count("✓")) == (0, 7)
    assert len(text.splitlines()) <= 24
    assert max(map(len, text.splitlines())) <= 80


def test_the_report_names_the_bounds_and_the_assumption(check: Check) -> None:
    code, text = check(f"{TINY} --candidates 1:2", declaring(can=["run"], network="fifo"))
    assert code == 0
    assert all(part in " ".join(text.split()) for part in ("server 2", "fifo", "equal hashes", "HOLDS: raftimpl"))


@pytest.mark.parametrize("limit", ["--max-states 2", "--max-depth 1", "--max-memory 1M"])
def test_a_limit_leaves_an_exploration_open(limit: str, check: Check) -> None:
    code, text = check(f"--exploration one-server {limit} --json -")
    document = json.loads(text)
    assert (code, document["verdict"], document["established"]) == (3, "inconclusive", None)
    assert [(summary["name"], summary["ending"]) for summary in document["explorations"]] == [("one server", "limit")]


def test_saving_a_counterexample_keeps_the_findings_of_the_judge(check: Check, tmp_path: Path) -> None:
    finding = tmp_path / "finding-1-election-safety.json"
    finding.write_text("evidence")
    code, text = check(f"{TINY} --save {tmp_path} --json -", mutant("half-rounded-up"))
    assert (code, finding.read_text()) == (1, "evidence")
    assert (tmp_path / json.loads(text)["counterexamples"][0]["file"]).is_file()


@pytest.mark.slow
def test_a_violation_names_its_guard_and_is_replayed(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    buggy = f"{REFERENCE} --mutant half-rounded-up"
    assert main(["check", "--adapter", buggy, *TINY.split(), "--save", str(tmp_path)]) == 1
    out = capsys.readouterr().out
    assert "VIOLATED: Election Safety" in out
    assert "Raft forbids this (lead-without-a-quorum)" in out
    assert main(shlex.split(out.partition("To repeat it: raftproof")[2])) == 1
    assert "Raft forbids this (lead-without-a-quorum)" in capsys.readouterr().out


@pytest.mark.slow
def test_an_allowed_deviation_holds_but_is_named(check: Check) -> None:
    bounds = f"{TINY} --candidates 1:1 --changes 1"
    hasty = mutant("change-before-own-commit")
    code, text = check(bounds, hasty)
    assert code == 5
    assert "with --allow change-before-an-own-commit" in text
    code, text = check(f"{bounds} --allow change-before-an-own-commit", hasty)
    assert code == 0
    assert "change-before-an-own-commit (unsafe)" in " ".join(text.split())


def test_the_list_has_only_what_the_adapter_can_follow(check: Check) -> None:
    code, text = check("--list", declaring(can=["run"]))
    assert code == 0
    assert "raftproof check --adapter ./adapter --exploration 'Figure 8'" in text
    assert "snapshots" not in text


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ("--exploration one-servr", "did you mean 'one server'?"),
        ("--exploration snapshots", 'expected "compact"'),
        ("--exploration snapshots --terms 1", "--exploration cannot be combined with bounds"),
        ("--reads 1", 'expected "read"'),
        ("--network duplicating", "give --network unordered"),
        ("--allow nonsense", "unknown guard or action"),
        ("--mutant forget-log", "--mutant cannot be combined with --adapter"),
        ("model.py", "cannot be combined with --adapter"),
        ("--property liveness", "for liveness, use raftproof judge adapter"),
        ("--cases 2", "--cases cannot be combined with --adapter"),
        ("--graph states.dot", "--graph cannot be combined with --adapter"),
        ("--saved-commits", "only to raftproof's own Raft"),
        ("--mode variables", "--mode variables cannot be combined with --adapter"),
    ],
)
def test_invalid_options_get_one_line(options: str, said: str, check: Check) -> None:
    code, text = check(options, declaring(can=["run"]))
    assert (code, text.count("\n")) == (2, 1)
    assert said in text


@pytest.mark.parametrize("options", ["", TINY, "--list"])
def test_an_adapter_without_hashes(options: str, check: Check) -> None:
    code, text = check(options, declaring(can=[]))
    assert code == 2
    assert "cannot be explored without hashes" in text


def test_allow_needs_an_adapter(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["check", "--allow", "lead-without-a-quorum"]) == 2
    assert "add --adapter" in capsys.readouterr().err

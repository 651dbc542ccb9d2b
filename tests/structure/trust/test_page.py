"""The page about trust names every file that runs between the input and the exit code of a verdict."""

import shlex
from pathlib import Path
from typing import Any

import pytest
import typer

from raftproof.checking.report.json_and_itf import counterexample_document
from raftproof.cli.exit_codes import INTERNAL_ERROR
from raftproof.cli.main import main
from tests.checker.common.test_verdict import WITHOUT_VERDICT
from tests.conftest import ROOT
from tests.structure.trust.commands import HISTORIES, RUNS, Run, write_counterexample
from tests.structure.trust.page import SECTIONS, all_trusted_rows, anchor_of, excused_for, trusted_for
from tests.structure.trust.tracing import Call, file_of, files_used_by, read_logs, run_traced
from tests.support.programs import COMMANDS
from tests.support.sizes import sized
from tests.support.toolchains import supported_go

SECTION_OF = {run: anchor_of(heading) for heading, runs in RUNS.items() for run in runs}
QUICK = ("check-violated", "quorum-rule", "history-rejected")


def trusted_anywhere() -> set[Path]:
    return {file for row in all_trusted_rows() for file in row.files}


def names_of(files: set[Path]) -> list[str]:
    return sorted(str(file.relative_to(ROOT)) for file in files)


@pytest.mark.slow
@pytest.mark.parametrize(
    "run", sized([run for run in SECTION_OF if run.name in QUICK], SECTION_OF), ids=lambda run: run.name
)
def test_every_file_that_runs_is_listed_or_excused(run: Run, tmp_path: Path) -> None:
    section = SECTION_OF[run]
    if section == "accept-for-threads":
        supported_go()
    if run.write_input:
        run.write_input(tmp_path)
    finished = run_traced([word.format(out=tmp_path) for word in shlex.split(run.command)], tmp_path / "logs")
    assert finished.returncode == run.exit_code, finished.stdout + finished.stderr

    used = read_logs(tmp_path / "logs")
    assert used.after_exit_code, "no call of `exit_code` was recorded"
    unlisted = names_of(used.before_exit_code - trusted_for(section))
    assert not unlisted, f"list {unlisted} in trust.md#{section}, or call `exit_code` before using them"
    unexcused = names_of(used.after_exit_code - excused_for(section) - trusted_anywhere())
    assert not unexcused, f"trust.md neither lists {unexcused} nor excuses them for #{section}"


@pytest.mark.slow
def test_workers_are_traced_but_imports_are_not(tmp_path: Path) -> None:
    histories = [f"{HISTORIES}/stale-read.log", f"{HISTORIES}/read-your-write.log"]
    run_traced(["judge", "history", *histories, "--workers", "2"], tmp_path / "logs")
    assert len(list(tmp_path.glob("logs/*.calls"))) > 1
    used = read_logs(tmp_path / "logs")
    assert file_of("raftproof.judging.history.linearizability") in used.before_exit_code
    assert file_of("raftproof.judging.report.history_picture.layout") not in used.before_exit_code


@pytest.mark.slow
def test_forked_workers_are_traced(tmp_path: Path) -> None:
    run_traced(["check", "--exploration", "one server", "--max-states", "10"], tmp_path / "logs")
    logs = [log.read_text(encoding="utf-8") for log in tmp_path.glob("logs/*.calls")]
    (fork_server_log,) = (log for log in logs if '"serve_forks"' in log and '"exit_code"' not in log)
    assert '"AbstractionSearch.run"' in fork_server_log


def test_a_function_uses_the_files_of_its_constants() -> None:
    call = Call(str(file_of("raftproof.cli.exit_codes")), "exit_code", ["NEGATIVE"])
    assert file_of("raftproof.common.verdict") in files_used_by([call])


def test_every_command_with_a_verdict_is_traced() -> None:
    traced = {name for name in COMMANDS for run in SECTION_OF if run.command.startswith(name)}
    assert COMMANDS.keys() - traced == WITHOUT_VERDICT | {"demo"}


def test_no_verdict_rests_on_an_excused_file() -> None:
    excused = {file for section in SECTIONS for file in excused_for(section)}
    assert excused
    assert names_of(excused & trusted_anywhere()) == []


def test_the_trusted_files_and_their_tests_exist() -> None:
    for row in all_trusted_rows():
        assert all(file.is_file() for file in row.files), row.claim
        assert row.tests, row.claim
        assert [test for test in row.tests if not (ROOT / test).is_file()] == []


def test_a_report_cannot_end_the_command_with_success(monkeypatch: pytest.MonkeyPatch) -> None:
    def stop(*_: object) -> None:
        raise typer.Exit

    monkeypatch.setattr("raftproof.cli.judge.history.print_judgement", stop)
    assert main(["judge", "history", str(ROOT / HISTORIES / "stale-read.log")]) == INTERNAL_ERROR


def test_a_wrong_description_does_not_change_a_replay(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def describe_wrongly(*arguments: Any) -> dict[str, Any]:
        document = counterexample_document(*arguments)
        events = [event | {"pid": 0} for event in document["events"]]
        return document | {"property": "Log Matching", "events": events}

    monkeypatch.setattr("raftproof.checking.report.counterexample_file.counterexample_document", describe_wrongly)
    write_counterexample(tmp_path)
    assert main(["replay", str(tmp_path / "half-rounded-down-election-safety.json")]) == 1

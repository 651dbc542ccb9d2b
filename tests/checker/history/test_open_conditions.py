"""Input that was skipped although it may show a fault makes the verdict inconclusive, unless the user allows it."""

import json
from pathlib import Path

import pytest

from raftproof.cli.main import main
from raftproof.errors import UsageError
from raftproof.history import judge_history
from tests.checker.history.test_gaps import COMPLETE, TEXT, write_run

STALE = "ok write 1; ok write 2; ok read nil > 1"


def assert_open_unless_allowed(source: Path, name: str, text: str) -> None:
    judgement = judge_history(source)
    assert judgement.verdict == "inconclusive"
    assert judgement.inconclusive_reason.startswith(text)
    assert judgement.inconclusive_reason.endswith(f"--allow {name}")
    allowed = judge_history(source, allow=[name])
    assert allowed.is_accepted
    assert text in allowed.headline


def test_an_unknown_field(tmp_path: Path) -> None:
    run = write_run(tmp_path, f"{COMPLETE} :revision 7")
    assert_open_unless_allowed(run, "unknown-fields", "the field :revision was ignored")


def test_an_unknown_process(tmp_path: Path) -> None:
    run = write_run(tmp_path, f"{COMPLETE}}} {{:process :admin :type :info :f :write")
    assert_open_unless_allowed(run, "unknown-processes", "the events of process :admin were ignored")


@pytest.mark.parametrize(
    "line",
    [
        "1\tok\tread\t7",
        "1\t:okay\t:read\t7",
        "INFO jepsen.util - 1 :OK :read 7",
        "{:process 1, :type :ok, :f :read, :value 7}",
        '{"process": 1, "type": "ok", "f": "read", "value": 7}',
    ],
)
def test_a_line_that_looks_like_an_event(line: str, tmp_path: Path) -> None:
    file = tmp_path / "history.txt"
    file.write_text(f"{TEXT}1\t:invoke\t:read\tnil\n{line}\n", encoding="utf-8")
    assert_open_unless_allowed(file, "skipped-lines", "1 line that looks like an event could not be read")


def test_the_messages_of_a_jepsen_log_are_only_a_gap(tmp_path: Path) -> None:
    messages = [
        "2020-01-01 10:00:00,000{GMT}\tINFO\t[jepsen test runner] jepsen.core: Run complete, writing",
        "INFO jepsen.util - :nemesis\t:info\t:start\tnil",
        "{:valid? true,",
        " :last-op {:process 0, :type :ok, :f :read, :value 1},",
        "   {:process 0, :type :ok, :f :read, :value 1}",
    ]
    (tmp_path / "jepsen.log").write_text(TEXT + "\n".join(messages), encoding="utf-8")
    judgement = judge_history(tmp_path)
    assert (judgement.verdict, judgement.gaps) == ("accept", ("4 lines without events were skipped",))


def test_a_run_within_a_run(tmp_path: Path) -> None:
    write_run(write_run(tmp_path, COMPLETE) / "second", STALE)
    assert_open_unless_allowed(tmp_path, "unread-files", str(Path("second", "history.edn")))


def test_a_history_between_runs_is_judged(tmp_path: Path) -> None:
    write_run(tmp_path / "first", COMPLETE)
    (write_run(tmp_path, STALE) / "history.edn").rename(tmp_path / "stale.edn")
    assert main(["judge", "history", str(tmp_path), "--workers=1"]) == 1


def test_a_violation_stands_although_input_was_skipped(tmp_path: Path) -> None:
    assert judge_history(write_run(tmp_path, f"{STALE} :revision 7")).verdict == "reject"


def test_an_unknown_name_is_refused(tmp_path: Path) -> None:
    with pytest.raises(UsageError, match="did you mean 'unknown-fields'"):
        judge_history(write_run(tmp_path, COMPLETE), allow=["unknown-field"])


def test_one_open_condition_leaves_the_claim_about_several_files_open(tmp_path: Path) -> None:
    write_run(tmp_path / "1", COMPLETE)
    write_run(tmp_path / "2", f"{COMPLETE} :revision 7")
    report = tmp_path / "report.json"
    command = ["judge", "history", str(tmp_path), "--workers=1", f"--json={report}"]
    assert main(command) == 3
    document = json.loads(report.read_bytes())
    assert (document["verdict"], document["established"]) == ("inconclusive", "1 of 2 histories pass the check")
    assert len(document["open_conditions"]) == 1
    assert main([*command, "--allow=unknown-fields"]) == 0

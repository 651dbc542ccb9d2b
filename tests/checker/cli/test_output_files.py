"""A bad request leaves the files that it names for its output as they were."""

import json
import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from raftproof.cli.main import main
from raftproof.common.errors import UsageError
from raftproof.common.files import require_writable

BAD_REQUESTS = [
    ["judge", "trace", "missing", "--json"],
    ["judge", "history", "missing", "--format", "edn", "--json"],
    ["judge", "history", "missing", "--format", "edn", "--picture"],
    ["judge", "adapter", "no-such-program", "--json"],
    ["judge", "adapter", "no-such-program", "--save"],
    ["judge", "adapter", "no-such-program", "--junit"],
    ["judge", "adapter", "no-such-program", "--write-baseline"],
    ["check", "--mutant", "nonsense", "--json"],
    ["simulate", "--mutant", "nonsense", "--trace"],
]


@pytest.mark.parametrize("request_", BAD_REQUESTS, ids=" ".join)
def test_a_bad_request_leaves_output_files_alone(request_: list[str], tmp_path: Path) -> None:
    new = tmp_path / "directory" / "new.svg"
    old = tmp_path / "old.svg"
    old.write_text("precious", encoding="utf-8")
    assert main([*request_, str(new)]) == 2
    assert main([*request_, str(old)]) == 2
    assert list(tmp_path.iterdir()) == [old]
    assert old.read_text(encoding="utf-8") == "precious"


def test_a_file_that_cannot_be_written_is_refused_at_once(tmp_path: Path) -> None:
    for target in (tmp_path, Path("/dev/null/x"), Path("/proc/none/x"), tmp_path / ("x" * 300)):
        with pytest.raises(UsageError, match="cannot write"):
            require_writable(str(target))


def test_the_name_of_a_file_need_not_be_text(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    history = os.fsdecode(os.fsencode(tmp_path) + b"/\xff.log")
    Path(history).write_text("INFO jepsen.util - 0 :invoke :read nil\nINFO jepsen.util - 0 :ok :read nil\n")
    command = ["judge", "history", history, "--format", "jepsen"]
    assert main([*command, "--json", "-", "--picture", str(tmp_path / "picture.html")]) == 0
    assert json.loads(capsys.readouterr().out)["subject"] == history


HISTORY = "0 :invoke :read nil\n0 :ok :read nil\n"

OVERWRITING = [
    "judge history input.html --picture ./input.html",
    "judge history other input.html --junit link",
    "judge history run --json run/history.txt",
    "judge history . --junit run/history.txt",
    "judge trace input.html --json input.html",
    "explorer input.html --html input.html",
    "judge adapter 'python model.py' --json model.py",
    "judge adapter true --baseline input.html --junit input.html",
    "judge adapter true --replay input.html --write-baseline input.html",
    "judge threads run --json run/history.txt",
    "check model.py --graph model.py",
    "check --rules model.py:Mine --json model.py",
    "simulate --rules model:Mine --trace model.py",
    "prove quorum --servers a.json,input.html --picture input.html",
    "prove raft --certificate input.html --json input.html",
]


@pytest.fixture
def inputs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[Path]:
    monkeypatch.chdir(tmp_path)
    Path("run").mkdir()
    files = [Path("input.html"), Path("model.py"), Path("run/history.txt")]
    for file in files:
        file.write_text(HISTORY)
    Path("link").symlink_to("input.html")
    return files


@pytest.mark.parametrize("command", OVERWRITING)
def test_no_command_writes_over_its_input(command: str, inputs: list[Path], capsys: pytest.CaptureFixture[str]) -> None:
    assert main(shlex.split(command)) == 2
    assert "would replace an input" in capsys.readouterr().err
    assert [file.read_text() for file in inputs] == [HISTORY] * 3


@pytest.mark.usefixtures("inputs")
def test_a_report_may_replace_an_earlier_one_beside_the_input() -> None:
    command = ["judge", "history", "run", "--json=run/report", "--junit=run/a.xml", "--picture=run/a.svg"]
    assert [main(command), main(command)] == [0, 0]
    assert main(["judge", "history", "run", "--json", os.devnull, "--junit", os.devnull]) == 0


@pytest.mark.usefixtures("inputs")
def test_two_outputs_need_two_files(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["judge", "history", "run", "--json=report", "--junit=run/../report"]) == 2
    assert "name the same file" in capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.usefixtures("inputs")
def test_a_redirected_input_is_kept() -> None:
    with open("input.html", "rb") as history:
        command = [sys.executable, "-m", "raftproof", "judge", "history", "-", "--json", "input.html"]
        assert subprocess.run(command, stdin=history, capture_output=True, check=False).returncode == 2


@pytest.mark.parametrize(("command", "option"), [("history", "--picture"), ("adapter", "--save")])
def test_html_leads_to_the_option_that_writes_a_page(command: str, option: str, capsys: pytest.CaptureFixture[str]):
    assert main(["judge", command, "input", "--html", "page.html"]) == 2
    assert f"did you mean '{option}'" in capsys.readouterr().err


@pytest.mark.usefixtures("inputs")
@pytest.mark.parametrize(
    "following",
    ["--verbose", "--junit=report.xml", "-h", "--verbos", "--junt=x", "-verbose", "-x", "--", "\N{EM DASH}verbose"],
)
def test_an_option_is_not_taken_for_the_name_of_a_file(following: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["judge", "history", "run", "--json", following]) == 2
    assert f"option '--json' requires an argument, but the option '{following}' follows it" in capsys.readouterr().err
    assert not Path(following).exists()


@pytest.mark.usefixtures("inputs")
def test_a_file_may_be_named_like_an_option_after_an_equals_sign() -> None:
    code = main(["judge", "history", "run", "--json=report.json"])
    assert main(["judge", "history", "run", "--json=--verbose"]) == code != 2
    assert json.loads(Path("--verbose").read_bytes())["verdict"] in ("accept", "reject")

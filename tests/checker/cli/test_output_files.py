"""A bad request leaves the files that it names for its output as they were."""

import json
import os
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

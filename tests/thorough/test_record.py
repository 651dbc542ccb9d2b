"""Only complete passes on a clean commit are recorded, and `PART=oldest` follows the record."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.thorough import __main__ as runner
from tests.thorough.parts import PARTS
from tests.thorough.record import RECORD, find_clean_commit, read_passes

pytestmark = pytest.mark.skipif(shutil.which("git") is None, reason="git is not installed")

COMMIT = "git -c user.name=a -c user.email=a@example.org -c commit.gpgsign=false commit -qn --allow-empty -m a"
SKIP = "echo a test > build/thorough/docs/skipped.txt"


@pytest.fixture(autouse=True)
def repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("PYTEST_ADDOPTS", "GIT_DIR", "GIT_INDEX_FILE", "GIT_WORK_TREE"):  # Git's hooks set the last three
        monkeypatch.delenv(name, raising=False)
    files = f"mkdir -p tests/thorough build/thorough/docs && echo {{}} > {RECORD} && echo build > .gitignore"
    subprocess.run(["sh", "-c", f"{files} && git init -q && git add . && {COMMIT}"], cwd=tmp_path, check=True)
    monkeypatch.setattr(runner, "ROOT", tmp_path)


def run_part(name: str, script: str = "true") -> str:
    """Run a shell script in place of a part's tests, and return the summary line."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(runner, "pytest_command", lambda _: ["sh", "-c", script])
        return runner.run(PARTS[name])[1]


def test_consecutive_passes_are_recorded_with_their_commit(tmp_path: Path) -> None:
    commit = find_clean_commit(tmp_path)
    run_part("docs")
    run_part("spec")
    assert {name: last.commit for name, last in read_passes(tmp_path).items()} == {"docs": commit, "spec": commit}


@pytest.mark.parametrize(
    ("script", "reason"),
    [("false", "FAILED"), ("touch new.py", "one commit"), (COMMIT, "one commit"), (SKIP, "skipped.txt")],
)
def test_other_runs_are_not_recorded(script: str, reason: str, tmp_path: Path) -> None:
    assert reason in run_part("docs", script)
    assert read_passes(tmp_path) == {}


def test_a_run_that_starts_with_uncommitted_changes_is_not_recorded(tmp_path: Path) -> None:
    (tmp_path / "new.py").touch()
    run_part("docs")
    run_part("docs", "rm new.py")
    assert read_passes(tmp_path) == {}


def test_a_filtered_run_is_not_recorded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTEST_ADDOPTS", "-k README")
    run_part("docs")
    assert read_passes(tmp_path) == {}


def test_the_oldest_part_is_repeated_until_nothing_fails(tmp_path: Path) -> None:
    years = dict.fromkeys(PARTS, 2003) | {"etcd": 2001, "server": 2002}
    saved = {name: {"commit": "abc", "time": f"{year}-01-01T00:00:00+00:00"} for name, year in years.items()}
    del saved["docs"]
    (tmp_path / RECORD).write_text(json.dumps(saved))
    failures = "build/thorough/docs/failures.txt"
    for expected, script in [
        ("docs", f"{SKIP}; touch {failures}; false"),
        ("docs", f"{SKIP}; rm {failures}"),
        ("etcd", "true"),
        ("server", "true"),
    ]:
        assert runner.find_parts("oldest") == [PARTS[expected]]
        run_part(expected, script)

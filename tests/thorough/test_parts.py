"""`make thorough` runs every test once, and keeps its failures."""

import re
import sys
from pathlib import Path

import pytest

from tests.conftest import ROOT
from tests.thorough import __main__ as runner
from tests.thorough.parts import CORE, PARTS, SUBJECTS, is_within, select
from tests.thorough.plugin import EXPECTED_SKIPS

pytest_plugins = ["pytester"]

TEST_IDS = [
    f"{file.relative_to(ROOT).as_posix()}::{name}"
    for file in sorted((ROOT / "tests").rglob("test_*.py"))
    for name in re.findall(r"^(?:async def|def|class) ([Tt]est\w*)", file.read_text(encoding="utf-8"), re.MULTILINE)
]
"""Without their cases. Reading the files is much faster than importing them."""


def test_every_test_belongs_to_exactly_one_part() -> None:
    assert len(TEST_IDS) > 1_000
    assert sorted(each for part in PARTS.values() for each in select(part, TEST_IDS)) == sorted(TEST_IDS)


def test_every_path_has_tests_and_is_named_once() -> None:
    paths = [path for each in SUBJECTS for path in each.paths]
    assert len(set(paths)) == len(paths)
    assert [path for path in paths if not any(is_within(each, path) for each in TEST_IDS)] == []


def test_contributors_are_told_when_to_run_each_part() -> None:
    text = (ROOT / "CONTRIBUTING.md").read_text(encoding="utf-8")
    assert [each.subject for each in SUBJECTS if f"`{each.subject}`" not in text] == []


def test_the_tests_that_ci_names_exist() -> None:
    named = re.findall(r"tests/\S+::\w+", (ROOT / ".ci/run").read_text(encoding="utf-8"))
    assert set() < set(named) <= set(TEST_IDS)


def test_core_stands_for_existing_subjects() -> None:
    assert {part.subject for part in runner.find_parts("core")} == set(CORE)


def test_a_failed_part_does_not_stop_the_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(runner, "ROOT", tmp_path)  # these fake passes must not reach the real record
    monkeypatch.setattr(runner, "pytest_command", lambda part: ["false" if part.name == "proof-1" else "true"])
    monkeypatch.setattr(sys, "argv", ["thorough", "proof", "docs"])
    assert runner.main() == 1
    summary = capsys.readouterr().out.rpartition("\n\n")[2]
    assert re.match(r"proof-1 .* FAILED: see build/thorough/proof-1\nproof-2 .* passed", summary)
    assert re.search(r"\ndocs .* passed.*\n$", summary)


KILLED = """
import os
import pytest

def test_skips():
    pytest.skip("needs Go")

def test_fails():
    assert 1 + 1 == 3

def test_kills_the_run():
    os.kill(os.getpid(), 9)
"""


@pytest.mark.costly
def test_a_run_that_is_killed_leaves_its_failures(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")  # they take seconds to load
    pytester.makepyfile(test_killed=KILLED)
    plugins = ["-p", "hypothesispytest", "-p", "tests.thorough.plugin"]
    done = pytester.runpytest_subprocess(*plugins, "--results=results", "--hypothesis-seed=7")
    assert done.ret == -9
    failures = Path("results/failures.txt").read_text(encoding="utf-8")
    assert failures.startswith("=== THOROUGH=1 pytest --hypothesis-seed=7 test_killed.py::test_fails\n")
    assert "assert (1 + 1) == 3" in failures
    assert Path("results/skipped.txt").read_text(encoding="utf-8") == "test_killed.py::test_skips: Skipped: needs Go\n"
    assert Path("results/durations.txt").read_text(encoding="utf-8").endswith(" s  test_killed.py::test_fails\n")


def test_the_runner_expects_the_skips_that_the_weekly_workflow_allows() -> None:
    """Otherwise a part that passes in the workflow could never be recorded as passed."""
    workflow = (ROOT / ".github/workflows/weekly.yml").read_text(encoding="utf-8")
    assert re.findall("ALLOWED_SKIPS: (.*)", workflow) == [EXPECTED_SKIPS.pattern]

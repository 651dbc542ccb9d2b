"""`raftproof new adapter` writes projects that work without a clone."""

import os
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any
from zipfile import ZipFile

import pytest
import yaml

from raftproof.cli.main import main
from raftproof.judging.adapter.baseline.file_format import HEADING
from raftproof.kit.projects import LANGUAGES, STYLES, render_project
from tests.conftest import ROOT
from tests.support import toolchains
from tests.support.sizes import sized

PROJECTS = [(language, style) for style, languages in STYLES.items() for language in languages]


def new_project(language: str, directory: Path, style: str = "steps") -> int:
    return main(["new", "adapter", "--language", language, "--style", style, str(directory)])


def ci_job(project: Path) -> Any:
    return yaml.safe_load((project / ".github/workflows/raftproof.yml").read_text())["jobs"]["judge"]


def ci_steps(project: Path) -> dict[str, Any]:
    return {step["name"]: step for step in ci_job(project)["steps"] if "name" in step}


def ci_commands(project: Path) -> dict[str, str]:
    return {name: step["run"] for name, step in ci_steps(project).items() if "run" in step}


def option_value(step: dict[str, str], option: str) -> str:
    words = shlex.split(step["run"])
    return words[words.index(option) + 1]


@pytest.mark.parametrize("run", ["Quick run", "Long run"])
def test_a_ci_run_has_an_empty_baseline_and_time_to_report(run: str, tmp_path: Path) -> None:
    new_project("go", tmp_path)
    steps = ci_steps(tmp_path)
    assert (tmp_path / option_value(steps[run], "--baseline")).read_text() == HEADING
    minutes_after_build = ci_job(tmp_path)["timeout-minutes"] - steps["Build"]["timeout-minutes"]
    assert int(option_value(steps[run], "--max-seconds")) / 60 < steps[run]["timeout-minutes"] < minutes_after_build


def test_only_the_long_run_depends_on_earlier_runs(tmp_path: Path) -> None:
    new_project("go", tmp_path)
    steps = ci_steps(tmp_path)
    assert option_value(steps["Quick run"], "--seed") == "0"
    assert option_value(steps["Long run"], "--seed") == "$GITHUB_RUN_NUMBER"
    assert steps["Restore the corpus and the findings"]["if"] == steps["Long run"]["if"] != steps["Quick run"]["if"]


def test_the_next_night_restores_the_folder_of_a_failed_run(tmp_path: Path) -> None:
    new_project("go", tmp_path)
    *_, restore, long_run, store = ci_steps(tmp_path).values()
    assert store["if"].startswith("always()")
    assert store["with"]["key"].startswith(restore["with"]["restore-keys"])
    assert store["with"]["path"] == restore["with"]["path"]
    assert Path(store["with"]["path"]).name == option_value(long_run, "--save")


def test_the_project_for_cpp_is_that_for_c(tmp_path: Path) -> None:
    assert new_project("C++", tmp_path) == 0
    assert (tmp_path / "adapter.c").exists()


def test_a_language_without_an_event_loop_is_refused(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert new_project("go", tmp_path, "event-loop") == 2
    assert "judge threads" in " ".join(capsys.readouterr().err.split())
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(("language", "style"), PROJECTS)
def test_a_project_refers_to_nothing_outside_it(language: str, style: str, tmp_path: Path) -> None:
    assert new_project(language, tmp_path, style) == 0
    assert "LIBRARY" in (tmp_path / LANGUAGES[language].adapter_file).read_text()
    assert ci_commands(tmp_path)["Build"] in (tmp_path / "README.md").read_text()
    assert (tmp_path / "coverage.sh").exists() == ("coverage.sh" in (tmp_path / "README.md").read_text())
    assert (tmp_path / "kit").is_dir() == (language != "python")
    assert [path for path in tmp_path.rglob("*") if path.is_file() and "../../" in path.read_text()] == []


@pytest.mark.parametrize("target", [".", "README.md", "README.md/below"])
def test_nothing_is_overwritten(target: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "README.md").write_text("mine")
    assert new_project("go", tmp_path / target) == 2
    assert capsys.readouterr().err.count("\n") == 1
    assert [path.read_text() for path in tmp_path.iterdir()] == ["mine"]


@pytest.mark.slow
@pytest.mark.parametrize(("language", "style"), sized(list(PROJECTS)[:1], PROJECTS))
def test_the_ci_job_builds_and_accepts_a_project(language: str, style: str, tmp_path: Path) -> None:
    toolchains.adapter(f"templates/{language}")  # skips the test without the toolchain
    new_project(language, tmp_path, style)
    commands = ci_commands(tmp_path)
    environment = os.environ | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    script = f"{commands['Build']} && {commands['Quick run']} --only scripts --workers 1"
    report = subprocess.check_output(script, shell=True, cwd=tmp_path, env=environment, text=True)
    assert (tmp_path / "found/report.html").exists()
    assert ("not measured" not in report) != (tmp_path / "coverage.sh").exists()


@pytest.mark.slow
def test_a_wheel_writes_the_same_projects_as_the_clone(tmp_path: Path) -> None:
    pytest.importorskip("hatchling")
    subprocess.run([sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", tmp_path], cwd=ROOT, check=True)
    with ZipFile(next(tmp_path.glob("*.whl"))) as wheel:
        wheel.extractall(tmp_path)
    for language, style in PROJECTS:
        folder = f"{language}-{style}"
        command = [
            sys.executable,
            "-m",
            "raftproof",
            "new",
            "adapter",
            "--language",
            language,
            "--style",
            style,
            folder,
        ]
        subprocess.run(command, cwd=tmp_path, check=True)
        for path, text in render_project(language, style).items():
            assert (tmp_path / folder / path).read_text(encoding="utf-8") == text

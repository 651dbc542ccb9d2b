"""`raftproof new adapter` writes projects that work without a clone."""

import os
import subprocess
import sys
from pathlib import Path
from zipfile import ZipFile

import pytest
import yaml

from raftproof.bundle.projects import LANGUAGES, STYLES, render_project
from raftproof.cli.main import main
from tests.conftest import ROOT
from tests.support import toolchains

PROJECTS = [(language, style) for style, languages in STYLES.items() for language in languages]


def new_project(language: str, directory: Path, style: str = "steps") -> int:
    return main(["new", "adapter", "--language", language, "--style", style, str(directory)])


def ci_commands(project: Path) -> dict[str, str]:
    workflow = yaml.safe_load((project / ".github/workflows/raftproof.yml").read_text())
    return {step["name"]: step["run"] for step in workflow["jobs"]["judge"]["steps"] if "run" in step}


def test_a_language_without_an_event_loop_is_refused(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert new_project("go", tmp_path, "event-loop") == 2
    assert "judge threads" in " ".join(capsys.readouterr().err.split())
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(("language", "style"), PROJECTS)
def test_a_project_refers_to_nothing_outside_it(language: str, style: str, tmp_path: Path) -> None:
    assert new_project(language, tmp_path, style) == 0
    assert "LIBRARY" in (tmp_path / LANGUAGES[language].adapter_file).read_text()
    assert ci_commands(tmp_path)["Build"] in (tmp_path / "README.md").read_text()
    assert (tmp_path / "kit").is_dir() == (language != "python")
    assert [path for path in tmp_path.rglob("*") if path.is_file() and "../../" in path.read_text()] == []


@pytest.mark.parametrize("target", [".", "README.md", "README.md/below"])
def test_nothing_is_overwritten(target: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "README.md").write_text("mine")
    assert new_project("go", tmp_path / target) == 2
    assert capsys.readouterr().err.count("\n") == 1
    assert [path.read_text() for path in tmp_path.iterdir()] == ["mine"]


@pytest.mark.thorough
@pytest.mark.parametrize(("language", "style"), PROJECTS)
def test_the_ci_job_builds_and_accepts_a_project(language: str, style: str, tmp_path: Path) -> None:
    toolchains.adapter(f"templates/{language}")  # skips the test without the toolchain
    new_project(language, tmp_path, style)
    commands = ci_commands(tmp_path)
    environment = os.environ | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    script = f"{commands['Build']} && {commands['Judge']} --only scripts --workers 1"
    report = subprocess.check_output(script, shell=True, cwd=tmp_path, env=environment, text=True)
    assert (tmp_path / "found/report.html").exists()
    assert ("not measured" not in report) == bool(LANGUAGES[language].coverage)


@pytest.mark.thorough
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

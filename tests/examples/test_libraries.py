"""`python -m examples.libraries`, with the template in C. tests/system/adapters builds the libraries."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from examples.libraries import catalogue, toolchains
from examples.libraries.catalogue import CASE_STUDIES, describe, library_names
from examples.libraries.cli import main
from raftproof.kit.projects import TEMPLATES
from tests.conftest import ROOT
from tests.support import toolchains as support

QUICK = ("--only", "random", "--servers", "3", "--effort", "0.001", "--workers", "1")


@pytest.fixture
def mine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Return the directory of a new library "mine": a copy of the template, as README.md describes."""
    if shutil.which("cc") is None:
        support.missing("cc is not installed")
    monkeypatch.setattr(catalogue, "CASE_STUDIES", tmp_path)
    monkeypatch.setattr(toolchains, "BUILD", tmp_path / "build")
    yield shutil.copytree(TEMPLATES / "c", tmp_path / "mine")
    toolchains.c_program.cache_clear()


@pytest.mark.parametrize("name", library_names())
def test_a_library_is_listed_and_documented(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main([]) == 0
    assert f"\n{name} " in capsys.readouterr().out
    findings = (ROOT / "docs/findings/README.md").read_text(encoding="utf-8")
    assert describe(name).version.removeprefix("v") in findings
    assert f"]({name})" in (CASE_STUDIES / "README.md").read_text(encoding="utf-8")


@pytest.mark.slow
def test_a_new_directory_is_built_and_judged(mine: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["mine", *QUICK]) == 0
    printed = capsys.readouterr()
    assert printed.out.startswith("ACCEPT")
    assert "raftproof judge adapter " in printed.err


@pytest.mark.slow
def test_an_injected_fault_is_rejected(mine: Path) -> None:
    assert main(["mine", *QUICK, "--fail-fast", "--fault", "drop-vote"]) == 1


@pytest.mark.slow
def test_adapter_options_replace_those_of_the_description(mine: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (mine / "adapter.toml").write_text('name = "x"\ntoolchain = "c"\narguments = ["a"]\noptions = ["b"]')
    for options, expected in (([], "a b"), (["--", "--c"], "a --c"), (["--"], "a")):
        assert main(["mine", "--build", *options]) == 0
        assert capsys.readouterr().out.endswith(f"mine {expected}\n")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("file", "content", "error"),
    [("adapter.c", "not C", "cannot compile mine: `cc "), ("adapter.toml", "colour = 1", "unknown field `colour`")],
)
def test_a_broken_file_is_an_error(
    mine: Path, file: str, content: str, error: str, capsys: pytest.CaptureFixture[str]
) -> None:
    (mine / file).write_text(content)
    assert main(["mine"]) == 2
    assert error in capsys.readouterr().err


def test_a_missing_toolchain_is_an_error_and_reaches_missing(
    mine: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("PATH", "")
    assert main(["mine"]) == 2
    assert "cannot build mine: cc is not installed" in capsys.readouterr().err
    reasons = []
    monkeypatch.setattr(support, "missing", reasons.append)
    support.adapter("mine")
    assert reasons == ["cannot build mine: cc is not installed, or not in PATH"]


def test_a_failed_download_is_tried_again(tmp_path: Path) -> None:
    with pytest.raises(toolchains.UnavailableError, match="cannot download"):
        toolchains.download_once(tmp_path, ["false"])
    toolchains.download_once(tmp_path, ["touch", "package"])
    toolchains.download_once(tmp_path, ["false"])
    assert (tmp_path / "package").exists()


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        (["etcd-raft"], "did you mean 'etcd_raft'?"),
        (["hashicorp_raft", "--fault", "drop-vote"], "has no adapter to build"),
    ],
)
def test_invalid_arguments(arguments: list[str], error: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(arguments) == 2
    assert error in capsys.readouterr().err

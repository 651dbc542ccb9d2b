"""The fixtures that the tests of the commands share."""

import math
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from raftproof.common.safe_imports import USER_MODULES


@pytest.fixture(autouse=True)
def without_progress(monkeypatch: pytest.MonkeyPatch) -> None:
    """Show no progress: its lines would mix with the expected output."""
    monkeypatch.setattr("raftproof.cli.progress.PLAIN_INTERVAL_SECONDS", math.inf)


@pytest.fixture
def write_module(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[[str, str], None]]:
    """Give a function that writes a user's module, from its name and source, into a new working directory."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(USER_MODULES, "folders", {})
    names: list[str] = []

    def write(name: str, source: str) -> None:
        (tmp_path / f"{name}.py").write_text(source)
        names.append(name)

    yield write
    for name in names:
        sys.modules.pop(name, None)

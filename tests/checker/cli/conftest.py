"""Commands under test show no progress: its lines would mix with the expected output."""

import math

import pytest


@pytest.fixture(autouse=True)
def without_progress(monkeypatch: pytest.MonkeyPatch) -> None:
    """Never think that it is time for a line of progress."""
    monkeypatch.setattr("raftproof.cli.progress.PLAIN_INTERVAL_SECONDS", math.inf)

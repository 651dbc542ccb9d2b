"""jetcd, the client for Java, uses the services Lock and Election."""

import subprocess
from pathlib import Path

import pytest

from tests.server.system.clients.conftest import Place
from tests.support.toolchains import java_command


@pytest.mark.slow
def test_lock_and_election(place: Place) -> None:
    command = [*java_command(Path(__file__).parent / "jetcd", "Concurrency"), f"http://{place.host}:{place.port}"]
    lines = subprocess.check_output(command, text=True, timeout=120).splitlines()
    assert lines == ["both locked: false", "NoLeaderException", "first", "proclaimed", "second", "NotLeaderException"]

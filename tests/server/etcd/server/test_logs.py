"""Logs of a server."""

import json
import sys
from collections.abc import Iterator
from io import StringIO

import pytest
import structlog

from raftserver.common.json_logging import configure, logger


@pytest.fixture(autouse=True)
def as_before() -> Iterator[None]:
    yield
    structlog.reset_defaults()
    structlog.contextvars.clear_contextvars()


def test_a_log_line_is_json_with_the_common_fields_first(capsys: pytest.CaptureFixture[str]) -> None:
    configure("info", server="s1")
    logger.debug("not logged")
    logger.warning("no connection", peer=2)
    [line] = capsys.readouterr().err.splitlines()
    found = json.loads(line)
    assert list(found) == ["level", "ts", "msg", "server", "peer"]
    assert (found["level"], found["msg"], found["server"], found["peer"]) == ("warning", "no connection", "s1", 2)


def test_an_unwritable_stderr_does_not_stop_the_server(monkeypatch: pytest.MonkeyPatch) -> None:
    configure("info", server="s1")
    closed = StringIO()
    closed.close()
    monkeypatch.setattr(sys, "stderr", closed)
    logger.error("unwritable")

"""How the launcher of a local cluster reaches its servers."""

import socket
from pathlib import Path
from unittest.mock import Mock

import pytest

from raftserver.launcher import ServerProcess, local_url


def test_a_local_server_is_not_asked_through_a_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("http_proxy", "http://proxy.invalid:3128")
    monkeypatch.setenv("no_proxy", "")
    connect = Mock(side_effect=ConnectionRefusedError)
    monkeypatch.setattr(socket, "create_connection", connect)
    server = ServerProcess("s0", local_url(2379), Path("s0.log"), (), 0, Mock())
    assert server.known_leader() is None
    assert connect.call_args.args[0] == ("127.0.0.1", 2379)

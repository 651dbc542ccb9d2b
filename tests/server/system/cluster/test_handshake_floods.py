"""A real server stays below 256 MiB while strangers flood both of its ports, and honest hosts still get through."""

import re
import resource
import socket
import struct
import subprocess
import sys
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from raftserver.common.net.tls import TlsFiles
from tests.server.certificates import Authority
from tests.server.common.net.test_tls_memory import LOCALHOST, connect, ordinary_hello, secure
from tests.server.node.transport.test_tcp import free_ports
from tests.support.sizes import sized

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="needs /proc and many addresses")]

CONNECTIONS = sized(2_000, 20_000)
MAX_MIB = 256

FLOODING_HOSTS = ("127.0.0.2", "127.0.0.3")
"""One for each port, because the kernel is slow to find a free local port once most are taken."""


def records(payload: bytes) -> bytes:
    parts = (payload[start : start + 2**14] for start in range(0, len(payload), 2**14))
    return b"".join(b"\x16\x03\x03" + len(part).to_bytes(2) + part for part in parts)


def stranger_data(kind: str, files: TlsFiles) -> bytes:
    return {
        "failed": b"GET / HTTP/1.1\r\n\r\n",
        "silent": b"",
        "stalled": b"\x16",
        "stalled after the hello": ordinary_hello(files),
        "oversized hello": records(b"\x01" + (131_000).to_bytes(3) + bytes(20_000)),
        "oversized certificate": ordinary_hello(files) + records(b"\x0b" + (102_000).to_bytes(3)),
    }[kind]


KINDS = ["failed", "silent", "stalled", "stalled after the hello", "oversized hello", "oversized certificate"]


@pytest.fixture
def descriptors() -> Iterator[int]:
    """Raise the limit on open files, and return how many connections the flood may hold."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    limit = 2 * CONNECTIONS if hard == resource.RLIM_INFINITY else hard
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
    yield limit - 500
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@pytest.mark.parametrize("kinds", sized([KINDS], plus=[[kind] for kind in KINDS]), ids=", ".join)
def test_a_flood_of_handshakes(kinds: list[str], descriptors: int, tmp_path: Path) -> None:
    files = Authority(tmp_path).issue("server")
    ports = free_ports(2)
    client_url, peer_url = (f"https://{LOCALHOST}:{port}" for port in ports)
    command = [sys.executable, "-m", "raftserver", "serve", "--name=s", f"--initial-cluster=s={peer_url}"]
    command += [f"--listen-client-urls={client_url}", f"--listen-peer-urls={peer_url}"]
    for name, path in zip(("cert-file", "key-file", "trusted-ca-file"), files, strict=True):
        command += [f"--{name}={path}", f"--peer-{name}={path}"]
    data = [stranger_data(kind, files) for kind in kinds]
    strangers: deque[socket.socket] = deque()
    with subprocess.Popen(command, cwd=tmp_path, stderr=subprocess.PIPE, text=True) as server:
        try:
            assert any('"serving"' in line for line in server.stderr)
            for number in range(CONNECTIONS):
                for port, host in zip(ports, FLOODING_HOSTS, strict=True):
                    strangers.append(connect(port, host))
                    strangers[-1].setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                    with suppress(OSError):
                        strangers[-1].sendall(data[number % len(data)])
                    if number % 100 == 0:  # this also lets the server keep up
                        shake_hands(port, files)
                    if len(strangers) > descriptors:
                        strangers.popleft().close()
            peak_kib = int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{server.pid}/status").read_text())[1])
        finally:
            server.kill()
            for stranger in strangers:
                stranger.close()
    print(f"{', '.join(kinds)}: {peak_kib >> 10} MiB")
    assert peak_kib >> 10 < MAX_MIB


def shake_hands(port: int, files: TlsFiles) -> None:
    """Complete a handshake as an honest host. Raises OSError if the server drops the connection."""
    with connect(port) as plain:
        secure(plain, files).close()

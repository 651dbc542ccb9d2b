"""A real server stays below 256 MiB while strangers flood both of its ports, and honest hosts still get through."""

import os
import re
import resource
import signal
import socket
import ssl
import subprocess
import sys
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

import pytest

from raftserver.common.net.tls import TlsFiles
from raftserver.torture.processes.ports import free_ports
from tests.server.certificates import Authority
from tests.server.common.net.test_handshake_limits import field, hello_with_empty_names, ordinary_hello, records
from tests.server.common.net.test_tls_memory import LOCALHOST, connect, reset_on_close, secure
from tests.support.sizes import sized

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="needs /proc and many addresses")]

CONNECTIONS = sized(2_000, 20_000)
MAX_MIB = 256

FLOODING_HOSTS = ("127.0.0.2", "127.0.0.3")
"""One for each port, because the kernel is slow to find a free local port once most are taken."""


def der(tag: int, content: bytes) -> bytes:
    return bytes([tag, 0x82]) + field(content)


def padded_certificates(files: TlsFiles) -> bytes:
    """Return the message of TLS 1.2 with a trusted certificate, which is public, and a costly one up to the limit."""
    algorithm = bytes.fromhex("300506032b6570")  # Ed25519
    issuer = der(0x30, der(0x31, bytes.fromhex("30050601000c00") * 4_400))  # empty attributes
    validity = der(0x30, 2 * b"\x17\x0d250101000000Z")
    key = der(0x30, algorithm + der(0x03, bytes(33)))
    signed = der(0x30, b"\x02\x01\x01" + algorithm + issuer + validity + der(0x30, b"") + key)
    chain = [ssl.PEM_cert_to_DER_cert(files.cert.read_text()), der(0x30, signed + algorithm + der(0x03, bytes(65)))]
    entries = b"".join(field(certificate, width=3) for certificate in chain)
    return records(b"\x0b" + field(field(entries, width=3), width=3))


def stranger_data(kind: str, files: TlsFiles) -> bytes:
    return {
        "failed": b"GET / HTTP/1.1\r\n\r\n",
        "silent": b"",
        "stalled": b"\x16",
        "stalled after the hello": ordinary_hello(files),
        "oversized hello": records(b"\x01" + (131_000).to_bytes(3) + bytes(20_000)),
        "oversized certificate": ordinary_hello(files) + records(b"\x0b" + (102_000).to_bytes(3)),
        "many names": hello_with_empty_names(files, 15_500),
        "the most names": hello_with_empty_names(files, 6_600),
        "the most certificates": ordinary_hello(files) + padded_certificates(files),
    }[kind]


KINDS = [
    "failed",
    "silent",
    "stalled",
    "stalled after the hello",
    "oversized hello",
    "oversized certificate",
    "many names",
    "the most names",
    "the most certificates",
]


@pytest.fixture
def descriptors() -> Iterator[int]:
    """Raise the limit on open files, and return how many connections the flood may hold."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    limit = 2 * CONNECTIONS if hard == resource.RLIM_INFINITY else hard
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
    yield limit - 500
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


class FloodedServer(NamedTuple):
    pid: int
    ports: list[int]
    files: TlsFiles

    def assert_small(self, flood: str) -> None:
        peak_mib = int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{self.pid}/status").read_text())[1]) >> 10
        print(f"{flood}: {peak_mib} MiB")
        assert peak_mib < MAX_MIB


@pytest.fixture
def server(descriptors: int, tmp_path: Path) -> Iterator[FloodedServer]:
    files = Authority(tmp_path).issue("server")
    ports = free_ports(2)
    client_url, peer_url = (f"https://{LOCALHOST}:{port}" for port in ports)
    command = [sys.executable, "-m", "raftserver", "serve", "--name=s", f"--initial-cluster=s={peer_url}"]
    command += [f"--listen-client-urls={client_url}", f"--listen-peer-urls={peer_url}"]
    for name, path in zip(("cert-file", "key-file", "trusted-ca-file"), files, strict=True):
        command += [f"--{name}={path}", f"--peer-{name}={path}"]
    with subprocess.Popen(command, cwd=tmp_path, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert any('"serving"' in line for line in process.stderr)
            yield FloodedServer(process.pid, ports, files)
        finally:
            process.kill()


@pytest.fixture
def strangers() -> Iterator[deque[socket.socket]]:
    connections: deque[socket.socket] = deque()
    yield connections
    for connection in connections:
        reset_on_close(connection)
        connection.close()


def send(connection: socket.socket, data: bytes) -> None:
    with suppress(OSError):  # the server may have dropped it
        connection.sendall(data)


@pytest.mark.parametrize("kinds", sized([KINDS], plus=[[kind] for kind in KINDS]), ids=", ".join)
def test_a_flood_of_handshakes(
    kinds: list[str], descriptors: int, server: FloodedServer, strangers: deque[socket.socket]
) -> None:
    data = [stranger_data(kind, server.files) for kind in kinds]
    for number in range(CONNECTIONS):
        for port, host in zip(server.ports, FLOODING_HOSTS, strict=True):
            strangers.append(connect(port, host))
            send(strangers[-1], data[number % len(data)])
            if number % 100 == 0:  # this also lets the server keep up
                shake_hands(port, server.files)
            if len(strangers) > descriptors:
                reset_on_close(strangers[0])
                strangers.popleft().close()
    server.assert_small(", ".join(kinds))


@pytest.mark.parametrize("size", sized([6_600, 15_500], plus=[1_900, 60_000]))
def test_large_hellos_that_end_at_the_same_moment(
    size: int, server: FloodedServer, strangers: deque[socket.socket]
) -> None:
    hello = hello_with_empty_names(server.files, size)
    for port, host, count in zip(server.ports, FLOODING_HOSTS, (950, 120), strict=True):
        for _ in range(count):
            strangers.append(connect(port, host))
            send(strangers[-1], hello[:-1])
        shake_hands(port, server.files)
    os.kill(server.pid, signal.SIGSTOP)
    for stranger in strangers:
        send(stranger, hello[-1:])
    os.kill(server.pid, signal.SIGCONT)
    for port in server.ports:
        shake_hands(port, server.files)
    server.assert_small(f"hellos of {size} bytes")


def shake_hands(port: int, files: TlsFiles) -> None:
    """Complete a handshake as an honest host. Raises OSError if the server drops the connection."""
    with connect(port) as plain:
        secure(plain, files).close()

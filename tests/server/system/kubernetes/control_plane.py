"""A kube-apiserver on a cluster of three, and requests as kubectl makes them."""

import json
import os
import secrets
import shutil
import signal
import ssl
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing
from http.client import HTTPResponse, HTTPSConnection
from pathlib import Path
from typing import Any

from tests.server.system.differential import systems
from tests.support import toolchains

STORE_OPTION = "--experimental-watch-progress-notify-interval=5s"


class ApiError(OSError):
    """A response whose HTTP status, `errno`, is an error."""


class ControlPlane:
    """The processes run until `stack` is closed. Their logs are in `directory`."""

    def __init__(self, api_server: Path, system: str, directory: Path, stack: ExitStack) -> None:
        directory.mkdir()
        self.system = system
        self.directory = directory
        self._stack = stack
        self._program = api_server
        cluster = systems.cluster(system, 3, directory, STORE_OPTION)
        self.members = list(stack.enter_context(cluster).members)
        self._token, [self._port] = secrets.token_hex(), systems.free_ports(1)
        (directory / "tokens").write_text(f"{self._token},admin,1,system:masters\n")
        subprocess.run(["openssl", "genrsa", "-out", directory / "accounts.key"], capture_output=True, check=True)
        self.start_api_server()

    def start(self, name: str, command: Sequence[str | Path]) -> subprocess.Popen[bytes]:
        with (self.directory / f"{name}.log").open("ab") as log:
            process = self._stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log))
        self._stack.callback(process.kill)
        return process

    def start_api_server(self) -> None:
        flags = {
            "etcd-servers": ",".join(f"http://{member.client}" for member in self.members),
            "bind-address": "127.0.0.1",
            "advertise-address": "192.0.2.1",
            "secure-port": self._port,
            "cert-dir": self.directory,
            "token-auth-file": self.directory / "tokens",
            "authorization-mode": "RBAC",
            "service-cluster-ip-range": "10.0.0.0/24",
            "service-account-issuer": "https://localhost",
            "service-account-key-file": self.directory / "accounts.key",
            "service-account-signing-key-file": self.directory / "accounts.key",
            "event-ttl": "3s",
        }
        self.api_server = self.start("api", [self._program, *(f"--{flag}={value}" for flag, value in flags.items())])
        self.wait_for("/readyz")
        self.wait_for("/api/v1/namespaces/default")

    def save(self, backup: Path) -> None:
        command = [toolchains.etcdctl(), "snapshot", "save", backup, f"--endpoints={self.members[0].client}"]
        subprocess.run(command, capture_output=True, check=True)

    def restore(self, backup: Path, etcd_bump: int) -> None:
        """Replace the cluster with one from a backup, at the same addresses. Only etcd must be told how far to skip."""
        for member in self.members:
            os.kill(member.pid, signal.SIGKILL)
            os.waitid(os.P_PID, member.pid, os.WEXITED | os.WNOWAIT)
        restore: list[str] = [sys.executable, "-m", "raftserver", "snapshot", "restore", str(backup)]
        if self.system == "etcd":
            restore = [str(toolchains.etcdctl()), *restore[3:], f"--bump-revision={etcd_bump}", "--mark-compacted"]
        program = [*systems.program_of(self.system), STORE_OPTION]
        peers = {member.name: member.peer for member in self.members}
        servers = []
        for member in self.members:
            server = systems.server_at((member.name, member.client, member.peer), program, peers, self.directory)
            shutil.rmtree(self.directory / member.name)
            identity = [flag for flag in server.command if flag.startswith(("--name", "--data-dir", "--initial-"))]
            subprocess.run([*restore, *identity], capture_output=True, check=True)
            servers.append(server)
        self.members = list(self._stack.enter_context(systems.started(servers, self.directory)).members)

    def wait_for(self, path: str) -> None:
        systems.eventually(lambda: self.open("GET", path).close(), [self.api_server], self.directory)

    def open(self, method: str, path: str, body: object = None, kind: str = "json") -> HTTPResponse:
        """Send a request whose content type is application/`kind`. Raises OSError."""
        context = ssl.create_default_context(cafile=self.directory / "apiserver.crt")
        connection = HTTPSConnection("127.0.0.1", self._port, context=context, timeout=systems.MAX_WAIT_S)
        headers = {"Authorization": f"Bearer {self._token}", "Content-Type": f"application/{kind}"}
        connection.request(method, path, body and json.dumps(body), headers | {"Connection": "close"})
        response = connection.getresponse()
        if response.status >= 400:
            raise ApiError(response.status, response.read().decode())
        return response

    def call(self, method: str, path: str, body: object = None, kind: str = "json") -> Any:
        return json.load(self.open(method, path, body, kind))

    def watch(self, path: str, query: str) -> Iterator[tuple[str, Any]]:
        """Yield the type and the metadata of each event."""
        with closing(self.open("GET", f"{path}?watch&{query}")) as response:
            for event in map(json.loads, response):
                assert event["type"] != "ERROR", event["object"]["message"]
                yield event["type"], event["object"]["metadata"]

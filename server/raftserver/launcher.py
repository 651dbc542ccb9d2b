"""Start, monitor and stop `raftserver serve` processes on this machine.

`raftserver cluster` and the system tests use this whole module. `RealCluster` uses only the server options: it injects
faults from an event loop, so it needs asyncio subprocesses.
"""

import shutil
import signal
import subprocess
import time
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from raftimpl.core.raft import MAX_SERVERS
from raftproof import UsageError
from raftproof.server_support.files import require_directory, temporary_directory
from raftproof.server_support.interpreters import interpreter_command
from raftserver.etcd.server.config.options import ServerOptions
from raftserver.etcd.server.process import EXIT_UNUSABLE
from raftserver.node.configuration import id_of
from raftserver.node.errors import DiskError
from raftserver.node.storage.files import Files, open_for_owner
from raftserver.node.storage.identity import Owner
from raftserver.node.storage.layout import IDENTITY, REMOVED

LEADER_TIMEOUT_S = 30.0
STOP_TIMEOUT_S = 10.0
POLL_INTERVAL_S = 0.1

JSON_OBJECT: msgspec.json.Decoder[dict[str, Any]] = msgspec.json.Decoder(dict[str, Any])


class Ports(NamedTuple):
    """The ports on which a server listens: for clients, and for other servers."""

    client: int
    peer: int


class ServerProcess(NamedTuple):
    """A process of a server, running or not."""

    name: str
    client_url: str
    log: Path
    """The file that receives the process's stderr."""
    options: tuple[str, ...]
    log_offset: int
    """The offset in the log file at which this process's output begins."""
    process: subprocess.Popen[bytes]

    def has_exited(self) -> bool:
        return self.process.poll() is not None

    def could_not_start(self) -> bool:
        """Return whether the server has exited because of invalid options, or an unusable disk or address."""
        return self.process.poll() == EXIT_UNUSABLE

    def was_removed(self) -> bool:
        """Return whether the server has exited because it is no longer a member of the cluster."""
        return self.process.poll() == 0 and (self.log.parent / self.name / REMOVED).exists()

    def is_serving(self) -> bool:
        """Return whether the server has logged that it is serving. Until then, another program may own its port."""
        return "serving" in map(message_of, self.log_lines())

    def log_lines(self) -> list[str]:
        with self.log.open("rb") as log:
            log.seek(self.log_offset)
            return log.read().decode("utf-8", "replace").splitlines()

    def known_leader(self) -> str | None:
        """Ask the server for its leader's member id. Return None if it knows no leader, or does not answer."""
        request = urllib.request.Request(f"{self.client_url}/v3/maintenance/status", data=b"{}")
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))  # a proxy cannot reach a local server
        try:
            with opener.open(request, timeout=1) as response:
                return JSON_OBJECT.decode(response.read()).get("leader")
        except OSError, msgspec.DecodeError:
            return None

    def exit_text(self) -> str:
        """Describe how the server has exited. After an error, include the last message in its log."""
        if self.was_removed():
            return f"{self.name} was removed from the cluster"
        code = self.process.returncode
        if code < 0:
            return f"{self.name} has ended ({signal.Signals(-code).name})"
        text = f"{self.name} has ended (exit code {code})"
        lines = self.log_lines()
        return f"{text}: {message_of(lines[-1])}" if code > 0 and lines else text


def message_of(line: str) -> str:
    """Return the message of a log line, or the whole line if it is not JSON, as in a traceback."""
    try:
        return str(JSON_OBJECT.decode(line)["msg"])
    except msgspec.DecodeError, KeyError:
        return line


def local_url(port: int) -> str:
    return f"http://127.0.0.1:{port}"


def server_options(name: str, data_dir: Path, client_port: int, peer_ports: Mapping[str, int]) -> dict[str, str]:
    """Return the options of a server. `peer_ports` has the port at which it reaches each server, and its own."""
    return {
        "name": name,
        "data-dir": str(data_dir),
        "listen-peer-urls": local_url(peer_ports[name]),
        "listen-client-urls": local_url(client_port),
        "initial-cluster": ",".join(f"{member}={local_url(port)}" for member, port in peer_ports.items()),
    }


def server_names(servers: int) -> list[str]:
    return [f"s{number}" for number in range(servers)]


@contextmanager
def local_cluster(
    ports: Sequence[Ports], data_dir: Path | None, more_options: Sequence[str] = ()
) -> Iterator[list[ServerProcess]]:
    """Run a server for each pair of ports while the block runs. Without `data_dir`, their data is deleted afterwards.

    Raises UsageError if the directory is unusable, or belongs to another cluster.
    """
    if data_dir is not None:
        require_same_cluster(data_dir, len(ports))
    require_directory(data_dir, "--data-dir")
    directory = data_dir or temporary_directory("raftproof-cluster-", "--data-dir")
    servers: list[ServerProcess] = []
    try:
        servers = start_cluster(directory, ports, more_options)
        yield servers
    finally:
        stop_servers(servers)
        if data_dir is None:
            shutil.rmtree(directory, ignore_errors=True)


def require_same_cluster(directory: Path, servers: int) -> None:
    """Raise UsageError if a directory has the data of a cluster that was bootstrapped with another number of servers.

    The id of a cluster is a hash of the names of its initial members. So the id in the data shows their number.
    """
    token = ServerOptions().initial_cluster_token
    sizes_by_id = {f"{id_of(token, *server_names(size)):x}": size for size in range(1, MAX_SERVERS + 1)}
    for name in server_names(servers):
        try:
            owner = Files().read_json(directory / name / IDENTITY, Owner)
        except DiskError:
            continue  # no data, or damaged data, which the server reports
        size = sizes_by_id.get(owner.cluster, servers)
        if size != servers:
            raise UsageError(
                f"invalid --servers {servers}: {directory / name} belongs to a cluster with {size} initial members;"
                f" give --servers {size}, even if members were added or removed since, or another --data-dir"
            )


def wiped_servers(directory: Path, names: Sequence[str]) -> list[str]:
    """Return the servers whose data was deleted after they had served. If no data is left, a new cluster begins."""
    missing = [name for name in names if not (directory / name / IDENTITY).exists()]
    if len(missing) == len(names):
        return []
    return [name for name in missing if has_served(directory / f"{name}.log")]


def has_served(log: Path) -> bool:
    return log.exists() and "serving" in map(message_of, log.read_text("utf-8", "replace").splitlines())


def start_cluster(directory: Path, ports: Sequence[Ports], more_options: Sequence[str] = ()) -> list[ServerProcess]:
    """Start the servers s0, s1, ... Each has its data and its log in the directory.

    A server whose data was deleted is skipped, because it must not return under its old name.
    """
    ports_by_name = dict(zip(server_names(len(ports)), ports, strict=True))
    peer_ports = {name: own.peer for name, own in ports_by_name.items()}
    for name in wiped_servers(directory, list(ports_by_name)):
        del ports_by_name[name]
    servers = []
    for name, own in ports_by_name.items():
        arguments: list[str] = []
        for option, value in server_options(name, directory / name, own.client, peer_ports).items():
            arguments += [f"--{option}", value]
        servers.append(launch(name, local_url(own.client), directory / f"{name}.log", (*arguments, *more_options)))
    return servers


def launch(name: str, client_url: str, log: Path, options: tuple[str, ...]) -> ServerProcess:
    log.parent.mkdir(parents=True, exist_ok=True)
    with open(log, "ab", opener=open_for_owner) as stderr:
        log_offset = stderr.tell()
        process = subprocess.Popen(
            interpreter_command("-m", "raftserver", "serve", *options),
            stdin=subprocess.DEVNULL,
            stderr=stderr,
            start_new_session=True,  # so that Ctrl-C reaches only this process, which then stops the servers
        )
    return ServerProcess(name, client_url, log, options, log_offset, process)


def wait_for_leader(servers: Sequence[ServerProcess]) -> bool:
    """Wait until all remaining members know a leader. Return False if a member exits, or after a timeout."""
    deadline = time.monotonic() + LEADER_TIMEOUT_S
    while time.monotonic() < deadline:
        members = [server for server in servers if not server.was_removed()]
        if not members or any(server.has_exited() and not server.was_removed() for server in members):
            return False
        if all(server.is_serving() and server.known_leader() for server in members):
            return True
        time.sleep(POLL_INTERVAL_S)
    return False


def reasons_for_no_leader(servers: Sequence[ServerProcess]) -> list[str]:
    """Return why `wait_for_leader` has failed."""
    exits = [server.exit_text() for server in servers if server.has_exited()]
    members = [server for server in servers if not server.was_removed()]
    if any(server.has_exited() for server in members):
        return exits
    advice = "start any members that you have added with `raftserver serve`"
    if not members:
        return [*exits, f"no initial member remains; {advice}"]
    return [*exits, f"no leader within {LEADER_TIMEOUT_S:g} s; {advice}; logs: {servers[0].log.parent}"]


def stop_servers(servers: Sequence[ServerProcess]) -> None:
    """Stop the servers with SIGTERM; kill those that do not exit in time."""
    for server in servers:
        server.process.terminate()
    for server in servers:
        try:
            server.process.wait(timeout=STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            server.process.kill()

"""`raftproof cluster`: run a whole cluster on this machine."""

import shutil
import signal
import subprocess
import sys
import time
import urllib.request
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Any, NamedTuple

import msgspec
from rich.console import Console
from rich.live import Live

from raftimpl.core.raft import MAX_SERVERS
from raftimpl.server.errors import DiskError
from raftimpl.server.storage.data_dir import IDENTITY, Owner
from raftimpl.server.storage.files import Files
from raftproof.cli import options as o
from raftproof.cli.exits import INTERNAL_ERROR, USAGE_ERROR
from raftproof.cli.output import require_folder, temporary_folder
from raftproof.cli.serve import server_modules
from raftproof.errors import UsageError

LEADER_TIMEOUT_S = 30.0

STATUS_INTERVAL_S = 1.0

DECODER: msgspec.json.Decoder[dict[str, Any]] = msgspec.json.Decoder(dict[str, Any])


class Server(NamedTuple):
    """A server process of the cluster.

    The first `log_begin` bytes of its log are from earlier processes.
    """

    name: str
    client_url: str
    log: Path
    options: tuple[str, ...]
    log_begin: int
    process: subprocess.Popen[bytes]


def cluster(
    servers: o.ServersOption = 3,
    data_dir: Annotated[Path | None, o.option("Folder for the data; by default, a temporary one.", "DIR")] = None,
    client_port: Annotated[int, o.option("Port of the first server for clients.")] = 2379,
    peer_port: Annotated[int, o.option("Port of the first server for other servers.")] = 2380,
    port_spacing: Annotated[int, o.option("Difference between the ports of two servers.")] = 10_000,
) -> int:
    """Run a cluster on this machine until Ctrl-C.

    It prints how to connect to it. Each server is a process, as by `raftproof serve`, with its log in a file next to
    its data. Kill one of the printed process ids, and watch the others continue.

    Exit codes: 0 stopped as requested, 2 invalid arguments, or a server could not start, 70 no leader was elected, or
    all servers have exited.

    \b
    Examples:
      raftproof cluster
      raftproof cluster --servers 5 --data-dir my-cluster
    """
    if not 1 <= servers <= MAX_SERVERS:
        raise UsageError(f"--servers must be from 1 to {MAX_SERVERS}, not {servers}")
    ports = ports_of(servers, client_port, peer_port, port_spacing)
    server_modules("process")
    if data_dir is not None:
        require_data_of(data_dir, servers)
    require_folder(data_dir, "--data-dir")
    folder = data_dir or temporary_folder("raftproof-cluster-", "--data-dir")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    running: list[Server] = []
    try:
        running += start(folder, ports)
        if wait_for_leader(running):
            print_introduction(running, data_dir is None)
            watch(running)
        else:
            ended = [server for server in running if server.process.poll() is not None]
            reasons = [ending(server) for server in ended] or [
                f"no leader within {LEADER_TIMEOUT_S:g} s; logs: {folder}"
            ]
            for reason in reasons:
                print(f"raftproof: {reason}", file=sys.stderr)
        return USAGE_ERROR if any(server.process.poll() == USAGE_ERROR for server in running) else INTERNAL_ERROR
    except KeyboardInterrupt:
        return 0
    finally:
        stop(running)
        if data_dir is None:
            shutil.rmtree(folder, ignore_errors=True)


def ports_of(servers: int, client_port: int, peer_port: int, spacing: int) -> list[tuple[int, int]]:
    """Return each server's ports, for clients and for other servers. Raises UsageError for invalid or equal ports."""
    ports = [(client_port + n * spacing, peer_port + n * spacing) for n in range(servers)]
    all_ports = [port for pair in ports for port in pair]
    given = f"--client-port {client_port}, --peer-port {peer_port}, --port-spacing {spacing}"
    for port in all_ports:
        if not 1 <= port <= 65535:
            raise UsageError(f"{given}: {servers} servers need port {port}, but ports are from 1 to 65535")
        if all_ports.count(port) > 1:
            raise UsageError(f"{given}: {servers} servers need port {port} twice, but each server needs two of its own")
    return ports


def names_of(servers: int) -> list[str]:
    return [f"s{number}" for number in range(1, servers + 1)]


def require_data_of(folder: Path, servers: int) -> None:
    """Raise UsageError if a folder has the data of a cluster of another size: a cluster's members are fixed."""
    (configuration,) = server_modules("config.options")
    token = configuration.ServerOptions().initial_cluster_token
    sizes = {f"{configuration.id_of(token, *names_of(size)):x}": size for size in range(1, MAX_SERVERS + 1)}
    for name in names_of(servers):
        try:
            size = sizes.get(Files().read_json(folder / name / IDENTITY, Owner).cluster, servers)
        except DiskError:
            continue  # no data, or damaged data, which the server reports
        if size != servers:
            raise UsageError(
                f"--servers {servers}: {folder / name} belongs to a cluster of {size}, and the members of a cluster are"
                f" fixed when it starts; give --servers {size}, or another --data-dir"
            )


def start(folder: Path, ports: Sequence[tuple[int, int]], options: Sequence[str] = ()) -> list[Server]:
    """Start a server for each pair of ports (for clients, for other servers), with more options for `serve`."""
    client_urls, peer_urls = ([f"http://127.0.0.1:{port}" for port in each] for each in zip(*ports, strict=True))
    names = names_of(len(ports))
    initial = ",".join(map("=".join, zip(names, peer_urls, strict=True)))
    started = []
    for name, client_url, peer_url in zip(names, client_urls, peer_urls, strict=True):
        command = (
            "--name", name, "--data-dir", str(folder / name), "--listen-peer-urls", peer_url,
            "--listen-client-urls", client_url, "--initial-cluster", initial, *options,
        )  # fmt: skip
        started.append(launch(name, client_url, folder / f"{name}.log", command))
    return started


def launch(name: str, client_url: str, log: Path, options: tuple[str, ...]) -> Server:
    """Start a server that appends to a log."""
    log.parent.mkdir(parents=True, exist_ok=True)
    with log.open("ab") as lines:
        begin = lines.tell()
        process = subprocess.Popen(
            [sys.executable, "-m", "raftproof", "serve", *options],
            stdin=subprocess.DEVNULL,
            stderr=lines,
            start_new_session=True,  # so that Ctrl-C reaches only this process, which then stops the servers
        )
        return Server(name, client_url, log, options, begin, process)


def wait_for_leader(running: Sequence[Server]) -> bool:
    """Wait until all servers know a leader. Return False if a server exits, or after a timeout."""
    deadline = time.monotonic() + LEADER_TIMEOUT_S
    while time.monotonic() < deadline:
        if any(server.process.poll() is not None for server in running):
            return False
        if all(serves(server) and leader_of(server) for server in running):
            return True
        time.sleep(0.1)
    return False


def serves(server: Server) -> bool:
    """Return whether a server has logged that it serves. Before, another program may answer at its address."""
    return "serving" in map(message_of, lines_of(server))


def lines_of(server: Server) -> list[str]:
    with server.log.open("rb") as log:
        log.seek(server.log_begin)
        return log.read().decode("utf-8", "replace").splitlines()


def message_of(line: str) -> str:
    """Return the message of a log line, or the whole line if it is not JSON, as in a traceback."""
    try:
        return str(DECODER.decode(line)["msg"])
    except (msgspec.DecodeError, KeyError):
        return line


def leader_of(server: Server) -> str | None:
    """Return the member id of the leader that a server knows. None: it knows none, or does not answer."""
    request = urllib.request.Request(f"{server.client_url}/v3/maintenance/status", data=b"{}")
    try:
        with urllib.request.urlopen(request, timeout=1) as response:
            return DECODER.decode(response.read()).get("leader")
    except (OSError, msgspec.DecodeError):
        return None


def print_introduction(running: Sequence[Server], is_temporary: bool) -> None:
    print(f"a cluster of {len(running)} servers is running; Ctrl-C ends it")
    for server in running:
        print(f"  {server.name}  {server.client_url}  process {server.process.pid}  log {server.log}")
    if is_temporary:
        print("its data is deleted when it ends; --data-dir DIR keeps it")
    endpoints = ",".join(server.client_url for server in running)
    print(f"""
paste this:

  export ETCDCTL_API=3 ETCDCTL_ENDPOINTS={endpoints}
  etcdctl put greeting hello
  etcdctl get greeting
  etcdctl endpoint status --write-out=table
  curl {running[0].client_url}/version
""", flush=True)  # fmt: skip


def watch(running: Sequence[Server]) -> None:
    console = Console(stderr=True)
    ended: set[str] = set()
    with Live(console=console, auto_refresh=False, transient=True) as live:
        while len(ended) < len(running):
            for server in running:
                if server.process.poll() is not None and server.name not in ended:
                    ended.add(server.name)
                    text = f"{ending(server)}; its log: {server.log}"
                    live.console.print(text, markup=False, highlight=False, soft_wrap=True)
            if console.is_terminal:
                live.update("   ".join(f"{server.name}: {state_of(server)}" for server in running), refresh=True)
            time.sleep(STATUS_INTERVAL_S)


def state_of(server: Server) -> str:
    if server.process.poll() is not None:
        return "down"
    return "up, knows a leader" if leader_of(server) else "up, no leader"


def ending(server: Server) -> str:
    """Return how a server's process has ended, after an error with its last message."""
    code = server.process.returncode
    how = signal.Signals(-code).name if code < 0 else f"exit code {code}"
    last = [message_of(line) for line in lines_of(server)[-1:] if code > 0]
    return ": ".join([f"{server.name} has ended ({how})", *last])


def stop(running: Sequence[Server]) -> None:
    for server in running:
        server.process.terminate()
    for server in running:
        try:
            server.process.wait(timeout=10)
        except subprocess.TimeoutExpired:
            server.process.kill()

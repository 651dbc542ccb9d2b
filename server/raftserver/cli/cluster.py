"""`raftserver cluster`: run a whole cluster on this machine."""

import signal
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from raftimpl.core.raft import MAX_SERVERS
from raftproof import UsageError
from raftproof.server_support.commands import (
    INTERNAL_ERROR,
    SUCCESS,
    USAGE_ERROR,
    OptionGroup,
    require_range,
    status_on_stderr,
)
from raftproof.server_support.reports import printable
from raftserver import launcher
from raftserver.launcher import ServerProcess
from raftserver.report.cluster import introduction, state_of

MAX_PORT = 65535

STATUS_INTERVAL_S = 1.0

CLUSTER = OptionGroup("Cluster")


def cluster(
    servers: int = CLUSTER.option("N", "Number of servers.", default=3),
    data_dir: Path | None = CLUSTER.option(
        "DIR", "Keep the servers' data and logs here. [default: a temporary directory]"
    ),
    client_port: int = CLUSTER.option("PORT", "The first server's client port.", default=2379),
    peer_port: int = CLUSTER.option("PORT", "The first server's peer port.", default=2380),
    port_spacing: int = CLUSTER.option(
        "N", "The difference between the port numbers of consecutive servers.", default=10_000
    ),
    rules: str | None = CLUSTER.option("FILE:CLASS", "Run your subclass of Raft, such as my_rules.py:MyRaft."),
) -> int:
    """Run an etcd-compatible cluster on this machine until you press Ctrl-C.

    The command prints how to connect to the cluster. Each server is a `raftserver serve` process, which logs to a file
    next to its data. The process ids are printed too, so you can kill one server and watch the others continue.

    Exit codes:
      0   stopped as requested
      2   invalid options, a server could not start, or all were removed
      70  no leader was elected, or all servers have exited

    Examples:
      raftserver cluster
      raftserver cluster --servers 5 --data-dir my-cluster
      raftserver cluster --rules my_rules.py:MyRaft
    """
    require_range("--servers", servers, 1, MAX_SERVERS)
    ports = [launcher.Ports(client_port + n * port_spacing, peer_port + n * port_spacing) for n in range(servers)]
    given = f"--client-port {client_port}, --peer-port {peer_port}, --port-spacing {port_spacing}"
    require_ports([port for pair in ports for port in pair], f"{given}: {servers} servers need")
    if rules is not None:
        from raftproof.server_support.checker import server_design  # loads the model checker, which is slow

        server_design(rules)  # one error, instead of one from each server
    options = () if rules is None else (f"--rules={rules}",)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # like Ctrl-C, so that the servers are stopped
    try:
        with launcher.local_cluster(ports, data_dir, options) as running:
            for name in sorted(set(launcher.server_names(servers)) - {server.name for server in running}):
                advice = "it counts as a failed member unless you remove it with `etcdctl member remove`"
                print(f"{name} is not started, because its data was deleted; {advice}", file=sys.stderr)
            if launcher.wait_for_leader(running):
                members = [server for server in running if not server.was_removed()]
                print(introduction(members, is_temporary=data_dir is None), flush=True)
                show_status_until_all_exit(running)
            else:
                for reason in launcher.reasons_for_no_leader(running):
                    print(f"raftserver: {reason}", file=sys.stderr)
            if all(server.was_removed() for server in running):
                return USAGE_ERROR
            return USAGE_ERROR if any(server.could_not_start() for server in running) else INTERNAL_ERROR
    except KeyboardInterrupt:
        return SUCCESS


def show_status_until_all_exit(servers: Sequence[ServerProcess]) -> None:
    """Report on stderr each server that exits. A terminal also gets a live line with the state of all."""
    reported: set[str] = set()
    with status_on_stderr("cluster") as status:
        while len(reported) < len(servers):
            for server in servers:
                if server.has_exited() and server.name not in reported:
                    reported.add(server.name)
                    print(printable(f"{server.exit_text()}; its log: {server.log}"), file=sys.stderr, flush=True)
            if status.is_live:
                status.show("   ".join(f"{server.name}: {state_of(server)}" for server in servers))
            time.sleep(STATUS_INTERVAL_S)


def require_ports(ports: list[int], error_prefix: str) -> None:
    """Raise UsageError for a port that is out of range, or occurs twice."""
    for port in ports:
        if not 1 <= port <= MAX_PORT:
            raise UsageError(f"{error_prefix} port {port}, but ports are from 1 to {MAX_PORT}")
        if ports.count(port) > 1:
            raise UsageError(f"{error_prefix} port {port} twice, but each server needs two of its own")

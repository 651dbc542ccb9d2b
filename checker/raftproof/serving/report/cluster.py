"""The output of `raftproof cluster`: how to connect, and the state of the servers."""

import sys
import time
from collections.abc import Sequence

from raftproof.cli.progress import status_on_stderr
from raftproof.common.report.wrapping import wrapped
from raftproof.common.wording import counted, printable
from raftproof.serving.launcher import ServerProcess

STATUS_INTERVAL_S = 1.0

FIRST_COMMANDS = """
Try it in another terminal:

  export ETCDCTL_API=3 ETCDCTL_ENDPOINTS={endpoints}
  etcdctl put greeting hello
  etcdctl get greeting
  etcdctl endpoint status --write-out=table
  curl {first_url}/version
"""


def introduction(servers: Sequence[ServerProcess], is_temporary: bool) -> str:
    lines = [f"A cluster of {counted(len(servers), 'server')} is running. Press Ctrl-C to stop it."]
    lines += [f"  {server.name}  {server.client_url:22}  process {server.process.pid}" for server in servers]
    lines.append(f"Logs: {servers[0].log.parent}/*.log")
    if is_temporary:
        lines += wrapped("The data is deleted when the cluster stops. To keep it, use --data-dir DIR.")
    endpoints = ",".join(server.client_url for server in servers)
    lines.append(FIRST_COMMANDS.format(endpoints=endpoints, first_url=servers[0].client_url))
    return "\n".join(lines)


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


def state_of(server: ServerProcess) -> str:
    if server.has_exited():
        return "removed" if server.was_removed() else "down"
    return "up, knows a leader" if server.known_leader() else "up, no leader"

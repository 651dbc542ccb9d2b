"""The output of `raftproof cluster`: how to connect, and the state of the servers."""

import time
from collections.abc import Sequence

from rich.console import Console
from rich.live import Live

from raftproof.launcher import ServerProcess
from raftproof.wording import counted

STATUS_INTERVAL_S = 1.0

FIRST_COMMANDS = """
paste this:

  export ETCDCTL_API=3 ETCDCTL_ENDPOINTS={endpoints}
  etcdctl put greeting hello
  etcdctl get greeting
  etcdctl endpoint status --write-out=table
  curl {first_url}/version
"""


def introduction(servers: Sequence[ServerProcess], is_temporary: bool) -> str:
    lines = [f"a cluster of {counted(len(servers), 'server')} is running; Ctrl-C ends it"]
    lines += [f"  {each.name}  {each.client_url}  process {each.process.pid}  log {each.log}" for each in servers]
    if is_temporary:
        lines.append("its data is deleted when it ends; --data-dir DIR keeps it")
    endpoints = ",".join(server.client_url for server in servers)
    lines.append(FIRST_COMMANDS.format(endpoints=endpoints, first_url=servers[0].client_url))
    return "\n".join(lines)


def show_status_until_all_exit(servers: Sequence[ServerProcess]) -> None:
    """Report on stderr each server that exits. A terminal also gets a live line with the state of all."""
    console = Console(stderr=True)
    reported: set[str] = set()
    with Live(console=console, auto_refresh=False, transient=True) as live:
        while len(reported) < len(servers):
            for server in servers:
                if server.has_exited() and server.name not in reported:
                    reported.add(server.name)
                    text = f"{server.exit_text()}; its log: {server.log}"
                    live.console.print(text, markup=False, highlight=False, soft_wrap=True)
            if console.is_terminal:
                live.update("   ".join(f"{server.name}: {state_of(server)}" for server in servers), refresh=True)
            time.sleep(STATUS_INTERVAL_S)


def state_of(server: ServerProcess) -> str:
    if server.has_exited():
        return "down"
    return "up, knows a leader" if server.known_leader() else "up, no leader"

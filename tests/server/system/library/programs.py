"""Run an example that reads lines on three processes."""

import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from raftserver.torture.processes.ports import free_ports

PYTHON = os.environ.get("LIBRARY_PYTHON", sys.executable)

PATIENT = "import raftserver.node as n; n.Timing.__new__.__defaults__ = n.Timing(request_timeout=120)"
"""For busy machines."""

Process = subprocess.Popen[str]


@contextmanager
def starting(program: str, directory: Path, prelude: str = PATIENT) -> Iterator[Callable[[str], Process]]:
    """Yield a function that starts the node with a name. `prelude` runs before the program."""
    ports = iter(free_ports(3))
    program = re.sub(r":71\d\d", lambda _: f":{next(ports)}", program)
    (directory / "program.py").write_text(f"{prelude}\n{program}", encoding="utf-8")
    with ExitStack() as stack:

        def start(name: str) -> Process:
            command = [PYTHON, *(["-I"] if sys.executable != PYTHON else []), "program.py", name]
            node = subprocess.Popen(command, cwd=directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            stack.enter_context(node)
            stack.callback(node.kill)
            return node

        yield start


def answer(node: Process, line: str) -> str:
    assert node.stdout is not None
    print(line, file=node.stdin, flush=True)
    return node.stdout.readline().strip()

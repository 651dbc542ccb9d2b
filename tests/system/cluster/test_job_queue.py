"""The tutorial of the library: its program runs on three processes, and prints the outputs in its tables."""

import ast
import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import raftimpl.node
from raftproof.torture.processes.ports import free_ports
from tests.conftest import ROOT

TUTORIAL = (ROOT / "docs/tutorials/job-queue.md").read_text(encoding="utf-8")
PROGRAM = TUTORIAL.split("```python\n")[1].split("```")[0]
DIALOGUES = [
    re.findall(r"^\| `(.*)` \| `(.*)` \|$", table, re.MULTILINE) for table in TUTORIAL.split("| You type |")[1:]
]
"""The lines to type and their answers: before the leader is killed, afterwards, and after its restart."""


def test_the_program_is_the_example_and_is_short_and_uses_only_public_names() -> None:
    assert (ROOT / "examples/job_queue.py").read_text(encoding="utf-8") == PROGRAM
    assert len(PROGRAM.splitlines()) < 50
    [ours] = [node for node in ast.walk(ast.parse(PROGRAM)) if isinstance(node, ast.ImportFrom)]
    assert ours.module == "raftimpl.node"
    assert {alias.name for alias in ours.names} <= set(raftimpl.node.__all__)
    assert not re.search(r"\._|\.driver|import raft", PROGRAM)


def answer(node: subprocess.Popen[str], line: str) -> str:
    assert node.stdout is not None
    print(line, file=node.stdin, flush=True)
    return node.stdout.readline().strip()


def converse(node: subprocess.Popen[str], dialogue: list[tuple[str, str]]) -> None:
    assert dialogue
    for line, expected in dialogue:
        assert answer(node, line).replace("leader", "follower") == expected  # any node may win an election


def test_the_queue_survives_the_killing_of_its_leader(tmp_path: Path) -> None:
    ports = iter(free_ports(3))
    program = re.sub(r":710\d", lambda _: f":{next(ports)}", PROGRAM)
    patient = (
        "import raftimpl.node as n; n.Timing.__new__.__defaults__ = n.Timing(request_timeout=120)"  # busy machines
    )
    (tmp_path / "job_queue.py").write_text(f"{patient}\n{program}", encoding="utf-8")
    with ExitStack() as stack:

        def start(name: str) -> subprocess.Popen[str]:
            command = [sys.executable, "job_queue.py", name]
            node = subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
            stack.enter_context(node)
            stack.callback(node.kill)
            return node

        nodes = {name: start(name) for name in "abc"}
        before, without_leader, after_restart = DIALOGUES
        converse(nodes["a"], before)
        leader = next(name for name in "abc" * 10 if answer(nodes[name], "show").startswith("leader"))
        killed = nodes.pop(leader)
        killed.kill()
        killed.wait()
        converse(next(iter(nodes.values())), without_leader)
        converse(start(leader), after_restart)

"""The replicated SQLite database on three processes, which are killed while they write."""

import ast
import signal
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from tests.conftest import ROOT
from tests.server.system.library.programs import Process, answer, starting

PROGRAM = (ROOT / "examples/replicated_sqlite.py").read_text(encoding="utf-8")

QUICK = """import raftserver.node as n
n.Timing.__new__.__defaults__ = n.Timing(0.02, 0.3, 120)
n.Limits.__new__.__defaults__ = n.Limits(snapshot_entries=20, catch_up_entries=5, retained_entries=1)
"""


def insert(node: Process, numbers: range) -> None:
    """Send statements without waiting for their results."""
    print(*(f"insert into t values ({number})" for number in numbers), sep="\n", file=node.stdin, flush=True)


def results(node: Process, count: int) -> set[str]:
    assert node.stdout is not None
    return {node.stdout.readline().strip() for _ in range(count)}


@pytest.mark.slow
def test_each_row_is_there_once_after_kills_and_snapshots(tmp_path: Path) -> None:
    with starting(PROGRAM, tmp_path, QUICK) as start:
        nodes = {name: start(name) for name in "abc"}
        assert answer(nodes["a"], "create table t (n)") == "[]"
        for done, (killed, writer) in zip((0, 80, 160), ("ab", "bc", "ca"), strict=True):
            answer(nodes[killed], "select 1")
            insert(nodes[writer], range(done, done + 80))
            assert results(nodes[writer], 10) == {"[]"}
            nodes[killed].kill()
            assert nodes[killed].wait() == -signal.SIGKILL
            assert results(nodes[writer], 70) == {"[]"}
            file = tmp_path / f"{killed}.data/machine/database"
            with file.open("rb") as old:  # open, so that a new file cannot get its inode
                nodes[killed] = start(killed)
                assert answer(nodes[killed], "select count(*) from t") == f"[({done + 80},)]"
                assert not Path(f"/dev/fd/{old.fileno()}").samefile(file), "a snapshot has replaced the file"
        for node in nodes.values():
            assert ast.literal_eval(answer(node, "select n from t")) == [(number,) for number in range(240)]
        for node in nodes.values():
            node.kill()
            node.wait()
        nodes = {name: start(name) for name in "abc"}
        for node in nodes.values():
            assert answer(node, "select count(*), count(distinct n) from t") == "[(240, 240)]"
    with closing(sqlite3.connect(tmp_path / "a.data/machine/database")) as database:
        assert database.execute("pragma integrity_check").fetchall() == [("ok",)]

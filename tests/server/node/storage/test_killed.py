"""Kill a writing process repeatedly, and damage its log: fsynced records are recovered, or the damage is reported.

The environment variable KILLS sets the number of iterations.
"""

import os
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from random import Random

import pytest

from raftimpl.core.raft import persisted
from raftimpl.core.types import DurableState
from raftserver.node.errors import DiskError
from tests.conftest import ROOT
from tests.server.node.storage.writing_process import content_of, opened, write_number
from tests.support.sizes import sized

KILLS = int(os.environ.get("KILLS", sized(20, 200)))


class Expected:
    """The expected content after a number of records."""

    def __init__(self) -> None:
        self._states = [DurableState()]

    def after(self, records: int) -> DurableState:
        while len(self._states) <= records:
            write = write_number(len(self._states), self._states[-1])
            self._states.append(persisted(self._states[-1], write))
        return self._states[records]


def run_and_kill(path: Path, random: Random) -> int:
    """Run the writing process for a while, then kill it; return the number of records that it reported."""
    command = [sys.executable, "-m", "tests.server.node.storage.writing_process", str(path)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, cwd=ROOT) as process:
        assert process.stdout is not None
        first = process.stdout.readline()
        time.sleep(random.uniform(0, 0.1))
        process.kill()
        lines = first + process.stdout.read()
    assert process.returncode == -9
    complete = lines[: lines.rindex(b"\n")].splitlines()
    return int(complete[-1])


def check(path: Path, promised: int, expected: Expected) -> None:
    directory = opened(path)
    assert directory.records >= promised
    assert directory.durable == expected.after(directory.records)
    snapshot = directory.durable.log.snapshot
    if snapshot.last_included_index:
        assert b"".join(directory.read_snapshot(snapshot.content)) == content_of(snapshot.last_included_index)
    directory.close()
    assert sum(file.stat().st_size for file in path.rglob("*")) < 200_000


def flipped(content: bytes, random: Random) -> bytes:
    position = random.randrange(max(0, len(content) - 300), len(content))
    return content[:position] + bytes([content[position] ^ 1 << random.randrange(8)]) + content[position + 1 :]


DAMAGES: list[Callable[[bytes, Random], bytes]] = [
    lambda content, random: content + random.randbytes(random.randrange(1, 600)),
    lambda content, random: content + bytes(random.randrange(1, 600)),
    lambda content, random: content[: -random.randrange(1, min(len(content), 300))],
    flipped,
]


def damage_and_open(path: Path, promised: int, expected: Expected, random: Random) -> bool:
    """Damage the end of the log, and open it. If it is refused, restore it and return True."""
    last = max((path / "wal").glob("*.wal"))
    content = last.read_bytes()
    last.write_bytes(random.choice(DAMAGES)(content, random))
    try:
        opened(path).close()
    except DiskError as error:
        text = str(error)
    else:
        check(path, promised, expected)
        return False
    assert text.startswith(f"{last} is damaged at offset ")
    last.write_bytes(content)
    return True


@pytest.mark.slow
def test_kill_in_a_loop(tmp_path: Path) -> None:
    random = Random(KILLS)
    expected = Expected()
    refused = 0
    promised = 0
    for _ in range(KILLS):
        promised = run_and_kill(tmp_path, random)
        if random.random() < 0.7:
            refused += damage_and_open(tmp_path, promised, expected, random)
        check(tmp_path, promised, expected)
    assert promised > KILLS
    assert refused
    assert refused < KILLS, "garbage after the end must not be refused"


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_a_new_directory_contains_the_expected_records(tmp_path: Path, seed: int) -> None:
    """The first start begins with an empty directory."""
    promised = run_and_kill(tmp_path / "data", Random(seed))
    check(tmp_path / "data", promised, Expected())

"""`torture_machine` crashes a disk machine between its own writes."""

import json
import sqlite3
import weakref
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

import pytest

from examples.replicated_sqlite import Command, Database
from raftproof.common.errors import UsageError
from raftserver.torture.state_machine import torture_machine
from tests.support.sizes import sized


def statement(random: Random) -> str:
    number = random.randint(1, 5)
    return random.choice(
        ["create table t (n)", f"insert into t values ({number})", f"delete from t where n = {number}"]
    )


class IndexAfterwards(Database):
    def apply(self, statement: Command, index: int) -> Any:
        result = super().apply(statement, index - 1)
        self.db.execute("update applied set last_index = ?", (index,))
        return result


class IndexFirst(Database):
    def apply(self, statement: Command, index: int) -> Any:
        self.db.execute("update applied set last_index = ?", (index,))
        return super().apply(statement, index)


class ForgetsItsIndex(Database):
    def applied_index(self) -> int:
        return 0


class LateSnapshot(Database):
    def snapshot(self) -> Iterator[bytes]:
        yield b""
        yield from super().snapshot()


class Counter:
    """A number in a file that is replaced as a whole."""

    def __init__(self, directory: Path) -> None:
        self.file = directory / "counter"

    def content(self) -> list[int]:
        return json.loads(self.file.read_bytes()) if self.file.exists() else [0, 0]

    def applied_index(self) -> int:
        return self.content()[0]

    def apply(self, amount: int, index: int) -> None:
        self.write(json.dumps([index, self.content()[1] + amount]).encode())

    def write(self, content: bytes) -> None:
        self.file.with_suffix(".new").write_bytes(content)
        self.file.with_suffix(".new").replace(self.file)

    def snapshot(self) -> Iterator[bytes]:
        yield json.dumps(self.content()).encode()

    def restore(self, pieces: Iterator[bytes]) -> None:
        self.write(b"".join(pieces))

    def close(self) -> None: ...


class RestoresInPlace(Counter):
    def restore(self, pieces: Iterator[bytes]) -> None:
        self.file.write_bytes(b"".join(pieces))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("machine", "check"),
    [
        (IndexAfterwards, "applies twice"),
        (ForgetsItsIndex, "applies twice"),
        (IndexFirst, "loses a command"),
        (LateSnapshot, "incomplete snapshot"),
    ],
)
def test_a_fault_is_found(machine: Any, check: str) -> None:
    result = torture_machine(machine, statement, servers=1, other_process=False)
    assert result.violation is not None
    assert result.violation.check == check, str(result)


class RewritesAtItsStart(Counter):
    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.file.write_text(json.dumps(self.content()))


class ForgetsAtItsClose(Counter):
    def close(self) -> None:
        self.write(json.dumps([self.applied_index(), 0]).encode())


@pytest.mark.parametrize(
    ("machine", "doing"), [(RestoresInPlace, "restore"), (RewritesAtItsStart, "start"), (ForgetsAtItsClose, "close")]
)
def test_each_other_write_must_be_atomic_too(machine: Any, doing: str) -> None:
    result = torture_machine(machine, [1, 2], state=Counter.content, servers=1, other_process=False)
    assert result.verdict == "violated"
    assert f"VIOLATED: torn {doing}" in str(result)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("machine", "options"),
    sized(
        [(Counter, {"commands": [1, 2], "state": Counter.content, "other_process": False, "runs": 1, "seed": 2})],
        plus=[(Database, {"commands": statement, "runs": 2})],
    ),
)
def test_a_correct_machine_passes_under_faults_that_have_an_effect(machine: Any, options: dict[str, Any]) -> None:
    result = torture_machine(machine, **options)
    assert result.verdict == "not violated", str(result)
    assert min(result.counts[name] for name in ("crashes", "restored snapshots", "crashes between its writes")) > 0


def test_files_that_cannot_be_read_are_no_pass() -> None:
    with pytest.raises(UsageError, match="cannot read the files of Counter: expected `state`"):
        torture_machine(Counter, [1])


class ForgetfulInMemory:
    def __init__(self) -> None:
        self.db = sqlite3.connect(":memory:", check_same_thread=False)
        weakref.finalize(self, self.db.close)

    def apply(self, name: str) -> None:
        self.db.execute(f"create table if not exists {name} (n)")

    def snapshot(self) -> bytes:
        return b""

    def restore(self, snapshot: bytes) -> None: ...


def test_an_sqlite_connection_is_part_of_the_state() -> None:
    assert "incomplete snapshot" in str(torture_machine(ForgetfulInMemory, ["t"], servers=1, other_process=False))


class RefusesWithoutIndex(Counter):
    def apply(self, amount: int, index: int) -> None:
        if amount > 0:
            super().apply(amount, index)


def test_a_refused_command_must_store_its_index() -> None:
    result = torture_machine(RefusesWithoutIndex, range(20), state=Counter.content, servers=1, other_process=False)
    assert "applied_index returns 0 during a snapshot" in str(result)
    assert result.commands == ["0"]


class Unguarded(Database):
    def apply(self, statement: Any, index: int) -> Any:
        super().apply([], index)
        return self.db.execute(statement).fetchall()


@pytest.mark.slow
def test_the_clock_of_sqlite_is_found() -> None:
    result = torture_machine(Unguarded, ["select 1", "select date('now')"], servers=1, runs=1)
    assert "nondeterministic apply" in str(result)
    assert result.commands == [repr("select date('now')")]

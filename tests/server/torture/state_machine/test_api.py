"""A correct state machine passes, and each kind of fault is found."""

import json
import logging
import os
import random
import time
from collections import deque
from collections.abc import Iterator
from datetime import date, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any, ClassVar

import pytest

from examples.job_queue import JobQueue
from raftproof.common.errors import UsageError
from raftserver.torture.state_machine import torture_machine
from tests.support.sizes import sized

COMMANDS = ["wash", "cook", "iron", "shop", "sweep", None, None]


class Stamped(JobQueue):
    def apply(self, job: str | None) -> str | None:
        return super().apply(job and f"{job} at {time.time_ns()}")


class TakesAny(JobQueue):
    def apply(self, job: str | None) -> str | None:
        random.shuffle(self.jobs)
        return super().apply(job)


class RandomResult(JobQueue):
    def apply(self, job: str | None) -> str | None:
        return f"{super().apply(job)} {random.random()}"


class InTheOrderOfASet(JobQueue):
    def apply(self, job: str | None) -> str | None:
        self.jobs = list(set(sorted(self.jobs)))  # noqa: C414
        return super().apply(job)


class KnowsItsProcess(JobQueue):
    def apply(self, job: str | None) -> str | None:
        return super().apply(job and f"{job} {os.getpid()}")


class SharedByAll(JobQueue):
    taken: ClassVar[list[str | None]] = []

    def apply(self, job: str | None) -> str | None:
        self.taken.append(job)
        return super().apply(job and f"{job} {len(self.taken)}")


class RandomStart(JobQueue):
    def __init__(self) -> None:
        self.jobs = [str(random.random())]


class ForgetsARareField(JobQueue):
    was_long = False

    def apply(self, job: str | None) -> str | None:
        if len(self.jobs) > 10:
            self.was_long = True
        return super().apply(job)


class KeysBecomeText(JobQueue):
    def __init__(self) -> None:
        self.jobs: Any = {}

    def apply(self, job: str | None) -> str | None:
        self.jobs[len(self.jobs)] = job


class SnapshotEmpties(JobQueue):
    def snapshot(self) -> bytes:
        return json.dumps([self.jobs.pop(0) for _ in list(self.jobs)]).encode()


class FailsWhenEmpty(JobQueue):
    def apply(self, job: str | None) -> str | None:
        return self.jobs.pop(0) if job is None or len(self.jobs) == 0 else super().apply(job)


class FailsToRestore(JobQueue):
    def restore(self, snapshot: bytes) -> None:
        self.jobs = json.loads(snapshot)["jobs"]


class LooksAtTheDate(JobQueue):
    def apply(self, job: str | None) -> str | None:
        is_recent = datetime.now().timestamp() < Path(__file__).stat().st_mtime + 9 * 365 * 86_400
        return super().apply(job if is_recent else None)


class TuplesBecomeLists(JobQueue):
    def apply(self, job: str | None) -> str | None:
        self.jobs.append((job, 1))


class LosesItsBound(JobQueue):
    def __init__(self) -> None:
        self.jobs: Any = deque(maxlen=1000)

    def apply(self, job: str | None) -> str | None:
        self.jobs.append(job)

    def snapshot(self) -> bytes:
        return json.dumps(list(self.jobs)).encode()

    def restore(self, snapshot: bytes) -> None:
        self.jobs = deque(json.loads(snapshot))


class DependsOnItsClient:
    command_type = str | None
    skips_invalid_commands = False
    size = 0

    def __init__(self) -> None:
        self.count = 0

    def apply_in_steps(self, command: str | None, is_awaited: bool) -> Iterator[None]:
        yield
        self.count += is_awaited

    def tidy_in_steps(self) -> None:
        return None

    def snapshot_in_pieces(self) -> Iterator[bytes]:
        return iter([b"%d" % self.count])

    def restore_from_pieces(self, pieces: Iterator[bytes]) -> None:
        self.count = int(b"".join(pieces))


class FailsToTidy(DependsOnItsClient):
    def tidy_in_steps(self) -> None:
        raise RuntimeError("untidy")


class WithACache(JobQueue):
    def apply(self, job: str | None) -> str | None:
        self.last_used = time.time()
        return super().apply(job)


class WithValuesOfTheStandardLibrary(JobQueue):
    def __init__(self) -> None:
        super().__init__()
        self.constants = (date(2020, 1, 1), Decimal("1.5"), random.Random(1), logging.getLogger("jobs"))

    def apply(self, job: str | None) -> Any:
        self.constants[-1].debug("applying %s", job)
        return super().apply(job) or ValueError("no job")


class WithDefaults(JobQueue):
    """`restore` sets its attributes in another order than `apply`, and also those that have their defaults."""

    put = 0
    taken = 0

    def apply(self, job: str | None) -> str | None:
        if job:
            self.put += 1
        else:
            self.taken += 1
        return super().apply(job)

    def snapshot(self) -> bytes:
        return json.dumps([self.taken, self.put, self.jobs]).encode()

    def restore(self, snapshot: bytes) -> None:
        self.taken, self.put, self.jobs = json.loads(snapshot)


FAULTS = {
    Stamped: ("nondeterministic apply", "the result is"),
    TakesAny: ("nondeterministic apply", "in another copy"),
    RandomResult: ("nondeterministic apply", "the result is"),
    InTheOrderOfASet: ("nondeterministic apply", "in another process"),
    KnowsItsProcess: ("nondeterministic apply", "in another process"),
    SharedByAll: ("state in the class", "SharedByAll.taken has changed"),
    LooksAtTheDate: ("nondeterministic apply", "a later date"),
    TuplesBecomeLists: ("incomplete snapshot", "<tuple>"),
    LosesItsBound: ("incomplete snapshot", "maxlen=1000"),
    DependsOnItsClient: ("nondeterministic apply", "nobody awaits"),
    FailsToTidy: ("exception", "untidy"),
    RandomStart: ("nondeterministic start", "RandomStart.jobs"),
    ForgetsARareField: ("incomplete snapshot", "was_long"),
    KeysBecomeText: ("incomplete snapshot", "KeysBecomeText.jobs"),
    SnapshotEmpties: ("snapshot changes the state", "SnapshotEmpties.jobs"),
    FailsWhenEmpty: ("exception", "IndexError: pop from empty list"),
    FailsToRestore: ("exception", "FailsToRestore has failed to restore: TypeError"),
    WithACache: ("incomplete snapshot", "last_used"),
}


@pytest.mark.slow
@pytest.mark.parametrize(
    "machine",
    sized([case for case in FAULTS if case not in (KnowsItsProcess, DependsOnItsClient, InTheOrderOfASet)], FAULTS),
)
def test_a_fault_is_found(machine: type) -> None:
    result = torture_machine(machine, COMMANDS)
    check, text = FAULTS[machine]
    assert result.violation is not None
    assert (result.verdict, result.violation.check) == ("violated", check), str(result)
    assert text in str(result)


@pytest.mark.slow
def test_a_correct_machine_passes_under_faults_that_have_an_effect() -> None:
    result = torture_machine(JobQueue, COMMANDS, runs=2)
    assert result.verdict == "not violated", str(result)
    assert result.counts["commands"] > 100
    assert min(result.counts["crashes"], result.counts["restored snapshots"]) > 0


class InheritsACache(WithACache):
    pass


@pytest.mark.slow
def test_a_cache_can_be_ignored() -> None:
    result = torture_machine(InheritsACache, COMMANDS, ignored_fields=["WithACache.last_used"], runs=1)
    assert result.verdict == "not violated", str(result)


@pytest.mark.parametrize("machine", [WithValuesOfTheStandardLibrary, WithDefaults])
def test_equal_states_are_recognized(machine: type) -> None:
    result = torture_machine(machine, COMMANDS, runs=1, servers=1, other_process=False)
    assert result.verdict == "not violated", str(result)


def test_an_invariant_is_checked_after_each_command() -> None:
    result = torture_machine(JobQueue, ["wash"], invariant=lambda queue: len(queue.jobs) < 3)
    assert str(result).splitlines()[:2] == [
        "VIOLATED: invariant, with seed=1",
        "  after command 3, 'wash': it is false",
    ]
    assert len(result.commands) == 3


@pytest.mark.parametrize(
    ("machine", "commands", "text"),
    [
        (JobQueue, [7], "invalid command: 7: Expected `str | null`"),
        (JobQueue, [], "at least one run and one command"),
        (dict, [7], "dict is not a state machine"),
        (lambda: JobQueue(), ["wash"], "another process cannot import the machine"),
    ],
)
def test_a_wrong_call_is_explained(machine: Any, commands: list[Any], text: str) -> None:
    with pytest.raises(UsageError) as raised:
        torture_machine(machine, commands)
    assert text in str(raised.value)


def test_the_fixture_fails_with_the_report(torture_machine: Any) -> None:
    with pytest.raises(pytest.fail.Exception, match="VIOLATED: nondeterministic apply"):
        torture_machine(Stamped, COMMANDS)

"""`torture_machine` finds a `state_hash` that would make healthy nodes raise a false alarm."""

from collections.abc import Iterator
from typing import Any

import pytest

from examples.job_queue import JobQueue
from raftserver.torture.state_machine import torture_machine
from tests.support.sizes import sized


class Correct(JobQueue):
    def state_hash(self) -> Iterator[bytes]:
        for job in list(self.jobs):
            yield job.encode()


class HashesItsAddress(JobQueue):
    def state_hash(self) -> bytes:
        return repr(self).encode()


class HashesItsCapacity(JobQueue):
    def state_hash(self) -> bytes:
        return b"%d" % self.jobs.__sizeof__()


class UsesBuiltinHash(JobQueue):
    def state_hash(self) -> bytes:
        return b"%d" % hash(tuple(self.jobs))


class ReadsLate(JobQueue):
    def state_hash(self) -> Iterator[bytes]:
        yield b"jobs"
        yield self.snapshot()


class SortsInPlace(JobQueue):
    def state_hash(self) -> bytes:
        self.jobs.sort()
        return self.snapshot()


class ReturnsNothing(JobQueue):
    def state_hash(self) -> None:
        """Forget to return the hash."""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("machine", "text"),
    sized(
        [
            (Correct, "NOT VIOLATED"),
            (HashesItsAddress, "state_hash differs in another copy"),
            (HashesItsCapacity, "state_hash differs in a copy from its snapshot"),
            (ReadsLate, "state_hash differs in a copy that applies a command between the pieces"),
            (SortsInPlace, "state hash changes the state"),
            (ReturnsNothing, "failed to hash its state: TypeError"),
        ],
        plus=[(UsesBuiltinHash, "state_hash differs in another process")],
    ),
)
def test_the_hash_is_checked(machine: Any, text: str) -> None:
    result = torture_machine(machine, ["a", "b", None], servers=1, runs=1, other_process=machine is UsesBuiltinHash)
    assert text in str(result)
    assert len(result.commands) < 10

"""Repeat the commands of a run in another process: the nodes of a simulation share one, and real nodes do not.

There, sets of strings have another order, and the environment, the date and the process id differ.
"""

import os
import pickle
import subprocess
import sys
from collections.abc import Callable, Collection
from contextlib import closing
from datetime import timedelta
from pathlib import Path
from random import Random
from typing import Any

import time_machine

from raftimpl.steps import result_of
from raftproof.errors import UsageError
from raftproof.torture.checks import TortureViolation
from raftproof.torture.state_machine.on_disk import DiskChecker, NodeFiles, ObservedDiskMachine, checker_for
from raftproof.torture.state_machine.replica_checker import ObservedMachine, ReplicaChecker

WHERE = "another process, which has a later date and another order of sets"

CLOCK_AHEAD = timedelta(days=3_653, hours=5, minutes=7)


def pickled(new_machine: Callable[..., Any], state: Callable[[Any], object] | None) -> bytes:
    """Return a machine for another process. Raises UsageError if that cannot import it."""
    try:
        if getattr(new_machine, "__module__", "") == "__main__":
            raise pickle.PicklingError("it is in __main__")
        return pickle.dumps((new_machine, state))
    except (pickle.PicklingError, AttributeError, TypeError) as error:
        raise UsageError(
            f"another process cannot import the machine or `state` ({error}): define it at the top level of a module,"
            " or pass other_process=False"
        ) from None


def replay_in_subprocess(machine: bytes, left_out: Collection[str], checker: ReplicaChecker) -> None:
    """Let another process repeat the commands that a checker has seen. The checker gets the first violation."""
    hash_seed = "2" if os.environ.get("PYTHONHASHSEED") == "1" else "1"
    environment = {**os.environ, "PYTHONHASHSEED": hash_seed, "PYTHONPATH": os.pathsep.join(sys.path), "TZ": "FAR-13"}
    task = pickle.dumps((machine, list(left_out), checker.outcomes))
    done = subprocess.run([sys.executable, "-m", __name__], input=task, env=environment, capture_output=True)
    if done.returncode:
        last_line = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        checker.violation = TortureViolation("other process", f"it has failed: {last_line}", is_inconclusive=True)
    else:
        checker.violation, checker.found_after = pickle.loads(done.stdout)


def replay_in_memory(checker: ReplicaChecker) -> None:
    copy = ObservedMachine(checker)
    unasked = ObservedMachine(checker)
    for count in range(1, len(checker.outcomes)):
        if checker.violation is None:
            checker.compare_outcome(count, result_of(copy.outcome_of(checker.decoded(count))), WHERE)
            state = result_of(unasked.outcome_of(checker.decoded(count), is_awaited=False)).state
            checker.compare(count, state, "nondeterministic apply", "a copy whose results nobody awaits")


def replay_on_disk(checker: DiskChecker) -> None:
    with closing(ObservedDiskMachine(checker, NodeFiles(Random(0)), Path())) as copy:
        for count in range(1, len(checker.outcomes)):
            if checker.violation is None:
                checker.compare_outcome(count, copy.outcome_of(checker.decoded(count), count), WHERE)


def main() -> None:
    answer = sys.stdout.buffer
    sys.stdout = sys.stderr  # the machine may print
    importable, left_out, outcomes = pickle.load(sys.stdin.buffer)
    time_machine.travel(CLOCK_AHEAD).start()
    machine, state = pickle.loads(importable)
    checker = checker_for(machine, left_out, lambda _: True, state)
    (start,) = checker.outcomes
    checker.outcomes = outcomes
    checker.compare(0, start.state, "nondeterministic start", WHERE)
    if isinstance(checker, DiskChecker):
        replay_on_disk(checker)
    else:
        replay_in_memory(checker)
    answer.write(pickle.dumps((checker.violation, checker.found_after)))


if __name__ == "__main__":
    main()

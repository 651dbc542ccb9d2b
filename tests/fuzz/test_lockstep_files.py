"""Lockstep: saved schedules, and the answers of adapters."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec

from raftproof.adapter import shrinking as schedules
from raftproof.adapter.api import judge_adapter, replay_adapter
from raftproof.adapter.driver import LockstepPlan
from raftproof.adapter.protocol import AdapterError, StoppedError
from raftproof.adapter.reference import ReferenceAdapter
from raftproof.errors import FormatError
from raftproof.raft import MUTANTS
from tests.support.fuzzing import fuzz

PLAN = LockstepPlan(2, steps=40, seed=1, shrink_requests=100)


def test_saved_schedules(tmp_path: Path) -> None:
    file = tmp_path / "found.json"

    def replay(data: bytes) -> None:
        file.write_bytes(data)
        str(replay_adapter(ReferenceAdapter(), schedules.read_schedule(file), str(file)))

    samples = []
    for name in ("half-rounded-down", "never-persist-vote"):
        judge_adapter(ReferenceAdapter(MUTANTS[name].variant, name), LockstepPlan(seed=1), file)
        samples.append(file.read_bytes())
    fuzz(replay, samples, (FormatError, AdapterError))


class Recorder(ReferenceAdapter):
    """Keeps its answers as an adapter would write them."""

    def __init__(self) -> None:
        super().__init__()
        self.lines: list[bytes] = []

    def ask(self, request: Mapping[str, Any]) -> Any:
        answer = super().ask(request)
        self.lines.append(msgspec.json.encode(answer))
        return answer


class Repeater:
    """Replays the answers of a recording, for any requests, then stops."""

    name = "repeater"

    def __init__(self, data: bytes) -> None:
        self._lines = iter(data.split(b"\n"))

    def ask(self, request: Mapping[str, Any]) -> Any:
        line = next(self._lines, None)
        if line is None:
            raise StoppedError("the recording is over")
        try:
            return msgspec.json.decode(line)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            raise AdapterError("no JSON") from error

    def close(self) -> None:
        """Do nothing."""


def test_answers_of_adapters() -> None:
    recorder = Recorder()
    judge_adapter(recorder, PLAN)
    fuzz(lambda data: str(judge_adapter(Repeater(data), PLAN)), [b"\n".join(recorder.lines)], (AdapterError,))


def test_a_first_start_that_is_rejected_ends_the_run() -> None:
    """The other servers have no state then. The scheduler once looked for a leader among them."""
    recorder = Recorder()
    judge_adapter(recorder, PLAN)
    begin = recorder.lines[0].replace(b'"commit":0', b'"commit":1', 1)
    assert judge_adapter(Repeater(b"\n".join([begin] * 100)), PLAN).verdict == "reject"

"""The kit gives the same result inside a coroutine, as in an async test or a notebook, and leaves the caller intact."""

import asyncio
import runpy
import sys

import pytest

from raftproof.kit.projects import TEMPLATES
from raftproof.testing import assert_follows_raft, script

pytestmark = pytest.mark.slow

ELECTION = script("timeout 1; RequestVote 1->2; crash 2; restart 2", servers=3)


@pytest.fixture(params=["python", "python_event_loop", "python_threads"])
def adapter(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.syspath_prepend(TEMPLATES / request.param)
    monkeypatch.delitem(sys.modules, "raft", raising=False)  # each template has its own
    yield runpy.run_path(str(TEMPLATES / request.param / "adapter.py"))["Adapter"]
    del sys.modules["raft"]


def in_a_coroutine(test) -> None:
    async def main() -> None:
        before = asyncio.get_running_loop(), asyncio.current_task(), sys.get_asyncgen_hooks()
        other = asyncio.create_task(asyncio.sleep(0))
        test()
        assert (asyncio.get_running_loop(), asyncio.current_task(), sys.get_asyncgen_hooks()) == before
        await other

    asyncio.run(main())


def test_a_correct_raft_passes(adapter) -> None:
    in_a_coroutine(lambda: assert_follows_raft(adapter, ELECTION))


@pytest.mark.parametrize("adapter", ["python_event_loop"], indirect=True)
def test_a_failure_is_found(adapter) -> None:
    class CannotRestart(adapter):
        def start(self) -> None:
            if starts := started.get(self.host, 0):
                raise ValueError(f"restart number {starts}")
            started[self.host] = 1
            super().start()

    def test() -> None:
        with pytest.raises(ValueError, match="restart number 1"):
            assert_follows_raft(CannotRestart, ELECTION)

    started = {}
    in_a_coroutine(test)

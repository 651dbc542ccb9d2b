"""`BlockingNode`, and `read` with a function."""

import asyncio
import os
import signal
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from examples.job_queue import JobQueue
from examples.replicated_sqlite import Database
from raftserver.node import (
    BlockingNode,
    ConfigurationError,
    OutcomeUnknownError,
    Reason,
    RequestRefusedError,
    StateMachineError,
)
from raftserver.torture.processes.ports import free_ports
from tests.server.node.test_api import LIMITS, TIMING, Add, Cluster, Superstitious, with_cluster


def started(machine: Any, directory: Path) -> BlockingNode[Any]:
    peers = {"a": f"http://127.0.0.1:{free_ports(1)[0]}"}
    return BlockingNode.start(machine, "a", peers, directory, timing=TIMING, limits=LIMITS)


@pytest.fixture
def queue(tmp_path: Path) -> Iterator[BlockingNode[JobQueue]]:
    with started(JobQueue, tmp_path) as node:
        yield node


def test_threads_get_distinct_request_ids_from_the_start_until_the_stop(queue: BlockingNode[JobQueue]) -> None:
    def put_twice(job: str) -> str:
        request_id = queue.new_request_id()
        assert [queue.propose(job, request_id=request_id) for _ in range(2)] == [job, job]
        return request_id

    jobs = list("abcdefgh")
    with ThreadPoolExecutor(4) as threads:
        assert len(set(threads.map(put_twice, jobs))) == len(jobs)
    assert queue.read(lambda machine: sorted(machine.jobs)) == jobs
    queue.stop()
    with pytest.raises(RequestRefusedError, match="has stopped"):
        queue.new_request_id()


def test_many_threads_write_and_read(queue: BlockingNode[JobQueue]) -> None:
    def put_and_read(job: str) -> list[str]:
        queue.propose(job)
        return queue.read(lambda machine: machine.jobs)

    jobs = list(map(str, range(40)))
    with ThreadPoolExecutor(4) as threads:
        seen = list(threads.map(put_and_read, jobs))
    assert all(job in listed for job, listed in zip(jobs, seen, strict=True))
    assert len(seen[0]) < len(jobs), "a result is a copy, which later commands do not change"


@pytest.mark.parametrize("machine", [JobQueue, Database])
def test_a_function_of_read_cannot_wait_for_its_node(machine: Any, tmp_path: Path) -> None:
    with started(machine, tmp_path) as node:
        for call in (lambda _: node.propose("select 1"), lambda _: node.stop()):
            with pytest.raises(RequestRefusedError, match="cannot call its node"):
                node.read(call)
        assert node.status().role == "leader"


@pytest.mark.parametrize("machine", [JobQueue, Database])
def test_any_exception_of_a_function_goes_to_its_caller(machine: Any, tmp_path: Path) -> None:
    with started(machine, tmp_path) as node:
        with pytest.raises(StopIteration):
            node.read(lambda _: next(iter(())))
        with pytest.raises(SystemExit):
            node.read(sys.exit)
        with pytest.raises(TypeError, match="cannot copy the dict_items"):
            node.read(lambda machine: vars(machine).items())
        with pytest.raises(TypeError, match="missing 1 required"):
            node.propose()
        node.propose("select 1")


def test_a_signal_handler_may_stop_the_node_during_a_call(queue: BlockingNode[JobQueue]) -> None:
    earlier = signal.signal(signal.SIGUSR1, lambda *_: queue.stop())
    try:
        queue.read(lambda _: signal.pthread_kill(threading.main_thread().ident, signal.SIGUSR1))
        queue.wait_stopped()
    finally:
        signal.signal(signal.SIGUSR1, earlier)


@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded")
def test_a_forked_process_is_refused(queue: BlockingNode[JobQueue]) -> None:
    queue.propose("parent")
    child = os.fork()
    if child == 0:
        refused = 0
        try:
            for call in (lambda: queue.propose("child"), queue.stop, lambda: queue.read(len)):
                try:
                    call()
                except RequestRefusedError as error:
                    refused += "after the fork" in str(error)
        finally:
            os._exit(refused + queue.status().is_stopped)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 4
    assert queue.read(lambda machine: machine.jobs) == ["parent"]


def test_errors_reach_the_caller_and_a_stopped_node_keeps_nobody_waiting(tmp_path: Path) -> None:
    with pytest.raises(ConfigurationError, match="not a state machine"):
        started(dict, tmp_path)
    node = started(Superstitious, tmp_path)
    with pytest.raises(OutcomeUnknownError):
        node.propose(Add(13))
    for call in (node.wait_stopped, node.stop):
        with pytest.raises(StateMachineError, match="bad luck"):
            call()
    with pytest.raises(RequestRefusedError, match="has stopped"):
        node.propose(Add(1))


@with_cluster("ab")
async def test_each_call_from_another_loop_is_refused(cluster: Cluster) -> None:
    for name in "ab":
        await cluster.start(name)
    node = await cluster.leader()
    other = next(name for name in "ab" if cluster[name] is not node)
    term = node.term
    for call in (
        node.stop,
        node.resign,
        node.wait_stopped,
        node.wait_joined,
        node.wait_for_change,
        lambda: node.read(len),
        lambda: node.backup(cluster.directory / "backup"),
        lambda: node.transfer_leadership(other),
        lambda: node.remove_member(other),
        lambda: node.promote_member(node.configuration.me.name),
    ):
        with pytest.raises(RequestRefusedError) as refused:
            await asyncio.to_thread(lambda call=call: asyncio.run(call()))
        assert refused.value.reason is Reason.WRONG_LOOP
    assert (node.term, len(node.members()), node.status().is_stopped) == (term, 2, False)

"""`BlockingNode`: a `Node` for programs with threads, such as those of Flask and Django."""

import asyncio
import os
import threading
from collections.abc import Callable, Coroutine, Mapping
from concurrent.futures import Future
from contextlib import suppress
from functools import wraps
from queue import SimpleQueue
from typing import Any, Concatenate, Generic, ParamSpec, Self, TypeVar

from raftimpl.node.api import Leadership, Node
from raftimpl.node.driver.driver import FORKED
from raftimpl.node.errors import Reason, RequestRefusedError
from raftimpl.node.records import Member
from raftimpl.node.status import NodeStatus

Machine = TypeVar("Machine")
T = TypeVar("T")
P = ParamSpec("P")

Reply = SimpleQueue[asyncio.Task[Any] | None]
"""Gets the finished task of a call; None if the node has stopped before that began."""


def blocking(
    method: Callable[Concatenate[Node[Any], P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate["BlockingNode[Any]", P], T]:
    """Return a method that runs a coroutine of `Node` in the node's loop, and waits for it."""

    @wraps(method)
    def call(self: "BlockingNode[Any]", /, *arguments: P.args, **options: P.kwargs) -> T:
        return self._call(lambda: method(self._node, *arguments, **options))

    return call


class BlockingNode(Generic[Machine]):
    """A `Node` with an event loop in a thread of its own. `start` returns one, and `with` stops it.

    It has the methods of `Node`, without `await`; in place of `watch_leadership`, call `next_leadership` in a loop. Any
    thread may call them, and so may a signal handler. A state machine and a function of `read` may not: the node would
    wait for itself. A forked process is refused.
    """

    # There is no lock here: a signal handler that stops the node may interrupt any call.

    def __init__(self, start: Callable[[], Coroutine[Any, Any, Node[Machine]]]) -> None:
        self._process = os.getpid()
        self._waiting: set[Reply] = set()
        self._tasks: dict[Reply, asyncio.Task[Any]] = {}
        self._has_ended = False
        self._failure: BaseException | None = None
        started: Future[None] = Future()
        self._thread = threading.Thread(target=self._run, args=(start, started), name="raftimpl node", daemon=True)
        self._thread.start()
        try:
            started.result()
        except KeyboardInterrupt:  # nobody will have this node
            if started.exception() is None:
                self.stop(transfer=False)
            raise

    @classmethod
    def start(
        cls,
        machine: Callable[..., Machine],
        name: str,
        peers: Mapping[str, str],
        data_dir: str | os.PathLike[str],
        **options: Any,
    ) -> "BlockingNode[Machine]":
        """Start a node. The arguments and the errors are those of `Node.start`."""
        return BlockingNode(lambda: Node.start(machine, name, peers, data_dir, **options))

    # In the node's thread

    def _run(self, start: Callable[[], Coroutine[Any, Any, Node[Machine]]], started: Future[None]) -> None:
        try:
            asyncio.run(self._serve(start, started))
        except BaseException as error:
            self._failure = error
            if not started.done():
                started.set_exception(error)
        finally:
            self._has_ended = True  # first: a caller sees this, or is waiting already
            for reply in list(self._waiting):
                reply.put(None)

    async def _serve(self, start: Callable[[], Coroutine[Any, Any, Node[Machine]]], started: Future[None]) -> None:
        self._loop = asyncio.get_running_loop()
        self._node = await start()
        started.set_result(None)
        try:
            await self._node.wait_stopped()
        finally:
            self._has_ended = True
            await asyncio.gather(*self._tasks.values(), return_exceptions=True)

    def _begin(self, request: Callable[[], Coroutine[Any, Any, Any]], reply: Reply) -> None:
        async def answer() -> Any:
            return await request()  # within the task, so that wrong arguments are the caller's error

        if not self._has_ended:
            self._tasks[reply] = self._loop.create_task(answer())
            self._tasks[reply].add_done_callback(lambda _: reply.put(self._tasks.pop(reply)))

    def _cancel(self, reply: Reply) -> None:
        if reply in self._tasks:
            self._tasks[reply].cancel()

    # In the caller's thread

    def _require_other_thread(self) -> None:
        if os.getpid() != self._process:
            raise RequestRefusedError(Reason.WRONG_LOOP, FORKED)
        on_disk = self._node.driver.replica.on_disk
        if threading.current_thread() is self._thread or (on_disk and on_disk.thread.is_current):
            raise RequestRefusedError(Reason.WRONG_LOOP, "a state machine or a function of read cannot call its node")

    def _post(self, *work: Any) -> None:
        with suppress(RuntimeError):  # the loop has ended, and `_run` answers
            self._loop.call_soon_threadsafe(*work)

    def _call(self, request: Callable[[], Coroutine[Any, Any, T]]) -> T:
        self._require_other_thread()
        reply: Reply = SimpleQueue()
        self._waiting.add(reply)
        task = None
        try:
            if not self._has_ended:
                self._post(self._begin, request, reply)
                task = reply.get()
        except BaseException:  # after a KeyboardInterrupt, the node must not send the command again
            self._post(self._cancel, reply)
            raise
        finally:
            self._waiting.remove(reply)
        if task is None:
            raise RequestRefusedError(Reason.STOPPED, str(self._failure or self._node.driver.reason_to_stop))
        return task.result()  # type: ignore[no-any-return]

    def stop(self, transfer: bool = True) -> None:
        """Like `Node.stop`."""
        with suppress(RequestRefusedError):  # it has stopped; `wait_stopped` refuses a wrong caller again
            self._call(lambda: self._node.stop(transfer))
        self.wait_stopped()

    def wait_stopped(self) -> None:
        """Like `Node.wait_stopped`."""
        self._require_other_thread()
        self._thread.join()
        if self._failure is not None:
            raise self._failure

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self.stop(transfer=kind is None)

    def read(self, function: Callable[[Machine], T]) -> T:
        """Like `Node.read`. The function is required, because the machine changes while the caller runs."""
        if not callable(function):
            raise TypeError(f"expected a function of the machine, got {function!r}")
        raised: list[BaseException] = []

        def guarded(machine: Machine) -> Any:
            try:
                return function(machine)
            except BaseException as error:  # SystemExit would end the node's loop
                raised.append(error)

        result: T = self._call(lambda: self._node.read(guarded))
        if raised:
            raise raised.pop()
        return result

    def status(self) -> NodeStatus:
        """Like `Node.status`. It does not wait for the node's thread."""
        return self._node.status()

    @property
    def leadership(self) -> Leadership:
        """Like `Node.leadership`."""
        return self._node.leadership

    @property
    def term(self) -> int:
        """Like `Node.term`."""
        return self._node.term

    @property
    def cluster_id(self) -> int:
        """Like `Node.cluster_id`."""
        return self._node.cluster_id

    @property
    def is_learner(self) -> bool:
        """Like `Node.is_learner`."""
        return self._node.is_learner

    def members(self) -> tuple[Member, ...]:
        """Like `Node.members`."""
        return self._node.members()

    propose = blocking(Node.propose)
    backup = blocking(Node.backup)
    wait_joined = blocking(Node.wait_joined)
    wait_for_change = blocking(Node.wait_for_change)
    next_leadership = blocking(Node.next_leadership)
    resign = blocking(Node.resign)
    transfer_leadership = blocking(Node.transfer_leadership)
    add_member = blocking(Node.add_member)
    promote_member = blocking(Node.promote_member)
    remove_member = blocking(Node.remove_member)
    update_member = blocking(Node.update_member)
    change_voters = blocking(Node.change_voters)

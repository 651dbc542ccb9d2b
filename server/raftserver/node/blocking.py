"""`BlockingNode`: a synchronous `Node` for threaded programs, such as Flask and Django applications."""

import asyncio
import os
import threading
from collections.abc import Callable, Coroutine, Mapping
from concurrent.futures import Future
from contextlib import suppress
from functools import wraps
from queue import SimpleQueue
from typing import Any, Concatenate, Self

from raftserver.node.api import Leadership, Node
from raftserver.node.driver.driver import FORKED
from raftserver.node.errors import Reason, RequestRefusedError
from raftserver.node.records import Member
from raftserver.node.status import NodeStatus

Reply = SimpleQueue[asyncio.Task[Any] | None]
"""A queue on which a blocked caller receives its finished task, or None if the node stopped before the call began."""


def blocking[**P, T](
    method: Callable[Concatenate[Node[Any], P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[BlockingNode[Any], P], T]:
    """Wrap an async `Node` method so that it runs in the node's event loop while the caller blocks."""

    @wraps(method)
    def call(self: BlockingNode[Any], /, *arguments: P.args, **options: P.kwargs) -> T:
        return self._call(lambda: method(self._node, *arguments, **options))

    return call


class BlockingNode[Machine]:
    """A synchronous `Node`, which runs its event loop in a background thread.

    Create a node with `start`, and use it in a `with` block to stop it on exit. Call the methods as you would on a
    `Node`, but without `await`. Instead of `watch_leadership`, call `next_leadership` in a loop.

    You can call the methods from any thread or from a signal handler. You cannot call them from the state machine or
    from a function passed to `read`, because the node would deadlock. Calls from a forked process are refused.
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
    ) -> BlockingNode[Machine]:
        """Start a node. Takes the same arguments and raises the same errors as `Node.start`."""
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
            raise RequestRefusedError(Reason.WRONG_LOOP, "a state machine or read function cannot call its node")

    def _post(self, *work: Any) -> None:
        with suppress(RuntimeError):  # the loop has ended, and `_run` answers
            self._loop.call_soon_threadsafe(*work)

    def _call[T](self, request: Callable[[], Coroutine[Any, Any, T]]) -> T:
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
        """Stop the node, and release its port and data directory. See `Node.stop`."""
        with suppress(RequestRefusedError):  # it has stopped; `wait_stopped` refuses a wrong caller again
            self._call(lambda: self._node.stop(transfer))
        self.wait_stopped()

    def wait_stopped(self) -> None:
        """Block until the node has stopped, and raise the error that stopped it, if any. See `Node.wait_stopped`."""
        self._require_other_thread()
        self._thread.join()
        if self._failure is not None:
            raise self._failure

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self.stop(transfer=kind is None)

    def read[T](self, function: Callable[[Machine], T]) -> T:
        """Perform a linearizable read, and return a deep copy of `function(machine)`. See `Node.read`.

        Unlike `Node.read`, this method requires a function. The calling thread cannot safely use the state machine
        directly, because the node's thread keeps applying commands.
        """
        if not callable(function):
            raise TypeError(f"expected a function that takes the state machine, got {function!r}")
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

    def new_request_id(self) -> str:
        """Return an id with which a command is applied at most once. See `Node.new_request_id`."""
        self._require_other_thread()
        driver = self._node.driver
        if self._node.readiness.is_up_to_date and driver.is_running and not driver.disk.divergence:
            return driver.issue_request_id()  # a call in the node's thread would cost as much as the command itself
        return self._call(self._node.new_request_id)

    def status(self) -> NodeStatus:
        """Return the node's status. This call does not block, even if the node is busy. See `Node.status`."""
        return self._node.status()

    @property
    def leadership(self) -> Leadership:
        """The current term and leader, as far as this node knows. See `Node.leadership`."""
        return self._node.leadership

    @property
    def term(self) -> int:
        """The latest term that this node has seen."""
        return self._node.term

    @property
    def cluster_id(self) -> int:
        """The cluster's id, an unsigned 64-bit number. See `Node.cluster_id`."""
        return self._node.cluster_id

    @property
    def is_learner(self) -> bool:
        """Whether this node is a non-voting member. See `Node.is_learner`."""
        return self._node.is_learner

    def members(self) -> tuple[Member, ...]:
        """Return the members known to this node, ordered by id. See `Node.members`."""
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

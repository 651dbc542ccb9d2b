"""`BlockingNode`: a `Node` for programs with threads, such as those of Flask and Django."""

import asyncio
import os
import threading
from collections.abc import Callable, Coroutine, Mapping
from concurrent.futures import Future
from contextlib import suppress
from functools import wraps
from typing import Any, Concatenate, Generic, ParamSpec, Self, TypeVar

from raftimpl.node.api import Leadership, Node
from raftimpl.node.driver.driver import FORKED
from raftimpl.node.errors import Reason, RequestRefusedError
from raftimpl.node.records import Member
from raftimpl.node.status import NodeStatus

Machine = TypeVar("Machine")
T = TypeVar("T")
P = ParamSpec("P")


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

    It has the methods of `Node`, without `await`. Any thread may call them, except a state machine and a function of
    `read`: the node would wait for itself. A forked process is refused.
    """

    def __init__(self, start: Callable[[], Coroutine[Any, Any, Node[Machine]]]) -> None:
        self._process = os.getpid()
        self._lock = threading.Lock()  # so that no call is passed to a loop that has ended
        self._calls: set[Future[Any]] = set()
        self._has_ended = False
        self._failure: Exception | None = None
        started: Future[None] = Future()
        self._thread = threading.Thread(
            target=lambda: asyncio.run(self._serve(start, started)), name="raftimpl node", daemon=True
        )
        self._thread.start()
        started.result()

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

    async def _serve(self, start: Callable[[], Coroutine[Any, Any, Node[Machine]]], started: Future[None]) -> None:
        self._loop = asyncio.get_running_loop()
        try:
            self._node = await start()
        except BaseException as error:
            started.set_exception(error)
            return
        started.set_result(None)
        try:
            await self._node.wait_stopped()
        except Exception as error:
            self._failure = error
        with self._lock:
            self._has_ended = True
            calls = list(self._calls)
        await asyncio.gather(*map(asyncio.wrap_future, calls), return_exceptions=True)

    def _require_other_thread(self) -> None:
        if os.getpid() != self._process:  # before the lock, which a thread of the parent may have held
            raise RequestRefusedError(Reason.WRONG_LOOP, FORKED)
        on_disk = self._node.driver.replica.on_disk
        if threading.current_thread() is self._thread or (on_disk and on_disk.thread.is_current):
            raise RequestRefusedError(Reason.WRONG_LOOP, "a state machine or a function of read cannot call its node")

    def _call(self, request: Callable[[], Coroutine[Any, Any, T]]) -> T:
        self._require_other_thread()
        with self._lock:
            if self._has_ended:
                raise RequestRefusedError(Reason.STOPPED, str(self._failure or ""))
            call = asyncio.run_coroutine_threadsafe(request(), self._loop)
            self._calls.add(call)
        try:
            return call.result()
        finally:
            with self._lock:
                self._calls.remove(call)
                if not self._has_ended:
                    call.cancel()  # after a KeyboardInterrupt, the node must not send the command again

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
        return self._call(lambda: self._node.read(function))

    def status(self) -> NodeStatus:
        """Like `Node.status`. It does not wait for the node's thread."""
        return self._node.status()

    @property
    def leadership(self) -> Leadership:
        """Like `Node.leadership`."""
        return self._node.leadership

    def members(self) -> tuple[Member, ...]:
        """Like `Node.members`."""
        return self._node.members()

    propose = blocking(Node.propose)
    backup = blocking(Node.backup)
    wait_joined = blocking(Node.wait_joined)
    transfer_leadership = blocking(Node.transfer_leadership)
    add_member = blocking(Node.add_member)
    promote_member = blocking(Node.promote_member)
    remove_member = blocking(Node.remove_member)
    update_member = blocking(Node.update_member)
    change_voters = blocking(Node.change_voters)

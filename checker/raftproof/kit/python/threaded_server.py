"""The base class for a library that is written with threads, and its blocking remote call."""

from typing import Any, ClassVar

from raftproof.kit.python.event_loop import CallError, EventLoopServer
from raftproof.kit.python.patches import is_in_server


class ThreadedServer(EventLoopServer):
    """One server of a library that uses threads. They run unchanged, in simulated time and in a reproducible order.

    The kit simulates `threading`, `queue`, `ThreadPoolExecutor` and `time`. Threads switch only where they block, so
    data races are not covered. docs/guides/python-threads.md has recipes for gRPC, HTTP and XML-RPC.

    Define the same methods as for an `EventLoopServer`, but without `async`, and make remote calls with
    `raftproof.kit.blocking_call`. Each input runs in a thread of its own, and may block for as long as it likes. Only
    the methods that report, such as `state` and `log`, must not block, so they must not take the library's locks.

    Attributes:
        runs_in_folder: Whether `self.host.folder` is the working directory while the server runs. Set this attribute if
            the library opens files by relative paths.
    """

    runs_in_folder: ClassVar[bool] = False

    def on_exception(self, error: BaseException) -> None:
        """Handle an exception that has ended a thread. It is a failure, unless a failed remote call has caused it."""
        cause: BaseException | None = error
        while cause is not None and not isinstance(cause, CallError):
            cause = cause.__cause__
        if cause is None:
            raise error


def blocking_call(peer: str, request: Any, timeout: float | None = None) -> Any:
    """Make a remote call from a thread of a `ThreadedServer`, and return the result of the peer's `respond`.

    Args:
        peer: The name of the server to call, such as "2".
        request: Any object that `describe` understands. The request and the reply are copied.
        timeout: The seconds after which the real transport gives up. None stands for two election timeouts.

    Raises:
        TimeoutError: The request or the reply was lost or late.
        ConnectionError: The call has failed at once. As after a timeout, the peer may have handled the request.
        UsageError: The caller is no thread of a server, or the peer is unknown.
    """
    from raftproof.kit.python.threads import is_simulated, refuse, running_thread  # other adapters need no greenlets

    if is_in_server() and not is_simulated():
        refuse("calls blocking_call on an event loop", "`await self.call(peer, request)`, or a ThreadedServer")
    return running_thread("calls blocking_call").call(peer, request, timeout)

"""Make one Ctrl-C stop a proof, wherever in Z3 it lands.

Three things would lose the signal:

- While it solves, Z3 installs its own signal handler, and answers "unknown" with the reason "canceled". That is also
  its answer at a resource limit, so the prover would carry on with its next strategy.
- Python prints and discards an exception in a `__del__` method, and every Z3 term has one.
- ctypes replaces an exception in the conversion of an argument with an ArgumentError.
"""

import signal
import socket
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import z3

from raftproof.common.interrupts import HANDLER, is_main_thread

RETRY_SECONDS = 0.05

CLEAN_UP_SECONDS = 1.0
"""How long further signals are ignored after KeyboardInterrupt is raised, because they may be our own retries."""


class InterruptWatcher:
    """After Ctrl-C, cancels Z3's query and repeats the signal until a KeyboardInterrupt is on its way."""

    def __init__(self) -> None:
        self.has_signal = False
        self.finished = threading.Event()
        self._raised_at: float | None = None
        self._context = z3.main_ctx()
        self._report_unraisable = sys.unraisablehook

    def handle_signal(self, *_: object) -> None:
        self.has_signal = True
        is_cleaning_up = self._raised_at is not None and time.monotonic() - self._raised_at < CLEAN_UP_SECONDS
        if not is_cleaning_up and not self.finished.is_set():
            self._raised_at = time.monotonic()
            raise KeyboardInterrupt

    def handle_unraisable(self, unraisable: Any) -> None:
        if unraisable.exc_type is KeyboardInterrupt:
            self._raised_at = None
        else:
            self._report_unraisable(unraisable)

    def watch(self, signals: socket.socket) -> None:
        """Interrupt Z3 after Ctrl-C. This runs in its own thread, because Python's handler waits until Z3 returns."""
        while (received := signals.recv(1)) and received[0] != signal.SIGINT:
            pass
        while received and not self.finished.wait(RETRY_SECONDS):
            if self._raised_at is None:
                if hasattr(signal, "pthread_kill"):
                    signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGINT)
                else:
                    signal.raise_signal(signal.SIGINT)
                self._context.interrupt()


@contextmanager
def interruptible_z3() -> Iterator[None]:
    """Raise KeyboardInterrupt promptly after Ctrl-C, even if the block is inside Z3."""
    if not is_main_thread() or signal.getsignal(signal.SIGINT) not in (signal.default_int_handler, HANDLER):
        yield
        return
    watcher = InterruptWatcher()
    try:
        with ExitStack() as undo:
            install(watcher, undo)
            yield
    except Exception as error:
        if watcher.has_signal:
            raise KeyboardInterrupt from error
        raise
    finally:
        if watcher.has_signal:
            z3.Solver().check()  # if Z3 was idle when it was cancelled, the cancellation would hit its next query
    if watcher.has_signal:
        raise KeyboardInterrupt


def install(watcher: InterruptWatcher, undo: ExitStack) -> None:
    """Make `watcher` handle Ctrl-C instead of Z3, and start its thread. Closing `undo` restores the old handlers."""
    undo.callback(z3.set_param, "ctrl_c", z3.get_param("ctrl_c"))
    z3.set_param("ctrl_c", False)
    undo.callback(setattr, sys, "unraisablehook", sys.unraisablehook)
    sys.unraisablehook = watcher.handle_unraisable
    undo.callback(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, watcher.handle_signal))

    reader, writer = socket.socketpair()  # on Windows, a signal cannot wake a pipe
    writer.setblocking(False)
    thread = threading.Thread(target=watcher.watch, args=(reader,), daemon=True)
    thread.start()
    undo.callback(reader.close)
    undo.callback(thread.join)
    undo.callback(writer.close)
    undo.callback(signal.set_wakeup_fd, signal.set_wakeup_fd(writer.fileno()))
    undo.callback(watcher.finished.set)

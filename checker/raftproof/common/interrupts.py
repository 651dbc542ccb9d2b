"""Make one Ctrl-C end the work, even if its KeyboardInterrupt never reaches the caller.

The exception can be lost in two ways:

- Python discards it in a finalizer, such as a `__del__` method or a callback of the garbage collector.
- Code catches it. Ours does so to return the best counterexample so far, and a user's model may have a bare `except`.

So the first kind is raised again, and the signal is remembered for the loops that would otherwise carry on.
"""

import _thread
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any


class CtrlCHandler:
    """A handler for SIGINT that raises KeyboardInterrupt, as Python's own does, and remembers that it did."""

    def __init__(self) -> None:
        self.was_called = False

    def __call__(self, *_: object) -> None:
        self.was_called = True
        raise KeyboardInterrupt


HANDLER = CtrlCHandler()


def was_interrupted() -> bool:
    """Return whether the user has pressed Ctrl-C within the present `remembering_ctrl_c` block."""
    return HANDLER.was_called


def raise_if_interrupted() -> None:
    if was_interrupted():
        raise KeyboardInterrupt


@contextmanager
def remembering_ctrl_c() -> Iterator[None]:
    """Let `was_interrupted` report Ctrl-C during a block, unless the program handles or ignores the signal itself."""
    with ExitStack() as undo:
        if is_main_thread() and signal.getsignal(signal.SIGINT) is signal.default_int_handler:
            undo.enter_context(repeating_discarded_ctrl_c())
            undo.callback(setattr, HANDLER, "was_called", False)
            undo.callback(signal.signal, signal.SIGINT, signal.signal(signal.SIGINT, HANDLER))
        yield


class SignalWhenDropped:
    """An object that repeats Ctrl-C when its last reference is dropped, without running any Python code."""

    __del__ = staticmethod(_thread.interrupt_main)


@contextmanager
def repeating_discarded_ctrl_c() -> Iterator[None]:
    """During a block, raise a KeyboardInterrupt again that Python has discarded in a finalizer."""
    report = sys.unraisablehook

    def handle(unraisable: Any) -> object:
        if unraisable.exc_type is KeyboardInterrupt:
            # A signal that this hook sent itself would be raised within the hook, and be discarded once more.
            return SignalWhenDropped()
        return report(unraisable)

    with ExitStack() as undo:
        if is_main_thread():
            undo.callback(setattr, sys, "unraisablehook", report)
            sys.unraisablehook = handle
        yield


def is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()

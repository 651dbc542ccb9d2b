"""Fuzz a reader: damaged samples must be refused in bounded time and memory.

`FUZZ_SECONDS=600 pytest tests/fuzz -k NAME` fuzzes one reader for ten minutes.
Without FUZZ_SECONDS, each reader gets fifty inputs.
"""

import os
import resource
import signal
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from hypothesis import given, seed, settings
from hypothesis import strategies as st

from tests.support.sizes import sized

FUZZ_SECONDS = float(os.environ.get("FUZZ_SECONDS", "0"))

MAX_CPU_S = 20
"""CPU time, not elapsed time, for one input: the same on a busy machine."""

MAX_GROWTH_BYTES = 200 * 2**20
"""How much the peak memory of the process may grow while one reader is fuzzed."""

DIFFICULT_BYTES = (
    b"\x00",
    b"\xff",
    b"\xff" * 8,
    b"\x80" * 10,
    b"\n",
    b'"',
    b"[" * 3000,
    b"9" * 5000,
    b"\xed\xa0\x80",
    b"-1",
    b"1e999",
)
"""Bytes that readers often fail on: NULs, large numbers, deep nesting, lone surrogates."""


@st.composite
def damaged(draw: st.DrawFn, samples: Sequence[bytes]) -> bytes:
    """A sample with up to eight edits: parts removed, repeated, replaced, or flipped."""
    data = draw(st.sampled_from(samples))
    for _ in range(draw(st.integers(0, 8))):
        start = draw(st.integers(0, len(data)))
        end = min(len(data), start + draw(st.sampled_from((0, 1, 2, 4, 8, 64, 1024))))
        match draw(st.sampled_from(("remove", "repeat", "replace", "flip", "truncate"))):
            case "remove":
                middle = b""
            case "repeat":
                middle = data[start:end] * draw(st.sampled_from((2, 3, 100)))
            case "replace":
                middle = draw(st.sampled_from(DIFFICULT_BYTES) | st.binary(max_size=8))
            case "flip":
                middle = bytes(byte ^ 1 << draw(st.integers(0, 7)) for byte in data[start : min(end, start + 8)])
                end = min(end, start + 8)
            case _:
                middle = b""
                end = len(data)
        data = data[:start] + middle + data[end:]
    return data


def fuzz(read: Callable[[bytes], object], samples: Sequence[bytes], refusals: tuple[type[Exception], ...]) -> None:
    """Call `read` with damaged samples; fail on any exception except the documented refusals."""
    for sample in samples:
        read(sample)

    def check(data: bytes) -> None:
        with cpu_limit(), suppress(*refusals):
            read(data)

    with suppress(OSError):
        Path("/proc/self/clear_refs").write_text("5", encoding="ascii")  # forget the peak of earlier tests (Linux)
    before = peak_bytes()
    if FUZZ_SECONDS:
        end = time.monotonic() + FUZZ_SECONDS
        number = time.time_ns()
        while time.monotonic() < end:
            number += 1
            chosen = settings(max_examples=2000, database=None, report_multiple_bugs=False)
            seed(number)(chosen(given(damaged(samples))(check)))()
    else:
        settings(max_examples=sized(50, 1000), report_multiple_bugs=False)(given(damaged(samples))(check))()
    assert peak_bytes() - before < MAX_GROWTH_BYTES


@contextmanager
def cpu_limit() -> Iterator[None]:
    """Raise TimeoutError if the block takes more than MAX_CPU_S of CPU time."""

    def expire(*_: object) -> None:
        raise TimeoutError(f"more than {MAX_CPU_S} s of CPU time for one input")

    previous = signal.signal(signal.SIGVTALRM, expire)
    signal.setitimer(signal.ITIMER_VIRTUAL, MAX_CPU_S)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        signal.signal(signal.SIGVTALRM, previous)


def peak_bytes() -> int:
    """Return the greatest memory that this process has used so far."""
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024

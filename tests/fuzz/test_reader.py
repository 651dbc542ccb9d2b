"""The fuzzer notices undocumented exceptions, endless loops and memory without bound."""

import json

import pytest

from tests.support import fuzzing

SAMPLES = [b'{"a": [1, 2]}']


def test_documented_refusals_pass() -> None:
    fuzzing.fuzz(json.loads, SAMPLES, (ValueError, RecursionError))


def test_other_exceptions_fail() -> None:
    with pytest.raises(json.JSONDecodeError):
        fuzzing.fuzz(json.loads, SAMPLES, (KeyError,))


@pytest.mark.slow
def test_an_endless_reader_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fuzzing, "MAX_CPU_S", 0.05)

    def read(data: bytes) -> None:
        while data not in SAMPLES:
            pass

    with pytest.raises(TimeoutError):
        fuzzing.fuzz(read, SAMPLES, ())


@pytest.mark.slow
def test_a_reader_that_keeps_everything_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fuzzing, "MAX_GROWTH_BYTES", 2**20)
    kept = []
    with pytest.raises(AssertionError):
        fuzzing.fuzz(lambda data: kept.append(b"x" * 2**22), SAMPLES, ())

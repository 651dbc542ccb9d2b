"""Kernels can be called from Python, whether or not their machine code can."""

from raftproof.checking.engine.jit.kernel import inline


def test_a_call_from_python_runs_the_source_of_an_inlined_kernel() -> None:
    assert inline(lambda number: number + 1)(2**70) == 2**70 + 1  # no machine word holds this number

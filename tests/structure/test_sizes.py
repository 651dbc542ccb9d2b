"""No size drops a test unnoticed, and `make soak` says how to repeat a failure."""

import subprocess

import pytest

from tests.conftest import ROOT
from tests.support.sizes import SOAK_ONLY, sized

pytest_plugins = ["pytester"]


@pytest.mark.parametrize("small", [0, [], range(0)])
def test_the_small_size_cannot_be_empty(small: object) -> None:
    with pytest.raises(ValueError, match="expected at least one case"):
        sized(small, [1])


def test_the_functions_that_wait_for_soak_exist() -> None:
    for name in SOAK_ONLY:
        file, _, function = name.partition("::")
        assert f"def {function}(" in (ROOT / file).read_text(encoding="utf-8"), name


@pytest.mark.slow
def test_the_printed_command_repeats_a_large_case(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTHONPATH", str(ROOT))  # the copied conftest.py imports tests.support
    pytester.makeconftest((ROOT / "tests/conftest.py").read_text(encoding="utf-8"))
    pytester.makepyfile("""
        import pytest
        from tests.support.sizes import sized

        @pytest.mark.parametrize("case", sized(["small"], plus=["very large"]))
        def test_case(case): assert case == "small"
    """)
    monkeypatch.setenv("SOAK", "1")
    result = pytester.runpytest_subprocess("--hypothesis-seed=7")
    result.assert_outcomes(passed=1, failed=1)
    [command] = (line for line in result.outlines if line.startswith("SOAK=1"))
    assert "--hypothesis-seed=7" in command
    monkeypatch.delenv("SOAK")
    assert " 1 failed in " in subprocess.getoutput(command)

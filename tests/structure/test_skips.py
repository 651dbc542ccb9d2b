"""With ALLOWED_SKIPS, as in CI, a test that lacks a tool fails."""

import pytest

from tests.conftest import ROOT

pytest_plugins = ["pytester"]


@pytest.mark.slow
@pytest.mark.parametrize(("allowed", "skipped", "failed"), [(None, 4, 0), ("TLC", 1, 3)])
def test_only_allowed_skips_remain(
    pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch, allowed: str | None, skipped: int, failed: int
) -> None:
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")  # they take seconds to load
    monkeypatch.delenv("ALLOWED_SKIPS", raising=False)
    if allowed:
        monkeypatch.setenv("ALLOWED_SKIPS", allowed)
    pytester.makeconftest((ROOT / "tests/conftest.py").read_text(encoding="utf-8"))
    pytester.makepyfile(
        test_module="import pytest; pytest.importorskip('no_such_module')",
        test_functions="""
        import pytest

        def test_allowed(): pytest.skip("TLC is not installed")

        def test_called(): pytest.skip("go is not installed")

        @pytest.mark.skipif(True, reason="etcdctl is not installed")
        def test_marked(): pass
        """,
    )
    monkeypatch.setenv("PYTHONPATH", str(ROOT))  # the copied conftest.py imports tests.support
    outcomes = pytester.runpytest_subprocess("--continue-on-collection-errors").parseoutcomes()
    assert outcomes["skipped"] == skipped
    assert outcomes.get("failed", 0) + outcomes.get("errors", 0) == failed

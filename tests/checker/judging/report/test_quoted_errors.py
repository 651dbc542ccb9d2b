"""Text from an adapter cannot begin a line of the report, where it could pass for a verdict."""

from typing import Any

import pytest

from raftproof.judging.report.adapters import adapter_report
from raftproof.judging.report.text import report_text
from tests.checker.judging.adapter.adapters import responding, sampled

FORGED = "boom\nACCEPT: forged"


@pytest.mark.slow
@pytest.mark.parametrize("method", ["random", "self-check"])
@pytest.mark.parametrize(
    ("do", "response"),
    [
        ("timeout", {"error": FORGED}),
        ("timeout", {"error": FORGED, "usage": True}),
        ("timeout", {"steps": [], FORGED: 1}),
        ("crash", {"unsupported": FORGED}),
    ],
    ids=["panic", "usage error", "unknown field", "unsupported request"],
)
def test_a_newline_from_an_adapter_is_escaped(do: str, response: dict[str, Any], method: str) -> None:
    judgement = sampled(responding(do, response), 200, only=[method])
    report = adapter_report(judgement)
    full = report_text(report)
    assert r"boom\nACCEPT:" in full or (do, method) == ("crash", "self-check")  # which only skips its questions
    for text in (full, report_text(report, is_brief=True), str(judgement)):
        assert not any(line.lstrip(" -").startswith("ACCEPT: forged") for line in text.splitlines()), text

"""Our own code never takes the truth of a result. `tests.support.truth` explains the two checks."""

from pathlib import Path

import pytest

from raftproof.common.verdict import Conclusion
from tests.conftest import ROOT
from tests.support.truth import ADVICE, find_truth_tests

MISTAKES = [
    "result or other",
    "not result",
    "bool(result)",
    "1 if (found := result) else 2",
    "[item for item in results.values() if item]",
    "any(results.values())",
    "all(item for item in [result])",
    "list(filter(None, (result, other)))",
]

HARMLESS = ["result is None", "results or other", "result is not None and result.claim", "any([1 for _ in results])"]

HEADER = """from raftproof.common.verdict import Conclusion
def function(result: Conclusion | None, other: Conclusion, results: dict[str, Conclusion | None]) -> None:
"""


@pytest.mark.parametrize("expression", MISTAKES)
def test_a_test_fails_if_our_code_takes_the_truth_of_a_result(expression: str) -> None:
    result = Conclusion("a claim", "holds")
    names = {"result": result, "other": result, "results": {"a": result}}
    eval(compile(expression, __file__, "eval"), names)
    with pytest.raises(pytest.fail.Exception, match=f"careless.py:1 {ADVICE}"):
        eval(compile(expression, ROOT / "checker" / "raftproof" / "careless.py", "eval"), names)


@pytest.mark.slow
def test_no_source_file_takes_the_truth_of_a_result(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The planted mistakes show that the search still understands mypy's types."""
    planted = tmp_path / "planted.py"
    planted.write_text(HEADER + "".join(f"    print({expression})\n" for expression in [*MISTAKES, *HARMLESS]))
    monkeypatch.chdir(ROOT)
    folders = ["spec/raftspec", "impl/raftimpl", "checker/raftproof", "server/raftserver", "benchmarks", "examples"]
    found = find_truth_tests([*folders, "docs/site.py", str(planted)])
    assert [place for place in found if place.path != planted] == [], ADVICE
    first_line = len(HEADER.splitlines()) + 1
    assert {place.line for place in found} == set(range(first_line, first_line + len(MISTAKES)))

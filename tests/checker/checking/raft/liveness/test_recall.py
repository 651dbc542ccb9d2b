"""The suite finds availability bugs that were written without knowledge of its faults, and raises no false alarm."""

import pytest

from raftimpl.core.raft import Raft
from raftproof.cli.main import main
from tests.checker.checking.raft.liveness.availability_bugs import BUGS, HARMLESS
from tests.support.sizes import sized


@pytest.mark.slow
@pytest.mark.parametrize("rules", sized([*BUGS][:1], [*BUGS, *HARMLESS]), ids=lambda rules: rules.__name__)
def test_recovery_is_violated_by_exactly_the_bugs(rules: type[Raft], capsys: pytest.CaptureFixture[str]) -> None:
    code = main(["check", "--property", "recovery", "--rules", f"{rules.__module__}:{rules.__name__}"])
    is_violated = "Recovery is violated" in capsys.readouterr().out
    assert (code, is_violated) == ((1, True) if rules in BUGS else (0, False))

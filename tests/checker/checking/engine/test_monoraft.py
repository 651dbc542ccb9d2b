"""The reference explorer finds exactly the states that TLC finds on the same model.

TLC reports "states generated", which is 1 + the number of enabled action instances, and a depth that counts the initial
state as 1.
"""

import pytest

from raftproof import check
from tests.support.models.monoraft import monoraft
from tests.support.sizes import sized


@pytest.mark.slow
@pytest.mark.parametrize(
    ("restarts", "generated", "distinct", "depth"),
    sized([(False, 90_871, 33_422, 26)], plus=[(True, 239_098, 65_610, 27)]),
)
def test_reference_mode_has_the_counts_of_tlc(restarts: bool, generated: int, distinct: int, depth: int) -> None:
    result = check(monoraft(restarts=restarts), [], mode="reference")
    assert result.verdict == "holds"
    assert (result.transitions + 1, result.states, result.depth + 1) == (generated, distinct, depth)

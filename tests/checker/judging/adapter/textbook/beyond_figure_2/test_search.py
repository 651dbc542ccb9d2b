"""The quick job shows a violation or a failure for the mistakes beyond Figure 2."""

from pathlib import Path

import pytest

from raftproof import judge_adapter
from raftproof.judging.adapter.searches.reigns import ReignSearch
from tests.checker.judging.adapter.textbook.beyond_figure_2.catalogue import MISTAKES, adapter_with
from tests.checker.judging.adapter.textbook.test_mistakes import assert_usually_rejected, violates_safety
from tests.checker.judging.adapter.textbook.test_mistakes import without_long_shrinking as without_long_shrinking
from tests.support.seeds import discover
from tests.support.sizes import sized
from tests.support.toolchains import building

pytestmark = pytest.mark.slow

NEED_REIGNS = [
    "permission-to-change-outlives-the-reign",
    "only-the-first-change-of-a-batch-counts",
    "torn-vote-is-taken-for-a-repeated-one",
    "lease-returns-after-an-abandoned-transfer",
    "restart-forgets-uncommitted-members",
    "late-first-request-empties-the-log",
    "late-snapshot-rolls-the-state-machine-back",
]


@pytest.mark.parametrize("name", NEED_REIGNS)
def test_reigns_show_the_damage(name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("raftproof.judging.adapter.searches.catalogue.SEARCHES", [ReignSearch])
    with building():
        adapter = adapter_with(name, tmp_path)
    discover(
        lambda seed: judge_adapter(adapter, effort=0.04, seed=seed, fail_fast=True, workers=1), violates_safety, of=3
    )


@pytest.mark.parametrize("name", sized(["learners-confirm-a-read"], MISTAKES))
def test_the_quick_job_rejects_a_mistake_with_two_of_three_seeds(name: str, tmp_path: Path) -> None:
    with building():
        adapter = adapter_with(name, tmp_path)
    assert_usually_rejected(adapter)

"""The checks of a recovered store notice a reused revision, and a lost write although the history is compacted."""

from collections import Counter
from unittest.mock import Mock

import pytest

from raftserver.etcd.server import revision_base
from raftserver.etcd.server.process import Build
from raftserver.etcd.store.requests import Put
from raftserver.torture.etcd.restore_checks import Backup, DisasterChecks, first_lost, problem_with_bases
from raftserver.torture.simulated.network import VirtualListener
from raftserver.torture.simulated.slow_failing_disk import SimulatedDataDir
from raftserver.torture.simulated.virtual_time import run
from tests.server.etcd.server.test_backups import BACKUP
from tests.server.etcd.store.helpers import store_after


@pytest.mark.parametrize(
    ("writes", "is_lost"),
    [
        ([Put(b"k", b"1"), Put(b"k", b"2")], False),
        ([Put(b"k", b"1"), Put(b"k", b"2"), Put(b"k", b"later")], False),
        ([Put(b"k", b"1"), Put(b"other")], True),
        ([Put(b"k", b"1"), Put(b"k", b"wrong")], True),
        ([Put(b"other")], True),
    ],
)
def test_an_acknowledged_write_must_be_in_a_recovered_store(writes: list[Put], is_lost: bool) -> None:
    acknowledged = Mock(operation=Mock(function="put", key="k", value="2"), revision=3)
    store = store_after(*writes)
    assert bool(first_lost([acknowledged], store.at_later_revision(1000), store.revision)) == is_lost


@pytest.mark.parametrize(
    ("bases", "is_wrong"),
    [([8, 8], False), ([2**53 - 1], False), ([7, 7], True), ([8, 9], True), ([8, None], True), ([2**53], True)],
)
def test_recovered_servers_must_begin_at_one_unseen_revision(bases: list[int | None], is_wrong: bool) -> None:
    assert bool(problem_with_bases(bases, seen_revision=7)) == is_wrong


@pytest.mark.parametrize("adds_a_constant", [False, True])
def test_restores_that_add_a_constant_are_caught(adds_a_constant: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    if adds_a_constant:
        monkeypatch.setattr(revision_base, "base_at", lambda _, revision: revision + 10**12)
    checks = DisasterChecks("seed", Build(directory=SimulatedDataDir, listener=VirtualListener), Counter())

    async def problems() -> str:
        return "".join([await checks._restore([Backup(BACKUP, ())]) for _ in range(2)])

    found = run(problems())
    assert "clients have seen revision" in found if adds_a_constant else not found

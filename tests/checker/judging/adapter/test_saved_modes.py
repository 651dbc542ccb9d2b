"""A saved schedule keeps its modes and library options: in a replay, in its picture, and in the explorer."""

from functools import partial
from pathlib import Path

import pytest
from msgspec.structs import replace

from raftimpl.core.raft import Raft
from raftproof.cli.check.explorer.pages import library_page, recording_page
from raftproof.common.errors import UsageError
from raftproof.common.saved_files import FileKind
from raftproof.judging.adapter import ScriptedCluster, replay_schedule
from raftproof.judging.adapter.protocol import AdapterError, ClusterOptions
from raftproof.judging.adapter.reference import ReferenceAdapter, ReferenceServer
from raftproof.judging.adapter.replay import FinishedRun, Schedule
from raftproof.judging.adapter.reproductions.numbered_steps import number_steps
from raftproof.judging.adapter.reproductions.saved_schedules import read_schedule, saved_schedule, write_schedule
from raftproof.judging.judgement import Violation
from raftproof.kit import Cluster
from tests.checker.judging.adapter.adapters import replayed


class Fragile(ReferenceServer):
    declared_options = {"fragile": (0, 1)}  # noqa: RUF012

    def change(self, member, to):
        if self.host.options["fragile"] and to == "learner" and self.machine:
            raise RuntimeError("cannot demote")
        super().change(member, to)


def fragile() -> Cluster:
    return Cluster("fragile", partial(Fragile, Raft))


@pytest.fixture
def file(tmp_path: Path) -> Path:
    cluster = ScriptedCluster(fragile(), "123", options=ClusterOptions(lagging_apply=True))
    cluster.lagging.update("123")
    cluster.elect("1", "12")
    cluster.replicate("1", "12")
    assert cluster.execute_at("apply", "1")
    cluster.execute_at("change", "1", member="3", to="learner")
    setup = cluster.setup._replace(options=replace(cluster.setup.options, library=(("fragile", 1),)))
    (finding,) = replayed(fragile(), Schedule(setup, tuple(cluster.events))).findings
    write_schedule(finding.main.saved, tmp_path / "schedule.json")
    return tmp_path / "schedule.json"


def test_a_replay_uses_the_saved_options(file):
    assert "cannot demote" in replay_schedule(fragile(), file).violation.reason
    with pytest.raises(AdapterError, match='expected "fragile" in "options"'):
        replay_schedule(ReferenceAdapter(), file)


def test_pages_show_the_options_and_only_the_entries_that_were_applied(file):
    recorded, _ = recording_page(file, FileKind.ADAPTER_SCHEDULE, None)
    live, _ = library_page(fragile(), file, None, is_live=True)
    for narration in (recorded.narration, live.narration):
        assert narration.title.endswith(("breaks No Panic", "fails"))
        assert "lagging state machines, fragile=1" in narration.footer
        assert [(step.lane, step.text) for step in narration.steps if "applies" in step.text] == [
            (0, "applies entry 1")
        ]


def test_the_explorer_says_how_to_see_a_schedule_with_ticks(file):
    write_schedule(replace(read_schedule(file), options=ClusterOptions(ticks=True)), file)
    with pytest.raises(UsageError, match=r"has ticks, .* omit --adapter"):
        library_page(fragile(), file, None, is_live=True)


def test_the_explorer_follows_a_forwarded_read_that_arrives_twice(tmp_path):
    cluster = ScriptedCluster(ReferenceAdapter(), "123")
    cluster.elect("1", "12")
    cluster.settle("12")
    cluster.execute_at("read", "2")
    (forwarded,) = cluster.take("2", "1")
    for _ in range(3):
        cluster.deliver(forwarded)
    end = len(cluster.executed)
    saved = saved_schedule(FinishedRun(cluster), end, Violation("", "", "", ""), number_steps(cluster, end), {})
    write_schedule(saved, tmp_path / "schedule.json")
    page, _ = library_page(ReferenceAdapter(), tmp_path / "schedule.json", None, is_live=True)
    assert len(page.narration.steps) == len(saved.events)

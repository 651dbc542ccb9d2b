"""The kits for C, Java and JavaScript report pending writes alike. Real libraries test the other kits."""

from collections.abc import Iterator, Sequence
from contextlib import closing
from typing import Any

import pytest

from adapters import toolchains
from raftproof.adapter.process import AdapterProcess
from raftproof.adapter.protocol import ask_adapter
from raftproof.oracle.steps import LogChange, TracedEntry, TraceDisk, TraceStep
from tests.conftest import ROOT
from tests.support.toolchains import building

PROBES = ROOT / "tests/data/pending_writes"


def command_of(language: str) -> Sequence[str]:
    directory = PROBES / language
    with building():
        if language == "java":
            return toolchains.java_command(directory, "Adapter", ("-sourcepath", "kit"))
        if language == "js":
            toolchains.require_tools(directory, "node")
            return ["node", str(directory / "adapter.js")]
        return [str(toolchains.c_program(directory, ("-Wall", "-Werror")))]


@pytest.fixture(scope="module", params=["probe_c", "js", pytest.param("java", marks=pytest.mark.thorough)])
def probe(request: pytest.FixtureRequest) -> Iterator[AdapterProcess]:
    with closing(AdapterProcess(command_of(request.param))) as adapter:
        yield adapter


def begin(probe: AdapterProcess, **options: bool) -> None:
    response = ask_adapter(probe, {"do": "begin", "servers": ["1"], "seed": 1, **options})
    assert "pending_writes" in response.can
    assert response.header
    assert response.header.pending_writes == bool(options)


def step(probe: AdapterProcess, do: str, **fields: Any) -> TraceStep:
    [only] = ask_adapter(probe, {"do": do, "server": "1", **fields}).steps or ()
    return only


def last_after_a_crash(probe: AdapterProcess) -> int:
    assert probe.ask({"do": "crash", "server": "1"}) == {"steps": []}
    started = step(probe, "restart")
    assert not started.pending
    return started.state.last


def test_without_the_option_a_write_is_part_of_its_step(probe: AdapterProcess) -> None:
    begin(probe)
    proposed = step(probe, "propose", value="a")
    assert (proposed.state.commit, proposed.pending, proposed.disk) == (1, 0, None)
    assert last_after_a_crash(probe) == 1


def test_a_write_reaches_the_disk_before_its_server_learns_that(probe: AdapterProcess) -> None:
    begin(probe, pending_writes=True)
    assert [step(probe, "propose", value=value).pending for value in "abc"] == [1, 2, 3]
    steps = [step(probe, do) for do in ("sync", "complete", "complete")]
    assert [(each.event, each.state.commit, each.pending, each.disk) for each in steps] == [
        ("sync", 0, 3, TraceDisk(1, None, LogChange(0, (TracedEntry(1, "a"),)))),
        ("complete", 1, 2, None),
        ("complete", 2, 1, TraceDisk(1, None, LogChange(1, (TracedEntry(1, "b"),)))),
    ]
    assert last_after_a_crash(probe) == 2


def test_by_default_a_failed_write_stops_the_server_and_keeps_its_disk(probe: AdapterProcess) -> None:
    begin(probe, pending_writes=True)
    step(probe, "propose", value="a")
    step(probe, "complete")
    step(probe, "propose", value="b")
    assert "a write has failed" in probe.ask({"do": "fail", "server": "1"})["error"]
    assert last_after_a_crash(probe) == 1

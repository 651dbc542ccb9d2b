"""Every kit supports every capability of the adapter protocol, and gives the same responses.

tests/data/kits contains the same stub server for each kit; stub_python/stub.py describes it. When the protocol gains
a capability, these tests fail until every stub declares it and a test covers it.
"""

import re
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any, get_args

import pytest

from examples.libraries import toolchains
from raftproof.common.version import __version__
from raftproof.judging.adapter.child_process import AdapterProcess
from raftproof.judging.adapter.protocol import (
    AdapterResponse,
    Capability,
    ClusterOptions,
    DeclaredClock,
    EventKind,
    ask_adapter,
)
from raftproof.kit.projects import LANGUAGES
from raftproof.oracle.trace_format import LogChange, TracedEntry, TraceDisk, TraceStep
from tests.conftest import ROOT
from tests.support.toolchains import building

SLOW_TO_BUILD = ("go", "java", "rust")

OUTSIDE_THE_SERVERS = {"play", "lease_free_reads", "pause", "resume"}
"""These never reach a kit's server. test_tapes.py tests the request "play"."""

OF_TICK_ONLY_SERVERS = {"own_timers", "play_own_timers"}
"""test_own_timers.py and test_tapes.py test these capabilities."""

OF_THREADS = {"threads"}  # see python/test_threads.py
COVERED = OUTSIDE_THE_SERVERS | OF_THREADS | OF_TICK_ONLY_SERVERS


def covers[Function](*names: str) -> Callable[[Function], Function]:
    """Note the capabilities, requests and fields of `ClusterOptions` that a test checks."""
    COVERED.update(names)
    return lambda test: test


def build_stub(language: str, changed_copy: Path | None = None) -> Sequence[str]:
    directory = changed_copy or ROOT / f"tests/data/kits/stub_{language}"
    match language:
        case "c":
            return [str(toolchains.c_program(directory, ("-Wall", "-Werror")))]
        case "go":
            return [str(toolchains.go_program(directory, directory.name))]
        case "rust":
            return [str(toolchains.rust_program(directory))]
        case "java":
            return toolchains.java_command(directory, "Stub", ("-sourcepath", "kit"))
        case "javascript":
            toolchains.require_tools(directory, "node")
            return ["node", str(directory / "stub.js")]
    return [sys.executable, str(directory / "stub.py")]


class Stub(AdapterProcess):
    """A stub's process. Requests go to server 1."""

    def begin(self, **fields: Any) -> AdapterResponse:
        return ask_adapter(self, {"do": "begin", "servers": ["1", "2"], "seed": 1, **fields})

    def steps(self, do: str, **fields: Any) -> list[TraceStep]:
        response = ask_adapter(self, {"do": do, **({} if do == "deliver" else {"server": "1"}), **fields})
        assert response.steps is not None, response
        return list(response.steps)

    def step(self, do: str, **fields: Any) -> TraceStep:
        [step] = self.steps(do, **fields)
        return step

    def reboot(self) -> TraceStep:
        assert self.steps("crash") == []
        return self.step("restart")


@pytest.fixture(
    scope="module",
    params=[pytest.param(name, marks=[pytest.mark.slow] if name in SLOW_TO_BUILD else []) for name in LANGUAGES],
)
def language(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def stub(language: str) -> Iterator[Stub]:
    with building(), closing(Stub(build_stub(language))) as process:
        yield process


def appended(keep: int, *values: str) -> LogChange:
    return LogChange(keep, tuple(TracedEntry(1, value) for value in values))


def proposal(value: str) -> dict[str, str]:
    return {"do": "propose", "value": value}


def test_these_tests_cover_the_whole_protocol() -> None:
    assert {*get_args(Capability), *get_args(EventKind), *ClusterOptions.__struct_fields__} == COVERED


def test_the_reference_page_lists_every_capability() -> None:
    page = (ROOT / "docs/reference/kits.md").read_text(encoding="utf-8")
    first_cells = " ".join(re.findall(r"^\|([^|]*)\|", page, re.MULTILINE))
    assert set(re.findall(r"`(\w+)`", first_cells)) >= set(get_args(Capability))


@pytest.mark.slow
def test_a_kit_declares_everything(stub: Stub, language: str) -> None:
    response = stub.begin(spares=["3"])
    assert (response.implementation, response.kit) == ("stub", f"{language} {__version__}")
    lacking = set() if language in ("go", "rust") else {"play"}
    lacking |= set() if language == "c" else {"blocking_writes"}  # the other stubs have only pending writes
    assert set(response.can) == set(get_args(Capability)) - lacking - OF_THREADS - OF_TICK_ONLY_SERVERS
    assert response.options == {"limit": (2**40, 1), "offset": (7, 0, -1)}
    assert response.clock == DeclaredClock(1, 5, 9, 0.25)
    header = response.header
    assert (header.network, header.configuration_from, header.pending_writes) == ("fifo", "appended", False)
    assert [(step.server, step.event) for step in response.steps] == [(server, "start") for server in "123"]


@covers("pre_vote", "batch", "library")
@pytest.mark.parametrize(
    ("fields", "seen"),
    [
        ({"seed": 2**40, "pre_vote": True, "batch": 2, "options": {"offset": -1, "limit": 1}}, f"{2**40} true 2 1 -1"),
        ({"options": {"offset": 0}}, f"1 false 0 {2**40} 0"),
        ({}, f"1 false 0 {2**40} 7"),
    ],
)
def test_the_setup_reaches_the_library(stub: Stub, fields: dict[str, Any], seen: str) -> None:
    stub.begin(**fields)
    assert stub.step("propose", value="setup").log == appended(0, seen)


def test_promises_depend_on_the_settings_of_each_run(stub: Stub) -> None:
    assert stub.begin(options={"offset": 0}).promises == ("forward-writes",)
    assert stub.begin(pre_vote=True).promises == ("append-or-refuse-writes",)
    assert stub.begin(pre_vote=True, options={"offset": 0}).promises == ("append-or-refuse-writes", "forward-writes")


def test_empty_lists_of_promises_and_refusals_are_omitted(stub: Stub) -> None:
    """An older raftproof rejects fields that it does not know."""
    response = stub.ask({"do": "begin", "servers": ["1", "2"], "seed": 1})
    assert "promises" not in response
    assert not [step for step in response["steps"] if "refused" in step]


@covers("timeout", "propose", "compact", "transfer", "check_quorum")
@pytest.mark.parametrize(
    ("do", "fields", "seen"),
    [
        ("timeout", {}, "timeout"),
        ("propose", {"value": "a"}, "a"),
        ("compact", {}, "compact"),
        ("transfer", {"member": "2"}, "transfer 2"),
        ("check_quorum", {}, "check_quorum"),
    ],
)
def test_a_request_becomes_a_call_and_a_step(stub: Stub, do: str, fields: dict[str, str], seen: str) -> None:
    stub.begin()
    step = stub.step(do, **fields)
    assert (step.event, step.log, step.state.commit, step.pending, step.disk) == (do, appended(0, seen), 1, 0, None)


@covers("unreachable")
def test_a_server_learns_that_a_connection_has_failed(stub: Stub) -> None:
    stub.begin()
    step = stub.step("unreachable", member="2")
    assert (step.event, step.log) == ("other", appended(0, "unreachable 2"))


@covers("heartbeat", "deliver", "hears_leader")
def test_a_message_can_be_delivered_again(stub: Stub) -> None:
    stub.begin()
    stub.step("propose", value="a")
    heartbeat = stub.step("heartbeat")
    [message] = heartbeat.sends
    assert (heartbeat.event, message.sender, message.to, message.commit) == ("heartbeat", "1", "2", 1)
    step = stub.step("deliver", message=message.id, hears_leader=True)
    assert (step.server, step.event, step.message, step.log) == ("2", "receive", message, appended(0, "receive 1 true"))
    assert stub.step("deliver", message=message.id).log == appended(1, "receive 1 false")


@covers("change", "learners")
@pytest.mark.parametrize("to", ["voter", "learner", "removed"])
def test_one_member_changes(stub: Stub, to: str) -> None:
    stub.begin()
    step = stub.step("change", member="2", to=to)
    [entry] = step.log.entries
    assert (step.event, entry.data, str(entry.configuration)) == ("propose", to, "{1}, learners {2}")


@covers("change_voters")
def test_several_voters_change(stub: Stub) -> None:
    stub.begin(spares=["3", "4"])
    step = stub.step("change_voters", add=["3", "4"], remove=["1", "2"])
    members = step.log.entries[0].configuration
    assert (step.event, set(members.voters), set(members.outgoing)) == ("propose", {"3", "4"}, {"1", "2"})


@covers("applied", "crash", "restart")
def test_a_crash_keeps_the_log_and_empties_the_state_machine(stub: Stub) -> None:
    stub.begin()
    assert stub.step("propose", value="a").applied == appended(0, "a")
    start = stub.reboot()
    assert (start.event, start.state.last, start.log, start.applied) == ("start", 1, None, None)
    assert stub.step("propose", value="b").applied == appended(0, "a", "b")


@covers("apply", "lagging_apply", "read")
def test_a_state_machine_lags(stub: Stub) -> None:
    stub.begin(lagging_apply=True)
    assert [stub.step("propose", value=value).applied for value in "ab"] == [None, None]
    step = stub.step("apply")
    assert (step.event, step.applied) == ("other", appended(0, "a"))
    step = stub.step("read", read="r7")
    [answer] = step.answers
    assert (step.event, step.read, answer.read, answer.applied) == ("read", "r7", "r7", 1)
    assert stub.step("apply").applied == appended(1, "b")
    assert stub.steps("apply") == []


@covers("tick", "ticks")
def test_a_tick_is_reported_if_it_has_an_effect(stub: Stub) -> None:
    stub.begin(ticks=True, spares=["3"])
    stub.reboot()
    for server, keep in (("1", 0), ("1", 1), ("3", 0)):
        step = stub.step("tick", server=server)
        assert (step.event, step.log) == ("other", appended(keep, "tick"))
    stub.begin()
    assert stub.steps("tick") == []


@covers("crash_after")
@pytest.mark.parametrize(
    ("effects", "has_lost_write", "sent", "saved"),
    [(0, True, 0, (0, 0)), (1, True, 0, (1, 0)), (2, False, 0, (1, 1)), (3, False, 1, (1, 1))],
)
def test_a_server_crashes_within_a_step(stub: Stub, effects: int, has_lost_write: bool, sent: int, saved: Any) -> None:
    """At a timeout, the stub writes its vote, writes an entry, and sends a message."""
    stub.begin()
    step = stub.step("timeout", crash_after=effects)
    assert (step.event, step.state.term, step.log) == ("timeout", 1, appended(0, "timeout"))
    assert (step.lost_write, len(step.sends)) == (has_lost_write, sent)
    start = stub.step("restart")
    assert (start.state.term, start.state.last) == saved
    assert (start.log, start.lost_write) == (appended(0) if has_lost_write else None, False)


@pytest.mark.parametrize("effects", range(4))
def test_a_library_starts_only_at_a_restart(stub: Stub, effects: int) -> None:
    stub.begin()
    stub.steps("timeout", crash_after=effects)
    stub.step("restart")
    assert stub.step("propose", value="starts").log.entries == (TracedEntry(1, "2"),)


def test_a_library_saves_nothing_as_it_crashes(stub: Stub) -> None:
    stub.begin()
    assert stub.reboot().state.term == 0


def test_a_refusal_is_reported_once_even_if_it_is_the_only_effect(stub: Stub) -> None:
    stub.begin()
    step = stub.step("propose", value="refuse")
    assert (step.event, step.refused, step.log, step.sends) == ("propose", ("refuse",), None, ())
    step = stub.step("read", read="r13")
    assert (step.read, step.refused, step.answers) == ("r13", ("r13",), ())
    assert stub.steps("tick") == []  # without ticks, the stub ignores this request


@pytest.mark.parametrize(
    ("event", "effects", "reported"),
    [
        (proposal("send and refuse"), 0, []),
        (proposal("send and refuse"), 1, [("send and refuse",)]),
        ({"do": "timeout"}, 2, [("transfer", "change")]),  # the stub refuses before its two writes
    ],
)
def test_a_crash_within_a_step_drops_refusals(
    stub: Stub, event: dict[str, str], effects: int, reported: list[tuple[str, ...]]
) -> None:
    stub.begin()
    assert [step.refused for step in stub.steps(**event, crash_after=effects)] == reported
    assert stub.step("restart").refused == ()


def test_a_refusal_during_a_crash_reaches_nobody(stub: Stub) -> None:
    stub.begin()
    assert stub.reboot().refused == ()


@covers("pending_writes", "sync", "complete")
def test_a_write_reaches_the_disk_before_its_server_learns_that(stub: Stub) -> None:
    assert stub.begin(pending_writes=True).header.pending_writes
    assert [stub.step("propose", value=value).pending for value in "abc"] == [1, 2, 3]
    steps = [stub.step(do) for do in ("sync", "complete", "complete")]
    assert [(step.event, step.state.commit, step.pending, step.disk) for step in steps] == [
        ("sync", 0, 3, TraceDisk(0, None, appended(0, "a"))),
        ("complete", 1, 2, None),
        ("complete", 2, 1, TraceDisk(0, None, appended(1, "b"))),
    ]
    start = stub.reboot()
    assert (start.pending, start.log) == (0, appended(2))


@covers("fail")
def test_after_failed_writes_a_server_continues_or_stops(stub: Stub) -> None:
    stub.begin(pending_writes=True)
    for value in "abc":
        stub.step("propose", value=value)
    stub.step("complete")
    step = stub.step("fail")
    assert (step.event, step.pending, step.log) == ("fail", 0, appended(1))
    stub.step("propose", value="d")
    assert "stops" in stub.ask({"do": "fail", "server": "1"})["error"]
    assert stub.reboot().state.last == 1


@covers("blocking_writes")
def test_a_disk_error_may_come_while_no_write_is_pending(stub: Stub) -> None:
    stub.begin(pending_writes=True)
    step = stub.step("fail")
    assert (step.event, step.pending) == ("fail", 0)


@pytest.mark.parametrize("language", ["c"], indirect=True)
@pytest.mark.parametrize("good_writes", range(3))
def test_the_seed_chooses_the_blocking_write_that_fails_until_a_crash(stub: Stub, good_writes: int) -> None:
    stub.begin(pending_writes=True, seed=30 + good_writes)
    stub.step("fail")
    for _ in range(good_writes):
        stub.step("timeout")
    assert "cannot save its vote" in stub.ask({"do": "timeout", "server": "1"})["error"]
    assert stub.reboot().state.term == good_writes
    assert stub.step("timeout").disk.term == good_writes + 1


def test_a_kit_survives_failures_and_unknown_requests(stub: Stub) -> None:
    stub.begin()
    assert "unsupported" in stub.ask({"do": "a_future_request", "server": "1"})
    assert "the stub stops" in stub.ask({"server": "1", **proposal("panic")})["error"]
    stub.begin()
    assert stub.step("propose", value="a").log == appended(0, "a")


def test_a_failure_has_its_traceback(stub: Stub, language: str) -> None:
    stub.begin()
    traceback = ask_adapter(stub, {"server": "1", **proposal("panic")}).traceback
    if language != "c":  # which has no exceptions
        source = next((ROOT / f"tests/data/kits/stub_{language}").rglob(traceback[-1].place.partition(":")[0]))
        assert "the stub stops" in source.read_text().splitlines()[traceback[-1].line - 1]
        assert traceback[-1].in_adapter

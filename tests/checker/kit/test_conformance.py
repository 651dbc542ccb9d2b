"""Every kit supports every capability of the adapter protocol, and gives the same responses.

tests/data/kits contains the same probe server for each kit; probe_python/probe.py describes it. When the protocol gains
a capability, these tests fail until every probe declares it and a test covers it.
"""

import re
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any, TypeVar, get_args

import pytest

from examples.libraries import toolchains
from raftproof.common.version import __version__
from raftproof.judging.adapter.process import AdapterProcess
from raftproof.judging.adapter.protocol import (
    AdapterResponse,
    Capability,
    ClusterOptions,
    DeclaredClock,
    EventKind,
    ask_adapter,
)
from raftproof.kit.projects import LANGUAGES
from raftproof.oracle.steps import LogChange, TracedEntry, TraceDisk, TraceStep
from tests.conftest import ROOT
from tests.support.toolchains import building

SLOW_TO_BUILD = ("go", "java", "rust")

OUTSIDE_THE_SERVERS = {"play", "lease_free_reads", "pause", "resume"}
"""These never reach a kit's server. test_tapes.py tests the request "play"."""

OF_EVENT_LOOPS = {"unreachable"}
"""test_event_loops.py tests this request in the kits that have an event loop."""

OF_TICK_ONLY_SERVERS = {"own_timers"}
"""test_own_timers.py tests this capability."""

COVERED = OUTSIDE_THE_SERVERS | OF_EVENT_LOOPS | OF_TICK_ONLY_SERVERS

Function = TypeVar("Function")


def covers(*names: str) -> Callable[[Function], Function]:
    """Note the capabilities, requests and fields of `ClusterOptions` that a test checks."""
    COVERED.update(names)
    return lambda test: test


def build_probe(language: str, changed_copy: Path | None = None) -> Sequence[str]:
    directory = changed_copy or ROOT / f"tests/data/kits/probe_{language}"
    match language:
        case "c":
            return [str(toolchains.c_program(directory, ("-Wall", "-Werror")))]
        case "go":
            return [str(toolchains.go_program(directory, directory.name))]
        case "rust":
            return [str(toolchains.rust_program(directory))]
        case "java":
            return toolchains.java_command(directory, "Probe", ("-sourcepath", "kit"))
        case "javascript":
            toolchains.require_tools(directory, "node")
            return ["node", str(directory / "probe.js")]
    return [sys.executable, str(directory / "probe.py")]


class Probe(AdapterProcess):
    """A probe's process. Requests go to server 1."""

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

    def explore(self, *inputs: Any, history: Sequence[Any] = (), **fields: Any) -> Any:
        request = {"do": "run", "server": "1", "history": [{"do": "restart"}, *history], "inputs": inputs, **fields}
        return self.ask(request)["results"]


@pytest.fixture(
    scope="module",
    params=[pytest.param(name, marks=[pytest.mark.thorough] if name in SLOW_TO_BUILD else []) for name in LANGUAGES],
)
def language(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def probe(language: str) -> Iterator[Probe]:
    with building(), closing(Probe(build_probe(language))) as process:
        yield process


def appended(keep: int, *values: str) -> LogChange:
    return LogChange(keep, tuple(TracedEntry(1, value) for value in values))


def proposal(value: str) -> dict[str, str]:
    return {"do": "propose", "value": value}


def test_these_tests_cover_the_whole_protocol() -> None:
    assert {*get_args(Capability), *get_args(EventKind), *ClusterOptions.__struct_fields__} == COVERED


def test_the_reference_page_lists_every_capability() -> None:
    page = (ROOT / "docs/reference/kits.md").read_text(encoding="utf-8")
    assert set(re.findall(r"^\| `(\w+)` \|", page, re.MULTILINE)) >= set(get_args(Capability))


def test_a_kit_declares_everything(probe: Probe, language: str) -> None:
    response = probe.begin(spares=["3"])
    assert (response.implementation, response.kit) == ("probe", f"{language} {__version__}")
    lacking = set() if language in ("go", "rust") else {"play"}
    assert set(response.can) == set(get_args(Capability)) - lacking - OF_EVENT_LOOPS - OF_TICK_ONLY_SERVERS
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
def test_the_setup_reaches_the_library(probe: Probe, fields: dict[str, Any], seen: str) -> None:
    probe.begin(**fields)
    assert probe.step("propose", value="setup").log == appended(0, seen)
    [result] = probe.explore(proposal("setup"))
    assert result["steps"][0]["log"]["entries"][0]["data"] == seen


def test_promises_depend_on_the_settings_of_each_run(probe: Probe) -> None:
    assert probe.begin(options={"offset": 0}).promises == ("forward-writes",)
    assert probe.begin(pre_vote=True).promises == ("append-or-refuse-writes",)
    assert probe.begin(pre_vote=True, options={"offset": 0}).promises == ("append-or-refuse-writes", "forward-writes")


def test_empty_lists_of_promises_and_refusals_are_omitted(probe: Probe) -> None:
    """An older raftproof rejects fields that it does not know."""
    response = probe.ask({"do": "begin", "servers": ["1", "2"], "seed": 1})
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
def test_a_request_becomes_a_call_and_a_step(probe: Probe, do: str, fields: dict[str, str], seen: str) -> None:
    probe.begin()
    step = probe.step(do, **fields)
    assert (step.event, step.log, step.state.commit, step.pending, step.disk) == (do, appended(0, seen), 1, 0, None)


@covers("heartbeat", "deliver", "hears_leader")
def test_a_message_can_be_delivered_again(probe: Probe) -> None:
    probe.begin()
    probe.step("propose", value="a")
    heartbeat = probe.step("heartbeat")
    [message] = heartbeat.sends
    assert (heartbeat.event, message.sender, message.to, message.commit) == ("heartbeat", "1", "2", 1)
    step = probe.step("deliver", message=message.id, hears_leader=True)
    assert (step.server, step.event, step.message, step.log) == ("2", "receive", message, appended(0, "receive 1 true"))
    assert probe.step("deliver", message=message.id).log == appended(1, "receive 1 false")


@covers("change", "learners")
@pytest.mark.parametrize("to", ["voter", "learner", "removed"])
def test_one_member_changes(probe: Probe, to: str) -> None:
    probe.begin()
    step = probe.step("change", member="2", to=to)
    [entry] = step.log.entries
    assert (step.event, entry.data, str(entry.configuration)) == ("propose", to, "{1}, learners {2}")


@covers("change_voters")
def test_several_voters_change(probe: Probe) -> None:
    probe.begin(spares=["3", "4"])
    step = probe.step("change_voters", add=["3", "4"], remove=["1", "2"])
    members = step.log.entries[0].configuration
    assert (step.event, set(members.voters), set(members.outgoing)) == ("propose", {"3", "4"}, {"1", "2"})


@covers("applied", "crash", "restart")
def test_a_crash_keeps_the_log_and_empties_the_state_machine(probe: Probe) -> None:
    probe.begin()
    assert probe.step("propose", value="a").applied == appended(0, "a")
    start = probe.reboot()
    assert (start.event, start.state.last, start.log, start.applied) == ("start", 1, None, None)
    assert probe.step("propose", value="b").applied == appended(0, "a", "b")


@covers("apply", "lagging_apply", "read")
def test_a_state_machine_lags(probe: Probe) -> None:
    probe.begin(lagging_apply=True)
    assert [probe.step("propose", value=value).applied for value in "ab"] == [None, None]
    step = probe.step("apply")
    assert (step.event, step.applied) == ("other", appended(0, "a"))
    step = probe.step("read", read="r7")
    [answer] = step.answers
    assert (step.event, step.read, answer.read, answer.applied) == ("read", "r7", "r7", 1)
    assert probe.step("apply").applied == appended(1, "b")
    assert probe.steps("apply") == []


@covers("tick", "ticks")
def test_a_tick_is_reported_if_it_has_an_effect(probe: Probe) -> None:
    probe.begin(ticks=True, spares=["3"])
    probe.reboot()
    for server, keep in (("1", 0), ("1", 1), ("3", 0)):
        step = probe.step("tick", server=server)
        assert (step.event, step.log) == ("other", appended(keep, "tick"))
    probe.begin()
    assert probe.steps("tick") == []


@covers("crash_after")
@pytest.mark.parametrize(
    ("effects", "reported", "saved"),
    [
        (0, [], (0, 0)),
        (1, [("other", "candidate", 0, 0)], (1, 0)),
        (2, [("timeout", "follower", 1, 0)], (1, 1)),
        (3, [("timeout", "follower", 1, 1)], (1, 1)),
    ],
)
def test_a_server_crashes_within_a_step(probe: Probe, effects: int, reported: list[Any], saved: Any) -> None:
    """At a timeout, the probe writes its vote, writes an entry, and sends a message."""
    probe.begin()
    steps = probe.steps("timeout", crash_after=effects)
    assert [(step.event, step.state.role, step.state.last, len(step.sends)) for step in steps] == reported
    start = probe.step("restart")
    assert (start.state.term, start.state.last, start.log) == (*saved, None)


def test_a_refusal_is_reported_once_even_if_it_is_the_only_effect(probe: Probe) -> None:
    probe.begin()
    step = probe.step("propose", value="refuse")
    assert (step.event, step.refused, step.log, step.sends) == ("propose", ("refuse",), None, ())
    step = probe.step("read", read="r13")
    assert (step.read, step.refused, step.answers) == ("r13", ("r13",), ())
    assert probe.steps("propose", value="statistic") == []


@pytest.mark.parametrize(
    ("event", "effects", "reported"),
    [
        (proposal("send and refuse"), 0, []),
        (proposal("send and refuse"), 1, [("send and refuse",)]),
        # The probe refuses before its two writes. A step that loses a write before it sends is not reported as a whole.
        ({"do": "timeout"}, 0, []),
        ({"do": "timeout"}, 1, [()]),
        ({"do": "timeout"}, 2, [("transfer", "change")]),
    ],
)
def test_a_crash_within_a_step_drops_refusals(
    probe: Probe, event: dict[str, str], effects: int, reported: list[tuple[str, ...]]
) -> None:
    probe.begin()
    assert [step.refused for step in probe.steps(**event, crash_after=effects)] == reported
    assert probe.step("restart").refused == ()


def test_a_refusal_during_a_crash_reaches_nobody(probe: Probe) -> None:
    probe.begin()
    assert probe.reboot().refused == ()


def test_an_exploration_reports_a_refusal_but_does_not_hash_it(probe: Probe) -> None:
    probe.begin()
    before, refusal, after = probe.explore(*map(proposal, ("a", "refuse", "statistic")))
    assert [step["refused"] for step in refusal["steps"]] == [["refuse"]]
    assert before["hash"] == refusal["hash"] == after["hash"]
    assert probe.explore(proposal("statistic"), history=[proposal("a"), proposal("refuse")]) == [after]


@covers("pending_writes", "sync", "complete")
def test_a_write_reaches_the_disk_before_its_server_learns_that(probe: Probe) -> None:
    assert probe.begin(pending_writes=True).header.pending_writes
    assert [probe.step("propose", value=value).pending for value in "abc"] == [1, 2, 3]
    steps = [probe.step(do) for do in ("sync", "complete", "complete")]
    assert [(step.event, step.state.commit, step.pending, step.disk) for step in steps] == [
        ("sync", 0, 3, TraceDisk(0, None, appended(0, "a"))),
        ("complete", 1, 2, None),
        ("complete", 2, 1, TraceDisk(0, None, appended(1, "b"))),
    ]
    start = probe.reboot()
    assert (start.pending, start.log) == (0, appended(2))


@covers("fail")
def test_after_failed_writes_a_server_continues_or_stops(probe: Probe) -> None:
    probe.begin(pending_writes=True)
    for value in "abc":
        probe.step("propose", value=value)
    probe.step("complete")
    step = probe.step("fail")
    assert (step.event, step.pending, step.log) == ("fail", 0, appended(1))
    probe.step("propose", value="d")
    assert "stops" in probe.ask({"do": "fail", "server": "1"})["error"]
    assert probe.reboot().state.last == 1


@covers("run")
def test_a_hash_covers_hidden_state_but_not_statistics(probe: Probe) -> None:
    probe.begin()
    first, counted, hidden = probe.explore(*map(proposal, ("a", "statistic", "hidden")), dump=True)
    assert counted["steps"] == hidden["steps"] == []
    assert first["hash"] == counted["hash"] != hidden["hash"]
    assert first["dump"] == counted["dump"] != hidden["dump"]
    assert probe.explore(proposal("hidden"), history=[proposal("a")], dump=True) == [hidden]


@pytest.mark.parametrize("effects", range(4))
def test_a_history_has_the_same_effect_as_its_inputs(probe: Probe, effects: int) -> None:
    probe.begin()
    inputs = [proposal("a"), {"do": "timeout", "crash_after": effects}, {"do": "restart"}, proposal("b")]
    results = probe.explore(*inputs)
    for length in (1, 3):  # a history never ends with a crashed server
        assert probe.explore(*inputs[length:], history=inputs[:length]) == results[length:]


def test_an_exploration_gives_equal_messages_the_same_id(probe: Probe) -> None:
    probe.begin()
    results = probe.explore({"do": "heartbeat"}, {"do": "heartbeat"}, proposal("a"))
    first, again, other = (result["steps"][0]["sends"][0]["id"] for result in results)
    assert first == again != other
    [result] = probe.explore({"do": "deliver", "message": other}, server="2")
    assert result["steps"][0]["log"]["entries"][0]["data"] == "receive 1 false"


def test_a_kit_survives_failures_and_unknown_requests(probe: Probe) -> None:
    probe.begin()
    assert "unsupported" in probe.ask({"do": "a_future_request", "server": "1"})
    assert "the probe stops" in probe.ask({"server": "1", **proposal("panic")})["error"]
    probe.begin()
    before, failure = probe.explore(*map(proposal, ("a", "panic", "b")))
    assert "the probe stops" in failure["error"]
    assert probe.explore(proposal("a")) == [before]


def test_a_failure_has_its_traceback(probe: Probe, language: str) -> None:
    probe.begin()
    traceback = ask_adapter(probe, {"server": "1", **proposal("panic")}).traceback
    if language != "c":  # which has no exceptions
        source = next((ROOT / f"tests/data/kits/probe_{language}").rglob(traceback[-1].place.partition(":")[0]))
        assert "the probe stops" in source.read_text().splitlines()[traceback[-1].line - 1]
        assert traceback[-1].in_adapter


def test_a_value_that_cannot_be_hashed_is_an_error_that_names_its_field(probe: Probe, language: str) -> None:
    if language != "c":  # whose adapter lists the values itself
        probe.begin()
        request = {"do": "run", "server": "1", "history": [{"do": "restart"}], "inputs": [proposal("opaque")]}
        assert re.match(r"cannot read .* (Probe|probe)\.opaque\b", probe.ask(request)["error"])

"""The Python kit derives its requests from the timers of any design, and supports every feature on its event loop.

tests/checker/kit/test_event_loops.py compares the kits of all languages.
"""

import asyncio
import random
import runpy
import socket
import tempfile
import time
from collections.abc import Callable
from contextlib import nullcontext, suppress
from datetime import datetime
from functools import partial
from pathlib import Path
from time import monotonic
from typing import Any

import pytest

from raftimpl.core import types as core
from raftimpl.core.raft import Raft as Core
from raftproof import AdapterJudgement, ScriptedCluster, UsageError, judge_adapter
from raftproof.checking.raft import MUTANTS
from raftproof.judging.adapter.reference import ReferenceServer
from raftproof.judging.adapter.reproductions.reproduction import deviation_symptoms
from raftproof.kit import Cluster, EventLoopServer, LibraryTiming, blocking_call
from raftproof.kit.projects import TEMPLATES
from raftproof.testing import RandomSchedule, assert_follows_raft, script
from tests.checker.judging.adapter.adapters import is_rejected, sampled
from tests.support.seeds import SEED_OFFSET, discover
from tests.support.sizes import sized

TEMPLATE = TEMPLATES / "python_event_loop"
Raft = runpy.run_path(str(TEMPLATE / "raft.py"))["Raft"]


@pytest.fixture
def cluster_of(monkeypatch: pytest.MonkeyPatch) -> Callable[..., Cluster]:
    """Return a function that puts another library, and other attributes, into the template's adapter."""
    monkeypatch.syspath_prepend(TEMPLATE)

    def cluster_of(library: type = Raft, **attributes: Any) -> Cluster:
        adapter = runpy.run_path(str(TEMPLATE / "adapter.py"))["Adapter"]

        def start(self: Any) -> None:
            call = partial(self.call, timeout=library.__dict__.get("call_timeout", 0.1))
            self.raft = library(self.host.name, self.peers, self.disk, self.save, call, self.host.batch or 64)

        def propose(self: Any, value: str) -> None:
            self.raft.propose(value) if self.raft.role == "leader" else self.host.refuse(value)

        return Cluster("", type("Changed", (adapter,), {"start": start, "propose": propose, **attributes}))

    return cluster_of


class PollsItsDeadline(Raft):
    clock = staticmethod(lambda: monotonic())

    def reset_election_timer(self) -> None:
        if not hasattr(self, "deadline"):
            self.poller = asyncio.create_task(self.poll())
        self.deadline = self.clock() + random.uniform(0.15, 0.3)

    async def poll(self) -> None:
        while True:
            await asyncio.sleep(0.01)
            if self.clock() > self.deadline:
                self.campaign()


class ReadsTheDate(PollsItsDeadline):
    clock = staticmethod(lambda: datetime.now().timestamp())


class ChecksAFlag(Raft):
    """Its timer is never reset, so its real timeout is between one and two periods."""

    def reset_election_timer(self) -> None:
        if not hasattr(self, "has_heard"):
            self.checker = asyncio.create_task(self.check())
        self.has_heard = True

    async def check(self) -> None:
        while True:
            self.has_heard = False
            await asyncio.sleep(random.uniform(0.15, 0.3))
            if not self.has_heard:
                self.campaign()


class HasALoopForEachPeer(Raft):
    """It has its own timeout for calls, and sends nothing to a peer while it waits."""

    call_timeout = 5

    def heartbeat(self) -> None:
        self.for_each_peer(partial(self.keep_replicating, self.term))

    async def keep_replicating(self, term: int, peer: str) -> None:
        while (self.role, self.term) == ("leader", term):
            try:
                await asyncio.wait_for(self.replicate(peer), 0.04)
            except TimeoutError:
                continue
            await asyncio.sleep(random.uniform(0.03, 0.05))


class SleepsForItsDisk(Raft):
    async def handle(self, sender: str, request: Any) -> Any:
        await asyncio.sleep(0.004)
        reply = super().handle(sender, request)
        await asyncio.to_thread(time.time)
        return reply


class RetriesItsVoteRequests(Raft):
    async def request_vote(self, peer: str) -> None:
        term = self.term
        for _ in range(2):
            if (self.role, self.term) == ("candidate", term) and peer not in self.votes:
                await super().request_vote(peer)


class BeatsSlowly(Raft):
    def heartbeat(self) -> None:
        if self.role == "leader":
            self.set_timer("heartbeat", asyncio.get_running_loop().call_later(0.1, self.heartbeat))
            self.for_each_peer(self.replicate)


class GathersItsVotes(Raft):
    """`gather` reads the exception of a failed call only when the last call has ended."""

    def for_each_peer(self, work: Any) -> None:
        self.gathered = asyncio.gather(*map(work, self.peers), return_exceptions=True)

    async def request_vote(self, peer: str) -> None:
        await asyncio.wait_for(super().request_vote(peer), 0.08)


class ConfirmsItsHeartbeats(Raft):
    """It has one open call for each follower, and calls until one has answered a request from after the heartbeat."""

    def heartbeat(self) -> None:
        self.beat_at = self.milliseconds()
        self.busy = getattr(self, "busy", set())
        super().heartbeat()

    def milliseconds(self) -> int:
        return time.time_ns() // 1_000_000

    def is_confirmed(self, sent_at: int) -> bool:
        return sent_at > self.beat_at

    async def replicate(self, peer: str, retries: int = 0) -> None:
        while self.role == "leader" and peer not in self.busy:
            sent_at = self.milliseconds()
            self.busy.add(peer)
            await super().replicate(peer, 0)
            self.busy.discard(peer)
            if self.is_confirmed(sent_at):
                return


class NeverRests(ConfirmsItsHeartbeats):
    call_timeout = 1.0

    def is_confirmed(self, sent_at: int) -> bool:
        return False


DESIGNS = [
    GathersItsVotes,
    ConfirmsItsHeartbeats,
    RetriesItsVoteRequests,
    BeatsSlowly,
    PollsItsDeadline,
    ReadsTheDate,
    ChecksAFlag,
    HasALoopForEachPeer,
    SleepsForItsDisk,
]


def failed_questions(judgement: AdapterJudgement) -> list[str]:
    return [f"{each.name}: {each.reason}" for each in judgement.questions if each.answer in ("no", "not_asked")]


@pytest.mark.slow
@pytest.mark.parametrize("library", DESIGNS)
def test_a_design_passes_the_self_check(library: type, cluster_of: Callable[..., Cluster]) -> None:
    judgement = judge_adapter(cluster_of(library), only=["self-check"])
    assert failed_questions(judgement) == []
    assert "tick" in judgement.capabilities.can


@pytest.mark.slow
@pytest.mark.parametrize("library", sized(list(DESIGNS)[:1], DESIGNS))
def test_a_design_gives_no_false_alarm(library: type, cluster_of: Callable[..., Cluster]) -> None:
    judgement = judge_adapter(cluster_of(library), effort=sized(0.004, 0.04), workers=1)
    assert judgement.is_accepted, str(judgement)


@pytest.mark.slow
def test_an_endless_exchange_is_named_instead_of_a_slow_heartbeat(cluster_of: Callable[..., Cluster]) -> None:
    judgement = judge_adapter(cluster_of(NeverRests), only=["self-check"])
    (failed,) = (question for question in judgement.questions if question.answer == "no")
    assert failed.reason.startswith("there is an endless exchange of messages")
    assert "AppendEntries and AppendEntriesResponse" in failed.reason
    assert judgement.capabilities.cannot["tick"].startswith("an endless exchange of messages")


@pytest.mark.slow
def test_a_generator_from_before_the_run_is_named_as_nondeterminism(cluster_of: Callable[..., Cluster]) -> None:
    generator = random.Random(1)

    class DrawsFromAGlobal(Raft):
        def reset_election_timer(self) -> None:
            timeout = generator.uniform(0.15, 0.3)
            self.set_timer("election", asyncio.get_running_loop().call_later(timeout, self.campaign))

    judgement = judge_adapter(cluster_of(DrawsFromAGlobal, timing=LibraryTiming(0.05, 0.15, 0.3)), only=["self-check"])
    (failed,) = (question for question in judgement.questions if question.answer == "no")
    assert failed.reason.startswith("the library is nondeterministic: it behaves differently in two equal runs")
    assert "The likely cause is a timeout that depends on a random generator" in failed.reason


def test_round_trips_bring_no_timer_closer(cluster_of: Callable[..., Cluster]) -> None:
    """A tick lasts 25 ms, so the second tick brings the heartbeat, although the round trips alone take 60 ms."""
    adapter = cluster_of(NeverRests, timing=LibraryTiming(0.05, 0.15, 0.3))
    cluster = ScriptedCluster(adapter, "123")
    cluster.elect("1", "123")
    for _ in range(60):
        cluster.pass_on("1", "2")
        cluster.pass_on("2", "1")
    raft = adapter.members["1"].server.raft
    elected_at = raft.beat_at
    adapter.ask({"do": "tick", "server": "1"})
    assert raft.beat_at == elected_at
    adapter.ask({"do": "tick", "server": "1"})
    assert raft.beat_at == pytest.approx(elected_at + 60 - 5 + 50, abs=1)


def test_temporary_files_of_equal_runs_have_different_names(
    cluster_of: Callable[..., Cluster], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    names = []

    def propose(server: Any, value: str) -> None:
        with tempfile.TemporaryDirectory(dir=tmp_path) as name:
            names.append(name)

    for _ in range(2):
        monkeypatch.setattr(tempfile, "_name_sequence", None)  # as in a new process
        ScriptedCluster(cluster_of(propose=propose, timing=LibraryTiming(0.05, 0.15, 0.3))).ask("propose", "1")
    assert len(set(names)) == 2


def test_stated_timers_are_checked(cluster_of: Callable[..., Cluster]) -> None:
    judgement = judge_adapter(cluster_of(timing=LibraryTiming(0.05, 0.6, 0.9)), only=["self-check"])
    assert "a follower campaigns only" in failed_questions(judgement)[0]


def test_the_report_says_why_there_are_no_ticks(cluster_of: Callable[..., Cluster]) -> None:
    judgement = judge_adapter(cluster_of(timing=LibraryTiming(0.15, 0.15, 0.3)), only=["self-check"])
    assert any(reason.startswith('the capability "tick": the kit could not') for reason in map(str, judgement.skipped))


def test_a_call_that_the_library_gives_up_is_named(cluster_of: Callable[..., Cluster]) -> None:
    cluster = ScriptedCluster(cluster_of(HasALoopForEachPeer), "123")
    cluster.elect("1", "123")
    cluster.ask("heartbeat", "1")
    assert [step.failed_call.to for step in cluster.record.executed[-1].steps] == ["2", "3"]


@pytest.mark.parametrize("forgotten", ["3", None])
def test_a_follower_that_has_answered_is_owed_heartbeats(
    forgotten: str | None, cluster_of: Callable[..., Cluster]
) -> None:
    class Forgetful(HasALoopForEachPeer):
        async def replicate(self, peer: str) -> None:
            if peer != forgotten or self.commit == 0:
                await super().replicate(peer)

    cluster = ScriptedCluster(cluster_of(Forgetful, timing=LibraryTiming(0.05, 0.15, 0.3)), "123")
    cluster.elect("1", "123")
    cluster.replicate("1", "123", "a")
    for _ in range(8):
        cluster.ask("heartbeat", "1")
        cluster.settle("123")
    neglected = {neglect.peer for neglect in cluster.record.neglects if neglect.duty.name == "send-heartbeats"}
    assert neglected == {forgotten} - {None}


@pytest.mark.slow
def test_reads_can_be_limited_to_runs_with_ticks() -> None:
    class HasALease(CoreOnALoop):
        def start(self) -> None:
            self.unsupported = {} if self.host.ticks else {"read": "a lease needs ticks"}
            super().start()

    judgement = sampled(Cluster("", partial(HasALease, Core)), 2_000, only=["self-check", "ticks"])
    assert judgement.is_accepted, str(judgement)
    assert judgement.statistics["reads answered"]


def test_a_crash_runs_no_clean_up(cluster_of: Callable[..., Cluster]) -> None:
    class ErasesItsDisk(Raft):
        async def request_vote(self, peer: str) -> None:
            try:
                await super().request_vote(peer)
            finally:
                self.write({"term": 0, "vote": None, "log": []})

    cluster = ScriptedCluster(cluster_of(ErasesItsDisk, timing=LibraryTiming(0.05, 0.15, 0.3)), "123")
    cluster.ask("timeout", "1")
    cluster.reboot("1")
    assert cluster.states["1"].term == 1


def errors_of_two_campaigns(cluster: Cluster) -> list[str]:
    """Return the types of the exceptions of a candidate whose calls time out, each in its own step."""
    cluster.ask({"do": "begin", "servers": ["1", "2", "3"]})
    responses = [cluster.ask({"do": "timeout", "server": "1"}) for _ in range(2)]
    return [response["error"].partition(":")[0] for response in responses if "error" in response]


def test_a_gathered_timeout_is_no_failure(cluster_of: Callable[..., Cluster]) -> None:
    assert errors_of_two_campaigns(cluster_of(GathersItsVotes, timing=LibraryTiming(0.05, 0.15, 0.3))) == []


@pytest.mark.parametrize(("error", "reported"), [(AssertionError, ["AssertionError"] * 2), (OSError, [])])
def test_a_kept_task_fails_only_with_a_fatal_exception(
    error: type[Exception], reported: list[str], cluster_of: Callable[..., Cluster]
) -> None:
    class KeepsItsTasks(Raft):
        def for_each_peer(self, work: Any) -> None:
            self.tasks.add(asyncio.create_task(work("2")))

        async def request_vote(self, peer: str) -> None:
            raise error

    assert errors_of_two_campaigns(cluster_of(KeepsItsTasks, timing=LibraryTiming(0.05, 0.15, 0.3))) == reported


@pytest.mark.parametrize(("library", "longest_ms"), [(Raft, 1), (HasALoopForEachPeer, 5)])
def test_the_calls_of_a_heartbeat_take_only_the_time_of_round_trips(
    library: type, longest_ms: int, cluster_of: Callable[..., Cluster]
) -> None:
    latencies = []

    class MeasuresItsCalls(library):
        call_timeout = 1

        async def replicate(self, peer: str) -> None:
            start = monotonic()
            await super().replicate(peer)
            latencies.append(round(1000 * (monotonic() - start)))

    cluster = ScriptedCluster(cluster_of(MeasuresItsCalls, timing=LibraryTiming(0.05, 0.15, 0.3)), "123")
    cluster.elect("1", "123")
    cluster.settle("123")
    latencies.clear()
    for _ in range(4):
        cluster.ask("heartbeat", "1")
        cluster.settle("123")
    assert (len(latencies), min(latencies), max(latencies)) == (8, 1, longest_ms)


def test_code_outside_a_server_keeps_the_real_time(cluster_of: Callable[..., Cluster]) -> None:
    ScriptedCluster(cluster_of(timing=LibraryTiming(0.05, 0.15, 0.3)), "123")
    assert time.time() == pytest.approx(time.clock_gettime(time.CLOCK_REALTIME), abs=600)
    assert type(datetime.now()) is datetime


class CoreOnALoop(ReferenceServer, EventLoopServer):
    """Our core with timers on asyncio. It has snapshots, reads, transfers and membership changes."""

    can = ("crash_after", "batch", "learners")

    def start(self) -> None:
        super().start()
        self.timers, self.election = None, None
        self.reset_election()
        self.beat()

    def reset_election(self) -> None:
        if self.election:
            self.election.cancel()
        self.election = self.loop.call_later(random.uniform(0.15, 0.3), self.campaign)

    def campaign(self) -> None:
        self.reset_election()
        self.timeout()

    def beat(self) -> None:
        self.loop.call_later(0.05, self.beat)
        self.heartbeat()

    def _execute(self, outputs: Any) -> None:
        if any(isinstance(output, core.ResetElectionTimer) for output in outputs):
            self.reset_election()
        super()._execute(outputs)

    async def read(self, name: str) -> None:
        await asyncio.sleep(0)
        super().read(name)

    def promises(self) -> list[str]:
        return []

    @property
    def check_quorum(self) -> Any:
        raise AttributeError


@pytest.mark.slow
def test_snapshots_reads_and_changes_work_on_the_loop() -> None:
    judgement = sampled(Cluster("", partial(CoreOnALoop, Core)), 4_000)
    assert judgement.is_accepted, str(judgement)
    assert all(judgement.statistics[name] for name in ("snapshots installed", "reads answered", "membership changes"))


@pytest.mark.slow
@pytest.mark.parametrize("name", sized(["read-without-confirming"], plus=["change-before-own-commit"]))
def test_bugs_of_other_features_are_found_on_the_loop(name: str) -> None:
    cluster = Cluster("", partial(CoreOnALoop, MUTANTS[name].variant))
    discover(lambda seed: judge_adapter(cluster, effort=0.1, seed=seed, fail_fast=True), is_rejected, of=3)


def test_a_tick_delays_a_call_by_at_most_half_a_heartbeat_interval(cluster_of: Callable[..., Cluster]) -> None:
    clock = ScriptedCluster(cluster_of(timing=LibraryTiming(0.05, 0.5, 1.0))).adapter_cluster.support.clock
    assert (clock.heartbeat_ticks, clock.min_election_ticks) == (2, 20)


def test_a_cancellation_that_escapes_is_a_failure_and_does_not_end_the_adapter() -> None:
    def new_server(_: object) -> None:
        raise asyncio.CancelledError

    assert "CancelledError" in Cluster("cancelled", new_server).ask({"do": "begin", "servers": ["1"]})["error"]


# The kit's own faults are not charged to the library

REFUSAL = "timeout 3; timeout 3; timeout 3; timeout 3; timeout 3; timeout 2; RequestVote 2->3; RequestVoteResponse 3->2"
"""Server 2 campaigns in term 1, and server 3 refuses it in term 5, while the call to server 1 is still open."""


class Gathers(Raft):
    """Reads the replies of an election only when all its calls have ended."""

    call_timeout = 1.0

    def for_each_peer(self, work):
        if work == self.request_vote:
            self.election = asyncio.create_task(self.ask_all())
        else:
            super().for_each_peer(work)

    async def ask_all(self):
        request = {"type": "RequestVote", "term": self.term, "last_log_index": 0, "last_log_term": 0}
        replies = await asyncio.gather(*(self.call(peer, request) for peer in self.peers), return_exceptions=True)
        self.read([reply for reply in replies if isinstance(reply, dict)])

    def read(self, replies):
        for reply in replies:
            self.adopt_term(reply["term"])


class IgnoresGatheredReplies(Gathers):
    call_timeout = 1.0

    def read(self, replies):
        pass


def test_a_gathered_reply_may_be_read_late_but_must_not_be_ignored(cluster_of: Callable[..., Cluster]) -> None:
    """The later elections keep other calls open all the time, which must not postpone the deadline."""
    events = script(f"{REFUSAL}; timeout 2; unreachable 2 member='1'; timeout 2; timeout 2")
    timing = LibraryTiming(0.05, 0.15, 0.3)
    assert_follows_raft(cluster_of(Gathers, timing=timing), events)
    with pytest.raises(AssertionError, match="neglected duty: adopt-a-newer-term"):
        assert_follows_raft(cluster_of(IgnoresGatheredReplies, timing=timing), events)


def test_a_reply_is_due_at_the_next_campaign_if_the_server_waits_for_nothing_else(
    cluster_of: Callable[..., Cluster],
) -> None:
    events = script(REFUSAL.replace("RequestVote 2->3", "unreachable 2 member='1'; RequestVote 2->3") + "; timeout 2")
    with pytest.raises(AssertionError, match="neglected duty: adopt-a-newer-term"):
        assert_follows_raft(cluster_of(IgnoresGatheredReplies, timing=LibraryTiming(0.05, 0.15, 0.3)), events)


class PollsItsReplies(Raft):
    """A main loop picks up the replies of all calls, which is the same as a slower network."""

    period_s = 0.02

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.direct_call = self.call
        self.call = self.call_through_inbox
        self.inbox = []
        self.main_loop = asyncio.create_task(self.poll())

    async def call_through_inbox(self, peer, request):
        reply = await self.direct_call(peer, request)
        self.inbox.append(turn := asyncio.Event())
        await turn.wait()
        return self.read(request, reply)

    async def poll(self):
        while True:
            await asyncio.sleep(self.period_s)
            while self.inbox:
                self.inbox.pop(0).set()

    def read(self, request, reply):
        return reply


class PollsButIgnoresTerms(PollsItsReplies):
    def read(self, request, reply):
        return reply | {"term": request["term"]}


ELECTION = "timeout 1; RequestVote 1->2; RequestVoteResponse 2->1; tick 1"

UNREAD_REFUSALS = {
    "candidate": REFUSAL.replace("RequestVote 2->3", "unreachable 2 member='1'; RequestVote 2->3") + "; timeout 2" * 2,
    "leader": f"{ELECTION}; timeout 3; timeout 3; AppendEntries 1->3; unreachable 1 member='2'; "
    "AppendEntriesResponse 3->1" + "; heartbeat 1" * 10,
}


@pytest.mark.parametrize("role", UNREAD_REFUSALS)
def test_a_polled_reply_may_be_read_late_but_must_not_be_ignored(role: str, cluster_of: Callable[..., Cluster]) -> None:
    events = script(UNREAD_REFUSALS[role])
    timing = LibraryTiming(0.05, 0.15, 0.3)
    assert_follows_raft(cluster_of(PollsItsReplies, timing=timing), events)
    with pytest.raises(AssertionError, match="neglected duty: adopt-a-newer-term"):
        assert_follows_raft(cluster_of(PollsButIgnoresTerms, timing=timing), events)


def test_an_ignored_reply_is_classified_by_the_reply_and_not_by_its_deadline(
    cluster_of: Callable[..., Cluster],
) -> None:
    cluster = cluster_of(PollsButIgnoresTerms, timing=LibraryTiming(0.05, 0.15, 0.3))
    ((symptom, _),) = deviation_symptoms(script(UNREAD_REFUSALS["leader"]).run(cluster).record)
    assert symptom.deviation.place == "a leader at AppendEntriesResponse of a newer term"


@pytest.mark.slow
@pytest.mark.parametrize("period_s", sized([0.02], plus=[0.011, 0.06]))
def test_a_raft_that_polls_its_replies_passes_random_runs(period_s: float, cluster_of: Callable[..., Cluster]) -> None:
    library = type("Polls", (PollsItsReplies,), {"period_s": period_s})
    cluster = cluster_of(library, timing=LibraryTiming(0.05, 0.15, 0.3))
    for seed in range(sized(5, 100)):
        assert_follows_raft(cluster, RandomSchedule(1000 * SEED_OFFSET + seed, 3 + seed % 3))


def test_an_election_timer_may_fire_before_the_next_poll(cluster_of: Callable[..., Cluster]) -> None:
    class CampaignsFirst(PollsItsReplies):
        period_s = 0.32  # the campaigns are at 0.15 and 0.3

        def reset_election_timer(self):
            self.set_timer("election", asyncio.get_running_loop().call_later(0.15, self.campaign))

    calls = "timeout 2; unreachable 2 member='1'; RequestVote 2->3; RequestVoteResponse 3->2"
    events = script(f"timeout 3; timeout 3; {calls}; timeout 2")
    assert_follows_raft(cluster_of(CampaignsFirst, timing=LibraryTiming(0.05, 0.15, 0.35)), events)


def test_a_request_that_is_handled_at_a_later_timer_is_an_error_of_the_adapter(
    cluster_of: Callable[..., Cluster],
) -> None:
    async def respond_late(self: Any, sender: str, request: Any) -> Any:
        await asyncio.sleep(0.02)
        return self.raft.handle(sender, request)

    async def vote_for_another(self: Any, sender: str, request: Any) -> Any:
        asyncio.get_running_loop().call_later(0.02, self.raft.handle, "3", request)
        await asyncio.Event().wait()

    events = script("timeout 1; RequestVote 1->2; tick 2")
    timing = LibraryTiming(0.05, 0.15, 0.3)
    with pytest.raises(UsageError, match="server 2 handles the RequestVote of server 1 only at a later timer"):
        assert_follows_raft(cluster_of(respond=respond_late, timing=timing), events)
    with pytest.raises(AssertionError, match=r"deviation outside the proof: UpdateTerm\.vote"):
        assert_follows_raft(cluster_of(respond=vote_for_another, timing=timing), events)


class AsksOneAfterTheOther(Gathers):
    call_timeout = 1.0

    async def ask_all(self):
        request = {"type": "RequestVote", "term": self.term, "last_log_index": 0, "last_log_term": 0}
        replies = []
        for peer in self.peers:
            with suppress(OSError):
                replies.append(await self.call(peer, request))
        self.read(replies)


def test_a_reply_may_wait_for_calls_that_follow_one_another(cluster_of: Callable[..., Cluster]) -> None:
    refusal = "timeout 2; " * 6 + "timeout 1; RequestVote 1->2; RequestVoteResponse 2->1"
    events = script(f"{refusal}; unreachable 1 member='3'; timeout 1; timeout 1", servers=4)
    assert_follows_raft(cluster_of(AsksOneAfterTheOther, timing=LibraryTiming(0.05, 0.15, 0.3)), events)


async def in_the_same_task(call):
    return await call


async def in_its_own_task(call):
    """Like `asyncio.wait_for` before Python 3.12."""
    return await asyncio.create_task(call)


async def in_nested_tasks(call):
    async def without_exception():
        with suppress(OSError):
            return await in_its_own_task(call)

    return await in_its_own_task(without_exception())


@pytest.mark.parametrize("attempt", [in_the_same_task, in_its_own_task, in_nested_tasks])
def test_a_gathered_reply_may_wait_for_the_retry_of_another_call(
    attempt: Callable[[Any], Any], cluster_of: Callable[..., Cluster]
) -> None:
    class Retries(Gathers):
        async def ask_all(self):
            call = self.call

            async def call_twice(peer, request):
                with suppress(OSError):
                    if reply := await attempt(call(peer, request)):
                        return reply
                await asyncio.sleep(0.03)
                return await attempt(call(peer, request))

            self.call = call_twice
            await super().ask_all()
            self.call = call

    waiting = "; timeout 2" + "; heartbeat 2" * 10  # the retry begins, and stays open
    events = script(REFUSAL.replace("RequestVote 2->3", "unreachable 2 member='1'; RequestVote 2->3") + waiting)
    assert_follows_raft(cluster_of(Retries, timing=LibraryTiming(0.05, 0.15, 0.3)), events)


@pytest.mark.parametrize(
    ("library", "call_timeout", "is_neglect"),
    [(Gathers, 0.1, False), (Gathers, 1.0, False), (IgnoresGatheredReplies, 0.1, True)],
)
def test_a_campaign_for_the_term_of_an_unread_refusal_is_a_neglect_unless_a_call_is_still_open(
    library: type[Gathers], call_timeout: float, is_neglect: bool, cluster_of: Callable[..., Cluster]
) -> None:
    events = script("timeout 3; timeout 3; timeout 2; RequestVote 2->3; RequestVoteResponse 3->2; timeout 2; timeout 2")
    library = type(library.__name__, (library,), {"call_timeout": call_timeout})
    with pytest.raises(AssertionError, match="neglected duty: adopt-a-newer-term") if is_neglect else nullcontext():
        assert_follows_raft(cluster_of(library, timing=LibraryTiming(0.05, 0.15, 0.3)), events)


@pytest.mark.parametrize("has_timer", [True, False])
def test_retries_of_old_calls_do_not_hide_the_election_timer(
    has_timer: bool, cluster_of: Callable[..., Cluster]
) -> None:
    class KeepsRetrying(Raft):
        def handle(self, sender, request):
            self.retries = asyncio.create_task(self.retry(sender))
            return super().handle(sender, request)

        async def retry(self, peer):
            for _ in range(20):
                with suppress(OSError):
                    await asyncio.wait_for(self.call(peer, {"type": "Ping"}), 0.011)

        def campaign(self):
            if has_timer or self.name == "1":
                super().campaign()

    names = {"currentTerm": "term", "votedFor": "vote", "commitIndex": "commit", "Other": "Ping"}
    cluster = cluster_of(KeepsRetrying, timing=LibraryTiming(0.05, 0.15, 0.3), field_names=names)
    with nullcontext() if has_timer else pytest.raises(AssertionError, match="campaign-at-timeout"):
        assert_follows_raft(cluster, script("timeout 1; RequestVote 1->2; timeout 2"))


def test_a_library_may_parse_a_numeric_address(cluster_of: Callable[..., Cluster]) -> None:
    class ParsesAddress(Raft):
        def for_each_peer(self, work):
            assert socket.getaddrinfo("127.0.0.1", 1, flags=socket.AI_NUMERICHOST)
            super().for_each_peer(work)

    assert_follows_raft(cluster_of(ParsesAddress, timing=LibraryTiming(0.05, 0.15, 0.3)), script("timeout 1"))


async def connects_a_socket(_):
    with socket.socket() as connection:
        await asyncio.get_running_loop().sock_connect(connection, ("127.0.0.1", 1))


async def uses_a_blocking_client(_):
    await asyncio.to_thread(lambda: socket.create_connection(("127.0.0.1", 1)))


async def opens_a_socket(_):
    await asyncio.open_connection("localhost", 1)


async def sends_to_a_stranger(server):
    server.host.send("client", "hello")


async def calls_a_stranger(server):
    await server.call("localhost:2", {})


async def blocks(_):
    blocking_call("2", {})


@pytest.mark.parametrize(
    ("mistake", "text"),
    [
        (opens_a_socket, r"test_event_loop\.py:\d+ uses a socket"),
        (connects_a_socket, "uses a socket"),
        (uses_a_blocking_client, "uses a socket"),
        (sends_to_a_stranger, "cannot send to 'client'"),
        (calls_a_stranger, "cannot send to 'localhost:2'"),
        (blocks, r"calls blocking_call on an event loop: expected `await self\.call"),
    ],
)
def test_a_usage_error_reaches_the_user_although_the_library_catches_it(
    mistake: Callable[[Any], Any], text: str, cluster_of: Callable[..., Cluster]
) -> None:
    async def propose(server, value):
        with suppress(BaseException):
            await mistake(server)

    with pytest.raises(UsageError, match=text):
        assert_follows_raft(cluster_of(propose=propose, timing=LibraryTiming(0.05, 0.15, 0.3)), script("propose 1"))


def test_a_time_limit_that_ends_a_task_ends_the_test(cluster_of: Callable[..., Cluster]) -> None:
    async def expire():
        pytest.fail("Timeout")  # as the signal handler of pytest-timeout does

    def propose(server, value):
        server.kept_task = asyncio.create_task(expire())

    with pytest.raises(pytest.fail.Exception, match="Timeout"):
        assert_follows_raft(cluster_of(propose=propose, timing=LibraryTiming(0.05, 0.15, 0.3)), script("propose 1"))

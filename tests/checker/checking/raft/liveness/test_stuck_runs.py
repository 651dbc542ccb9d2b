"""A liveness counterexample shows its loop, the message that is refused or never sent, and the changed rule."""

import json
import re
from collections import deque
from pathlib import Path
from random import Random

import pytest
from msgspec.structs import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.design import Design
from raftimpl.timed_design import TimedDesign
from raftproof import check
from raftproof.checking.raft import Bounds, raft_system
from raftproof.checking.raft.liveness.stuck_runs import TakenStep, explain_stuck_run, sends_in
from raftproof.checking.raft.liveness.synchrony import SynchronousCluster, liveness_property
from raftproof.checking.raft.process import RaftProcess
from raftproof.checking.raft.properties import property_named
from raftproof.checking.raft.rules_loader import design_of
from raftproof.checking.report.counterexample_file import narrated
from raftproof.checking.report.counterexample_text import counterexample_text
from raftproof.cli.check.explorer.pages import counterexample_page
from raftproof.cli.main import main
from raftproof.common.report.wrapping import wrapped
from raftproof.narration.html_page import to_json


class NeverVotes(Raft):
    def has_vote_for(self, state, candidate):
        return False

    def may_campaign(self, state):
        return super().may_campaign(state)


def test_a_random_run_is_summarised_by_the_episodes_that_recur() -> None:
    rules, random = NeverVotes(3), Random(0)
    servers = [rules.start(0), rules.start(1)]
    steps = []
    for _ in range(50):
        queue: deque[tuple[int, core.Input]] = deque([(random.randrange(2), core.ElectionTimeout())])
        while queue:
            pid, input = queue.popleft()
            steps.append(TakenStep(servers[pid], input, rules.step(servers[pid], input), frozenset({2})))
            servers[pid] = steps[-1].result.state
            queue += [(send.to, core.Receive(pid, send.message)) for send in sends_in(steps[-1]) if send.to != 2]
    text = "\n".join(explain_stuck_run(steps, rules, Raft(3)))
    assert text.startswith("This repeats, while the term grows from 1 to 50:")
    assert text.count("has an election timeout") == text.count("s2 (lost)") == text.count("refuses RequestVote") == 2
    assert f"test_stuck_runs.py:{NeverVotes.has_vote_for.__code__.co_firstlineno})" in text
    assert "sends no RequestVoteResponse" in text
    assert "may_campaign" not in text


def test_a_run_may_have_no_steps() -> None:
    assert explain_stuck_run([], Raft(3), Raft(3))[0].startswith("Nothing happens")


class NeverCommits(Raft):
    def leader_commit_index(self, state):
        return state.commit_index

    def request_votes(self, candidate, request):  # a harmless change that also affects the run
        after, outputs = super().request_votes(candidate, request)
        return core.Step(after, outputs * 2)


class RetriesWithoutEnd(Raft):
    def next_index_after_rejection(self, state, response):
        return response.index + 1


class RaisesOnReads(Raft):
    def read_index(self, state):
        raise ValueError("no index")


class RestartsTooFar(Raft):
    def start(self, server, disk=core.EMPTY_DISK):
        return replace(super().start(server, disk), commit_index=9 if disk.current_term else 0)


class ResignsAtHeartbeats(NeverCommits):
    def handle_heartbeat_timeout(self, state):
        return self.handle_check_quorum(state)


class AllowsNoEntries(Raft):
    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.max_append_entries = 0


EXPECTED = {
    NeverVotes: ["no leader is elected", "the term grows by 2 each time", "sends no RequestVoteResponse"],
    NeverCommits: ["from its initial state", "the leader s0 never commits", "rule: NeverCommits.leader_commit_index"],
    RetriesWithoutEnd: ["repeats without any timeout", "(it lacks entry 1 of term 1)", "next_index_after_rejection"],
    RaisesOnReads: ["rule: RaisesOnReads.read_index", "with this rule, it raises ValueError: no index"],
    RestartsTooFar: ["can get stuck after step 2", "rule: RestartsTooFar.start", "Earlier, in step 2"],
    ResignsAtHeartbeats: ["no leader lasts", "the term grows by 1 each time"],
    AllowsNoEntries: ["rule: AllowsNoEntries.max_append_entries"],
}


@pytest.mark.parametrize("rules", EXPECTED)
def test_a_counterexample_names_the_loop_and_the_harmful_rule(rules: type[Raft]) -> None:
    bounds = Bounds(servers=2, terms=1, writes=0, crashes=1)
    found = check(
        raft_system(bounds, rules), [liveness_property(bounds, design_of(rules))], mode="reference"
    ).counterexample
    assert found
    text = counterexample_text(found, narrated(found, bounds, design_of(f"{__name__}:{rules.__name__}")))
    assert [phrase for phrase in EXPECTED[rules] if phrase not in " ".join(text.split())] == []
    assert text.count("Changed rule") == 1


class Ping(core.Value, frozen=True):
    term: int


class OnlyPings(Design):
    messages = (Ping,)

    def broadcast(self, leader):
        return tuple(core.Send(peer, Ping(leader.current_term)) for peer in self.peers(leader))


class PingsAsHeartbeats(Design):
    messages = (Ping,)

    def handle_heartbeat_timeout(self, state):
        return core.Step(state, OnlyPings.broadcast(self, state) if state.role is core.Role.LEADER else ())


class Correct(Design):
    def may_campaign(self, state):
        return super().may_campaign(state)


class AddsPings(Correct):
    """Its base class is a design too, but does not know the message."""

    messages = (Ping,)
    broadcast = OnlyPings.broadcast


class Quitter(core.ServerState, frozen=True):
    has_quit: bool = False


class Quits(Design):
    state_class = Quitter

    def handle(self, state, input):
        if state.has_quit and isinstance(input, core.Receive):
            return core.Step(state)
        after, outputs = super().handle(state, input)
        is_done = after.role is core.Role.FOLLOWER and after.commit_index > 0
        return core.Step(replace(after, has_quit=state.has_quit or is_done), outputs)


class QuitsForGood(Quits):
    durable_fields = ("has_quit",)


class ResignsOnTime(TimedDesign):
    durations = {"office": 0.05}

    def become_leader(self, state):
        return super().become_leader(self.start_timer(state, "office"))

    def handle_timer(self, state, name, key):
        return core.Step(self.follower_in_term(state, state.current_term, state.voted_for))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rules", "name", "phrases"),
    [
        (OnlyPings, "Liveness Under Synchrony", ["s1 receives Ping from s0: nothing changes", "OnlyPings.broadcast"]),
        (AddsPings, "Liveness Under Synchrony", ["s1 receives Ping from s0: nothing changes", "AddsPings.broadcast"]),
        (Quits, "Liveness Under Synchrony", ["s1 sets has_quit to True", "log [1:no-op], has_quit True"]),
        (QuitsForGood, "Liveness Under Synchrony", ["s1 sets has_quit to True", "rule: Quits.handle"]),
        (OnlyPings, "Recovery", ["sends Ping(term=", "rule: OnlyPings.broadcast"]),
        (Quits, "Recovery", ["sets has_quit to True", ", has_quit True", "rule: Quits.handle"]),
        (ResignsOnTime, "Recovery", ["starts its timer office", "sees its timer office end", ".handle_timer"]),
        (PingsAsHeartbeats, "Leader Stability", ["receives Ping(term=", "and does not reset its election timer"]),
        (Quits, "Leader Stability", ["from s1, and sets has_quit to True", ", has_quit True"]),
        (ResignsOnTime, "Leader Stability", ["sees its timer office end, and is follower in term 1"]),
    ],
)
def test_a_stuck_run_shows_own_fields_messages_and_timers(rules: type[Raft], name: str, phrases: list[str]) -> None:
    bounds, design = Bounds(servers=2, terms=1, writes=0, crashes=0), design_of(rules)
    checked = property_named(name, bounds, design)
    found = check(raft_system(bounds, rules), [checked], mode="reference", symmetry=False).counterexample
    assert found
    text = " ".join(counterexample_text(found, narrated(found, bounds, design)).split())
    assert [phrase for phrase in phrases if phrase not in text] == []
    assert not re.search(r"raises no exception|rule: (Timed)?Design\.|change to (step|durable_writes)", text)


def test_all_forms_of_a_counterexample_explain_it(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    options = "--mutant follows-only-its-candidate --property liveness-under-synchrony --terms 1 --writes 0 --crashes 0"
    assert main(f"check {options} --cut 0-2 --mode reference --workers 1 --save {tmp_path}".split()) == 1
    texts = [capsys.readouterr().out]
    saved = tmp_path / "follows-only-its-candidate-liveness-under-synchrony.json"
    assert main(["replay", str(saved)]) == 1
    texts.append(capsys.readouterr().out)
    texts += [saved.with_suffix(suffix).read_text(encoding="utf-8") for suffix in (".html", ".svg", ".mmd")]
    texts.append(to_json(counterexample_page(saved, None, None, is_live=False).page))
    for text in texts:
        assert text.count("This loop repeats") == text.count("FollowsOnlyItsCandidate.") == 1
        assert "the cut links heal" in text
    document = json.loads(saved.read_bytes())
    assert document["stuck_run"] == document["explanation"].splitlines()[1:]
    assert document["lifted"] == {"properties": ["Liveness Under Synchrony"], "bounds": ["cut"]}


def test_wrapping_keeps_the_indentation_of_list_items() -> None:
    assert wrapped("a:\n  - bbb ccc", "> ", columns=10) == ["> a:", "    - bbb", "      ccc"]


def test_an_old_read_may_wait_for_an_index_that_the_log_has_lost() -> None:
    bounds = Bounds(servers=1, reads=1)
    node = RaftProcess(Raft(1), bounds).initial(0)
    waiting = replace(node, server=replace(node.server, confirmed_reads=(core.ConfirmedRead(1, 2),)))
    assert SynchronousCluster(bounds, Raft(1)).stuck_reason((waiting,)) is None


def test_a_new_read_must_not_wait_for_a_write() -> None:
    class ReadsTooFar(Raft):
        def read_index(self, state):
            return state.log.last_index + 1

    bounds = Bounds(servers=1, reads=1)
    node = RaftProcess(Raft(1), bounds).initial(0)
    assert "a new read at s0, but never answers" in SynchronousCluster(bounds, ReadsTooFar(1)).stuck_reason((node,))

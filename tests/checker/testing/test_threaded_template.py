"""The threaded template passes, also with handlers that have to wait, and each planted bug fails."""

import queue
import threading
import time
from concurrent.futures import Future

import pytest

from raftproof.kit import Cluster
from raftproof.testing import HarmlessDeviationWarning, RandomSchedule, assert_follows_raft, script
from raftproof.testing.clusters import failures_of
from raftproof.testing.integration import CAVEATS
from tests.checker.testing.planted import template_server
from tests.support.seeds import SEED_OFFSET
from tests.support.sizes import sized

TEMPLATE = template_server("python_threads")

LOST = "Acknowledged Writes Are Never Lost"

BUGS = {
    "acknowledges a replaced entry": ("is_reached and self.term_at(index) == term", "is_reached", LOST),
    "acknowledges at once": ("lambda: self.commit >= index", "lambda: True", LOST),
    "trusts a late reply": ('if self.term == request["term"]:', "if True:", "lead-without-a-quorum"),
    "does not save its vote": ("candidate\n        self.save()", "candidate", "One Vote per Term"),
    "does not save entries": ("self.save()\n        self.commit_up_to", "self.commit_up_to", "Restart.log"),
    "votes for any log": (" or not is_up_to_date", "", "no-up-to-date-check"),
    "commits old terms": ("if self.term_at(replicated) == self.term:", "if True:", "commit-of-old-terms"),
    "heartbeats outlive the term": ("if self.term != term:", "if False:", "append-entries-from-anyone"),
    "calls with the lock": (
        "spawn(self.ask, peer, request, self.on_vote)",
        "self.ask(peer, request, self.on_vote)",
        "No Panic",
    ),
    "keeps old votes": ("self.name, set()", "self.name, self.votes", "lead-without-a-quorum"),
}


def random_schedules(count: int) -> list[RandomSchedule]:
    return [RandomSchedule(1000 * SEED_OFFSET + seed, 3 + seed % 3) for seed in range(count)]


class HandlesLater(TEMPLATE):
    def respond(self, sender, request):
        with self.raft.lock:
            time.sleep(0.012)
        return super().respond(sender, request)


class PollsItsInbox(TEMPLATE):
    def start(self):
        super().start()
        self.inbox = queue.Queue()
        while True:
            time.sleep(0.02)
            while not self.inbox.empty():
                sender, request, reply = self.inbox.get()
                reply.set_result(self.raft.handle(sender, request))

    def respond(self, sender, request):
        self.inbox.put((sender, request, reply := Future()))
        return reply.result()


@pytest.mark.slow
@pytest.mark.parametrize(("server", "runs"), [(TEMPLATE, 500), (HandlesLater, 50), (PollsItsInbox, 50)])
def test_a_correct_server_passes(server: type, runs: int) -> None:
    for schedule in random_schedules(sized(6, runs)):
        assert_follows_raft(server, schedule)
    assert list(CAVEATS) == ["threads switch only where they block, so data races are not covered"]


@pytest.mark.slow
@pytest.mark.parametrize("bug", sized(["acknowledges a replaced entry", "does not save its vote"], BUGS))
def test_a_planted_bug_fails(bug: str) -> None:
    old, new, requirement = BUGS[bug]
    cluster = Cluster(bug, template_server("python_threads", (old, new)))
    runs = (schedule.run(cluster) for schedule in random_schedules(300))
    assert any(symptom.requirement == requirement for run in runs for symptom in failures_of(run, ()))


@pytest.mark.slow
def test_a_duty_that_a_thread_meets_late_is_a_warning_unless_it_is_promised() -> None:
    call = "reply = self.call(peer, request)"
    server = template_server("python_threads", (call, f"{call}; sleep(0.03)"))
    events = script("timeout 3; timeout 3; timeout 2; RequestVote 2->3; RequestVoteResponse 3->2")
    with pytest.warns(HarmlessDeviationWarning, match="late or neglected duty adopt-a-newer-term"):
        assert_follows_raft(server, events)
    with pytest.raises(AssertionError, match="neglected duty: adopt-a-newer-term"):
        assert_follows_raft(type("Promises", (server,), {"promises": lambda _: ["adopt-a-newer-term"]}), events)


@pytest.mark.slow
def test_a_run_is_reproducible() -> None:
    first, second = (RandomSchedule(1).run(Cluster("again", TEMPLATE)).cluster.steps for _ in range(2))
    assert first == second


@pytest.mark.slow
def test_a_stall_shows_where_the_threads_wait() -> None:
    class Waits(TEMPLATE):
        def respond(self, sender, request):
            threading.Event().wait()

    with pytest.raises(AssertionError, match=r"threads that wait at .*test_threaded_template\.py:\d+"):
        assert_follows_raft(Waits, script("timeout 1; recover"))


@pytest.mark.slow
@pytest.mark.parametrize("later_write", ["", "propose 1; {round}"], ids=["quiet", "another write"])
def test_the_entry_of_another_write_does_not_excuse_a_dropped_one(later_write: str) -> None:
    append = "            self.log.append("
    drop = '            self.puts = getattr(self, "puts", 0) + 1\n            if self.puts == 2: return False\n'
    server = template_server("python_threads", (append, drop + append))
    round_trips = "AppendEntries 1->2; AppendEntriesResponse 2->1; AppendEntries 1->3; AppendEntriesResponse 3->1; "
    events = "timeout 1; RequestVote 1->2; RequestVoteResponse 2->1; {round} propose 1; {round} propose 1; "
    events += later_write + 4 * "heartbeat 1; {round}"
    with pytest.warns(HarmlessDeviationWarning, match="append-writes"):
        assert_follows_raft(server, script(events.format(round=round_trips)))

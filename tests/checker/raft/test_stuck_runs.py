"""A liveness counterexample shows its loop, the message that is refused or never sent, and the changed rule."""

from collections import deque
from random import Random

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftproof.raft.properties.stuck_runs import TakenStep, explain_stuck_run, sends_in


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

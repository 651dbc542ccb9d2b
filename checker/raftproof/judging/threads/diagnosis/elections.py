"""Diagnoses why a term has two leaders, or why a server votes twice in one term."""

from collections.abc import Iterator

from raftproof.judging.threads.diagnosis.evidence import RunCause, RunEvidence
from raftproof.judging.threads.events import NOBODY, server_name
from raftproof.judging.threads.server_steps import ServerStep
from raftproof.oracle import trace_format as trace


def votes_in(run: RunEvidence, server: int, term: int) -> dict[str, ServerStep]:
    """Map each candidate that `server` voted for in `term` to the step that first gave this vote.

    Starting an election counts as a vote for the server itself.
    """
    votes: dict[str, ServerStep] = {}
    for step in run.history(server):
        if step.input == "timeout" and step.after.term == term:
            votes.setdefault(server_name(server), step)
        for sent in step.sends:
            if isinstance(sent, trace.RequestVoteResponse) and sent.granted and sent.term == term:
                votes.setdefault(sent.to, step)
    return votes


def explain_leaders(run: RunEvidence) -> Iterator[RunCause]:
    """Blame a server that acts as the leader although no majority has voted for it."""
    if not any(isinstance(step.message, trace.RequestVoteResponse) for step in run.steps):
        return  # the replies could not be decoded
    for violating in run.violating_steps:
        name, term = server_name(violating.server), violating.event.term
        votes = [votes_in(run, server, term) for server in range(run.servers) if server != violating.server]
        count = 1 + sum(name in candidates for candidates in votes)
        if run.is_majority(count):
            continue
        led = [step for step in run.history(violating.server) if (step.after.role, step.after.term) == ("leader", term)]
        if led:
            reason = f"it acts as the leader of term {term} with only {count} of {run.servers} votes in that term"
            if led[0].message and led[0].message.term < term:
                reason += f"; this vote was given in term {led[0].message.term}"
            yield RunCause(led[0], "lead-without-a-quorum", reason)
        elif violating.event.kind == "accept":
            reason = f"it never won term {term}, so it must have read its role and its term at different moments"
            yield RunCause(violating, "accept-without-leading", reason)


def explain_votes(run: RunEvidence) -> Iterator[RunCause]:
    """Explain a double vote, by yielding the step in which the server forgot its first vote."""
    last = run.violating_steps[-1].event
    is_vote = last.kind == "vote"
    rivals = [server_name(violating.event.peer if is_vote else violating.server) for violating in run.violating_steps]
    for server in [last.server] if is_vote else range(run.servers):
        votes = [(name, step) for name, step in votes_in(run, server, last.term).items() if name in rivals]
        if len(votes) == 2:
            (candidate, first), (_, second) = votes
            yield from forgotten_vote(run, first, second, f"its vote for {candidate} in term {last.term}")


def forgotten_vote(run: RunEvidence, first: ServerStep, second: ServerStep, vote: str) -> Iterator[RunCause]:
    term = run.violating_steps[-1].event.term
    if run.is_readable and (first.after.term < term or first.after.vote == NOBODY):
        yield RunCause(first, "wrong-vote-after-a-request", f"it does not record {vote}")
    for step in run.history(first.server, first.position + 1, second.position):
        before, after = step.before, step.after
        goes_back = after.term < before.term and after.term <= term
        forgets = before.term == after.term == term and before.vote != after.vote
        if step.input == "start" and (goes_back or forgets or not run.is_readable):
            yield RunCause(step, "Restart.vote", f"the restart loses {vote}: it was either not saved or not read back")
        elif goes_back:
            yield RunCause(step, "UpdateTerm.term", f"its term goes back from {before.term} to {after.term}")
        elif forgets and step is second:
            yield RunCause(step, "vote-twice", f"it overwrites {vote}")
        elif forgets:
            yield RunCause(
                step, "vote-changes-without-a-request", f"it drops {vote}, although its term has not changed"
            )

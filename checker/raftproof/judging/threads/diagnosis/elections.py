"""Diagnoses why a term has two leaders, or why a server votes twice in one term."""

from collections.abc import Iterator

from raftproof.judging.threads.diagnosis.evidence import RunCause, RunEvidence
from raftproof.judging.threads.events import NOBODY, server_name
from raftproof.judging.threads.server_steps import ServerMoment
from raftproof.oracle import steps as trace


def votes_in(run: RunEvidence, server: int, term: int) -> dict[str, ServerMoment]:
    """Return the moment of a server's first vote for each candidate, including the server itself."""
    votes: dict[str, ServerMoment] = {}
    for moment in run.history(server):
        if moment.input == "timeout" and moment.after.term == term:
            votes.setdefault(server_name(server), moment)
        for sent in moment.sends:
            if isinstance(sent, trace.RequestVoteResponse) and sent.granted and sent.term == term:
                votes.setdefault(sent.to, moment)
    return votes


def explain_leaders(run: RunEvidence) -> Iterator[RunCause]:
    """Blame a server that acts as the leader although no majority has voted for it."""
    if not any(isinstance(moment.message, trace.RequestVoteResponse) for moment in run.moments):
        return  # the replies could not be decoded
    for witness in run.witnesses:
        name, term = server_name(witness.server), witness.event.term
        votes = [votes_in(run, server, term) for server in range(run.servers) if server != witness.server]
        count = 1 + sum(name in candidates for candidates in votes)
        if run.is_majority(count):
            continue
        led = [step for step in run.history(witness.server) if (step.after.role, step.after.term) == ("leader", term)]
        if led:
            reason = f"it acts as the leader of term {term} with only {count} of {run.servers} votes in that term"
            if led[0].message and led[0].message.term < term:
                reason += f"; this vote was given in term {led[0].message.term}"
            yield RunCause(led[0], "lead-without-a-quorum", reason)
        elif witness.event.kind == "promise":
            reason = f"it never won term {term}, so it must have read its role and its term at different moments"
            yield RunCause(witness, "accept-without-leading", reason)


def explain_votes(run: RunEvidence) -> Iterator[RunCause]:
    """Blame the moment in which a server that votes twice forgets its first vote."""
    last = run.witnesses[-1].event
    is_vote = last.kind == "vote"
    rivals = [server_name(witness.event.peer if is_vote else witness.server) for witness in run.witnesses]
    for server in [last.server] if is_vote else range(run.servers):
        votes = [(name, moment) for name, moment in votes_in(run, server, last.term).items() if name in rivals]
        if len(votes) == 2:
            (candidate, first), (_, second) = votes
            yield from forgotten_vote(run, first, second, f"its vote for {candidate} in term {last.term}")


def forgotten_vote(run: RunEvidence, first: ServerMoment, second: ServerMoment, vote: str) -> Iterator[RunCause]:
    term = run.witnesses[-1].event.term
    if run.is_readable and (first.after.term < term or first.after.vote == NOBODY):
        yield RunCause(first, "wrong-vote-after-a-request", f"it does not record {vote}")
    for moment in run.history(first.server, first.position + 1, second.position):
        before, after = moment.before, moment.after
        goes_back = after.term < before.term and after.term <= term
        forgets = before.term == after.term == term and before.vote != after.vote
        if moment.input == "start" and (goes_back or forgets or not run.is_readable):
            yield RunCause(
                moment, "Restart.vote", f"the restart loses {vote}: it was either not saved or not read back"
            )
        elif goes_back:
            yield RunCause(moment, "UpdateTerm.term", f"its term goes back from {before.term} to {after.term}")
        elif forgets and moment is second:
            yield RunCause(moment, "vote-twice", f"it overwrites {vote}")
        elif forgets:
            yield RunCause(
                moment, "vote-changes-without-a-request", f"it drops {vote}, although its term has not changed"
            )

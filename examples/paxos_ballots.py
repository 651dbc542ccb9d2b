"""Single-decree Paxos with five servers, explored one ballot at a time (Lamport, "Paxos Made Simple", 2001).

    python examples/paxos_ballots.py [--wrong]

The ballot is declared as the system's clock, so the checker forgets everything but the accepted values between two
ballots. Any server may propose in any ballot, and an acceptor promises each ballot to only one proposer. With --wrong,
a proposer ignores the values that were accepted before.
"""

import sys
from dataclasses import dataclass, replace

from raftproof import Clock, Deliver, Send, Step, System, Voting, always, check, describe, sometimes

VALUES = ("red", "blue")


@dataclass(frozen=True)
class State:
    pid: int
    ballot: int = 0
    promised_to: int | None = None
    accepted: tuple = ()  # ballot, value
    decided: str | None = None
    # Only a proposer uses the remaining fields.
    phase: str = "idle"
    proposal: tuple = ()  # the accepted value of the highest ballot so far; at first its own value, with ballot 0
    answers: frozenset = frozenset()


@dataclass(frozen=True)
class Server:
    servers: int
    ballots: int
    wrong: bool

    def initial(self, pid):
        return State(pid)

    def inputs(self, state):
        return VALUES if state.ballot < self.ballots else ()

    def step(self, state, input):
        if not isinstance(input, Deliver):
            return self.prepare(state, input)
        kind, ballot, content = input.message
        if ballot > state.ballot:
            state = in_ballot(state, ballot)
        if ballot < state.ballot:
            return None
        match kind, state.phase:
            case "prepare", _ if state.promised_to is None:
                promise = Send(input.sender, ("promise", ballot, state.accepted))
                return Step(replace(state, promised_to=input.sender), [promise])
            case "promise", "preparing":
                return self.count_promise(state, input.sender, content)
            case "accept", _:
                state = replace(in_ballot(state, ballot), promised_to=state.promised_to, accepted=(ballot, content))
                return Step(state, [Send(input.sender, ("accepted", ballot, ()))])
            case "accepted", "proposing":
                state = replace(state, answers=state.answers | {input.sender})
                return Step(replace(state, decided=state.accepted[1]) if self.has_quorum(state) else state)
        return Step(state)

    def prepare(self, state, value):
        state = in_ballot(state, state.ballot + 1)
        state = replace(state, promised_to=state.pid, phase="preparing", proposal=(0, value))
        return Step(self.count_promise(state, state.pid, state.accepted).state, self.to_others(state, "prepare", ()))

    def count_promise(self, state, acceptor, accepted):
        """With a quorum of promises, propose the value of the highest accepted ballot: it may be chosen already."""
        proposal = state.proposal if self.wrong else max(state.proposal, accepted)
        state = replace(state, proposal=proposal, answers=state.answers | {acceptor})
        if not self.has_quorum(state):
            return Step(state)
        _, value = proposal
        state = replace(state, phase="proposing", proposal=(), answers=frozenset({state.pid}))
        return Step(replace(state, accepted=(state.ballot, value)), self.to_others(state, "accept", value))

    def has_quorum(self, state):
        return len(state.answers) > self.servers // 2

    def to_others(self, state, kind, content):
        return [Send(pid, (kind, state.ballot, content)) for pid in range(self.servers) if pid != state.pid]


def in_ballot(state, ballot):
    return State(state.pid, ballot, accepted=state.accepted, decided=state.decided)


def permute(value, names):
    if not isinstance(value, State):
        return value
    promised_to = None if value.promised_to is None else names[value.promised_to]
    answers = frozenset(names[pid] for pid in value.answers)
    return replace(value, pid=names[value.pid], promised_to=promised_to, answers=answers)


def paxos(servers=5, ballots=2, wrong=False):
    voting = Voting(
        vote_of=lambda state: state.promised_to,
        leads=lambda state: state.phase == "proposing",
        quorum=servers // 2 + 1,
    )
    return System(
        [Server(servers, ballots, wrong)] * servers,
        permute=permute,
        abstraction_key=lambda _, state: (state.accepted, state.decided),
        clock=Clock(epoch_of=lambda state: state.ballot, voting=voting),
    )


def decision(state):
    return state.decided


SYSTEM = paxos()
WRONG = paxos(wrong=True)
PROPERTIES = [
    always("Agreement", lambda one, other: None in (one, other) or one == other, "pair", view=decision),
    sometimes("Two proposers decide", lambda one, other: None not in (one, other), "pair", view=decision),
]

if __name__ == "__main__":
    print(describe(check(WRONG if "--wrong" in sys.argv else SYSTEM, PROPERTIES)))

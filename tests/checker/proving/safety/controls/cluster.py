"""Typical sequences of the specification's actions, from which scripted executions are made."""

from collections.abc import Iterable, Sequence
from functools import cache
from typing import Any

from raftproof.proving.safety.executions import ActionStep, SpecExecution
from raftproof.proving.safety.obligations import is_affected
from raftspec.logic import Application, Expression, Function, Proposition, functions_in, parts
from raftspec.logic.evaluator import FormulaEvaluator, State, Value
from raftspec.raft import (
    CONFIGURATION,
    ENTRY,
    append_entry,
    append_last,
    append_prev,
    current_term,
    last_index,
    log,
    request_vote,
    term_of,
)
from raftspec.universe import Entry, VoterSets


@cache
def speaks_of_after(formula: Expression) -> bool:
    """Return whether a formula is about two consecutive states."""
    return any(isinstance(part, Application) and part.is_after for part in parts(formula))


@cache
def functions_of(formula: Expression) -> set[Function]:
    return functions_in(formula)


def broken_by_last_step(run: SpecExecution, propositions: Iterable[Proposition]) -> list[str]:
    """Return the names of the false propositions, of those that mention a function that the last step changed.

    The others are as true as before the step.
    """
    action = run.evaluator.specification.action(run.steps[-1].action)
    return broken(
        run, (proposition for proposition in propositions if is_affected(functions_of(proposition.formula), action))
    )


def broken(run: SpecExecution, propositions: Iterable[Proposition]) -> list[str]:
    """Return the names of the propositions that are false in the current state or for the last step."""
    found = []
    for proposition in propositions:
        state = run.before if speaks_of_after(proposition.formula) else run.state
        found += run.evaluator.broken([proposition], state, run.state)
    return found


class Cluster(SpecExecution):
    """A run with typical sequences of actions. Servers are numbers."""

    def __init__(self, evaluator: FormulaEvaluator, initial: State) -> None:
        super().__init__(evaluator, initial)
        self.messages = 0
        self.configurations: Sequence[Any] = evaluator.universe.domain(CONFIGURATION)

    def perform(self, action: str, **arguments: Value) -> None:
        """Execute an action. Raises the errors of `SpecExecution.take`."""
        self.take(ActionStep(action, arguments))

    def now(self, function: Function, *arguments: Value) -> Value:
        """Return the current value of a function."""
        return self.state[function.name].get(arguments, self.evaluator.default(function))

    def number(self, function: Function, *arguments: Value) -> int:
        """Return the current value of a numeric function."""
        value = self.now(function, *arguments)
        assert isinstance(value, int)
        return value

    def hear(self, n: int, t: int) -> None:
        """Update a server's term if it is older."""
        if self.number(current_term, n) < t:
            self.perform("UpdateTerm", n=n, t=t)

    def campaign(self, c: int, term: int | None = None) -> None:
        """Make a server a candidate that requests votes, in the given term or its next one."""
        if term is not None and self.number(current_term, c) < term - 1:
            self.hear(c, term - 1)
        self.perform("Timeout", n=c)
        self.perform("RequestVote", n=c)

    def give_vote(self, v: int, c: int, i: int | None = None, u: int | None = None) -> None:
        """Let server v vote for candidate c in the candidate's term.

        The request shows a log of length i with last term u, by default those in the candidate's latest request.
        """
        term = self.number(current_term, c)
        self.hear(v, term)
        shown_length, shown_end = self.shown(c, term)
        self.perform("HandleRequestVote", n=v, c=c, i=shown_length if i is None else i, u=shown_end if u is None else u)

    def shown(self, c: int, term: int) -> tuple[Value, Value]:
        """Return the log length and last term in a candidate's latest vote request of a term."""
        found = [(i, u) for server, t, i, u in self.state[request_vote.name] if (server, t) == (c, term)]
        return found[-1] if found else (0, 0)

    def count_vote(self, c: int, v: int, t: int | None = None) -> None:
        """Let a candidate count a vote from a term, by default its own."""
        self.perform("HandleVote", n=c, v=v, t=self.number(current_term, c) if t is None else t)

    def lead(self, c: int, *voters: int) -> None:
        """Make a candidate leader with the votes of these servers."""
        self.perform("BecomeLeader", n=c, q=frozenset(voters))

    def elect(self, c: int, *voters: int, term: int | None = None, u: int | None = None, i: int | None = None) -> None:
        """Elect a server with its own vote and the voters'. `i` and `u` are as in `give_vote`."""
        self.campaign(c, term)
        for v in voters:
            self.give_vote(v, c, i, u)
            self.count_vote(c, v)
        self.lead(c, c, *voters)

    def append(self, n: int, value: int = 0, term: int | None = None) -> None:
        """Append an entry to a leader's log, by default with the leader's term. The configuration stays."""
        term = self.number(current_term, n) if term is None else term
        self.perform("ClientRequest", n=n, e=self.last_entry(n)._replace(term=term, value=value))

    def last_entry(self, n: int) -> Entry:
        """Return the last entry in a log; if it is empty, an entry with the first configuration."""
        index = self.number(last_index, n)
        entry = self.now(log, n, index) if index else self.evaluator.universe.domain(ENTRY)[0]
        assert isinstance(entry, Entry)
        return entry

    def change(
        self, n: int, members: Iterable[int] | VoterSets, action: str = "ChangeConfiguration", **fields: int
    ) -> None:
        """Append a configuration change to a leader's log. `fields` override those of the entry."""
        members = members if isinstance(members, VoterSets) else VoterSets(frozenset(members))
        entry = Entry(self.number(current_term, n), 0, members, self.number(last_index, n) + 1)
        self.perform(action, n=n, e=entry._replace(**fields))

    def send(self, n: int, prev: int, last: int, commit: int = 0) -> int:
        """Send the entries after prev up to last, with a commit index; return the message number."""
        message = self.messages
        self.messages += 1
        self.perform("AppendEntries", n=n, m=message, prev=prev, last=last, commit=commit)
        return message

    def handle(self, n: int, m: int, k: int | None = None) -> None:
        """Let a server handle AppendEntries, writing from index k, by default the correct one."""
        self.perform("HandleAppendEntries", n=n, m=m, k=self.first_conflict(n, m) if k is None else k)

    def first_conflict(self, n: int, m: int) -> int:
        """Return the first index where a log differs from a message, else the one after its end."""
        last = self.number(append_last, m)
        length = self.number(last_index, n)
        term = self.evaluator.universe.constants[term_of.name]
        for index in range(self.number(append_prev, m) + 1, last + 1):
            if index > length or term(self.now(log, n, index)) != term(self.now(append_entry, m, index)):
                return index
        return last + 1

    def acknowledge(self, n: int, p: int, i: int, u: int | None = None) -> None:
        """Let a leader handle an acknowledgement, by default of the leader's term."""
        self.perform("HandleAcknowledgement", n=n, p=p, i=i, u=self.number(current_term, n) if u is None else u)

    def replicate(self, n: int, p: int, prev: int, last: int, commit: int = 0) -> None:
        """Send entries to a follower, and handle both the message and the acknowledgement."""
        message = self.send(n, prev, last, commit)
        self.hear(p, self.number(current_term, n))
        self.handle(p, message)
        self.acknowledge(n, p, last)

    def commit(self, n: int, i: int, *others: int) -> None:
        """Advance a leader's commit index with a quorum of the leader and the others."""
        self.perform("AdvanceCommitIndex", n=n, i=i, q=frozenset((n, *others)))

    def tell_applied(self, n: int, p: int, i: int) -> None:
        """Let a leader tell a follower that entries are committed, and the follower apply them."""
        self.handle(p, self.send(n, i, i, commit=i))
        self.perform("Apply", n=p, i=i)

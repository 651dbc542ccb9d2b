"""The actions of one server during one step.

A step of an implementation usually consists of several actions of the specification: a server that receives entries
may update its term, step down and append. `ActionSequence` takes them one after another, and computes the parameters
that a trace does not show. Keyword arguments such as `i`, `t` and `q` are the parameters' names in `raftspec.raft`.
"""

from collections.abc import Callable, Sequence
from typing import Any

from msgspec.structs import replace

from raftproof.oracle.actions import (
    COMPILED,
    ActionEvaluator,
    Append,
    Fact,
    OnDeviation,
    StepViolation,
    raise_violation,
)
from raftproof.oracle.log import LogEntry
from raftproof.oracle.server_state import AppliedConfiguration, SpecServer, TermIndex
from raftproof.oracle.trace_format import TraceConfiguration
from raftspec import raft

CHANGED_BY: dict[str, tuple[str, ...]] = {
    "Timeout": ("term", "vote", "role"),
    "UpdateTerm": ("term", "vote", "role"),
    "HandleRequestVote": ("vote",),
    "BecomeLeader": ("role",),
    "StepDown": ("role",),
    "StepAside": ("role",),
    "ClientRequest": ("last index", "log"),
    "ChangeConfiguration": ("last index", "log"),
    "HandleAppendEntries": ("last index", "log", "commit index"),
    "AdvanceCommitIndex": ("commit index",),
    "Apply": ("configuration",),
    "RefuseAppendEntries": ("last index", "log"),
    "Restart": ("term", "vote", "role", "last index", "log", "commit index", "configuration"),
}
"""The values that each action can change, under the names that reports use."""

USUAL_ACTION_OF: dict[str, str] = {
    "term": "UpdateTerm",
    "vote": "HandleRequestVote",
    "role": "BecomeLeader",
    "last index": "HandleAppendEntries",
    "log": "HandleAppendEntries",
    "commit index": "AdvanceCommitIndex",
    "configuration": "Apply",
}
"""For each value, the action to blame if the value changed although no action of the step changes it."""

RULES = {
    ("Timeout", "term"): "an election begins by incrementing the term",
    ("Timeout", "vote"): "a candidate votes for itself",
    ("UpdateTerm", "vote"): "a server enters a newer term without a vote",
    ("UpdateTerm", "role"): "a server that sees a newer term becomes a follower",
    ("HandleRequestVote", "vote"): "a server must record the vote that it grants",
    (
        "HandleAppendEntries",
        "log",
    ): "a follower must store the request's entries, and may delete only from a conflict on",
    ("HandleAppendEntries", "commit index"): "a request only raises it, to min(leaderCommit, index of last new entry)",
    **{("Restart", name): f"the {name} must survive a restart" for name in ("term", "vote", "log")},
}
"""The rule of the paper's Figure 2 that a server breaks if an action leaves a wrong value."""


class ActionSequence:
    """The actions of a server during one step.

    Attributes:
        n: The name of the server, as in the specification.
        now: The server's state after the actions so far.
        led: The server's last state as leader if it has stepped down in this step, otherwise None.
        sent_facts: The messages that the actions have sent.
        taken: The names of the actions, in order.
    """

    __slots__ = ("_actions", "_on_deviation", "led", "n", "now", "sent_facts", "taken")

    def __init__(
        self, actions: ActionEvaluator, n: str, server: SpecServer, deviate: OnDeviation = raise_violation
    ) -> None:
        self.n = n
        self.now = server
        self._on_deviation = deviate
        self.led: SpecServer | None = None
        self.sent_facts: list[Fact] = []
        self.taken: list[str] = []
        self._actions = actions

    def deviate(self, violation: StepViolation) -> None:
        """Report a broken guard, by default by raising it. If this method returns, the action is taken anyway."""
        self._on_deviation(violation)

    def take(self, name: str, received: Fact | None = None, append: Append | None = None, **arguments: Any) -> None:
        """Take the action called `name`, and record its new state and sent facts. See `CompiledAction`."""
        before = self.now
        now, facts = COMPILED[name](self._actions, self.n, before, received, append, arguments, self.deviate)
        if now.log.changes is not before.log.changes:
            now = self._actions.configured(now)
        if before.leader and not now.leader and name not in (raft.RESTART.name, raft.LOSE_ENTRIES.name):
            self.led = before
        for fact in facts:
            self.sent_facts.append(fact)
            if fact.name == "acknowledgement":
                acknowledged = TermIndex(fact.arguments[1], fact.arguments[2])
                if acknowledged > now.acknowledged:
                    now = replace(now, acknowledged=acknowledged)
        self.now = now
        self.taken.append(name)

    def while_leading(self) -> ActionSequence:
        """Return a sequence that starts in the server's last state as leader, or `self` if it has not stepped down."""
        return self if self.led is None else ActionSequence(self._actions, self.n, self.led, self.deviate)

    def allows(self, action: Callable[[ActionSequence], None]) -> bool:
        """Return whether an action is possible now, without taking it."""
        try:
            action(ActionSequence(self._actions, self.n, self.now, self._end_trial))
        except StepViolation:
            return False
        return True

    def _end_trial(self, violation: StepViolation) -> None:
        """Abort a trial run of `allows` at its first false guard, without recording a deviation."""
        raise violation

    def mismatch(self, name: str, known: Any, reported: Any) -> StepViolation:
        """Return a violation for the variable `name`, whose reported value differs from the result of the actions.

        The violation blames the last action of this step that can change the variable. If the step has no such action,
        the violation blames the action that normally changes the variable.
        """
        changing = [action for action in self.taken if name in CHANGED_BY.get(action, ())]
        action = changing[-1] if changing else USUAL_ACTION_OF[name]
        known = "none" if known is None else known
        reported = "none" if reported is None else reported
        if not changing:
            return StepViolation(
                action, f"nothing in this step lets the {name} change from {known} to {reported}", name
            )
        rule = RULES.get((action, "log" if name == "last index" else name))
        reason = f"its {name} should be {known}, but it is {reported}"
        return StepViolation(action, f"{reason}, although {rule}" if rule else reason, name)

    def require_sent(self, action: str, fact: Fact) -> None:
        """Report a deviation unless one of this step's actions has sent the message `fact`."""
        if fact not in self.sent_facts:
            allowed = next((sent for sent in reversed(self.sent_facts) if sent.name == fact.name), None)
            reason = fact.difference_from(allowed)
            self.deviate(StepViolation(action, reason, f"sent {fact.name}"))

    # Elections

    def update_term(self, term: int) -> None:
        self.take("UpdateTerm", t=term)

    def time_out(self) -> None:
        self.take("Timeout")

    def vote(self, candidate: str, term: int, index: int, last_term: int) -> None:
        """Take HandleRequestVote: grant a vote to a candidate whose log ends at `index`."""
        request = Fact("request_vote", (candidate, term, index, last_term))
        self.take("HandleRequestVote", request, c=candidate, i=index, u=last_term)

    def count_vote(self, voter: str, term: int) -> None:
        """Count a received vote if the server is a candidate in `term`.

        The implementation may have ignored the vote, but counting it here cannot cause a false rejection.
        """
        if self.now.candidate and term == self.now.current_term:
            self.take("HandleVote", Fact("vote", (voter, term, self.n)), v=voter, t=term)

    def lead_as_follower(self) -> None:
        """Take the actions that let a follower become leader directly. Only subclasses define such actions."""

    def become_leader(self) -> None:
        self.take("BecomeLeader", q=self.now.votes_granted)

    # Log replication

    def append_entry(self, entry: LogEntry) -> None:
        placed = self._actions.placed(self.now, entry)
        self.take("ChangeConfiguration" if placed.changed_at > self.now.log.last else "ClientRequest", e=placed)

    def truncate(self, last: int) -> None:
        """Delete entries without an action, to continue after a deviation."""
        self.now = self._actions.configured(replace(self.now, log=self.now.log.cut(last)))

    def follow_leader(self, append: Append) -> None:
        """Take StepDown if the server is a candidate, because it has heard from the leader of its term."""
        if self.now.candidate:
            self.take("StepDown", append=append)

    def handle(self, append: Append) -> None:
        """Take HandleAppendEntries: append the entries that the log lacks, and update the commit index."""
        self.take("HandleAppendEntries", append=append, k=self.now.log.first_difference(append.entries))

    def handle_part(self, append: Append, acknowledged: Sequence[int], is_refused: bool) -> bool:
        """Take the actions of a follower that acts on only a part of a request, and return whether it has done so.

        `acknowledged` and `is_refused` describe its responses. Only subclasses define such actions.
        """
        return False

    def refuse_entries(self, append: Append, last: int) -> None:
        """Take RefuseAppendEntries: reject the request, and keep the log only up to index `last`."""
        self.take("RefuseAppendEntries", append=append, i=last)

    def count_acknowledgement(self, follower: str, term: int, index: int) -> None:
        """Raise the leader's match index for `follower` if this acknowledgement is new and from the current term.

        The implementation may have ignored the message, but counting it here cannot cause a false rejection.
        """
        now = self.now
        if now.leader and term == now.current_term and index > now.match_of(follower):
            acknowledgement = Fact("acknowledgement", (follower, term, index))
            self.take("HandleAcknowledgement", acknowledgement, p=follower, i=index, u=term)

    def acknowledged_in(self, term: int) -> int:
        """Return the last index that the server has acknowledged in `term`, or 0 if none is known."""
        latest = self.now.acknowledged
        return latest.index if latest.term == term else 0

    def commit(self, index: int) -> None:
        """Advance the leader's commit index. The quorum consists of all servers that are known to store the entry."""
        self.take("AdvanceCommitIndex", i=index, q=self.now.matching(index) | {self.n})

    def next_change(self) -> int:
        """Return the index of the first configuration change that is not in effect until it is applied, or 0."""
        if self._actions.when_appended or not self.now.log.changes:
            return 0
        return next((at for at, _ in self.now.log.changes if at > self.now.applied), 0)

    def apply_change(self, index: int, members: TraceConfiguration) -> None:
        """Apply a configuration change that results in these members."""
        known = self.now.configuration
        change = self.now.log.change_at(index)
        self.take("Apply", i=index)
        if not self._actions.leads_to(change, known, members):
            raise StepViolation("Apply", f"the change at {index} of {known} does not result in {members}", "result")
        past = (*self.now.configurations, AppliedConfiguration(index, members))
        self.now = replace(self.now, configuration=members, configurations=past)

    def lose_entries(self, last: int) -> None:
        """Take LoseEntries: the leader crashes when its disk contains the log only up to `last`."""
        self.take("LoseEntries", last=last)

    def restart(self, commit: int, index: int, members: TraceConfiguration) -> None:
        """Take Restart, and put `members` in force. `members` is the configuration after the change at `index`.

        The server must apply any later configuration changes again.
        """
        self.take("Restart", commit=commit, i=index)
        past = tuple(one for one in self.now.configurations if one.index <= index)
        self.now = self._actions.configured(replace(self.now, configuration=members, configurations=past))

    # Sent entries

    def send(self, append: Append) -> Append:
        """Take the action AppendEntries, which checks that the leader may send the request `append`."""
        entries = append.entries
        self.take("AppendEntries", append=append, prev=entries.start, last=entries.last, commit=append.commit)
        return append

    def send_heartbeat(self, to: str, term: int, commit: int) -> Append:
        """Send a heartbeat, which the specification treats as an empty AppendEntries after the entry at `commit`.

        The leader must know that the receiver stores that entry, because a heartbeat has no prevLogTerm to check.
        """
        log = self.now.log
        match = self.now.match_of(to)
        if commit > match:
            reason = f"a heartbeat has commit index {commit}, but {to} is known to match only up to {match}"
            self.deviate(StepViolation("AppendEntries", reason, "heartbeat-beyond-match"))
        return self.send(Append(term, self.n, log.term_at(commit), log.part(commit, commit), commit))

    def send_snapshot(self, term: int, index: int) -> Append:
        """Send a snapshot, which the specification treats as all entries up to `index`, marked as committed."""
        log = self.now.log
        self.send(Append(term, self.n, log.term_at(index), log.part(index, index), index))
        return Append(term, self.n, 0, log.part(0, index), index)

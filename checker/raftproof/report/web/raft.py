"""Describes the behaviours of the Raft model: servers, logs, actions of the specification, and violations."""

import re
from collections.abc import Iterator, Sequence
from itertools import combinations
from typing import Any

import msgspec

from raftimpl import trace
from raftimpl.core import types as core
from raftproof.engine import GlobalState
from raftproof.engine.semantics import Successor
from raftproof.errors import UsageError
from raftproof.model import Envelope, Property, always
from raftproof.model.properties import RAISED
from raftproof.raft import Bounds, RaftLabels, raft_properties, raft_system
from raftproof.raft.labels import command_text
from raftproof.raft.process import Announcement, Crash, Node, core_input
from raftproof.raft.properties import is_leader, leadership, log_matching, log_of, property_named
from raftproof.raft.refinement import NAME, refinement
from raftproof.raft.rules import variant_named, variant_text
from raftproof.raft.system import History
from raftproof.refinement.steps import Message, TraceStep
from raftproof.report.web.narrator import Narrator
from raftproof.report.web.page import Entries, Note, Page, PageStep, Picture
from raftproof.report.web.sentences import add_sentence, message_text
from raftspec.proof import RAFT

PHRASES = {
    r"(?:the )?log of (s\d+) is longer than (?:that of )?(s\d+)(?:['\u2019]s)?": r"\1.last > \2.last",
    r"(?:the )?log of (s\d+) is shorter than (?:that of )?(s\d+)(?:['\u2019]s)?": r"\1.last < \2.last",
    r"(s\d+) is (?:an? |the )?(leader|follower|candidate|pre-candidate)": r"\1.role == \2",
    r"(s\d+) is in term (\d+)": r"\1.term == \2",
    r"(s\d+) votes for (s\d+)": r"\1.vote == \2",
    r"(s\d+) commits entry (\d+)": r"\1.commit >= \2",
}
"""Conditions in words, and their comparisons."""

Evidence = Iterator[tuple[str, list[tuple[int, int]]]]
"""Reasons why a state breaks a property, each with the places that show it."""


class RaftNarrator(Narrator):
    """The cluster within some bounds. `variant` names its rules; `focus` is the property to report first."""

    title = "Explore a cluster"
    labels = RaftLabels()

    def __init__(self, bounds: Bounds, variant: str | None = None, focus: str | None = None) -> None:
        rules = variant_named(variant)
        first = [property_named(focus, bounds, rules)] if focus and focus != RAISED else []
        super().__init__(raft_system(bounds, rules), first + [p for p in raft_properties(bounds) if p.name != focus])
        self._refinement = refinement(bounds.servers, bounds.spares)
        change = (rules.__doc__ or "").partition("\n")[0] if variant else ""
        self.footer = f"Bounds: {bounds.in_words()}{variant_text(variant)}. {change}"

    def values(self, state: Node) -> dict[str, Any]:
        seen = self.picture(state)
        return {
            "role": seen.role,
            "term": seen.term,
            "vote": seen.vote or None,
            "last": seen.last,
            "commit": seen.commit,
        }

    def picture(self, state: Node) -> Picture:
        server, log = state.server, state.server.log
        vote = "" if server.voted_for is None else self.labels.process(server.voted_for)
        entries, offset = entries_of(log.entries), log.snapshot.last_included_index
        return Picture(server.role.value, server.current_term, vote, entries, offset, server.commit_index)

    def message(self, envelope: Envelope) -> tuple[int, str]:
        content: Any = envelope.message
        record = trace.message_record(self.names, envelope.sender, envelope.to, content)
        try:
            return content.term, f"{message_text(msgspec.convert(record, Message))} (term {content.term})"
        except msgspec.ValidationError:  # wrong rules may send anything
            return 0, self.labels.value(content)

    def add_details(self, shown: PageStep, before: GlobalState, taken: Successor) -> None:
        node: Any = before.processes[shown.lane]
        input: Any = taken.event.input
        step: Any = taken.step
        history: Any = (taken.state or before).ghost
        shown.committed = entries_of([each.entry for each in history.committed])
        if step is None:
            return
        shown.detail = "; ".join([self.labels.input(input), *self.labels.changes(node, step.state)])
        shown.actions = [f"{name} ({RAFT.action(name).source})" for name in self._refinement.actions(node, input, step)]
        if isinstance(input, Crash) or node.crash_after is not None:
            shown.kind = "crash"
            shown.text += "" if isinstance(input, Crash) else ", but crashes during the step"
        elif not isinstance(input, Announcement):
            given = core_input(node, input)
            record = trace.step_record(self.names, node.server, given, step.state.server, step.outputs)
            add_sentence(shown, self.picture(node), msgspec.convert(record, TraceStep))
            is_old = isinstance(given, core.Receive) and given.message.term < node.server.current_term
            shown.is_minor |= is_old and step.state == node and not shown.notes
        shown.text += "".join(
            f"; it answers read {o.request_id}" for o in step.outputs if isinstance(o, core.ReadReady)
        )

    def with_evidence(self, note: Note, state: GlobalState, earlier: list[PageStep]) -> Note:
        if note.property == NAME:
            note.title = "Raft forbids this"
        elif note.property in EVIDENCE:
            arguments: Any = state.processes, state.ghost, earlier
            note.text, note.places = next(EVIDENCE[note.property](*arguments), (note.text, []))
        return note

    def add_verdict(self, page: Page) -> None:
        """Name the cause too: the first step that the specification does not allow."""
        super().add_verdict(page)
        notes = [(number, note) for number, step in enumerate(page.steps, 1) for note in step.notes]
        for number, note in [each for each in notes if each[1].property == NAME][:1]:
            if page.title.endswith(NAME):
                page.title, page.paragraphs = f"Raft forbids step {number}", [f"{note.text}."]
            else:
                page.paragraphs.append(f"Raft forbids step {number}. {note.text}.")

    def goals(self) -> dict[str, Property]:
        same = always("two leaders in one term", lambda a, b: not (a and b and a[0] == b[0]), "pair", view=leadership)
        both = always(
            "an old leader beside a new one", lambda a, b: not (a and b and a[0] < b[0]), "pair", view=leadership
        )
        return {same.name: same, both.name: both} | super().goals()

    def suggestions(self) -> list[str]:
        return [*super().suggestions(), "log of s1 is longer than s0's", "s1 is leader and s0.commit >= 1"]

    def comparison(self, phrase: str) -> str:
        if phrase.lower() == "two leaders":
            return "two leaders in one term"
        found = ((re.fullmatch(pattern, phrase.lower()), template) for pattern, template in PHRASES.items())
        return next((match.expand(template) for match, template in found if match), phrase)

    def check_value(self, field: str, value: Any) -> None:
        known = self.values(Node(core.ServerState(0), core.EMPTY_DISK))
        if field not in known:
            raise UsageError(f"unknown field {field!r}: expected {', '.join(known)}")
        words = {"role": [role.value for role in core.Role], "vote": [*self.names, "None"]}.get(field)
        if value is not None and not (value in words if words else isinstance(value, int)):
            raise UsageError(f"invalid {field} {value!r}: expected {', '.join(words) if words else 'a number'}")


def entries_of(entries: Sequence[core.Entry]) -> Entries:
    return tuple((entry.term, RaftLabels().value(entry).partition(":")[2].replace(", ", ",")) for entry in entries)


def entry_name(entry: core.Entry) -> str:
    command = f"write {command_text(entry.command)}" if entry.command else "no-op"
    return f"the {'change of members' if entry.configuration else command} of term {entry.term}"


def commit_step(index: int, earlier: list[PageStep]) -> int:
    return 1 + sum(len(step.committed or ()) < index for step in earlier)


def two_leaders(nodes: Sequence[Node], history: History, earlier: list[PageStep]) -> Evidence:
    for (term, one), (same, other) in combinations(history.elected, 2):
        if term == same:
            yield f"s{one} and s{other} were both elected in term {term}.", [(one, 0), (other, 0)]


def missing_entries(nodes: Sequence[Node], history: History, earlier: list[PageStep]) -> Evidence:
    for index, known in reversed(list(enumerate(history.committed, 1))):
        for node in filter(is_leader, nodes):
            leader, own = node.server, log_of(node)[index - 1 : index]
            if leader.current_term >= known.term and own != (known.entry,):
                text = (
                    f"Entry {index}, {entry_name(known.entry)}, was committed in step {commit_step(index, earlier)}. "
                    f"s{leader.id}, the leader of term {leader.current_term}, has "
                    f"{entry_name(own[0]) if own else 'nothing'} there."
                )
                yield text, [(-1, index), (leader.id, index if own else 0)]


def different_logs(nodes: Sequence[Node], history: History, earlier: list[PageStep]) -> Evidence:
    for (one, a), (other, b) in combinations(enumerate(map(log_of, nodes)), 2):
        if not log_matching(a, b):
            index = next(index for index, (x, y) in enumerate(zip(a, b, strict=False), 1) if x != y)
            text = f"s{one} and s{other} differ in entry {index}, although their terms agree there or later."
            yield text, [(one, index), (other, index)]


def stale_reads(nodes: Sequence[Node], history: History, earlier: list[PageStep]) -> Evidence:
    for read in history.reads:
        index = read.committed_before
        if read.answered_from is not None and read.answered_from < index:
            committed = f"Entry {index} was committed in step {commit_step(index, earlier)}"
            yield f"{committed}, before read {read.number} began. The answer does not include it.", [(-1, index)]


EVIDENCE = {
    "Election Safety": two_leaders,
    "Leader Completeness": missing_entries,
    "Log Matching": different_logs,
    "Linearizable Reads": stale_reads,
}

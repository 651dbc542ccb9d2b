"""Bugs for `raftproof.testing` to find. Each replaces a piece of a correct program's text."""

import sys
from functools import cache
from pathlib import Path
from types import ModuleType
from unittest.mock import patch

ROOT = Path(__file__).parents[3]  # tests.conftest would change the settings of Hypothesis for the benchmark

UP_TO_DATE = "(request.last_term, request.last_index) >= (state.term_at(len(state.log)), len(state.log))"
NEW_COMMIT = "max(state.commit, min(request.commit, last_new))"
CONFLICT = "if index <= len(log) and log[index - 1].term != entry.term:"

HANDLER_BUGS = {
    "keeps its vote in a newer term": ("vote=None, ", ""),
    "keeps its role in a newer term": ('vote=None, role="follower"', "vote=None"),
    "clears its vote in the same term": ("message.term > state.term", "message.term >= state.term"),
    "responses do not update the term": (
        "message.term > state.term",
        "message.term > state.term and isinstance(message, RequestVote | AppendEntries)",
    ),
    "compares logs by index": (UP_TO_DATE, "request.last_index >= len(state.log)"),
    "compares logs by term": (UP_TO_DATE, "request.last_term >= state.term_at(len(state.log))"),
    "needs a better log": (UP_TO_DATE, UP_TO_DATE.replace(">=", ">")),
    "needs both a later term and a longer log": (
        UP_TO_DATE,
        "request.last_term >= state.term_at(len(state.log)) and request.last_index >= len(state.log)",
    ),
    "compares with the last committed entry": (UP_TO_DATE, UP_TO_DATE.replace("len(state.log)", "state.commit")),
    "votes in an old term": ("request.term == state.term and ", ""),
    "votes twice": (" and state.vote in (None, request.sender)", ""),
    "does not repeat its vote": ("state.vote in (None, request.sender)", "state.vote is None"),
    "does not record its vote": ("state.replace(vote=request.sender)", "state"),
    "accepts an old leader": ("if request.term < state.term:", "if False:"),
    "a candidate ignores the leader": ('state = state.replace(role="follower")', "pass"),
    "clears its vote for the leader": ('state.replace(role="follower")', 'state.replace(role="follower", vote=None)'),
    "ignores the previous term": (" or state.term_at(request.prev_index) != request.prev_term", ""),
    "does not check heartbeats": (
        "or state.term_at(request.prev_index) != request.prev_term",
        "or (request.entries and state.term_at(request.prev_index) != request.prev_term)",
    ),
    "rejects at the end of its log": (
        "request.prev_index > len(state.log)",
        "request.prev_index >= len(state.log) > 0",
    ),
    "always truncates": ("log = list(state.log)", "log = list(state.log[: request.prev_index])"),
    "truncates if there are entries": (CONFLICT, "if index <= len(log):"),
    "never truncates": (CONFLICT, "if False:"),
    "truncates only for a later term": ("log[index - 1].term != entry.term", "log[index - 1].term < entry.term"),
    "overwrites without truncating": ("del log[index - 1 :]", "log[index - 1] = entry"),
    "appends duplicates": ("if index > len(log):", "if True:"),
    "stores entries with its own term": ("log.append(entry)", "log.append(type(entry)(state.term, entry.data))"),
    "takes rule 5 literally": (
        NEW_COMMIT,
        "min(request.commit, last_new) if request.commit > state.commit else state.commit",
    ),
    "commits up to its last entry": (NEW_COMMIT, "max(state.commit, min(request.commit, len(log)))"),
    "copies the leader's commit index": (NEW_COMMIT, "max(state.commit, request.commit)"),
    "heartbeats commit nothing": (NEW_COMMIT, f"{NEW_COMMIT} if request.entries else state.commit"),
    "acknowledges its whole log": ("index=last_new", "index=len(log)"),
    "counts old votes": (" or response.term < state.term", ""),
    "counts refusals": (" or not response.granted", ""),
    "a follower counts votes": ('state.role != "candidate" or ', 'state.role == "leader" or '),
    "a leader is elected again": ('state.role != "candidate" or ', 'state.role == "follower" or '),
    "wins with half of the votes": (
        "len(state.votes) > len(state.servers) // 2",
        "2 * len(state.votes) >= len(state.servers)",
    ),
    "needs one vote too many": (
        "len(state.votes) > len(state.servers) // 2",
        "len(state.votes) > len(state.servers) // 2 + 1",
    ),
    "assumes that all logs match": ("dict.fromkeys(state.peers, 0)", "dict.fromkeys(state.peers, len(state.log))"),
    "counts old acknowledgements": (" or response.term != state.term", ""),
    "never backs off": ("max(1, state.next[peer] - 1)", "state.next[peer]"),
    "backs off below 1": ("max(1, state.next[peer] - 1)", "state.next[peer] - 1"),
    "lets match go back": ("max(state.match[peer], response.index)", "response.index"),
    "takes its own last index for the match": ("max(state.match[peer], response.index)", "len(state.log)"),
    "derives match from next": (
        "max(state.match[peer], response.index)",
        "max(state.match[peer], state.next[peer] - 1)",
    ),
    "does not count itself": ("copies = 1 + sum", "copies = sum"),
    "commits with half of the servers": ("copies > len(state.servers) // 2", "2 * copies >= len(state.servers)"),
    "commits entries of old terms": (" and state.term_at(index) == state.term", ""),
    "checks the term of its last entry": ("state.term_at(index) == state.term", "state.log[-1].term == state.term"),
    "counts only equal matches": ("match >= index for", "match == index for"),
    "commits one entry at a time": ("range(len(state.log), state.commit, -1)", "[state.commit + 1]"),
}
"""Edits of figure_2.py. They were written before the strategy `deliveries`."""

CLUSTER_BUGS = {
    "compares logs by index": (
        "(message.position_term, message.position) >= (self.term_at(len(self.log)), len(self.log))",
        "message.position >= len(self.log)",
    ),
    "does not save its vote": ("self.vote = candidate\n            self.save()", "self.vote = candidate"),
    "always truncates": (
        "for entry in message.entries:",
        "self.log = self.log[:index]\n        for entry in message.entries:",
    ),
    "counts old responses": ("elif message.term < self.term:", "elif False:"),
    "commits up to its last entry": ("min(message.commit, index)", "min(message.commit, len(self.log))"),
    "commits entries of old terms": (" and self.term_at(replicated) == self.term", ""),
    "never backs off": ("elif message.position + 1 < self.next[sender]:", "elif False:"),
    "reads beyond its log": (
        " or index > len(self.log) or self.term_at(index) != message",
        " or self.term_at(index) != message",
    ),
    "does nothing": ('if self.role == "leader":\n            return', "if True:\n            return"),
}
"""Edits of the Python template's raft.py."""

EVENT_LOOP_BUGS = {
    "does not save its vote": ("self.vote = candidate\n        self.save()", "self.vote = candidate"),
    "counts refusals": ('if reply["vote_granted"] and (', "if ("),
    "reads beyond its log": (
        "index > len(self.log) or self.term_at(index) != request",
        "self.term_at(index) != request",
    ),
    "heartbeats do not reset the timer": (
        'self.role = "follower"\n        self.reset_election_timer()',
        'self.role = "follower"',
    ),
}
"""Edits of raft.py in the template for an event loop."""


def load(path: Path, edit: tuple[str, str] | None = None) -> ModuleType:
    text = path.read_text(encoding="utf-8")
    if edit:
        assert text.count(edit[0]) == 1, edit
        text = text.replace(*edit)
    module = ModuleType(path.stem)
    exec(compile(text, path, "exec"), vars(module))
    return module


@cache
def handler(edit: tuple[str, str] | None = None):
    """Return the function `handle` of figure_2.py."""
    return load(Path(__file__).with_name("figure_2.py"), edit).handle


@cache
def template_server(template: str, edit: tuple[str, str] | None = None) -> type:
    """Return the server class of a template, whose raft.py may be edited."""
    folder = ROOT / "checker/raftproof/kit/templates" / template
    with patch.dict(sys.modules, raft=load(folder / "raft.py", edit)):
        return load(folder / "adapter.py").Adapter

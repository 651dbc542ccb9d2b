"""Count the elections, writes and restarts of a run.

An implementation that does nothing violates no safety property. So its counts are compared with those of the reference
for the same seed: if only the reference achieves one of them, the answer is inconclusive.
"""

from collections import Counter

from raftproof.oracle.steps import InstallSnapshot, PreVoteResponse, RequestVoteResponse, TraceState, TraceStep

FIGURES = (
    "elections begun",
    "elections won",
    "votes given",
    "writes taken",
    "membership changes",
    "entries replicated",
    "entries committed",
    "entries overwritten",
    "snapshots installed",
    "reads answered",
    "restarts",
    "recoveries",
)
"""The figures that are compared with the reference."""

RARE_FIGURES = ("snapshots installed", "reads answered")
"""A few thousand random events may miss these by chance, so only the suite requires them."""


class Activity:
    """The figures of one run."""

    def __init__(self) -> None:
        self.figures: Counter[str] = Counter()
        self._highest_commit = 0

    def count(self, step: TraceStep, before: TraceState | None) -> None:
        """Count a step; `before` is the state of its server, None at its first start."""
        self._count_elections(step, before)
        self._count_entries(step, before.last if before else 0)
        if step.answers:
            self.figures["reads answered"] += len(step.answers)
        if isinstance(step.message, InstallSnapshot) and before is not None and step.state.commit > before.commit:
            self.figures["snapshots installed"] += 1
        if step.event == "start" and before is not None:
            self.figures["restarts"] += 1

    def _count_elections(self, step: TraceStep, before: TraceState | None) -> None:
        state = step.state
        if state.role == "candidate" and before is not None and state.term > before.term:
            self.figures["elections begun"] += 1
        has_led = before is not None and before.role == "leader" and before.term == state.term
        if state.role == "leader" and not has_led:
            self.figures["elections won"] += 1
        if any(isinstance(sent, RequestVoteResponse | PreVoteResponse) and sent.granted for sent in step.sends):
            self.figures["votes given"] += 1

    def _count_entries(self, step: TraceStep, last_before: int) -> None:
        state = step.state
        if state.commit > self._highest_commit:
            self.figures["entries committed"] += state.commit - self._highest_commit
            self._highest_commit = state.commit
        if step.log is None:
            return
        entries = step.log.entries
        if state.role == "leader" and step.event == "propose":
            self.figures["writes taken"] += len(entries)
        if state.role == "leader" and any(entry.configuration for entry in entries):
            self.figures["membership changes"] += 1
        if state.role == "follower" and step.event == "receive":
            self.figures["entries replicated"] += len(entries)
        if step.event != "start":
            self.figures["entries overwritten"] += last_before - step.log.keep

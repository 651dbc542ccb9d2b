"""The report of `raftproof replay`."""

from pathlib import Path

from raftproof.raft.bounds import Bounds
from raftproof.raft.labels import RaftLabels
from raftproof.raft.rules import variant_text
from raftproof.report import counterexample_file
from raftproof.report.text import counterexample_text
from raftproof.verdict import Verdict


def replay_report(file: Path, rules: str | None) -> tuple[Verdict, str]:
    """Execute a saved counterexample; return the verdict and the text. Raises UsageError or FormatError."""
    saved = counterexample_file.load(file)
    replayed = counterexample_file.replay(saved, rules)
    variant = variant_text(counterexample_file.variant_of(saved, rules)).removeprefix(", ") or "the implementation"
    title = f"Executed {file} on {variant}: {Bounds.from_dict(saved.bounds).in_words()}."
    events = len(saved.events)
    if replayed.impossible is not None:
        event = saved.events[replayed.impossible - 1]
        return "inconclusive", (
            f"{title}\nINCONCLUSIVE: event {replayed.impossible} of {events} ({event.text}) is no longer possible, "
            "so this says nothing about the property; run raftproof check."
        )
    if replayed.violated is None:
        return (
            "not violated",
            f"{title}\nNO LONGER VIOLATED: {saved.property}, by this one behaviour of {events} events.",
        )
    return "violated", f"{title}\nVIOLATED: it still fails.\n\n{counterexample_text(replayed.found, RaftLabels())}"

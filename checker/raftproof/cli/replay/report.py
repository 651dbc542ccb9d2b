"""The report of `raftproof replay`."""

from pathlib import Path

from raftproof.raft.bounds import Bounds
from raftproof.raft.check.deviations import is_deviation
from raftproof.raft.liveness.continuations import lifting_text
from raftproof.raft.rules import describe_variant
from raftproof.report import counterexample_file
from raftproof.report.steps_text import counterexample_text
from raftproof.report.text import violation_words
from raftproof.verdict import Conclusion
from raftproof.wording import counted, printable
from raftproof.wrapping import wrapped, wrapped_list


def replay_report(file: Path, rules: str | None) -> tuple[Conclusion, str]:
    """Execute a saved counterexample; return the conclusion and the text. Raises UsageError or FormatError."""
    saved = counterexample_file.load(file)
    replayed = counterexample_file.replay(saved, rules)
    bounds = Bounds.from_dict(saved.bounds)
    variant = counterexample_file.variant_of(saved, rules)
    code = describe_variant(variant) if variant else "the implementation"
    lines = [printable(f"Replayed {file}"), *wrapped_list(f"on {code}: {bounds.in_words()}.".split(", "), ",", "  ")]
    lines += wrapped(lifting_text(bounds, [saved.property]), "  ")
    events = len(saved.events)
    claim = f"the saved behaviour does not violate {saved.property}"
    if replayed.impossible is not None:
        event = saved.events[replayed.impossible - 1]
        reason = f"event {replayed.impossible} of {events} ({printable(event.text)}) is no longer possible"
        lines += wrapped(
            f"INCONCLUSIVE: {reason}, so the replay says nothing about the property. Run `raftproof check` instead."
        )
        return Conclusion(claim, "not violated", (reason,)), "\n".join(lines)
    if replayed.violated is None:
        lines += wrapped("Not covered: all other behaviours. Run `raftproof check` for those.")
        lines += wrapped(f"NO LONGER VIOLATED: {saved.property}, in this behaviour of {counted(events, 'event')}.")
        return Conclusion(claim, "not violated"), "\n".join(lines)
    narration = counterexample_file.narrated(replayed.found, bounds, variant)
    steps = counterexample_text(replayed.found, narration, details=True)
    if is_deviation(replayed.found):
        lines += ["", steps, "", "DEVIATES: the specification still forbids a step."]
        return Conclusion(claim, "deviates"), "\n".join(lines)
    verdict = wrapped(f"VIOLATED: {violation_words(replayed.found)}.")
    return Conclusion(claim, "violated"), "\n".join([*lines, "", steps, "", *verdict])

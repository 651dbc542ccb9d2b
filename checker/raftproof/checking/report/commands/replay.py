"""The report of `raftproof replay`."""

from pathlib import Path

from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.liveness.continuations import lifting_text
from raftproof.checking.raft.rules import describe_variant
from raftproof.checking.report import counterexample_file
from raftproof.checking.report.counterexample_text import counterexample_text
from raftproof.checking.report.text import violation_words
from raftproof.common.report.wrapping import wrapped, wrapped_list
from raftproof.common.verdict import Conclusion
from raftproof.common.wording import counted, printable


def replay_text(
    file: Path,
    rules: str | None,
    saved: counterexample_file.Recorded,
    replayed: counterexample_file.Replayed,
    conclusion: Conclusion,
) -> str:
    bounds = Bounds.from_dict(saved.bounds)
    variant = counterexample_file.variant_of(saved, rules)
    code = describe_variant(variant) if variant else "the implementation"
    lines = [printable(f"Replayed {file}"), *wrapped_list(f"on {code}: {bounds.in_words()}.".split(", "), ",", "  ")]
    lines += wrapped(lifting_text(bounds, [saved.property]), "  ")
    events = len(saved.events)
    if conclusion.verdict == "inconclusive":
        [reason] = conclusion.open_conditions
        lines += wrapped(
            f"INCONCLUSIVE: {reason}, so the replay says nothing about the property. Run `raftproof check` instead."
        )
        return "\n".join(lines)
    if conclusion.is_positive:
        lines += wrapped("Not covered: all other behaviours. Run `raftproof check` for those.")
        lines += wrapped(f"NO LONGER VIOLATED: {saved.property}, in this behaviour of {counted(events, 'event')}.")
        return "\n".join(lines)
    narration = counterexample_file.narrated(replayed.found, bounds, variant)
    steps = counterexample_text(replayed.found, narration, details=True)
    if conclusion.verdict == "deviates":
        lines += ["", steps, "", "DEVIATES: the specification still forbids a step."]
        return "\n".join(lines)
    verdict = wrapped(f"VIOLATED: {violation_words(replayed.found)}.")
    return "\n".join([*lines, "", steps, "", *verdict])

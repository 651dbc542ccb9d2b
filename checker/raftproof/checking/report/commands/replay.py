"""The report of `raftproof replay`."""

from pathlib import Path

from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.liveness.continuations import CONTINUING_PROPERTIES, lifting_text
from raftproof.checking.raft.rules_loader import command_for, design_text
from raftproof.checking.report import counterexample_file
from raftproof.checking.report.counterexample_text import counterexample_text
from raftproof.checking.report.text import violation_words
from raftproof.common.report.model import Block, InlineList, Paragraph, render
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
    design = counterexample_file.design_in(saved, rules)
    code = "the implementation" if design.is_standard else design_text(design)
    title: list[Block] = [
        printable(f"Replayed {file}"),
        InlineList(f"on {code}: {bounds.in_words()}.".split(", "), ",", "  "),
        Paragraph(lifting_text(bounds, [saved.property], design), "  "),
    ]
    on_request = ["--property", saved.property] if saved.property in CONTINUING_PROPERTIES else []
    check = printable(f"  {command_for(design, 'check', *bounds.as_arguments(), *on_request)}")
    if conclusion.verdict == "inconclusive":
        [reason] = conclusion.open_conditions
        verdict = f"INCONCLUSIVE: {reason}, so the replay says nothing about the property."
        return render([*title, Paragraph(f"{verdict} Instead, run:"), check])
    if conclusion.is_positive:
        not_covered = "Not covered: all other behaviours. To check those, run:"
        verdict = f"NO LONGER VIOLATED: {saved.property}, in this behaviour of {counted(len(saved.events), 'event')}."
        return render([*title, Paragraph(not_covered), check, Paragraph(verdict)])
    narration = counterexample_file.narrated(replayed.found, bounds, design)
    steps = counterexample_text(replayed.found, narration, details=True, is_deviation=conclusion.verdict == "deviates")
    if conclusion.verdict == "deviates":
        return render(title, [steps], ["DEVIATES: the specification still forbids a step."])
    return render(title, [steps], [Paragraph(f"VIOLATED: {violation_words(replayed.found)}.")])

"""What a report says about waivers: which ones a design has, and how it could declare its differences."""

import json
from typing import Any

from raftimpl.description import Description
from raftproof.checking.raft.properties.waivers import waivers_of
from raftproof.checking.raft.stages.differences import Differences
from raftproof.common.report.model import Block, Paragraph
from raftproof.common.wording import counted, listed_briefly, printable

PLACEHOLDER = "say why this is safe"
UNSEEN = "no run shows it, but the quick search needs it"


def waivers_text(design: Description, verbose: bool) -> str:
    """Return the names of the waivers, and if `verbose` their reasons. Without waivers, return no text."""
    waivers = waivers_of(design)
    if verbose:
        return "\n".join(printable(f"{name}: {reason}") for name, reason in waivers)
    return listed_briefly([printable(f'"{waiver.name}"') for waiver in waivers]) if waivers else ""


def declarations_document(design: Description, differences: Differences) -> dict[str, Any]:
    """Return the fields that a JSON report has only for a design with waivers, omissions or undeclared differences."""
    declared = {"waivers": dict(waivers_of(design)), "omits": design.omitted_names}
    if differences.waivers or differences.omits:
        declared["differences"] = {
            "waivers": differences.waivers,
            "omits": differences.omits,
            "suspected": differences.suspected,
        }
    return {name: value for name, value in declared.items() if value}


def declarations_advice(differences: Differences, design: Description) -> list[Block]:
    """Return the declarations that would make the differences intended, as lines to paste into the class."""
    if differences.obstacle:
        return [Paragraph(f"No waiver can help: with all of them, {differences.obstacle} is still violated.")]
    lines = []
    if differences.omits:
        names = [*design.omitted_names, *differences.omits]
        lines.append(f"    omits = ({', '.join(map(quoted, names))}{'' if names[1:] else ','})")
    if differences.waivers:
        reasons = dict(waivers_of(design)) | dict.fromkeys(differences.waivers, PLACEHOLDER)
        reasons |= dict.fromkeys(differences.suspected, UNSEEN)
        entries = (f"        {quoted(name)}: {quoted(reason)}," for name, reason in reasons.items())
        lines += ["    waivers = {", *entries, "    }"]
    count = counted(len(differences.waivers) + len(differences.omits), "difference")
    found = f"The check has met {count} from Raft{'' if differences.is_complete else ', and may meet more'}."
    advice = "If your design intends this, put the following into its class (see `raftproof docs guides/designs`):"
    return [Paragraph(f"{found} {advice}"), *lines] if lines else []


def quoted(text: str) -> str:
    return json.dumps(str(text))  # a JSON string is also a string of Python

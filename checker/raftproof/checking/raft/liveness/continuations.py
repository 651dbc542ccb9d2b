"""Properties that start their own runs from each explored state, and the bounds that those runs ignore.

`Bounds.cut` and `Bounds.candidates` only keep the search for states small. Every report about one of these properties
must say so, because a reader would otherwise take "holds" as a statement about links that stay broken.
"""

from collections.abc import Collection
from typing import Any

from raftimpl.description import Description
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.rules_loader import command_for
from raftproof.common.wording import listed
from raftspec import properties

TIMED_PROPERTIES = (properties.RECOVERY.name, properties.LEADER_STABILITY.name)
"""The properties that run the real timers. Their random choices depend on the order of the servers."""

CONTINUING_PROPERTIES = (properties.LIVENESS.name, *TIMED_PROPERTIES)
"""The properties that start their own runs from each explored state.

The first line of their explanations is a summary, and the other lines describe the run that is stuck.
"""


def harm_text(name: str) -> str:
    """Return what can happen from a state that violates one of these properties."""
    return "a leader can lose its office" if name == properties.LEADER_STABILITY.name else "the cluster can get stuck"


def lifted_restrictions(bounds: Bounds, checked: Collection[str]) -> dict[str, Any] | None:
    """Return the restrictions of the bounds, such as cut links, that the checked liveness properties lift, or None."""
    names = [name for name in CONTINUING_PROPERTIES if name in checked]
    lifted = [name for name in ("cut", "candidates") if getattr(bounds, name)]
    return {"properties": names, "bounds": lifted} if names and lifted else None


def lifting_text(bounds: Bounds, checked: Collection[str], design: Description) -> str:
    """Return the lifted restrictions in words, or an empty text."""
    lifted = lifted_restrictions(bounds, checked)
    if lifted is None:
        return ""
    effects = {"cut": "the cut links heal", "candidates": "any server may campaign"}
    options = listed([f"--{name}" for name in lifted["bounds"]])
    text = (
        f"For {listed(lifted['properties'])}, {listed([effects[name] for name in lifted['bounds']])}: "
        f"the restrictions of {options} end when the cluster must recover."
    )
    # `fault-tolerance` has no option for custom quorums, and needs the name of the rules.
    if not bounds.cut or bounds.has_custom_quorums or not (design.name or design.is_standard):
        return text
    links = ",".join(f"s{one}-s{other}" for one, other in bounds.cut)
    words = ["--servers", str(bounds.all_servers), "--cut", links, *(["--pre-vote"] if bounds.pre_vote else [])]
    return f"{text} For links that stay cut, run:\n{command_for(design, 'fault-tolerance', *words)}"

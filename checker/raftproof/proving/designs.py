"""Designs: `Raft` subclasses whose attribute `specification` extends the specification of Raft.

The provers never read a class's `waivers`, so these have no effect on a proof.
"""

from collections.abc import Callable
from dataclasses import replace

from raftimpl.core.raft import Raft
from raftimpl.description import Description, Tool, describe, refusal
from raftproof.common.errors import ModelError, UsageError
from raftproof.proving.safety.extensions import require_valid
from raftspec.logic import Specification
from raftspec.proof import RAFT


def design_from_argument(rules: type[Raft] | Callable[[], type[Raft]]) -> Description:
    """Return the description for the argument `rules` of a public function."""
    return describe(rules) if isinstance(rules, type) else Description(rules)


def specification_of(design: Description) -> Specification:
    """Return the specification that a design claims to refine, which is `RAFT` itself unless it has its own.

    Raises:
        ModelError: The specification is not well formed, or it is weaker than Raft's.
    """
    specification = design.specification
    if specification is None or specification is RAFT:
        return RAFT
    if not isinstance(specification, Specification):
        raise ModelError(
            f"invalid specification: {design.title}.specification is a {type(specification).__name__}: expected the "
            "result of RAFT.extended(...)"
        )
    extension = replace(specification, base=RAFT)  # however it was made, the limits of an extension apply
    require_valid(extension)
    return extension


def require_provable(design: Description) -> None:
    """Raise UsageError if a design has inputs or disk contents for which there is no theorem about the code.

    Own fields that a crash resets need no refusal, because every theorem holds for all values of such fields.
    """
    if reason := refusal(Tool.PROVE, design):
        raise UsageError(reason)

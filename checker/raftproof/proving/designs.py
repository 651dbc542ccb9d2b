"""Designs: `Raft` subclasses whose attribute `specification` extends the specification of Raft.

The provers never read a class's `waivers`, so these have no effect on a proof.
"""

from collections.abc import Callable
from dataclasses import replace

from raftimpl.core.raft import Raft
from raftimpl.description import Tool, describe, refusal
from raftproof.common.errors import ModelError, UsageError
from raftproof.proving.safety.extensions import require_valid
from raftspec.logic import Specification
from raftspec.proof import RAFT


def specification_of(rules: type[Raft] | Callable[[], type[Raft]]) -> Specification:
    """Return the specification that some rules claim to refine, which is `RAFT` itself unless they are a design.

    Raises:
        ModelError: The specification is not well formed, or it is weaker than Raft's.
    """
    rules = rules if isinstance(rules, type) else rules()
    specification = describe(rules).specification
    if specification is None or specification is RAFT:
        return RAFT
    if not isinstance(specification, Specification):
        raise ModelError(
            f"invalid specification: {rules.__name__}.specification is a {type(specification).__name__}: expected the "
            "result of RAFT.extended(...)"
        )
    extension = replace(specification, base=RAFT)  # however it was made, the limits of an extension apply
    require_valid(extension)
    return extension


def require_provable(rules: type[Raft] | Callable[[], type[Raft]]) -> None:
    """Raise UsageError if a design has inputs or disk contents for which there is no theorem about the code.

    Own fields that a crash resets need no refusal, because every theorem holds for all values of such fields.
    """
    rules = rules if isinstance(rules, type) else rules()
    if reason := refusal(Tool.PROVE, describe(rules)):
        raise UsageError(reason)

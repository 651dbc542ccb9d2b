"""Checks a specification before its proof, above all one that extends Raft's, and describes what it has removed."""

import z3

from raftproof.common.errors import ModelError
from raftproof.common.wording import listed
from raftproof.proving.safety.obligations import Encoding
from raftproof.proving.safety.z3_encoding import Symbolic, SymbolicScope
from raftspec.extension import changed_actions, removed_features, weakenings
from raftspec.logic import Specification, SpecificationError
from raftspec.logic.well_formed import faults
from raftspec.permissive import KNOW_COMMITTED


def require_valid(specification: Specification) -> None:
    """Raise ModelError if a specification is not well formed, or is an extension that is weaker than Raft's."""
    try:
        wrong = [*(weakenings(specification) if specification.base else ()), *faults(specification)]
        if specification.base and not wrong:
            translate_changes(specification)
    except (SpecificationError, z3.Z3Exception, TypeError, AttributeError) as error:
        wrong = [f"a part of it has the wrong type or sort: {error}"]
    if wrong:
        raise ModelError(f"invalid specification: {wrong[0]}")


def translate_changes(extension: Specification) -> None:
    """Translate the invariants and the changed actions for Z3, which raises an error for an ill-sorted formula."""
    symbolic = Symbolic()
    encoding = Encoding(extension, symbolic)
    encoding.initial_state()
    for action in changed_actions(extension):
        scope = SymbolicScope(encoding.state, bindings={p.name: symbolic.constant(p) for p in action.parameters})
        symbolic.guard(action, scope)


def kind_of(extension: Specification) -> str:
    """Return the word for a specification that is not Raft's own."""
    return "permissive" if any(action is KNOW_COMMITTED for action in extension.actions) else "extended"


def without_text(specification: Specification) -> str:
    """Return the end of a claim that names what an extension has removed, such as ", without reads"."""
    removed = removed_features(specification) if specification.base else []
    return f", without {listed(removed)}" if removed else ""

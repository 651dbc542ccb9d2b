"""What the provers make of a design: the specification that it must refine, and the features that it leaves out.

The provers never read a design's `waivers`, so these have no effect on a proof.
"""

from collections.abc import Callable, Collection
from dataclasses import replace

from raftimpl.core import types as core
from raftimpl.core.raft import Raft
from raftimpl.description import Description, Tool, describe, refusal
from raftimpl.features import Feature
from raftproof.common.errors import ModelError, UsageError
from raftproof.common.wording import listed
from raftproof.proving.safety.extensions import require_valid
from raftspec import raft
from raftspec.extension import READ_ACTIONS, removed_features
from raftspec.logic import Specification
from raftspec.permissive import KNOW_COMMITTED, PERMISSIVE, WITH_QUORUM_STORES
from raftspec.proof import RAFT

ACTIONS_OF = {
    Feature.READS: READ_ACTIONS,
    Feature.CHANGES: (raft.CHANGE_CONFIGURATION,),
    Feature.PRE_VOTE: (raft.REQUEST_PRE_VOTE, raft.HANDLE_REQUEST_PRE_VOTE),
    Feature.POSTPONED_WRITES: (raft.LOSE_ENTRIES,),
}
"""The features that have actions of their own in the specification."""

BEFORE_THE_LEADER = frozenset({Feature.READS, Feature.CHANGES, Feature.POSTPONED_WRITES})
"""The features that a design must lack if a server may commit an entry before its leader does."""

INVARIANT_FOR_READS = "Leaders Know Their Commits"
"""Only ReadIndex needs this invariant, which fails as soon as another server may commit before the leader does."""


def design_from_argument(rules: type[Raft] | Callable[[], type[Raft]]) -> Description:
    """Return the description for the argument `rules` of a public function."""
    return describe(rules) if isinstance(rules, type) else Description(rules)


def specification_of(design: Description) -> Specification:
    """Return the specification that a design claims to refine, which is `RAFT` itself unless it has its own.

    A design's own specification loses the actions of the features that it omits.

    Raises:
        ModelError: The specification is not well formed, or it is weaker than Raft's.
    """
    specification = design.specification
    if design.is_permissive:
        refused = refused_features(design)
        return without_features(WITH_QUORUM_STORES if refused >= BEFORE_THE_LEADER else PERMISSIVE, refused)
    if specification is None or specification is RAFT:
        return RAFT
    if not isinstance(specification, Specification):
        raise ModelError(
            f"invalid specification: {design.title}.specification is a {type(specification).__name__}: expected the "
            "result of RAFT.extended(...)"
        )
    extension = replace(specification, base=RAFT)  # however it was made, the limits of an extension apply
    require_valid(extension)
    return without_features(extension, refused_features(design))


def refused_features(design: Description) -> frozenset[Feature]:
    """Return the omitted features that the proof of the code leaves out, and shows that the class refuses.

    A class that merely returns None from `configuration_after` is still proved for logs with membership changes, which
    claims more, unless it does not read its members from the log, or needs the permissive specification.
    """
    if design.is_permissive and design.omits | design.unserved_features >= BEFORE_THE_LEADER:
        return design.omits | BEFORE_THE_LEADER
    is_left_out = design.declares_omissions or design.has_own_members or design.is_permissive
    return design.omits if is_left_out else frozenset()


def may_be_permissive(design: Description) -> bool:
    """Return whether a proof may turn to the permissive specification. Our mutants are always held to Raft's."""
    is_mutant = design.mutant or hasattr(design.rules, "__mutant__")
    return design.is_user_defined and design.specification is None and not (design.is_permissive or is_mutant)


def first_approach(design: Description) -> Description:
    """Return the design as a proof first tries it. Own messages and durable fields are there to be relied on."""
    has_additions = own_messages(design) or design.durable_fields
    return replace(design, is_permissive=True) if has_additions and may_be_permissive(design) else design


def own_messages(design: Description) -> list[type]:
    """Return the classes of a design's messages that extend none of the core's. No other own class may be sent."""
    return list(filter(is_own_message, design.messages))


def is_own_message(cls: type) -> bool:
    """Return whether the class of an input or a message is a design's own, and extends none of the core's."""
    return not issubclass(cls, core.Message | core.Input | core.ServerState)


def without_features(specification: Specification, features: Collection[Feature]) -> Specification:
    """Return a specification without the actions of some features. It has no behaviour that the given one lacks."""
    names = [action.name for feature in features for action in ACTIONS_OF.get(feature, ())]
    unneeded = list(filter(specification.has_action, names))
    if Feature.READS in features and not specification.has_action(KNOW_COMMITTED.name):  # which has a lemma about it
        unneeded += [invariant.name for invariant in specification.invariants if invariant.name == INVARIANT_FOR_READS]
    return specification.extended(remove=unneeded) if unneeded else specification


def has_reads(design: Description) -> bool:
    return Feature.READS not in design.omits and specification_of(design).has_action(raft.ANSWER_READ.name)


def lacking_text(design: Description, features: Collection[Feature]) -> str:
    """Return the end of a claim, such as ", without reads", for these omissions and a specification's removals."""
    specification = specification_of(design)
    names = removed_features(specification)
    named = [feature for feature, actions in ACTIONS_OF.items() if not specification.has_action(actions[-1].name)]
    names += [name for name in design.omitted_names if name in features and name not in named]
    return f", without {listed(names)}" if names else ""


def require_provable(design: Description) -> None:
    """Raise UsageError if a design has timers or members for which there is no theorem about the code."""
    if reason := refusal(Tool.PROVE, design):
        raise UsageError(reason)

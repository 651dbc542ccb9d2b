"""Requires that a step refuses the omitted features that have no action of their own in the specification.

The other features need nothing here. A step cannot take the actions that `designs.ACTIONS_OF` removes, and
`refinement_relation` rules out all snapshots and all forwarded requests.
"""

from raftimpl.core import types as core
from raftimpl.features import Feature
from raftproof.proving.code.contract import SymbolicCall
from raftproof.proving.code.outputs import has_output
from raftproof.proving.code.spec_state import omits
from raftproof.proving.interpreter.operators import equal, is_subset
from raftproof.proving.interpreter.path import path
from raftproof.proving.interpreter.terms import Term, all_of, implies, negation
from raftproof.proving.interpreter.values import cases

FEATURE_OF_INPUT: dict[type, Feature] = {
    core.CheckQuorum: Feature.CHECK_QUORUM,
    core.TransferLeadership: Feature.TRANSFERS,
}


def require_refusals(call: SymbolicCall) -> None:
    feature = FEATURE_OF_INPUT.get(call.input.cls)
    if feature and omits(feature):
        is_silent = negation(has_output(call.outputs, core.Send))
        require_refused(feature, all_of(is_silent, call.keeps("role", "current_term")))
    for is_change, new in cases(call.appended.configuration) if call.appended is not None else ():
        # The first configuration has only voters, so these conditions on each change cover all configurations.
        if new is not None and omits(Feature.LEARNERS):
            require_refused(Feature.LEARNERS, implies(is_change, is_subset(new.learners, call.members.learners)))
        if new is not None and omits(Feature.JOINT_CONSENSUS):
            require_refused(Feature.JOINT_CONSENSUS, implies(is_change, equal(new.outgoing, None)))


def require_refused(feature: Feature, is_refused: Term) -> None:
    path.require(f"the class refuses {feature}, which the design leaves out", is_refused)

"""The building blocks with which users describe a protocol to the model checker.

Read `process` first, which defines the state machine of one process. `system` connects processes by one of the
`networks`, and `properties` states what to check.

- `actions`: models in the style of TLA+, which have shared variables instead of processes.
- `clock`: declares a protocol's epochs (terms or ballots), so that a search can explore one at a time.
- `model_loader`: loads a model from a Python file.
- `equality`, `discarded_steps`: detect mistakes in a model that would hide states.
"""

from raftproof.model.actions import shared_variables
from raftproof.model.clock import Clock, Voting
from raftproof.model.process import DEFER, START, Deferral, Deliver, Process, Send, Step, Value
from raftproof.model.properties import (
    Property,
    PropertyKind,
    Scope,
    always,
    always_eventually,
    always_step,
    eventually,
    eventually_always,
    leads_to,
    no_deadlock,
    sometimes,
)
from raftproof.model.system import (
    FORBID,
    ActionConstraint,
    Envelope,
    LabelledConstraint,
    Network,
    Prohibition,
    System,
)

__all__ = [
    "DEFER",
    "FORBID",
    "START",
    "ActionConstraint",
    "Clock",
    "Deferral",
    "Deliver",
    "Envelope",
    "LabelledConstraint",
    "Network",
    "Process",
    "Prohibition",
    "Property",
    "PropertyKind",
    "Scope",
    "Send",
    "Step",
    "System",
    "Value",
    "Voting",
    "always",
    "always_eventually",
    "always_step",
    "eventually",
    "eventually_always",
    "leads_to",
    "no_deadlock",
    "shared_variables",
    "sometimes",
]

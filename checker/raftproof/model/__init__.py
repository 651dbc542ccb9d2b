"""The building blocks of a model: processes, a network, an action constraint and properties."""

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

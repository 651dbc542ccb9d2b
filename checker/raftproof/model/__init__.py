"""The input of the checker: processes, a network, a scenario, properties."""

from raftproof.model.actions import shared_variables
from raftproof.model.process import DEFER, START, Deferral, Deliver, Process, Send, Step, Value
from raftproof.model.properties import (
    Kind,
    Property,
    Scope,
    always,
    always_step,
    eventually,
    leads_to,
    no_deadlock,
    recoverable,
    sometimes,
)
from raftproof.model.system import (
    FORBID,
    Envelope,
    Network,
    NoticingScenario,
    Prohibition,
    Scenario,
    System,
)

__all__ = [
    "DEFER",
    "FORBID",
    "START",
    "Deferral",
    "Deliver",
    "Envelope",
    "Kind",
    "Network",
    "NoticingScenario",
    "Process",
    "Prohibition",
    "Property",
    "Scenario",
    "Scope",
    "Send",
    "Step",
    "System",
    "Value",
    "always",
    "always_step",
    "eventually",
    "leads_to",
    "no_deadlock",
    "recoverable",
    "shared_variables",
    "sometimes",
]

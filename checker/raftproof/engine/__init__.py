"""Engines that explore every behaviour of a system. No engine knows Raft."""

from raftproof.engine.checking import MODES, Mode, explore
from raftproof.engine.graph import TooManyStatesError, state_graph
from raftproof.engine.result import (
    Counterexample,
    Event,
    GlobalState,
    Progress,
    PropertyResult,
    Result,
    Unused,
    Verdict,
    VerificationError,
)
from raftproof.engine.simulation.scheduler import Faults
from raftproof.engine.simulation.walks import SimulatedProperty, Simulation, simulate

__all__ = [
    "MODES",
    "Counterexample",
    "Event",
    "Faults",
    "GlobalState",
    "Mode",
    "Progress",
    "PropertyResult",
    "Result",
    "SimulatedProperty",
    "Simulation",
    "TooManyStatesError",
    "Unused",
    "Verdict",
    "VerificationError",
    "explore",
    "simulate",
    "state_graph",
]

"""Engines that explore every behaviour of a system. No engine knows Raft."""

from raftproof.budget import Progress
from raftproof.engine.checking import MODES, Mode, check
from raftproof.engine.graph import TooManyStatesError, state_graph
from raftproof.engine.result import (
    Counterexample,
    Event,
    GlobalState,
    PropertyResult,
    Result,
    Unused,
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
    "VerificationError",
    "check",
    "simulate",
    "state_graph",
]

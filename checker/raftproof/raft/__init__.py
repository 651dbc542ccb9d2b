"""Raft for the checker: the implementation as a System, its properties, its mutants."""

from raftproof.raft.bounds import Bounds
from raftproof.raft.labels import RaftLabels
from raftproof.raft.mutants import MUTANTS, Mutant, mutant_named
from raftproof.raft.properties import SAFETY, raft_properties, safety
from raftproof.raft.system import raft_system

__all__ = [
    "MUTANTS",
    "SAFETY",
    "Bounds",
    "Mutant",
    "RaftLabels",
    "mutant_named",
    "raft_properties",
    "raft_system",
    "safety",
]

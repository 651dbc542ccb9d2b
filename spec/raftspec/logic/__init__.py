"""The specification language, with its evaluator and well-formedness checks. Nothing here is specific to Raft."""

from raftspec.logic.language import *

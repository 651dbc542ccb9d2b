"""The language of the specification, its evaluator, and its well-formedness checks. It knows no Raft."""

from raftspec.logic.language import *

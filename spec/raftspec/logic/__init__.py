"""The language of the specification, its evaluator, and its well-formedness checks."""

from raftspec.logic.language import *

"""The specification language, with its evaluator and well-formedness checks. Nothing here is specific to Raft.

Read `language` first.
"""

from raftspec.logic.language import *

"""What a subclass of `Raft` changes, adds and leaves out. Every tool takes this description, and never the bare class.

Read `facts` first, which defines `Description`. The other modules help it:

- `lineage` finds the design that a class changes, and `idle_names` its misspelled overrides.
- `quorums` and `trial` find out what a class does not declare, by calling its rules.
- `omissions` checks that a class refuses the features that it omits.
- `tools` has the table of what each tool can run.
"""

from raftimpl.description.facts import STANDARD, Description, describe
from raftimpl.description.quorums import FlexibleQuorums, least_commit_size
from raftimpl.description.tools import Tool, refusal

__all__ = ["STANDARD", "Description", "FlexibleQuorums", "Tool", "describe", "least_commit_size", "refusal"]

"""All names that a design needs to extend the specification of Raft: `from raftspec.vocabulary import *`.

- `RAFT` is the specification, and `RAFT.extended(add=..., replace=..., remove=...)` returns a changed one.
- `Action`, `Guard`, `proposition`, `for_all`, `implies`, `all_of`, `any_of` and `if_else` build its parts, and
  `TIMEOUT.extended(add=..., remove=...)` returns a changed action.
- The state, such as `log[n, i]`, the variables, such as `n`, and the actions, such as `TIMEOUT`, are those of
  `raftspec.raft`. The command `raftproof spec` prints them with their meanings.

Examples:
    >>> resign = Action("Resign", "A leader gives up.", "", (n,), (Guard("it leads", leader[n], "resign-again"),),
    ...                 (leader[n].becomes(FALSE),))
    >>> RAFT.extended(add=[resign]).has_action("Resign")
    True
"""

from raftspec.extension import READ_ACTIONS as READ_ACTIONS
from raftspec.invariant import *
from raftspec.logic import *
from raftspec.proof import RAFT as RAFT
from raftspec.raft import *

# Without this list, the import would also bring in helpers such as `dataclasses.replace`, and hide a design's own.
__all__ = [
    *("RAFT", "READ_ACTIONS", "TRUE", "FALSE"),
    *("Action", "Guard", "Definition", "Derivation", "Proposition", "Variable"),
    *("proposition", "for_all", "implies", "all_of", "any_of", "if_else", "persistent", "volatile", "message", "ghost"),
    *(name for name, value in [*vars().items()] if isinstance(value, Sort | Variable | Function | Definition | Action)),
]

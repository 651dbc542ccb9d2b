"""The list of all duties: the actions that Raft requires of a server, such as campaigning at an election timeout.

Many duties test a library for something that our liveness proof states as a lemma about our own Raft. This module also
lists the lemmas that have no such test, with the reasons.
"""

from collections.abc import Mapping

from raftproof.judging.adapter.duties import elections, replication, requests, timers, transfers
from raftproof.judging.adapter.duties.definition import Duty

DUTIES: Mapping[str, Duty] = {
    value.name: value
    for module in (elections, timers, replication, requests, transfers)
    for value in vars(module).values()
    if isinstance(value, Duty)
}

COMMON_DUTIES = (
    "campaign-at-timeout",
    "adopt-a-newer-term",
    "time-out",
    "acknowledge-all-entries",
    "back-off",
    "commit-in-time",
    "append-writes",
)
"""The duties that very different designs have in common. The templates and `raftproof.testing` promise them."""

"""The options that `judge trace` and `judge adapter` share."""

from raftproof.cli.options import OptionGroup

JUDGING = OptionGroup("Judging")

NETWORK = JUDGING.option(
    "NAME",
    "The message faults to allow: duplicating (loss, duplication and reordering), unordered (loss and reordering) or "
    "fifo (loss only). [default: duplicating, unless the trace or the adapter declares another network]",
)
ALLOW = JUDGING.option(
    "GUARD",
    "Accept steps that break this guard (repeatable). A guard is a precondition of an action in the Raft "
    "specification; copy its name from the report. You can also give the name of an action, such as Timeout, to waive "
    "all its guards except the safety-critical ones. For an adapter, you can also name a neglected duty.",
)

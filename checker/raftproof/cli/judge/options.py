"""The options that `judge trace` and `judge adapter` share."""

from typing import Annotated

from raftproof.cli.options import OptionGroup

JUDGING = OptionGroup("Judging")

NetworkOption = Annotated[
    str | None,
    JUDGING.option(
        "NAME",
        "The message faults to allow: duplicating (loss, duplication and reordering), unordered (loss and reordering) "
        "or fifo (loss only). [default: whichever the trace or the adapter declares, or duplicating if none is "
        "declared]",
    ),
]
AllowOption = Annotated[
    list[str] | None,
    JUDGING.option(
        "GUARD",
        "Accept steps that break this guard (repeatable). A guard is a precondition of an action in the Raft "
        "specification; copy its name from the report. To waive all harmless guards of an action at once, name the "
        "action, such as Timeout. A guard is harmless if the safety proof does not need it.",
    ),
]

"""The options that `judge trace` and `judge adapter` share."""

from typing import Annotated

from raftproof.cli.options import OptionGroup

JUDGING = OptionGroup("Judging")

NetworkOption = Annotated[
    str | None,
    JUDGING.option(
        "NAME",
        "The message faults to allow: duplicating (loss, duplication and reordering), unordered (loss and reordering) "
        "or fifo (loss only). [default: the network that the trace or the adapter declares, otherwise duplicating]",
    ),
]
AllowOption = Annotated[
    list[str] | None,
    JUDGING.option(
        "GUARD",
        "Accept steps that break this guard (a precondition in the specification). Use the name from the report "
        "(repeatable). Naming an action, such as Timeout, waives those of its guards that the safety proof does not "
        "need.",
    ),
]

"""The options that `judge trace` and `judge adapter` share."""

from typing import Annotated

from raftproof.cli.options import OptionGroup

JUDGING = OptionGroup("Judging")

NetworkOption = Annotated[
    str | None,
    JUDGING.option(
        "NAME",
        "The message faults to allow: duplicating (loss, duplication and reordering), unordered (loss and "
        "reordering) or fifo (loss only). [default: as the trace or the adapter declares, or else duplicating]",
    ),
]
AllowOption = Annotated[
    list[str] | None,
    JUDGING.option(
        "GUARD",
        "Accept steps that break this guard (a precondition in the specification), named as in the report "
        "(repeatable). An action's name, such as Timeout, stands for all its guards that the safety proof does not "
        "need.",
    ),
]

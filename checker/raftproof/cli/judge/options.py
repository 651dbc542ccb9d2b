"""The options that `judge trace` and `judge adapter` share."""

from typing import Annotated

from raftproof.cli.options import OptionGroup

JUDGING = OptionGroup("Judging")

NetworkOption = Annotated[
    str | None,
    JUDGING.option(
        "NAME",
        "duplicating (may lose, repeat and reorder messages), unordered (may lose and reorder them), or fifo (may "
        "lose them). [default: the one that the trace or the adapter names, or duplicating]",
    ),
]
AllowOption = Annotated[
    list[str] | None,
    JUDGING.option(
        "GUARD",
        "Accept deviations from one guard, by its name in the report (repeatable). The name of an action, such "
        "as Timeout, stands for its harmless guards.",
    ),
]

"""Every test has a small size, which `.ci/run` uses, and a large size, which `make soak` selects with SOAK=1."""

import os
import tomllib
from collections.abc import Iterable
from pathlib import Path
from typing import Any

IS_SOAK = os.environ.get("SOAK") == "1"

SOAK_ONLY = {
    f"{file}::{function}"
    for file, costs in tomllib.loads((Path(__file__).parents[1] / "soak_only.toml").read_text("utf-8")).items()
    for function in costs
}
"""The test functions that are too costly for `.ci/run`."""


def sized(small: Any, large: Any = None, *, plus: Iterable[Any] | None = None) -> Any:
    """Choose a count, a bound or a list of cases: `sized(10, 1000)`, `sized(["a"], ALL)` or `sized([1], plus=[2, 3])`.

    Raises ValueError if `small` is empty or zero, because the test would then check nothing before a change lands.
    """
    if not small:
        raise ValueError(f"invalid small size {small!r}: expected at least one case")
    if not IS_SOAK:
        return small
    return large if plus is None else [*small, *plus]

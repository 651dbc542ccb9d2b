"""The validated options of `raftproof check`."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from raftproof.checking.engine import Mode
from raftproof.common.budget import SearchLimits
from raftproof.common.files import require_directory, require_writable
from raftproof.common.tasks import require_valid_workers


@dataclass(frozen=True)
class CheckOptions:
    """The options other than the bounds and the graph."""

    variant: str | None
    only: Sequence[str]
    mode: Mode | None
    symmetry: bool
    limits: SearchLimits
    workers: int | None
    cases: int | None
    checkpoint: Path | None
    ray: str | None
    json: str | None
    save: Path | None
    verbose: bool

    def __post_init__(self) -> None:
        require_writable(self.json)
        require_directory(self.save, "--save")
        require_valid_workers(self.workers)

"""The page of `raftproof explorer`, for a new cluster or for a saved file of any kind."""

import re
from pathlib import Path
from typing import NamedTuple

from raftproof.checking.explorer.raft_explorer import RaftExplorer
from raftproof.checking.explorer.system_explorer import Explorer
from raftproof.checking.raft import Bounds
from raftproof.checking.report import counterexample_file
from raftproof.common.errors import UsageError
from raftproof.common.saved_files import FileKind
from raftproof.judging.adapter.reproductions.saved_schedules import read_schedule
from raftproof.judging.report.narrators.schedules import narrate_schedule
from raftproof.judging.report.narrators.traces import narrate_trace
from raftproof.narration.html_page import Page


class ExplorerPage(NamedTuple):
    """The first page of the explorer."""

    page: Page
    explorer: Explorer | None
    """The object that executes further steps, or None for a recorded run, which can only be viewed."""


def cluster_page(explorer: Explorer, address: str | None, is_live: bool) -> ExplorerPage:
    """Return the explorer's page for the state that `address` names, which is an explorer URL or its part after #."""
    fragment = (address or "").rpartition("#")[2].removeprefix("start")
    return ExplorerPage(explorer.page(fragment, is_live=is_live), explorer)


def counterexample_page(file: Path, rules: str | None, address: str | None, is_live: bool) -> ExplorerPage:
    """Return the page of a saved counterexample, by default at its last step."""
    saved = counterexample_file.load(file)
    design = counterexample_file.design_in(saved, rules)
    explorer = RaftExplorer(Bounds.from_dict(saved.bounds), design, saved.property)
    return cluster_page(explorer, address or explorer.address(counterexample_file.events_of(saved, rules)), is_live)


def recording_page(file: Path, kind: FileKind, step: str | None) -> ExplorerPage:
    """Return a read-only page that shows a saved schedule or a trace. `step` (from --at) is valid only for a trace."""
    if step is not None and (kind is FileKind.ADAPTER_SCHEDULE or not re.fullmatch(r"[1-9][0-9]{0,17}", step)):
        raise UsageError(f"invalid --at {step!r}: expected the number of a step in a trace")
    if kind is FileKind.ADAPTER_SCHEDULE:
        return ExplorerPage(Page(narrate_schedule(read_schedule(file))), None)
    narration = narrate_trace(file, "etcd" if kind is FileKind.ETCD_TRACE else "raftproof", int(step) if step else None)
    return ExplorerPage(Page(narration), None)

"""Show the progress of `raftproof check` without bounds, which runs the default suite."""

import sys
import time
from collections.abc import Callable, Sequence
from itertools import cycle

from raftimpl.description import Description
from raftproof.checking.engine import ResultData
from raftproof.checking.raft.suite import Exploration
from raftproof.checking.raft.suite.results import without_difference_property
from raftproof.checking.report.commands.raft_check import deviation_notice
from raftproof.checking.report.commands.suite import exploration_line
from raftproof.cli.control_characters import unescaped
from raftproof.cli.progress import PLAIN_INTERVAL_SECONDS
from raftproof.common.report.wrapping import text_columns, wrapped
from raftproof.common.wording import counted, listed

MAX_LINES_FOR_EXPLORATIONS = 3
"""If a suite has at most this many explorations, each gets a whole line instead of a check mark."""

DURATION = "The whole suite takes about ten minutes of CPU. For one cluster, in seconds:"


class SuitePrinter:
    """Prints each exploration when it ends. As in pytest, a passing one gets only a mark, unless `verbose`."""

    def __init__(
        self, suite: Sequence[Exploration], verbose: bool, write: Callable[[str], None], design: Description
    ) -> None:
        self._suite = suite
        self._design = design
        self._has_shown_deviation = False
        self._write = write
        self._has_line_for_each = verbose or len(suite) <= MAX_LINES_FOR_EXPLORATIONS
        self._finished = 0
        self._marks_in_line = 0
        self._printed_at = time.monotonic()
        self._spinner = cycle("|/-\\")

    def show_life(self, seconds: float) -> None:
        """Show on stderr that a long exploration still runs. On a terminal, the next mark overwrites the spinner."""
        if sys.stderr.isatty():
            print(f"{next(self._spinner)}\b", end="", file=unescaped(sys.stderr), flush=True)
        elif time.monotonic() - self._printed_at >= 2 * PLAIN_INTERVAL_SECONDS:
            self._printed_at = time.monotonic()
            print(f"check: {self._finished} of {len(self._suite)} explored ({seconds:.0f} s)", file=sys.stderr)

    def start(self, quick_command: str) -> None:
        """Print what will be explored. Before a long suite, suggest the `quick_command` as an alternative."""
        if len(self._suite) > MAX_LINES_FOR_EXPLORATIONS:
            self._write("\n".join([*wrapped(DURATION), quick_command]) + "\n")
        legend = " (* = with restricted elections or links)" if self._has_line_for_each else ""
        clusters = sum(not exploration.seeds for exploration in self._suite)
        runs = sum(len(exploration.seeds or ()) for exploration in self._suite)
        parts = [counted(clusters, "small cluster")] if clusters else []
        batches = counted(len(self._suite) - clusters, "batch", "batches")  # the progress counts these, not the runs
        parts += [f"{batches} with {counted(runs, 'sampled run')}"] if runs else []
        self._write("\n".join(wrapped(f"Exploring {listed(parts)}{legend}:")) + "\n")

    def add(self, exploration: Exploration, result: ResultData | None) -> None:
        self._printed_at = time.monotonic()
        is_plain = result is not None and without_difference_property(result).conclusion.is_positive
        if self._has_line_for_each or not is_plain:
            self.end_line()
            self._finished += 1
            self._write(exploration_line(exploration, result) + "\n")
            goes_on = self._finished < len(self._suite)
            if result is not None and result.deviation and goes_on and not self._has_shown_deviation:
                self._has_shown_deviation = True
                self._write(deviation_notice(result, self._design) + "\n")
            return
        self._finished += 1
        self._write("✓" if self._marks_in_line else "  ✓")
        self._marks_in_line += 1
        if self._marks_in_line >= text_columns() - len("   (1,000 of 1,000)"):
            self.end_line()

    def end_line(self) -> None:
        if self._marks_in_line:
            self._write(f" ({self._finished} of {len(self._suite)})\n")
        self._marks_in_line = 0

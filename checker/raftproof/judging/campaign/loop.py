"""The loop of a campaign: search, repeat the failures, and shrink them, until the budget or a limit ends it."""

import time
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from itertools import zip_longest
from typing import cast

from raftproof.common.tasks import Tasks, until_interrupted
from raftproof.judging.campaign.interfaces import InterruptedBatch, Named, Search, Status, Subject, Tally
from raftproof.judging.campaign.limits import (
    FAIL_FAST,
    INTERRUPTED,
    OUT_OF_TIME,
    Limits,
    OutOfTimeError,
    Progress,
    SuiteProgress,
)
from raftproof.oracle.errors import NoResponseError

MAX_OVERSPENDING = 2
"""The multiple of the budget at which a round is cut short: its runs cost far too much, as with an endless loop."""


class Campaign[B: Named, R]:
    """Tests one subject. However it ends, the tally holds all results so far."""

    def __init__(
        self, subject: Subject[B, R], tally: Tally[B, R], limits: Limits, tasks: Tasks, progress: Progress
    ) -> None:
        self._subject = subject
        self._tally = tally
        self._limits = limits
        self._tasks = tasks
        self._progress = progress
        self._started = time.monotonic()
        self._early_end = ""
        self._percent = 0

    def run(self, searches: Sequence[Search[B, R]], first_checks: Iterable[Status] = ()) -> str:
        """Run the campaign, and return why it has ended before its budget was spent, or "" if it has not.

        `first_checks` is work that must be done in this process before any search. It yields after each step.
        """
        with self._until_interrupted():
            for status in first_checks:
                self._take(status)
                if self._early_end:
                    break
            self._search(searches)
            self._shrink(is_last=True)
        with self._until_interrupted():
            for batch in self._tally.to_repeat(is_last=True):
                self._progress(SuiteProgress(f"{batch.name}; Ctrl-C skips this"))
                self._tally.add([self._subject.execute(batch, lambda: None)])
            if self._may_shrink:
                self._tally.shrink_first_finding(self._progress)
        return self._early_end

    @contextmanager
    def _until_interrupted(self) -> Generator[None]:
        try:
            yield
        except NoResponseError as error:
            self._early_end = str(error)
        except OutOfTimeError:
            self._early_end = self._early_end or OUT_OF_TIME
        except KeyboardInterrupt:
            self._early_end = self._early_end or INTERRUPTED

    @property
    def _may_shrink(self) -> bool:
        return self._early_end in ("", FAIL_FAST) and not self._limits.is_late()

    def _search(self, searches: Sequence[Search[B, R]]) -> None:
        rounds = shared_rounds(searches)
        while not self._early_end and (offers := next(rounds, None)):
            owners = [search for search, batches in zip(searches, offers, strict=True) for _ in batches]
            self._run_round([batch for batches in offers for batch in batches], owners)
            if not self._early_end:
                self._run_round(self._tally.to_repeat(is_last=False))
            if not self._early_end:
                self._shrink(is_last=False)

    def _shrink(self, is_last: bool) -> None:
        rounds = self._tally.to_shrink(is_last)
        while self._may_shrink and (batches := next(rounds, None)):
            self._run_round(batches)

    def _run_round(self, batches: Sequence[B], owners: Sequence[Search[B, R]] = ()) -> None:
        """Execute some batches, until there is a new reason to stop. `owners` has the search that chose each."""
        tally, earlier_end = self._tally, self._early_end
        left = 1 - min(1, tally.done)
        finished: dict[int, R] = {}
        try:
            with closing(self._completed(batches)) as results:
                for position, result in results:
                    finished[position] = result
                    status = tally.note(result)
                    # A round goes on when the budget is spent, so 100% must wait for its last batch.
                    done = min(tally.done, 1 - left * (1 - len(finished) / len(batches)))
                    self._percent = max(self._percent, int(100 * done))
                    self._take(status._replace(text=f"{self._percent}% of the budget: {status.text}"))
                    is_overspent = bool(owners) and tally.done > MAX_OVERSPENDING
                    if self._early_end != earlier_end or self._limits.is_late() or is_overspent:
                        break
        finally:
            tally.add([finished[position] for position in sorted(finished)])
            for position in sorted(finished) if owners else ():
                owners[position].learn(finished[position])
        if finished:
            self._take(Status())

    def _completed(self, batches: Sequence[B]) -> Generator[tuple[int, R]]:
        """Yield the position and the result of each batch, as soon as it has finished."""
        subject, tasks = self._subject, self._tasks
        if subject.in_worker and len(batches) > 1 and (tasks.width > 1 or not tasks.shares_memory):
            yield from self._completed_in_workers(subject.in_worker, batches)
            return
        for position, batch in enumerate(until_interrupted(batches)):
            try:
                own_result = subject.execute(batch, partial(self._show_busy, batch))
            except InterruptedBatch as interruption:
                self._early_end = INTERRUPTED
                own_result = cast(R, interruption.result)
            yield position, own_result

    def _completed_in_workers(self, execute: Callable[[B], R], batches: Sequence[B]) -> Iterator[tuple[int, R]]:
        """With `fail_fast`, a result waits for all earlier ones, or a race would decide which bug is reported."""
        unfinished = {id(batch): position for position, batch in enumerate(batches)}
        waiting: dict[int, R] = {}

        def show_oldest() -> None:
            self._show_busy(batches[min(unfinished.values())])

        try:
            for batch, result in self._tasks.completed(
                execute, batches, in_new_process=False, while_waiting=show_oldest
            ):
                waiting[unfinished.pop(id(batch))] = self._subject.lost(batch) if result is None else result
                keeps_order = self._limits.fail_fast and unfinished and not self._limits.is_late()
                end = min(unfinished.values()) if keeps_order else len(batches)
                yield from ((position, waiting.pop(position)) for position in sorted(waiting) if position < end)
        except KeyboardInterrupt:
            yield from sorted(waiting.items())
            raise

    def _show_busy(self, batch: B) -> None:
        """Report progress during a batch, because one batch can take minutes with a slow library."""
        seconds = time.monotonic() - self._started
        self._progress(SuiteProgress(f"{self._percent}% of the budget after {seconds:.0f} s, now: {batch.name}"))

    def _take(self, status: Status) -> None:
        """Tell the user what has happened, and decide whether the campaign must end."""
        for text in status.news:
            self._progress(SuiteProgress(text, is_news=True))
        if status.text:
            self._progress(SuiteProgress(status.text))
        has_answer = self._limits.fail_fast and self._tally.is_rejected
        reason = FAIL_FAST if has_answer else OUT_OF_TIME if self._limits.is_late() else ""
        self._early_end = self._early_end or status.fatal_error or reason


def shared_rounds[B: Named, R](searches: Sequence[Search[B, R]]) -> Iterator[Sequence[Sequence[B]]]:
    """Yield, for each round, the batches that each search offers."""
    yield from zip_longest(*(search.rounds() for search in searches), fillvalue=())
    yield [search.last_round() for search in searches]

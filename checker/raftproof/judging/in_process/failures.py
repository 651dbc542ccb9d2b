"""Explain a failed run: narrate it step by step, and shrink it to a script that users can paste."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import NamedTuple

from raftproof.judging.adapter.replay import FinishedRun, replay
from raftproof.judging.adapter.reproductions.reproduction import (
    Reproduction,
    Shrinking,
    find_turning_point,
    reproduction_of,
    schedule_showing,
    violation_symptom,
)
from raftproof.judging.findings.symptoms import REPLAY, Symptom
from raftproof.judging.in_process.schedules import DEFAULT_SEED, RandomSchedule, WrittenSchedule, as_script
from raftproof.judging.report.failed_tests import run_headline, run_text
from raftproof.kit import Cluster
from raftproof.kit.python.failures import is_interruption
from raftproof.kit.python.observed_threads import ObservedThreadedServer
from raftproof.oracle.guards import GUARDS

MAX_SHRINKING_REQUESTS = 100_000
"""The maximum number of server inputs to spend on shrinking a failed run. They take up to a minute."""

MAX_SHRINKING_CALLBACKS = 400_000
"""The same limit for the callbacks of timers, tasks and threads. An input causes a few, or hundreds if threads poll."""

RUNS_WITHOUT_TICKS = 50
"""How many runs without ticks try to reproduce a failure from a run with ticks, because they shrink better."""


class Explanation(NamedTuple):
    """The steps that lead to a failure, and a schedule that repeats them."""

    text: str
    example: RandomSchedule | WrittenSchedule


@dataclass(frozen=True)
class RunFailure:
    """One thing that is wrong with a finished run."""

    adapter: Cluster
    run: FinishedRun
    symptom: Symptom

    @property
    def requirement(self) -> str:
        """The name of the violated property, the false guard or the neglected duty."""
        return self.symptom.requirement

    @property
    def is_harmless(self) -> bool:
        """Whether this is a deviation that leaves nothing behind that can endanger safety."""
        return self.requirement in GUARDS and GUARDS[self.requirement].is_harmless

    @property
    def error(self) -> BaseException | None:
        """If the failure is an exception of a server, the exception of the latest run."""
        return self.adapter.error if self.symptom.kind == "panic" else None

    def headline(self) -> str:
        """Return one line that says what is wrong. Unlike `narrate`, this needs no further runs."""
        return run_headline(reproduction_of(self.run, self.symptom, REPLAY))

    def narrate(self, columns: int) -> str:
        """Return the cause of the failure, and all steps of the run."""
        waiting = self._waiting_places()  # before further runs replace the servers
        found = reproduction_of(self.run, self.symptom, REPLAY, find_turning_point(self.run))
        return run_text(found, waiting, self.adapter.measured_timing, columns, self.run.record.support.contract.design)

    def _waiting_places(self) -> dict[str, list[str]] | None:
        """For a stall, return where the threads wait, which reveals a deadlock between servers or a lost signal."""
        if "threads" not in self.run.record.support.can:
            return None
        members = self.adapter.members if self.run.stall else {}
        return {name: own.waiting_places for name, own in members.items() if isinstance(own, ObservedThreadedServer)}

    def shrink(
        self, schedule: RandomSchedule, columns: int, on_interruption: Callable[[Explanation], None]
    ) -> Explanation:
        """Shrink the run of `schedule`, and narrate it. `on_interruption` gets the shortest run found so far."""
        adapter = self.adapter
        error = adapter.error
        last_callback = adapter.callbacks + MAX_SHRINKING_CALLBACKS

        def must_stop() -> bool:
            return adapter.callbacks >= last_callback

        plainest = plainest_run(self.run, self.symptom, schedule, must_stop)
        found = reproduction_of(plainest, self.symptom, REPLAY)
        shrinking = Shrinking(self.run.cluster.adapter, found, MAX_SHRINKING_REQUESTS, must_stop)
        try:
            shrinking.run()
        except BaseException as stop:
            if is_interruption(stop) and (explanation := self._explain_shrunk(shrinking.result(), columns)):
                on_interruption(explanation)
            raise
        found = shrinking.result()
        if explanation := self._explain_shrunk(found, columns):
            return explanation
        adapter.error = error
        warning = "" if found.is_repeated else "\nA replay did not fail in the same way. Is the server deterministic?"
        return Explanation(self.narrate(columns) + warning, schedule)

    def _explain_shrunk(self, found: Reproduction, columns: int) -> Explanation | None:
        """Narrate a shrunk run, or return None if its script fails unlike the original run."""
        example = as_script(self.run.cluster.adapter, found.saved.schedule)
        # The narration comes from the script itself, which shows that the script fails when it is pasted.
        short_run = example.run(self.run.cluster.adapter)
        # Hypothesis calls a test flaky if it raises an exception at another line than before.
        is_alike = short_run.record.traceback[-1:] == self.run.record.traceback[-1:]
        if not (is_alike and schedule_showing(short_run, found.symptom)):
            return None
        told = violation_symptom(short_run) or found.symptom  # shrinking may turn a deviation into a violation
        limit = "\nShrinking has ended early, so a shorter run may fail too." if found.can_shrink else ""
        return Explanation(RunFailure(self.adapter, short_run, told).narrate(columns) + limit, example)


def plainest_run(
    run: FinishedRun, symptom: Symptom, schedule: RandomSchedule, must_stop: Callable[[], bool]
) -> FinishedRun:
    """Return a run with the same symptom that is a better start for shrinking, or else `run` itself.

    A run with ticks shrinks badly, because few ticks can be removed. But most bugs do not depend on time.
    """
    adapter = run.cluster.adapter
    if run.record.setup.options.ticks:
        seeds = range(schedule.seed, schedule.seed + RUNS_WITHOUT_TICKS)
        others = (replace(schedule, seed=seed).run(adapter, may_tick=False) for seed in seeds if not must_stop())
        run = next((other for other in others if schedule_showing(other, symptom)), run)
    with_default_seed = replay(adapter, run.schedule._replace(setup=run.record.setup._replace(seed=DEFAULT_SEED)))
    return with_default_seed if schedule_showing(with_default_seed, symptom) else run

"""Judge an adapter with several seeds, and report the worst judgement."""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from raftproof.adapter.details import details_of
from raftproof.adapter.findings import file_of_finding, saved_files
from raftproof.files import write_file
from raftproof.judgement import Judgement
from raftproof.tasks import Tasks

WORST_FIRST = ("reject", "inconclusive", "deviates", "accept")

SeedJudge = Callable[..., Judgement]
"""`judge_lockstep` or `judge_lockstep_suite` with all arguments bound, except `seed` and `save`."""


class JudgedSeed(NamedTuple):
    """The result for one seed."""

    judgement: Judgement
    schedules: list[str]
    """The contents of the saved schedules. Paths would not do, because a worker may have another disk."""


def judge_seeds(
    judge: SeedJudge,
    seeds: Iterable[int],
    tasks: Tasks,
    save: Path | None = None,
    on_judgement: Callable[[Judgement], None] = lambda _: None,
) -> Judgement:
    """Judge the seeds in order, up to the first rejection. Return the first of the worst judgements.

    Its schedules are written to `save` and numbered files.
    """
    results = []
    for result in tasks.map(partial(judge_seed, judge), seeds):
        on_judgement(result.judgement)
        results.append(result)
        if result.judgement.violation:
            break
    worst = min(results, key=severity)
    verdicts: Counter[str] = Counter(result.judgement.verdict for result in results)
    saved = []
    if save:
        for number, schedule in enumerate(worst.schedules, 1):
            write_file(file_of_finding(save, number), schedule)
            saved.append(str(file_of_finding(save, number)))
    # The worker's command names its temporary file.
    details = replace(details_of(worst.judgement), saved=tuple(saved), replay_command="", seeds=dict(verdicts))
    return replace(worst.judgement, details=details)


def judge_seed(judge: SeedJudge, seed: int) -> JudgedSeed:
    with TemporaryDirectory() as directory:
        file = Path(directory, "schedule.json")
        judgement = judge(seed=seed, save=file)
        return JudgedSeed(judgement, [each.read_text(encoding="utf-8") for each in saved_files(judgement)])


def severity(result: JudgedSeed) -> tuple[int, bool]:
    """Return a key that sorts the worst first: by verdict, then unsafe differences before harmless ones."""
    return WORST_FIRST.index(result.judgement.verdict), not result.judgement.unsafe

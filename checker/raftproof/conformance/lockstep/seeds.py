"""Judge an adapter with several seeds, and report the worst judgement."""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from raftproof.files import write_file
from raftproof.judgement import Judgement
from raftproof.tasks import Tasks

WORST_FIRST = ("reject", "inconclusive", "differs", "accept")

SeedJudge = Callable[..., Judgement]
"""`judge_lockstep` with all arguments bound, except `seed` and `save`."""


class JudgedSeed(NamedTuple):
    """The result for one seed."""

    judgement: Judgement
    schedule: str
    """The content of the saved schedule, or "". A path would not do, because a worker may have another disk."""


def judge_seeds(
    judge: SeedJudge,
    seeds: Iterable[int],
    tasks: Tasks,
    save: Path | None = None,
    on_judgement: Callable[[Judgement], None] = lambda _: None,
) -> Judgement:
    """Judge one seed after another, up to the first rejection. Return the first of the worst judgements.

    Its schedule is written to `save`, if it has one.
    """
    results = []
    for result in tasks.map(partial(judge_seed, judge), seeds):
        on_judgement(result.judgement)
        results.append(result)
        if result.judgement.rejection:
            break
    worst = min(results, key=severity)
    verdicts = Counter(result.judgement.verdict for result in results)
    details = {name: value for name, value in worst.judgement.details.items() if name != "saved"}
    details["seeds"] = ", ".join(f"{count} {verdict}" for verdict, count in verdicts.items())
    if save and worst.schedule:
        write_file(save, worst.schedule)
        details["saved"] = f"{save}; repeat it with --replay"
    return replace(worst.judgement, details=details)


def judge_seed(judge: SeedJudge, seed: int) -> JudgedSeed:
    with TemporaryDirectory() as folder:
        file = Path(folder, "schedule.json")
        judgement = judge(seed, save=file)
        return JudgedSeed(judgement, file.read_text(encoding="utf-8") if file.exists() else "")


def severity(result: JudgedSeed) -> tuple[int, bool]:
    """Return a key that sorts the worst first: by verdict, then unsafe differences before harmless ones."""
    return WORST_FIRST.index(result.judgement.verdict), not result.judgement.unsafe

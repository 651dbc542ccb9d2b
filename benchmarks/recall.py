"""Count how often the random runs of `judge adapter` hit a bug, with and without each idea of the scheduler.

    python -m benchmarks.recall count-old-votes+forget-log --without nothing swarm novelty
    python -m benchmarks.recall "./adapter-with-bugs"

The subject is the command of an adapter, or mutants joined by "+". Hits are counted by symptom, so one run can measure
several bugs if their symptoms differ. The budget is in requests, so the figures do not depend on the machine.
"""

import argparse
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from unittest.mock import patch

from raftproof.adapter import judge_adapter
from raftproof.adapter.findings.reproductions import violation_symptom
from raftproof.adapter.process import AdapterProcess
from raftproof.adapter.protocol import Adapter
from raftproof.adapter.reference import ReferenceAdapter
from raftproof.adapter.replay import FinishedRun
from raftproof.adapter.schedules import random_steps, swarm
from raftproof.adapter.suite import batches, parts, rounds, situations
from raftproof.raft import MUTANTS

IDEAS = {
    "nothing": [],
    "swarm": [(swarm.Swarm, "select", lambda self, rates, heavy_use=1: dict(rates))],
    "interruptions": [(random_steps, "INTERRUPTION_CHANCES", (0.0,))],
    "novelty": [(random_steps, "NOVELTY_CHANCES", (0.0,))],
    "lossy-types": [(random_steps, "LOSSY_RUN_CHANCE", 0)],
    "eager-compaction": [(random_steps, "EAGER_COMPACTION_CHANCE", 0)],
    "coarse-features": [(situations.Situation, "coarse_features", situations.Situation.detailed_features)],
    "doomed-writes": [(random_steps, "DOOMED_WRITES", (0,))],
    "bursts": [(random_steps, "BURSTS", (1,)), (random_steps, "WRITE_BURSTS", (1,))],
    "replays": [(swarm, "REPLAY_LENGTHS", (0,))],
    "corpus": [(batches, "CORPUS_GROWTH", 0)],
    "pending-features": [(situations, "RECENT_EVENTS", 0)],
    **{
        method.replace(" ", "-"): [
            (parts, "RANDOM_SHARES", [share for share in parts.RANDOM_SHARES if share.method != method])
        ]
        for method in ("macro steps", "events")
    },
    **{
        kind.replace(" ", "-"): [(random_steps, "OPTIONAL_RATES", {**random_steps.OPTIONAL_RATES, kind: 0})]
        for kind in random_steps.OPTIONAL_RATES
    },
}
"""For each idea, the attributes to replace in order to switch the idea off."""


SHORTCUTS = [
    (rounds.AdapterSuite, "_shrinking", lambda *_: ()),
    (rounds.AdapterSuite, "_productivity", lambda *_: 1),
    (batches.BatchRunner, "_search_for_violations", lambda *_: None),
    (batches, "FULL_PATIENCE", 1),
]
"""Without these, a scheduler with more hits would lose more of its budget to following them up."""


def count_hits(adapter: Adapter, without: str, requests: int, seed: int) -> Counter[str]:
    """Return the number of runs and recoveries that end with each symptom."""
    hits: Counter[str] = Counter()

    def collect(_: batches.BatchRunner, run: FinishedRun) -> None:
        if symptom := violation_symptom(run):
            hits[symptom.detail[:40] or symptom.rule] += 1

    with ExitStack() as stack:
        for owner, name, value in [(batches.BatchRunner, "_collect_confirmed", collect), *SHORTCUTS, *IDEAS[without]]:
            stack.enter_context(patch.object(owner, name, value))
        judge_adapter(adapter, only=["random"], effort=requests / rounds.REQUESTS, seed=seed, workers=1)
    return hits


@contextmanager
def open_subject(subject: str) -> Iterator[Adapter]:
    names = subject.split("+")
    if all(name in MUTANTS for name in names):
        yield ReferenceAdapter(type("Mutants", tuple(MUTANTS[name].variant for name in names), {}))
    else:
        with closing(AdapterProcess(subject)) as adapter:
            yield adapter


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("subject")
    parser.add_argument(
        "--without", nargs="+", choices=IDEAS, default=list(IDEAS), help="the ideas to switch off in turn"
    )
    parser.add_argument("--requests", type=int, default=150_000, help="the budget for each idea")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    with open_subject(options.subject) as adapter:
        for idea in options.without:
            hits = count_hits(adapter, idea, options.requests, options.seed)
            print(f"without {idea}", *(f"{name}: {hits[name]}" for name in sorted(hits)), sep=" | ", flush=True)


if __name__ == "__main__":
    main()

"""Measure how many requests the random runs of `judge adapter` need to find a bug, with and without each idea.

    python -m benchmarks.recall commit-old-term "./adapter-with-a-bug" --without nothing swarm interruptions

Each bug is the name of a mutant or the command of an adapter. The search starts again with a new seed after each
violation. A cell shows the requests for each find, or "miss". The figures do not depend on the machine.
"""

import argparse
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, nullcontext
from itertools import count
from unittest.mock import patch

from raftproof.adapter import judge_adapter
from raftproof.adapter.process import AdapterProcess
from raftproof.adapter.reference import ReferenceAdapter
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
    "bursts": [(random_steps, "BURSTS", (1,)), (random_steps, "WRITE_BURSTS", (1,))],
    "replays": [(swarm, "REPLAY_LENGTHS", (0,))],
    "corpus": [(batches, "CORPUS_GROWTH", 0)],
    "pending-features": [(situations, "RECENT_EVENTS", 0)],
    **{
        method.replace(" ", "-"): [
            (parts, "RANDOM_SHARES", [share for share in parts.RANDOM_SHARES if share.method != method])
        ]
        for method in batches.PLAYERS
    },
    **{
        kind.replace(" ", "-"): [(random_steps, "OPTIONAL_RATES", {**random_steps.OPTIONAL_RATES, kind: 0})]
        for kind in random_steps.OPTIONAL_RATES
    },
}
"""For each idea, the attributes to replace in order to switch the idea off."""


@contextmanager
def switch_off(idea: str) -> Iterator[None]:
    """Switch off an idea, and also shrinking, which does not affect the first find."""
    with ExitStack() as stack:
        for owner, name, value in [(rounds.AdapterSuite, "_shrinking", lambda *_: ()), *IDEAS[idea]]:
            stack.enter_context(patch.object(owner, name, value))
        yield


def measure(bug: str, options: argparse.Namespace) -> tuple[int, int]:
    """Return the number of finds, and the requests that they took."""
    is_mutant = bug in MUTANTS
    finds = requests = 0
    seeds = count(options.seed)
    with nullcontext(ReferenceAdapter(MUTANTS[bug].variant)) if is_mutant else closing(AdapterProcess(bug)) as adapter:
        while finds < options.finds and requests < options.requests:
            effort = max(options.requests - requests, rounds.ROUND_REQUESTS[0]) / rounds.REQUESTS
            judgement = judge_adapter(
                adapter, only=["random", "ticks"], effort=effort, seed=next(seeds), fail_fast=True, workers=1
            )
            requests += sum(part.requests for part in judgement.sampled)
            if judgement.verdict != "reject":
                if options.verbose:
                    print(" ", judgement)
                break
            finds += 1
            if options.verbose:
                finding = judgement.findings[0]
                print(f"  {requests:,}: {finding.title} ({finding.main.found_by})", flush=True)
    return finds, requests


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("bugs", nargs="+", metavar="BUG")
    parser.add_argument("--without", nargs="+", choices=IDEAS, default=["nothing"], help="a column for each idea")
    parser.add_argument("--finds", type=int, default=5, help="stop after this many finds")
    parser.add_argument("--requests", type=int, default=300_000, help="stop after about this many requests")
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    parser.add_argument("--verbose", action="store_true", help="show each find")
    options = parser.parse_args()
    print("bug", *(f"without {idea}" for idea in options.without), sep=" | ")
    for bug in options.bugs:
        cells = []
        for idea in options.without:
            with switch_off(idea):
                finds, requests = measure(bug, options)
            cells.append(f"{requests // finds:,} ({finds} finds)" if finds else f"miss in {requests:,}")
        print(bug, *cells, sep=" | ", flush=True)


if __name__ == "__main__":
    main()

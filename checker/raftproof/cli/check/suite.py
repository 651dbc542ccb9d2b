"""The report of `raftproof check` without bounds: a line for each exploration of the suite."""

import shlex
from collections.abc import Sequence
from typing import Any

from raftproof.engine import Result
from raftproof.raft.bounds import Bounds
from raftproof.raft.labels import RaftLabels
from raftproof.raft.properties.continuations import lifted_restrictions
from raftproof.raft.recovery.survey import SurveyCounts
from raftproof.raft.suite import SUITE, Exploration
from raftproof.raft.suite.results import SuiteResults, without_difference_property
from raftproof.report.document import result_document
from raftproof.report.wrapping import wrapped, wrapped_list
from raftproof.wording import counted

NAME_WIDTH = max(len(exploration.name) for exploration in SUITE)


def suite_as_commands(suite: Sequence[Exploration]) -> str:
    """Return a shell script with one command for each exploration."""
    lines = []
    for exploration in suite:
        also = "".join(f", also --property {shlex.quote(name)}" for name in exploration.also)
        lines.append(f"# {exploration.name}{also}")
        if exploration.fallback:
            lines.append(f"# if it cannot go term by term: {exploration.fallback.as_options()}")
        by_name = shlex.join(["--exploration", exploration.name])
        lines.append(f"raftproof check {by_name if exploration.tour else exploration.bounds.as_options()}")
    return "\n".join(lines)


def suite_title(suite: Sequence[Exploration]) -> str:
    title = f"Exploring {counted(len(suite), 'small cluster')} (* limits who is elected, or cuts links"
    if any(lifted_restrictions(exploration.restricted().bounds, exploration.also) for exploration in suite):
        title += ";\nfor the liveness properties, the links then heal and any server may campaign"
    return f"{title}):"


def exploration_line(exploration: Exploration, result: Result | None) -> str:
    """Return the line of an exploration that has ended; long bounds wrap. It has no result if its workers died."""
    if result is None:
        return f"  ? {exploration.name:{NAME_WIDTH}}  its workers died"
    lines = [verdict_line(exploration, result)]
    if result.counts and not result.counterexample:
        counts = SurveyCounts(**result.counts)
        exact = f"{counts.exact_cases:,} decided exactly, " if counts.exact_cases else ""
        lines.append(f"      lasting faults: {exact}{counts.sampled_cases:,} sampled")
    if result.clock_failure and not result.counterexample:
        lines += wrapped(f"The term-by-term search could not decide: {result.clock_failure}", "      ")
    return "\n".join(lines)


def verdict_line(exploration: Exploration, result: Result) -> str:
    statistics = f"{exploration.name:{NAME_WIDTH}} {result.states:7,} states {result.seconds:4.0f} s"
    if result.counterexample:
        return f"  ✗ {statistics}  {result.counterexample.violated} is violated"
    verdict = without_difference_property(result).verdict
    if verdict == "deviates":
        return f"  ≠ {statistics}  the specification forbids a step"
    if verdict == "holds" and exploration.tour:
        return f"  ✓ {statistics}  one run of {counted(result.depth, 'step')}, and each step off it"
    if verdict == "holds":
        explored = exploration if result.by_rounds else exploration.restricted()
        bounds = explored.bounds.in_brief(result.by_rounds)
        return "\n".join(wrapped_list(bounds.split(", "), ",", f"  ✓ {statistics}  "))
    return f"  ? {statistics}  {verdict}: {result.limit or 'a situation that should occur never did'}"


def exploration_documents(results: SuiteResults) -> list[dict[str, Any]]:
    """Return each exploration as JSON values, in the order of the suite."""
    documents = []
    for name, result in results.by_name.items():
        document = None
        if result:
            document = result_document(without_difference_property(result), RaftLabels())
            checked = [each.name for each in result.properties]
            if result.bounds and (lifted := lifted_restrictions(Bounds.from_dict(result.bounds), checked)):
                document["lifted"] = lifted
        documents.append({"name": name, "result": document})
    return documents

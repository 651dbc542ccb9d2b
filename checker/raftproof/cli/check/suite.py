"""The report of `raftproof check` without bounds: a line for each exploration of the suite."""

import shlex
from collections.abc import Sequence
from typing import Any

from raftproof.engine import Result
from raftproof.raft.labels import RaftLabels
from raftproof.raft.suite import SUITE, Exploration
from raftproof.raft.suite.results import SuiteResults, without_difference_property
from raftproof.report.document import result_document
from raftproof.report.wrapping import wrapped_list
from raftproof.wording import counted

NAME_WIDTH = max(len(exploration.name) for exploration in SUITE)


def suite_as_commands(suite: Sequence[Exploration]) -> str:
    """Return a shell script with one command for each exploration."""
    lines = []
    for exploration in suite:
        also = "".join(f", also --property {shlex.quote(name)}" for name in exploration.also)
        lines.append(f"# {exploration.name}{also}")
        by_name = shlex.join(["--exploration", exploration.name])
        lines.append(f"raftproof check {by_name if exploration.tour else exploration.bounds.as_options()}")
    return "\n".join(lines)


def suite_title(suite: Sequence[Exploration]) -> str:
    return f"Exploring {counted(len(suite), 'small cluster')} (* limits who is elected, or cuts links):"


def exploration_line(exploration: Exploration, result: Result | None) -> str:
    """Return the line of an exploration that has ended; long bounds wrap. It has no result if its workers died."""
    name = exploration.name.ljust(NAME_WIDTH)
    if result is None:
        return f"  ? {name}  its workers died"
    statistics = f"{name} {result.states:7,} states {result.seconds:4.0f} s"
    if result.counterexample:
        return f"  ✗ {statistics}  {result.counterexample.violated} is violated"
    verdict = without_difference_property(result).verdict
    if verdict == "deviates":
        return f"  ≠ {statistics}  the specification forbids a step"
    if verdict == "holds" and exploration.tour:
        return f"  ✓ {statistics}  one run of {counted(result.depth, 'step')}, and each step off it"
    if verdict == "holds":
        return "\n".join(wrapped_list(exploration.bounds.in_brief().split(", "), ",", f"  ✓ {statistics}  "))
    return f"  ? {statistics}  {verdict}: {result.limit or 'a situation that should occur never did'}"


def exploration_documents(results: SuiteResults) -> list[dict[str, Any]]:
    """Return each exploration as JSON values, in the order of the suite."""
    documents = []
    for name, result in results.by_name.items():
        document = None
        if result:
            document = result_document(without_difference_property(result), RaftLabels())
        documents.append({"name": name, "result": document})
    return documents

"""The lines that `raftproof check` prints while it works its way up from small bounds to the requested ones."""

from collections.abc import Sequence

from raftproof.checking.raft.bounds import ANY
from raftproof.checking.raft.liveness.continuations import lifting_text
from raftproof.checking.raft.rules_loader import design_suffix
from raftproof.checking.raft.stages.default_bounds import QUICK_S, estimate_seconds
from raftproof.checking.raft.stages.pipeline import LevelResult
from raftproof.checking.raft.stages.raft_check import RaftCheck
from raftproof.checking.report.text import MARKS
from raftproof.common.report.wrapping import wrapped, wrapped_list
from raftproof.common.wording import counted, counted_states

LEVEL_MARKS = MARKS | {"vacuous": "-"}

LONG_CHECK = (
    "This check will probably be long: a minute or far more, unless it finds a violation. Fewer --servers, --terms or "
    "--writes make it much shorter."
)


def requested_words(problem: RaftCheck) -> str:
    return problem.as_requested(problem.bounds).in_words() + design_suffix(problem.design)


def levels_title(plan: Sequence[RaftCheck]) -> str:
    lines = wrapped_list(f"{requested_words(plan[-1])}.".split(", "), ",", "Checking ")
    lines += wrapped(lifting_text(plan[-1].bounds, plan[-1].properties, plan[-1].design))
    if estimate_seconds(plan[-1]) > QUICK_S:
        lines += wrapped(LONG_CHECK)
    if len(plan) > 1:
        lines += wrapped(f"The check starts small, and reaches these bounds in {len(plan)} passes:")
    return "\n".join(lines)


def level_words(level: LevelResult) -> str:
    """Return the size of the cluster, and the bounds that may differ between levels."""
    return f"{counted(level.bounds.servers, 'server')}, {growing_bounds(level)}"


def growing_bounds(level: LevelResult) -> str:
    bounds = level.bounds
    is_unlimited = (level.result.covers_any_number and bounds.crashes > 0) or level.result.bounds["crashes"] == ANY
    crashes = "any number of crashes" if is_unlimited else counted(bounds.crashes, "crash", "crashes")
    return f"{counted(bounds.terms, 'term')}, {counted(bounds.writes, 'write')}, {crashes}"


def level_line(level: LevelResult) -> str:
    result = level.result
    outcome = {"vacuous": "no violation, but vacuous", "inconclusive": "stopped"}.get(result.verdict, result.verdict)
    if result.counterexample and any(checked.verdict == "deviates" for checked in result.properties):
        outcome = "deviates, and is violated with other bounds"  # the search leaves the bounds after a deviation
    elif result.verdict == "inconclusive" and result.complete:
        outcome = "no violation, but undecided for more events"
    states = f"{counted_states(result.states, result.is_abstract)}, " if result.states else ""
    text = f"{growing_bounds(level)}: {outcome} ({states}{result.seconds:.0f} s)"
    return "\n".join(wrapped(text, f"  {LEVEL_MARKS[result.verdict]} "))

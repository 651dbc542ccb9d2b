"""The report of `raftproof check` without bounds: a line for each exploration, and a summary of their bounds."""

import shlex
from collections.abc import Sequence
from typing import Any

from raftimpl.description import STANDARD, Description
from raftproof.checking.engine import Mode, ResultData
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.liveness.continuations import lifted_restrictions
from raftproof.checking.raft.liveness.recovery_survey import SurveyCounts
from raftproof.checking.raft.notation import RaftLabels
from raftproof.checking.raft.rules_loader import design_text
from raftproof.checking.raft.suite import SUITE, Exploration
from raftproof.checking.raft.suite.results import SuiteResults, without_difference_property
from raftproof.checking.raft.suite.runner import SuiteRun
from raftproof.checking.report.commands.raft_check import recovery_summary
from raftproof.checking.report.json_and_itf import result_document
from raftproof.common.report.model import Block, InlineList, ReportRow, row_prefix
from raftproof.common.report.wrapping import text_columns, wrapped, wrapped_list
from raftproof.common.verdict import POSITIVE
from raftproof.common.wording import counted, counted_states, sentence

NAME_WIDTH = max(len(exploration.name) for exploration in SUITE)


def suite_as_commands(
    suite: Sequence[Exploration], only: Sequence[str], mode: Mode | None, arguments: Sequence[str]
) -> str:
    """Return a shell script with one command for each exploration, with the bounds that the suite asks for in `mode`.

    Each command gets the user's `arguments`, such as --rules, and those of the properties in `only` that it can check.
    """
    run = SuiteRun(design=STANDARD, only=only, mode=mode, symmetry=True)
    lines = []
    for exploration in suite:
        problem = run.problem_of(exploration, known=())
        also = "".join(f", also --property {shlex.quote(name)}" for name in exploration.also)
        lines.append(f"# {exploration.name}{also}")
        if problem.fallback:
            lines.append(f"# fallback if the term-by-term search gives up: {problem.fallback.as_options()}")
        bounds = problem.as_requested(problem.bounds)
        words = bounds.as_arguments() if exploration.is_exhaustive else ["--exploration", exploration.name]
        for name in only:
            if name in (*exploration.properties, *exploration.must_reach):
                words += ["--property", name]
        lines.append(shlex.join(["raftproof", "check", *words, *arguments]))
    return "\n".join(lines)


def suite_rows(suite: Sequence[Exploration], results: SuiteResults, design: Description) -> list[Block]:
    """Return the rows that summarize the bounds of the explorations that have a result."""
    finished = [(part, result) for part in suite if (result := results.by_name[part.name]) is not None]
    # An exploration that could not go term by term has used its smaller, restricted bounds.
    explored = [(part if result.by_epochs else part.restricted()) for part, result in finished]
    exhaustive = [part for part in explored if part.is_exhaustive]
    sentences = []
    if exhaustive:
        servers = counted(max(part.bounds.all_servers for part in exhaustive), "server")
        terms = counted(max(part.bounds.terms for part in exhaustive), "term")
        restricted = sum(bool(part.bounds.candidates or part.bounds.cut) for part in exhaustive)
        sentences.append(f"{counted(len(exhaustive), 'exploration')} of at most {servers} and {terms} (see --list)")
        if restricted:
            sentences.append(f"in {counted(restricted, 'exploration')}, links are cut or only some servers campaign")
    if tours := sum(part.tour is not None for part in explored):
        sentences.append(f"{counted(tours, 'scripted run')}, plus all one-step detours")
    if runs := sum(result.sampled_runs for _, result in finished):
        sentences.append(f"{counted(runs, 'sampled run')} (random runs within random bounds, not exhaustive)")
    if not design.is_standard:
        sentences.append(design_text(design))
    rows: list[Block] = [ReportRow("bounds", ";\n".join(sentences))]
    if any(lifted_restrictions(part.bounds, part.also) for part in exhaustive):
        rows.append(ReportRow("note", "for liveness checks, cut links heal and any server may campaign"))
    if not results.overall.complete:
        plain = [(part, without_difference_property(result)) for part, result in finished if not result.warning]
        held = [part.name for part, result in plain if result.conclusion.is_positive]
        rows.append(InlineList(held, ",", row_prefix("hold")))
    return rows


def first_narrowed(suite: Sequence[Exploration], results: SuiteResults) -> Exploration | None:
    """Return the first exploration that was decided only within smaller bounds."""
    for part in suite:
        result = results.by_name[part.name]
        if result is not None and result.narrowings:
            return part
    return None


def exploration_line(exploration: Exploration, result: ResultData | None) -> str:
    """Return the line of an exploration that has ended; long bounds wrap. It has no result if its workers died."""
    if result is None:
        return f"  ? {exploration.name:{NAME_WIDTH}}  its workers died"
    lines = [verdict_line(exploration, result)]
    if result.counts and not result.counterexample:
        lines += wrapped(recovery_summary(SurveyCounts(**result.counts)), "      ")
    if result.warning and not result.counterexample:
        lines += wrapped(sentence(result.warning), "      ")
    for reduction in result.narrowings:
        lines += wrapped(sentence(str(reduction)), "      ")
    return "\n".join(lines)


def verdict_line(exploration: Exploration, result: ResultData) -> str:
    verdict = without_difference_property(result).verdict
    if result.counterexample:
        mark, text = "✗", f"{result.counterexample.violated} is violated"
    elif verdict == "deviates":
        mark, text = "≠", "the specification forbids a step"
    elif verdict == "inconclusive" and result.complete:
        mark, text = "?", "decided only within smaller bounds"
    elif verdict not in POSITIVE:
        mark, text = "?", f"{verdict}: {result.limit or 'an expected situation never occurred'}"
    elif exploration.seeds:
        mark, text = "✓", f"{counted(result.sampled_runs, 'sampled run')} within random bounds"
    elif exploration.tour:
        mark, text = "✓", f"one run of {counted(result.depth, 'step')}, plus all one-step detours"
    else:
        explored = exploration if result.by_epochs else exploration.restricted()
        mark, text = "✓", explored.bounds.in_brief(result.by_epochs)
    states = counted_states(result.states, result.is_abstract)
    statistics = f"{exploration.name:{NAME_WIDTH}} {states:>22} {result.seconds:4.0f} s"
    prefix = f"  {mark} {statistics}  "
    if len(prefix) + len(text) <= text_columns():
        return prefix + text
    return "\n".join([*wrapped(statistics, f"  {mark} "), *wrapped_list(text.split(", "), ",", " " * 6)])


def exploration_documents(results: SuiteResults) -> list[dict[str, Any]]:
    """Return each exploration as JSON values, in the order of the suite."""
    documents = []
    for name, result in results.by_name.items():
        document = None
        if result is not None:
            document = result_document(without_difference_property(result), RaftLabels())
            checked = [checked.name for checked in result.properties]
            if result.bounds and (lifted := lifted_restrictions(Bounds.from_dict(result.bounds), checked)):
                document["lifted"] = lifted
        documents.append({"name": name, "result": document})
    return documents

"""Coverage: the rules and branches of the core that a check never ran.

The judged steps are executed again under coverage.py. So steps beyond the bounds do not count, and neither do the
runs that a property makes on its own.
"""

import inspect
import json
import linecache
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import cache, lru_cache, partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING, Any, NamedTuple

from raftimpl.core import flow, members, raft
from raftimpl.core.raft import Raft
from raftimpl.description import Description
from raftimpl.description.lineage import is_ours
from raftimpl.timed_design import TimerExpired
from raftproof.checking.engine.result import Arc, Covered, ResultData
from raftproof.checking.engine.semantics import execute_step
from raftproof.checking.raft.bounds import Bounds
from raftproof.checking.raft.coverage.situations import duplicates_among, situations_of
from raftproof.checking.raft.own_timers import TimerStarted
from raftproof.checking.raft.process import ModelNode, RaftProcess, at_rest
from raftproof.checking.raft.rule_effects import differ
from raftproof.model import Property, Step, sometimes

if TYPE_CHECKING:
    import coverage

DIFFERS = "A step differs from Raft's"

CALLED = "called the rule "
"""The prefix that marks an item of `Result.covered` as the name of an overridden rule that was called."""

CORE = {module.__name__: module for module in (raft, flow, members)}
"""The modules of the core that define Raft's rules, and whose coverage is measured."""

OPTIONS = {
    r"joint|outgoing": "--changes 1 --joint",
    r"pre_?vote|ignores_candidate": "--pre-vote",
    r"must_campaign": "--changes 2 --spares 1 --learners --terms 4",
    r"transfer|timeout_?now|take_over": "--transfers 1 --terms 2",
    r"check_?quorum|step_down_in_term": "--quorum-timeouts 1",
    r"snapshot|compact|restored|installed": "--compactions 1 --heartbeats 1",
    r"(\b|_)read": "--reads 1",
    r"forwarded|to_leader|client_request": "--writes 1 --forwarding",
    r"configuration|change|number_of_ids|committed_in_term": "--changes 2 --spares 1 --learners",
    r"may_write_last|lacks_only_new": "--crashes 1 --lost-entries",
    r"heartbeat": "--heartbeats 1",
    r"reject|conflict|log_matches": "--terms 3",
}
"""The options to suggest for uncovered code, by a pattern that its source matches. The first match counts."""


class UncoveredRule(NamedTuple):
    """A rule that never ran, or a branch of one, from `line` on."""

    rule: str
    file: str
    line: int
    is_whole_rule: bool
    options: str
    """The command-line options that would make a check run this code; empty if none are known."""

    @property
    def is_own(self) -> bool:
        """Whether a variant has changed this rule. Only the name of a changed rule includes its class."""
        return "." in self.rule


class Coverage(NamedTuple):
    """How many rules and statements a check has run, and which it has missed. `raise` statements do not count."""

    rules: int
    rules_run: int
    statements: int
    statements_run: int
    gaps: tuple[UncoveredRule, ...]


def differs_from_raft(bounds: Bounds, design: Description, runs_own_timers: bool = False) -> Property:
    """Return the property that changed rules sometimes have an effect. Otherwise the verdict is about `Raft`.

    Only Raft's own fields and outputs count, because a field that the rules add has no effect by itself. A check that
    `runs_own_timers` is about changed rules, even if all steps of the core are Raft's. So is a check of a design that
    omits a feature, because each state is tried with the requests that it refuses.
    """
    original = RaftProcess(bounds.raft(), bounds)
    changed = cache(lambda: RaftProcess(bounds.raft(design), bounds))

    def step_differs(before: ModelNode, input: Any, step: Any) -> bool:
        standard = Step(before) if isinstance(input, TimerExpired) else execute_step(original, before, input)
        is_refused_by_both = isinstance(step, Exception) and isinstance(standard, Exception)
        return not is_refused_by_both and differ(without_choices(step), without_choices(standard))

    @cache
    def refuses_more(node: ModelNode) -> bool:
        """Return whether the design ignores an input that Raft would not ignore. The search takes no such step."""
        ignored = changed().ignored_inputs(node)
        return any(step_differs(node, input, execute_step(changed(), node, input)) for input in ignored)

    def differs(before: ModelNode, input: Any, step: Any) -> bool:
        return runs_own_timers or bool(design.omits) or step_differs(before, input, step) or refuses_more(step.state)

    return sometimes(DIFFERS, differs, "step", symmetric=True)


def with_difference(result: ResultData) -> ResultData:
    """Note that a step has differed from Raft's in a run that a property has made on its own."""
    properties = (
        replace(checked, verdict="holds", witness_depth=0)
        if (checked.name, checked.verdict) == (DIFFERS, "missing")
        else checked
        for checked in result.properties
    )
    return replace(result, properties=tuple(properties))


def without_choices(step: Any) -> object:
    """Return a step without what only the model adds: a pending crash point, `hears_leader` and started timers."""
    if not hasattr(step, "state"):
        return step
    outputs = tuple(output for output in step.outputs if not isinstance(output, TimerStarted))
    return step._replace(state=at_rest(step.state), outputs=outputs)


def covered_by(
    bounds: Bounds, design: Description, is_exhaustive: bool, traces: bool, steps: Iterable[tuple[int, Any, Any]]
) -> Covered:
    """Return the situations of steps, given as (pid, node, input), and with `traces` also their arcs.

    Inputs without an effect on these nodes count too.
    """
    inputs = defaultdict(list)
    for _, node, input in steps:
        inputs[node].append(input)
    process = RaftProcess(bounds.raft(design), bounds)
    # A tour never continues after a duplicate, so it would not see the harm that the duplicate does.
    duplicates = duplicates_among(process, inputs) if is_exhaustive else ()
    if traces or not is_exhaustive:  # the tours reach all their situations, so other explorations save the time
        for node, given in inputs.items():
            given += process.ignored_inputs(node)
    arcs = arcs_of(bounds, design, inputs) if traces else ()
    return frozenset((*arcs, *duplicates, *situations_of(bounds, inputs, is_exhaustive)))


def arcs_of(bounds: Bounds, design: Description, inputs: Mapping[ModelNode, Iterable[Any]]) -> Covered:
    """Return the arcs that nodes take with their inputs, and the overridden rules that they call."""
    process = RaftProcess(bounds.raft(design), bounds)
    calls = record_calls(process.raft, design.changed_rules)
    files = source_files(design)
    with new_measurement(files.values()) as measurement:
        with measurement.collect():
            bounds.raft(design)
            process.raft.start(0)
            for node in inputs:
                process.require_refusals(node.server)
            steps = [execute_step(process, node, input) for node in inputs for input in inputs[node]]
            reached: set[Any] = {step.state for step in steps if isinstance(step, Step)}  # a refusal may raise
        if uncalled_rules(calls, design):  # a rule may run only to refuse a request, in a state that no step leaves
            for node in reached - inputs.keys():
                process.ignored_inputs(node)
        data = measurement.get_data()
        return frozenset((module, *arc) for module, file in files.items() for arc in data.arcs(file) or ()) | calls


def record_calls(rules: Raft, names: Iterable[str]) -> set[str]:
    """Return a set that collects the calls of some rules. Arcs would miss a lambda, or a class from a notebook."""
    calls = set()

    def call(name: str, rule: Callable[..., Any], /, *arguments: Any, **keywords: Any) -> Any:
        calls.add(CALLED + name)
        return rule(*arguments, **keywords)

    vars(rules).update({name: partial(call, name, getattr(rules, name)) for name in names})
    return calls


def uncalled_rules(covered: Collection[Arc | str], design: Description) -> list[str]:
    """Return the names of the overridden rules that no covered step has called."""
    return [name for name in design.changed_rules if CALLED + name not in covered]


def coverage_of(arcs: Iterable[Arc], design: Description, bounds: Bounds | None = None) -> Coverage:
    """Return the coverage of the core and of a variant's own rules. Options within `bounds` are not suggested."""
    gaps: list[UncoveredRule] = []
    summaries = []
    for file, rule, report in reports_of_rules(arcs, design):
        summaries.append(report["summary"])
        if not report["executed_lines"]:
            gaps.append(
                UncoveredRule(rule, file, report["missing_lines"][0], True, options_for(rule.split(".")[-1], bounds))
            )
            continue
        for line, source in missing_branches(file, report):
            gaps.append(UncoveredRule(rule, file, line, False, options_for(f"{rule.split('.')[-1]} {source}", bounds)))
    return Coverage(
        rules=len(summaries),
        rules_run=sum(summary["covered_lines"] > 0 for summary in summaries),
        statements=sum(summary["num_statements"] for summary in summaries),
        statements_run=sum(summary["covered_lines"] for summary in summaries),
        gaps=tuple(gaps),
    )


def missing_branches(file: str, report: dict[str, Any]) -> Iterator[tuple[int, str]]:
    """Yield the first line and the source of each branch that was not taken, without those inside another one."""
    for condition, target in report["missing_branches"]:
        source = linecache.getline(file, condition)
        if source.lstrip().startswith("case "):
            if target == condition + 1:  # the other way only leads to the next case
                yield target, source
        elif condition in report["executed_lines"]:
            line = target if target in report["missing_lines"] else condition
            yield line, source + linecache.getline(file, line)


def reports_of_rules(arcs: Iterable[Arc], design: Description) -> Iterator[tuple[str, str, dict[str, Any]]]:
    """Yield the file, name and coverage report of each rule in use. An overridden rule's name includes its class."""
    classes = {cls.__name__ for cls in design.rules.__mro__}
    for module, file in source_files(design).items():
        taken = [(source, target) for name, source, target in arcs if name == module]
        reports = reports_of_core(file, frozenset(taken)) if module in CORE else reports_of_functions(file, taken)
        for name, report in reports.items():
            owner, _, rule = name.rpartition(".")
            current = getattr(design.rules, rule, None)
            is_replaced = getattr(current, "__qualname__", name) != name and not is_ours(current)
            is_in_use = report["executed_lines"] or (report["missing_lines"] and not is_replaced)
            if rule and is_in_use and (module in CORE or owner in classes):
                yield file, rule if module in CORE else name, report
            elif rule and report["executed_lines"]:  # a function, or a method of another class, that the rules call
                yield file, name if owner else f"{Path(file).stem}.{name}", report


@lru_cache(maxsize=256)
def reports_of_core(file: str, taken: frozenset[tuple[int, int]]) -> dict[str, dict[str, Any]]:
    """Return `reports_of_functions` for a file of the core, cached because many explorations take the same arcs."""
    return reports_of_functions(file, list(taken))


def reports_of_functions(file: str, taken: list[tuple[int, int]], *excluded: str) -> dict[str, dict[str, Any]]:
    """Return coverage.py's report on each function of a file, by its qualified name, if these arcs were taken.

    Lines that match one of the patterns `excluded` do not count.
    """
    with new_measurement([file], *excluded) as measurement, TemporaryDirectory() as directory:
        measurement.get_data().add_arcs({file: taken})
        path = Path(directory) / "coverage.json"
        measurement.json_report([file], outfile=str(path))
        (of_file,) = json.loads(path.read_bytes())["files"].values()
    return dict(of_file["functions"])


def source_files(design: Description) -> dict[str, str]:
    """Return the files of a variant, its bases and the core, by module. Workers may have them in other directories."""
    files = {name: str(Path(inspect.getfile(module)).resolve()) for name, module in CORE.items()}
    for cls in (cls for cls in design.rules.__mro__ if not is_ours(cls)):
        with suppress(TypeError, OSError):  # a class without a source file
            file = Path(inspect.getsourcefile(cls) or "")
            if file.is_file():
                files[cls.__module__] = str(file.resolve())
    return files


@contextmanager
def new_measurement(files: Iterable[str], *excluded: str) -> Iterator[coverage.Coverage]:
    import coverage  # most commands that import this module measure nothing

    patterns = [re.sub(r"[\[\]*]", "?", file) for file in files]
    measurement = coverage.Coverage(data_file=None, config_file=False, branch=True, include=patterns)
    # Since Python 3.14, the default core is sys.monitoring, which records no arc for entering a function.
    measurement.set_option("run:core", "ctrace")
    measurement.set_option("run:disable_warnings", ["no-data-collected", "no-ctracer"])
    measurement.set_option("report:exclude_lines", [r"^\s*raise\b", *excluded])  # a step that raises is a violation
    try:
        yield measurement
    finally:
        measurement.get_data().close(force=True)  # an SQLite database in memory


def options_for(words: str, bounds: Bounds | None) -> str:
    """Return the options that would cover a piece of source code, except those that the bounds already include."""
    options = next((options for pattern, options in OPTIONS.items() if re.search(pattern, words.lower())), "")
    if bounds is None:
        return ""
    lacking = []
    for option in re.finditer(r"--(?P<name>[a-z-]+)(?: (?P<least>\d+))?", options):
        least = int(option["least"] or 1)  # a flag counts as 0 or 1
        if getattr(bounds, option["name"].replace("-", "_")) < least:
            lacking.append(option.group())
    return " ".join(lacking)

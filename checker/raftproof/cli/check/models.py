"""The report of `raftproof check` and `simulate` on a model of the user."""

from collections.abc import Iterable, Iterator
from pathlib import Path
from types import CodeType
from typing import Any, NamedTuple

from raftproof.cli.check.report import ResultReport, file_stem, save_pictures
from raftproof.engine import Result, Simulation
from raftproof.engine.result import Arc
from raftproof.engine.semantics import Semantics, execute_inputs, execute_start, execute_step
from raftproof.model import Value
from raftproof.model.actions import SharedVariables
from raftproof.model.files import MODULE, ModelFile
from raftproof.raft.coverage.source import new_measurement, reports_of_functions
from raftproof.report import PlainLabels, result_document, result_text
from raftproof.report.document import counterexample_document
from raftproof.report.narration.narrator import Narrator
from raftproof.report.steps_text import counterexample_text
from raftproof.report.text import row

NO_STEP = r"^\s*return( None| DEFER)?\s*(#.*)?$"
"""Lines that coverage leaves out: a search need not record an input that has no effect."""


class ActionLabels(PlainLabels):
    """Labels for shared variables, whose only process is not a part of the user's model."""

    def process(self, pid: int) -> str:
        return "action"


class ModelCoverage(NamedTuple):
    """The statements of the functions that steps call or name, without `raise` and NO_STEP; those that never ran."""

    statements: int
    missing_lines: list[int]


def narrator_of(model: ModelFile) -> Narrator:
    has_actions = isinstance(model.system.processes[0], SharedVariables)
    return Narrator(model.properties, ActionLabels() if has_actions else None)


def arcs_in(model: ModelFile, steps: Iterable[tuple[int, Value, Value]]) -> frozenset[Arc]:
    """Return the arcs in the file of a model that steps take, given as (pid, state, input)."""
    file = str(model.path.resolve())
    processes = model.system.processes
    with new_measurement([file]) as measurement:
        with measurement.collect():
            states = {(pid, execute_start(process, pid).state) for pid, process in enumerate(processes)}
            for pid, before, input in steps:
                step = execute_step(processes[pid], before, input)
                states.add((pid, getattr(step, "state", before)))
            for pid, state in states:
                execute_inputs(processes[pid], state)
        return frozenset((MODULE, *arc) for arc in measurement.get_data().arcs(file) or ())


def coverage_in(model: ModelFile, arcs: Iterable[Arc]) -> ModelCoverage:
    taken = [(source, target) for _, source, target in arcs]
    reports = reports_of_functions(str(model.path.resolve()), taken, NO_STEP)
    entered = {-source for source, _ in taken if source < 0}
    functions = code_in(compile(model.path.read_bytes(), model.path, "exec"))
    named = {name for code in functions if code.co_firstlineno in entered for name in code.co_names}
    called = [
        report
        for name, report in reports.items()
        if name and (report["executed_lines"] or name.rpartition(".")[2] in named)
    ]
    missing = sorted(line for report in called for line in report["missing_lines"])
    return ModelCoverage(sum(report["summary"]["num_statements"] for report in called), missing)


def code_in(code: CodeType) -> Iterator[CodeType]:
    """Yield the code of all functions, lambdas and classes in some code."""
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from code_in(constant)


def model_report(model: ModelFile, result: Result | Simulation, directory: Path | None) -> ResultReport:
    """Return the report of a result, and save the pictures of its counterexample in the directory."""
    narrator = narrator_of(model)
    document: dict[str, Any] = result_document(result, narrator.labels) | {"model": str(model.path)}
    lines = [result_text(result, f"those of {model.path}")]
    covered = coverage_in(model, result.arcs) if isinstance(result, Result) and result.arcs else None
    if covered and covered.statements:
        document["coverage"] = covered._asdict()
        ran = f"{covered.statements - len(covered.missing_lines)} of {covered.statements} statements ran"
        missing = ", ".join(map(str, covered.missing_lines))
        lines += row("coverage", f"{ran}; never these lines of {model.path.name}: {missing}" if missing else ran)
    if found := result.counterexample:
        source = next((each.source for each in result.properties if each.name == found.violated), "")
        narration = narrator.counterexample(found, source, Semantics(model.system).first_steps)
        document["counterexample"] = counterexample_document(found, narration)
        lines += ["", counterexample_text(found, narration), ""]
        if directory:
            path = directory / file_stem(f"{model.path.stem} {found.violated}")
            save_pictures(found, narration, path)
            lines.append(f"To see it: open {path}.html")
        else:
            lines.append("For a picture, give --save DIR.")
    return ResultReport(document, "\n".join(lines))

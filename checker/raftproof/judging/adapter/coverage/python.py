"""Read the data that coverage.py has recorded in a Python adapter."""

import json
import linecache
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from raftproof.judging.adapter.coverage.recording import PYTHON_DATA, CoverageRecording
from raftproof.judging.adapter.coverage.uncovered_code import CodeBlock, MeasuredFunction, NoCoverageError


def read_python_functions(recording: CoverageRecording) -> list[MeasuredFunction]:
    """Return the coverage of each function in the packages that the user has named. Raises NoCoverageError."""
    import coverage  # only a run with --coverage needs it

    measurement = coverage.Coverage(data_file=recording.directory / PYTHON_DATA, config_file=False, branch=True)
    measurement.set_option("run:disable_warnings", ["couldnt-parse"])
    path = recording.directory / "coverage.json"
    files = {}
    try:
        measurement.combine([str(file) for file in recording.files(f"{PYTHON_DATA}.*")], keep=True)
        if measurement.get_data().measured_files():
            measurement.json_report(outfile=str(path), ignore_errors=True)
            files = json.loads(path.read_bytes())["files"]
    except coverage.CoverageException as error:
        raise NoCoverageError(f"coverage.py failed: {error}") from error
    finally:
        measurement.get_data().close(force=True)
    functions = [
        measured_function(str(Path(file).absolute()), name, report)
        for file, reports in files.items()
        for name, report in reports["functions"].items()
        if name and report["summary"]["num_statements"]  # the empty name stands for the code outside functions
    ]
    if not functions:
        names = ", ".join(recording.packages)
        raise NoCoverageError(f"the adapter imported no function from {names}; expected the library's import name")
    return functions


def measured_function(file: str, name: str, report: Mapping[str, Any]) -> MeasuredFunction:
    source = [line.rstrip() for line in linecache.getlines(file)]
    executed, missing = set(report["executed_lines"]), set(report["missing_lines"])
    blocks = [
        CodeBlock(line, line, 1, line in executed, bool(re.match(r"\s*(raise|assert False)\b", source[line - 1])))
        for line in sorted(executed | missing)
    ]
    one_way = {
        line for line, target in report.get("missing_branches", ()) if line in executed and target not in missing
    }
    return MeasuredFunction(file, name, report.get("start_line", blocks[0].line), blocks, source, sorted(one_way))

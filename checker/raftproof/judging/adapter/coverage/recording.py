"""Make adapter processes record their code coverage, which every coverage tool writes when its process exits.

Environment variables switch on Go's built-in coverage and Python's coverage.py. In other languages, the user's build or
command does that. Each process gets its own directory, so that we notice if one ends without writing its data.
"""

import json
import os
from pathlib import Path
from tempfile import mkdtemp
from typing import NamedTuple

GO_METADATA = "covmeta.*"
"""The name pattern of the metadata file that a program built with `go build -cover` writes when it starts."""

GO_COUNTERS = "covcounters.*"
PYTHON_DATA = "arcs"

NORMAL_EXIT = "exited"
"""The name of a file that marks a normal exit, since we do not see the data of the tools that the user has set up."""


class ProcessRecording(NamedTuple):
    """The directory of one adapter process, and the environment in which to start the process."""

    directory: Path
    environment: dict[str, str]

    def note_exit(self, code: int) -> None:
        if code == 0:
            (self.directory / NORMAL_EXIT).touch()


class CoverageRecording(NamedTuple):
    """Where the adapter processes write their coverage data, and what the user wants to measure.

    `lcov_command` is a shell command that prints the coverage as LCOV, after all processes have ended.
    """

    directory: Path
    packages: tuple[str, ...] = ()
    lcov_command: str | None = None

    @property
    def is_active(self) -> bool:
        """Whether the adapter may be recording coverage, and so needs time to write the data when it exits."""
        return bool(self.packages or self.lcov_command or self.files(GO_METADATA))

    def files(self, pattern: str) -> list[Path]:
        return sorted(self.directory.glob(f"*/{pattern}"))

    def count_processes_without(self, pattern: str) -> int:
        return sum(directory.is_dir() and not any(directory.glob(pattern)) for directory in self.directory.iterdir())

    def prepare_process(self) -> ProcessRecording:
        directory = Path(mkdtemp(dir=self.directory))
        environment = os.environ | {"GOCOVERDIR": str(directory)}
        if self.packages:  # tracing slows Python down, so it is not the default
            sources = [Path(name).stem if Path(name).is_file() else name for name in self.packages]
            settings = {"branch": True, "parallel": True, "source": sources, "data_file": str(directory / PYTHON_DATA)}
            lines = [f"{name} = {json.dumps(value, ensure_ascii=False)}" for name, value in settings.items()]
            configuration = directory / "coverage.toml"
            configuration.write_text("\n".join(["[tool.coverage.run]", *lines]), encoding="utf-8")
            environment["COVERAGE_PROCESS_START"] = str(configuration)
            environment.pop("COVERAGE_PROCESS_CONFIG", None)  # set if raftproof itself is measured, and would win
        return ProcessRecording(directory, environment)

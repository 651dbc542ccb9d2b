"""Make adapter processes record their code coverage, with Go's built-in coverage or with Python's coverage.py.

Both tools are switched on by environment variables and write their data when the process exits, so an adapter needs no
code for this. Each process gets its own directory, so that we notice if one exits without writing its data.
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


class CoverageRecording(NamedTuple):
    """Where the adapter processes write their coverage data, and which packages the user wants to measure."""

    directory: Path
    packages: tuple[str, ...] = ()

    @property
    def is_active(self) -> bool:
        """Whether the adapter may be recording coverage, and so needs time to write the data when it exits."""
        return bool(self.packages or self.files(GO_METADATA))

    def files(self, pattern: str) -> list[Path]:
        return sorted(self.directory.glob(f"*/{pattern}"))

    def prepare_process(self) -> dict[str, str]:
        """Create the directory for one more process; return the environment in which to start the process."""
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
        return environment

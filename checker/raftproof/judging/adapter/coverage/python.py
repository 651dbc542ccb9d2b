"""Let coverage.py convert the data that it has recorded in a Python adapter to LCOV."""

from raftproof.judging.adapter.coverage.recording import PYTHON_DATA, CoverageRecording
from raftproof.judging.adapter.coverage.uncovered_code import NoCoverageError


def python_lcov(recording: CoverageRecording) -> str:
    """Return the coverage of the packages that the user has named. Raises NoCoverageError."""
    import coverage  # only a run with --coverage needs it

    measurement = coverage.Coverage(data_file=recording.directory / PYTHON_DATA, config_file=False, branch=True)
    measurement.set_option("run:disable_warnings", ["couldnt-parse"])
    path = recording.directory / "coverage.lcov"
    try:
        measurement.combine([str(file) for file in recording.files(f"{PYTHON_DATA}.*")], keep=True)
        if not measurement.get_data().measured_files():
            names = ", ".join(recording.packages)
            raise NoCoverageError(f"the adapter imported no function from {names}; expected the library's import name")
        measurement.lcov_report(outfile=str(path), ignore_errors=True)
    except coverage.CoverageException as error:
        raise NoCoverageError(f"coverage.py failed: {error}") from error
    finally:
        measurement.get_data().close(force=True)
    return path.read_text(encoding="utf-8")

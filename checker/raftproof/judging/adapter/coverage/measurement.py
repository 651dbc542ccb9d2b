"""Turn the data that the adapter processes have recorded into the coverage of the library."""

from raftproof.judging.adapter.coverage.go import read_go_functions
from raftproof.judging.adapter.coverage.python import read_python_functions
from raftproof.judging.adapter.coverage.recording import GO_COUNTERS, GO_METADATA, PYTHON_DATA, CoverageRecording
from raftproof.judging.adapter.coverage.uncovered_code import CodeCoverage, NoCoverageError, summarize_coverage

GO_ADVICE = "For Go, build the adapter with `go build -cover -coverpkg=.,LIBRARY/...`"


def measure_coverage(recording: CoverageRecording, command: str) -> CodeCoverage:
    """Return the library's code coverage. Call this after all adapter processes have ended.

    If coverage cannot be measured, the result says why. No exception is raised, so that the user still gets a verdict.
    """
    try:
        if recording.files(GO_METADATA):
            tool, data, functions = "go build -cover", GO_COUNTERS, read_go_functions(recording, command)
        elif recording.files(f"{PYTHON_DATA}.*"):
            tool, data, functions = "coverage.py", f"{PYTHON_DATA}.*", read_python_functions(recording)
        else:
            python_advice = (
                "install coverage.py 7.13 or later for the adapter, and let the adapter exit when its stdin ends"
                if recording.packages
                else "give --coverage PACKAGE"
            )
            raise NoCoverageError(f"the adapter recorded no coverage. {GO_ADVICE}; for Python, {python_advice}")
    except NoCoverageError as error:
        return CodeCoverage(not_measured=str(error))
    processes = {path for path in recording.directory.iterdir() if path.is_dir()}
    return summarize_coverage(tool, functions, len(processes - {file.parent for file in recording.files(data)}))

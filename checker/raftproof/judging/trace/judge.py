"""Judge a trace, which is a file or a sequence of records."""

import time
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any

from raftproof.common.errors import FormatError, UsageError
from raftproof.common.line_reader import Lines, Record, open_lines, record_lines
from raftproof.common.saved_files import FileKind, explain_wrong_kind
from raftproof.judging.judgement import JudgeInterrupt, JudgementData, Violation, describe_allowed, describe_unallowed
from raftproof.judging.monitors.contract import RAFT_CONTRACT, Contract
from raftproof.judging.monitors.current_step import TraceFile
from raftproof.judging.monitors.validator import AGAINST
from raftproof.judging.trace.etcd.validator import GUESS_NAMES, EtcdTraceValidator
from raftproof.judging.trace.formats import FormatName, detect_format
from raftproof.judging.trace.own_format import TraceValidator, read_header
from raftproof.judging.trace.recording import Recording
from raftproof.judging.trace.server_files import ServerFiles, is_server_file
from raftproof.model import Network
from raftproof.oracle.errors import InconclusiveError
from raftproof.oracle.trace_format import TraceHeader

PROGRESS_EVERY = 1_000

NOT_MERGEABLE = (
    "only the files of `raftserver serve --trace` can be merged: expected one file with the steps of all servers, "
    "in time order"
)

Validator = TraceValidator | EtcdTraceValidator


def check_trace(
    source: str | Path | Sequence[str | Path] | Iterable[Record],
    format: FormatName | None,
    network: Network | None = None,
    progress: Callable[[int, float], None] | None = None,
    allow: Collection[str] = (),
    strict: bool = False,
    observe: Callable[[Validator, str], None] | None = None,
    contract: Contract = RAFT_CONTRACT,
) -> JudgementData:
    """Judge a trace; `judge_trace` explains the arguments. After Ctrl-C, raises JudgeInterrupt."""
    started = time.monotonic()
    violation = None
    why = ""
    is_interrupted = False
    with open_recording(source, format) as (lines, recording, header):
        file = TraceFile(lines, recording.has_ended, recording.is_merged)
        validator = create_validator(header, file, network, allow, strict, contract)
        try:
            violation = judge_lines(validator, lines, recording, observe, progress)
        except InconclusiveError as inconclusive:
            why = str(inconclusive)
        except KeyboardInterrupt:
            is_interrupted = True
            why = f"interrupted at {recording.place}"
    if not (violation or why or validator.checked or validator.open_conditions):
        raise FormatError(recording.name, 0, f"the trace has no {validator.unit}")
    allowable = () if violation else validator.allowable_conditions
    gaps = () if violation else validator.open_conditions
    conditions = (*filter(None, [why]), *gaps, *describe_unallowed(allowable, allow))
    judgement = JudgementData(
        subject=recording.name,
        checked=validator.checked,
        unit=validator.unit,
        against=AGAINST,
        assumptions=validator.assumptions,
        violation=violation,
        open_conditions=conditions,
        details=validator.details,
        seconds=time.monotonic() - started,
        deviations=tuple(validator.deviations.values()),
        caveats=() if violation or conditions else (*validator.caveats, *describe_allowed(allowable, allow)),
        design=contract.design,
    )
    if is_interrupted:
        raise JudgeInterrupt(judgement)
    return judgement


def judge_lines(
    validator: Validator,
    lines: Lines,
    recording: Recording,
    observe: Callable[[Validator, str], None] | None,
    progress: Callable[[int, float], None] | None,
) -> Violation | None:
    """Check the lines of a trace, and return the first violation, or None. Raises FormatError and InconclusiveError."""
    started = time.monotonic()
    for text in recording:
        number = lines.number
        require_sent_in_time(validator, lines, recording, [text])
        try:
            violation = validator.line(lines, text)
        except InconclusiveError as error:
            place = recording.place
            require_sent_in_time(validator, lines, recording, recording)
            raise InconclusiveError(f"{error} ({place})") from error
        except FormatError:
            require_sent_in_time(validator, lines, recording, recording)
            raise
        if observe:
            observe(validator, text)
        if violation is not None:
            require_sent_in_time(validator, lines, recording, recording)
            return violation
        if progress and number % PROGRESS_EVERY == 0:
            progress(validator.checked, time.monotonic() - started)
    return None


def require_sent_in_time(validator: Validator, lines: Lines, recording: Recording, texts: Iterable[str]) -> None:
    """Raise FormatError if the trace is out of order: a line in `texts` sends a message that was received earlier."""
    for text in texts if validator.unsent else ():
        for message in validator.messages_sent_in(lines, text):
            if message in validator.unsent:
                raise FormatError(
                    *validator.unsent[message],
                    f"the lines are out of order: the received message is sent only in {recording.place}; "
                    "expected the steps of all servers merged in time order",
                )


@contextmanager
def open_recording(
    source: str | Path | Iterable[Any], format: FormatName | None
) -> Iterator[tuple[Lines, Recording, TraceHeader | None]]:
    """Open a trace, and return its lines, its steps and its header. A trace in etcd's format has no header."""
    first, others = split_files(source)
    with open_trace(first) as lines, ExitStack() as stack:
        files = None
        header = None
        if format != "etcd" and is_server_file(lines):
            files = stack.enter_context(closing(ServerFiles()))
            read_server_files(files, lines, others)
            header = files.header
        elif others:
            raise FormatError(lines.name, 0, NOT_MERGEABLE)
        elif (format or detect_format(lines)) != "etcd":
            header = read_header(lines)
        yield lines, stack.enter_context(closing(Recording(lines, files))), header


def split_files(source: Any) -> tuple[str | Path | Iterable[Record], Sequence[str | Path]]:
    """Return the first file of a list and the other ones. Any other source is returned as it is, without others."""
    is_list = isinstance(source, list | tuple) and source and all(isinstance(item, str | Path) for item in source)
    return (source[0], source[1:]) if is_list else (source, ())


def read_server_files(files: ServerFiles, first: Lines, others: Iterable[str | Path]) -> None:
    files.read(first)
    for other in others:
        with open_trace(other) as lines:
            files.read(lines)
    if not files.first_voters:
        problem = "no line names the initial members: expected each file from its beginning"
        raise FormatError(", ".join(files.names), 0, problem)


@contextmanager
def open_trace(source: str | Path | Iterable[Record]) -> Iterator[Lines]:
    if isinstance(source, str | Path):
        with explain_wrong_kind(source, FileKind.TRACE), open_lines(str(source)) as lines:
            yield lines
    else:
        yield record_lines(source)


def create_validator(
    header: TraceHeader | None,
    file: TraceFile,
    network: Network | None,
    allow: Collection[str],
    strict: bool,
    contract: Contract,
) -> Validator:
    if header is not None:
        return TraceValidator(header, network, file, allow, strict, contract)
    if contract.design and contract.differs_from_raft:
        advice = "record the trace in raftproof's format"
        raise UsageError(f"cannot judge a trace in the etcd format against {contract.design.name}: {advice}")
    for name in allow:
        if name not in GUESS_NAMES:
            expected = " or ".join(GUESS_NAMES)
            raise UsageError(f"invalid --allow {name!r} for a trace in the etcd format: expected {expected}")
    return EtcdTraceValidator(network or Network.DUPLICATING, file.has_ended)

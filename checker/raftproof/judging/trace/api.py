"""judge_trace: judge a trace, which is a file or a sequence of records."""

import time
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any

from raftproof.common.argument_checks import checks_arguments
from raftproof.common.errors import FormatError, UsageError, known_name
from raftproof.common.line_reader import Lines, Record, open_lines, record_lines
from raftproof.common.saved_files import FileKind, explain_wrong_kind
from raftproof.common.wording import find_name
from raftproof.judging.judgement import JudgeInterrupt, Judgement, Violation, describe_allowed, describe_unallowed
from raftproof.judging.trace.etcd.validator import GUESS_NAMES, EtcdTraceValidator
from raftproof.judging.trace.formats import FORMATS, FormatName, detect_format
from raftproof.judging.trace.guards import allowed_guards
from raftproof.judging.trace.network import network_named
from raftproof.judging.trace.recording import Recording
from raftproof.judging.trace.server_files import ServerFiles, is_server_file
from raftproof.judging.trace.spec_validator import TraceValidator, read_header
from raftproof.model import Network
from raftproof.oracle.errors import InconclusiveError
from raftproof.oracle.trace_format import TraceHeader

PROGRESS_EVERY = 1_000

NOT_MERGEABLE = (
    "only the files of `raftserver serve --trace` can be merged: expected one file with the steps of all servers, "
    "in time order"
)

Validator = TraceValidator | EtcdTraceValidator


@checks_arguments
def judge_trace(
    source: str | Path | Sequence[str | Path] | Iterable[Record],
    format: FormatName | None = None,
    network: Network | str | None = None,
    progress: Callable[[int, float], None] | None = None,
    *,
    allow: str | Collection[str] = (),
    strict: bool = False,
    observe: Callable[[Validator, str], None] | None = None,
) -> Judgement:
    """Check a cluster's recorded trace against the Raft specification.

    The check takes time linear in the number of events, and uses bounded memory. After its last recorded step, a
    server may have done anything legal. The trace formats are described in docs/reference/traces.md.

    Args:
        source: The trace file, with one JSON value per line and optionally gzipped, or "-" for stdin. You can also pass
            an iterable of records, which are dicts with the same content as those lines, or a list of the files that
            the servers of one cluster have written with `raftserver serve --trace`.
        format: "raftproof" for our own format, or "etcd" for traces from etcd's raft library. By default, the format is
            detected from the first line.
        network: The kind of network to assume. Defaults to the kind that the trace declares, or else "duplicating",
            which may lose, duplicate and reorder messages.
        progress: Called regularly with the number of events checked and the elapsed seconds.
        allow: Which deviations from the specification to tolerate. For example, "campaign-as-learner" lets a non-voter
            start an election. docs/reference/guards.md lists the names, and explains how to tolerate a whole group.
            For the etcd format, `allow` instead names the guesses to accept, which docs/reference/traces.md lists.
        strict: Whether to reject the trace at its first deviation, unless `allow` tolerates that deviation. Traces in
            the etcd format are always checked strictly.
        observe: Called as `observe(validator, line)` after each line is checked. `validator` is the object that does
            the checking, so you can inspect its state.

    Returns:
        A judgement with one of these verdicts:

        - "accept": every step follows the specification, or is tolerated by `allow`.
        - "deviates": a step deviates from the specification, but no safety property is violated.
        - "reject": a safety property is violated, or a step deviates in a strict check (see `strict`).
        - "inconclusive": the check could not be completed, or the acceptance would rest on a guess.

    Raises:
        FormatError: The file cannot be read, or a line or record is invalid.
        UsageError: The format, the network or a name in `allow` is unknown.

    Examples:
        A server forgets its term in a crash.

        >>> new = {"term": 0, "vote": None, "role": "follower", "commit": 0, "last": 0}
        >>> candidate = new | {"term": 1, "vote": "a", "role": "candidate"}
        >>> ask = {"type": "RequestVote", "from": "a", "to": "b", "term": 1, "last_index": 0, "last_term": 0}
        >>> records = [
        ...     {"format": "raftproof/trace/1", "servers": ["a", "b", "c"]},
        ...     {"server": "a", "event": "start", "state": new},
        ...     {"server": "a", "event": "timeout", "state": candidate, "sends": [ask]},
        ...     {"server": "a", "event": "start", "state": new},
        ... ]
        >>> judgement = judge_trace(records)
        >>> judgement.verdict, judgement.violation.requirement
        ('reject', 'Terms Never Go Back')
    """
    format = None if format is None else known_name("format", format, FORMATS)
    network = network_named(network)
    allow = [allow] if isinstance(allow, str) else allow
    allow = [find_name(name, GUESS_NAMES) or name for name in allow]
    allowed_guards([name for name in allow if name not in GUESS_NAMES])  # report a typo before opening the file
    started = time.monotonic()
    violation = None
    why = ""
    is_interrupted = False
    with open_recording(source, format) as (lines, recording, header):
        validator = create_validator(header, recording, network, allow, strict)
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
    judgement = Judgement(
        subject=recording.name,
        checked=validator.checked,
        unit=validator.unit,
        against=validator.against,
        assumptions=validator.assumptions,
        violation=violation,
        open_conditions=conditions,
        details=validator.details,
        seconds=time.monotonic() - started,
        deviations=tuple(validator.deviations.values()),
        caveats=() if violation or conditions else (*validator.caveats, *describe_allowed(allowable, allow)),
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
    header: TraceHeader | None, recording: Recording, network: Network | None, allow: Collection[str], strict: bool
) -> Validator:
    if header is not None:
        return TraceValidator(
            header,
            network,
            allow=allow,
            strict=strict,
            has_ended=recording.has_ended,
            from_server_files=recording.is_merged,
        )
    for name in allow:
        if name not in GUESS_NAMES:
            expected = " or ".join(GUESS_NAMES)
            raise UsageError(f"invalid --allow {name!r} for a trace in the etcd format: expected {expected}")
    return EtcdTraceValidator(network or Network.DUPLICATING, recording.has_ended)

"""Read a *baseline*: a TOML file of reviewed findings that should not fail a library's CI job.

Each `[[known]]` table describes one known bug, like an expected failure in pytest. Each `[[accept]]` table describes a
deliberate deviation from the specification, which is tolerated in every run.
"""

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple, get_args

import msgspec

from raftproof.common.errors import FormatError, UsageError, describe_parse_error, known_name
from raftproof.common.line_reader import read_text
from raftproof.common.saved_files import JSON_ERRORS
from raftproof.common.wording import find_name
from raftproof.judging.adapter.duties.catalogue import DUTIES
from raftproof.judging.adapter.protocol import EventKind
from raftproof.judging.adapter.replay import Schedule
from raftproof.judging.adapter.reproductions.failure_patterns import FailurePattern
from raftproof.judging.adapter.reproductions.reproduction import Reproduction
from raftproof.judging.adapter.reproductions.saved_schedules import StoredSchedule, problem_of_schedule
from raftproof.judging.findings.symptoms import DeviationKind, MessageTerm
from raftproof.judging.judgement import OUTSIDE_THE_PROOF
from raftproof.oracle.guards import GUARDS, allowed_guards
from raftproof.oracle.trace_format import Message, Role

FORMAT = "raftproof/baseline/1"

FORMAT_COMMENT = re.compile(r"^# format: (raftproof/\S+)", re.MULTILINE)
"""Matches the optional marker of the format. It is a comment, so that two baselines can be joined with `cat`."""

HEADING = f"""\
# The known findings, for which `raftproof judge adapter --baseline FILE` does not fail. `--write-baseline FILE` adds
# entries. Review each one, and give its reason. See `raftproof docs guides/adapter`.
# format: {FORMAT}
"""

FIELD_VALUES: Mapping[str, Sequence[str]] = {
    "role": get_args(Role),
    "input": [*(message.__name__ for message in get_args(Message)), *get_args(EventKind), "begin"],
    "message_term": get_args(MessageTerm),
}
"""The names that each optional field of an `[[accept]]` entry may have. With another name, it could never match."""


def severity_of(name: str) -> str:
    """Return what it is to break the named requirement, such as "neglected duty", "harmless" or just "deviation"."""
    if name in DUTIES:
        return "neglected duty"
    return OUTSIDE_THE_PROOF if GUARDS[name].is_needed else "harmless" if GUARDS[name].is_harmless else "deviation"


class AcceptedDeviation(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """An `[[accept]]` entry, which tolerates every deviation that matches its fields. An omitted field matches all."""

    guard: str
    role: str | None = None
    input: str | None = None
    message_term: str | None = None
    reason: str = ""

    def normalized(self) -> AcceptedDeviation:
        """Return the entry with the standard spelling of each name. Raises UsageError for an unknown name."""
        guard = find_name(self.guard, [*GUARDS, *DUTIES])
        if guard is None:
            entries_for([self.guard])
            raise UsageError(f"expected the name of one guard, not {self.guard!r}")
        given = {field: name for field in FIELD_VALUES if (name := getattr(self, field)) is not None}
        names = {field: known_name(field, name, FIELD_VALUES[field]) for field, name in given.items()}
        return msgspec.structs.replace(self, guard=guard, **names)

    def accepts(self, kind: DeviationKind) -> bool:
        own = (self.guard, self.role, self.input, self.message_term)
        return all(value in (None, other) for value, other in zip(own, kind, strict=True))


class KnownFinding(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A `[[known]]` entry, which describes one known bug.

    `symptom`, `cause` and `needs` identify the bug, as in `FailurePattern`. `schedule` reproduces it, and is a
    `StoredSchedule` in JSON. `reason` is the maintainers' comment.
    """

    symptom: str
    cause: tuple[str, ...]
    needs: tuple[str, ...]
    schedule: str
    reason: str = ""

    def parsed_schedule(self) -> Schedule:
        return msgspec.json.decode(self.schedule, type=StoredSchedule).schedule

    def pattern_for(self, failure: FailurePattern) -> FailurePattern:
        """Return the entry's pattern. A failure of its schedule supplies the details that the file does not store."""
        needs = frozenset(self.needs)
        cause = frozenset(self.cause)
        return FailurePattern(failure.symptom.broad, cause, needs, None, failure.sizes & needs, failure.is_inherited)

    def describes(self, failure: FailurePattern) -> bool:
        """Return whether a failure has this entry's symptom and cause, and everything that the entry needs."""
        is_listable = failure.symptom.kind != "adapter" and str(failure.symptom) == self.symptom
        return is_listable and failure.find_match([self.pattern_for(failure)]) is not None


class Baseline(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The content of a baseline, in TOML."""

    known: tuple[KnownFinding, ...] = ()
    accept: tuple[AcceptedDeviation, ...] = ()


class BaselineUpdate(NamedTuple):
    """The findings that get new entries in a baseline, and those that renew the schedule of an entry, by its number."""

    added: Sequence[Reproduction]
    renewed: Mapping[int, Reproduction]


def is_accepted(kind: DeviationKind, baseline: Iterable[AcceptedDeviation]) -> bool:
    return any(entry.accepts(kind) for entry in baseline)


def entries_for(allow: Collection[str]) -> list[AcceptedDeviation]:
    """Convert the names given to `--allow` into baseline entries. Raises UsageError for an unknown name."""
    names = {find_name(name, DUTIES) or name for name in ([allow] if isinstance(allow, str) else allow)}
    guards = allowed_guards(sorted(names - DUTIES.keys()), other_names=DUTIES)
    return [AcceptedDeviation(name) for name in sorted(guards | (names & DUTIES.keys()))]


def read_baseline(path: Path) -> Baseline:
    """Read a baseline file. Raises UsageError if it cannot be read, and FormatError if it is invalid."""
    text = read_text(path)
    if other := next((name for name in FORMAT_COMMENT.findall(text) if name != FORMAT), None):
        raise FormatError(str(path), 0, f"the format is {other!r}, expected {FORMAT!r}")
    try:
        baseline = msgspec.toml.decode(text, type=Baseline)
    except (ValueError, msgspec.DecodeError, RecursionError) as error:
        raise FormatError(str(path), 0, f"invalid baseline: {describe_parse_error(error)}") from error
    for number, known in enumerate(baseline.known, 1):
        try:
            problem = problem_of_schedule(known.parsed_schedule())
        except JSON_ERRORS as error:
            problem = describe_parse_error(error)
        if problem:
            raise FormatError(str(path), 0, f"known finding {number} has an invalid schedule: {problem}")
    accepted = []
    for number, entry in enumerate(baseline.accept, 1):
        try:
            accepted.append(entry.normalized())
        except UsageError as error:
            raise FormatError(str(path), 0, f"entry {number}: {error}") from error
    return msgspec.structs.replace(baseline, accept=tuple(accepted))

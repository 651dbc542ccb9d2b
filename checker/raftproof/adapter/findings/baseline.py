"""A baseline: the deviations from the specification that a library's maintainers have reviewed and accept.

Each entry is as specific as possible: it records the guard, the server's role and the input. As a result, a
new bug that makes the same guard false elsewhere is still reported. A baseline never hides a violated property.
"""

from collections.abc import Collection, Iterable
from pathlib import Path

import msgspec

from raftproof.adapter.cluster import Executed, request_name
from raftproof.adapter.duties.catalogue import DUTIES
from raftproof.errors import FormatError, UsageError
from raftproof.files import read_file, write_file
from raftproof.findings.symptoms import DeviationKind, MessageTerm
from raftproof.oracle.steps import Role
from raftproof.oracle.trace.guards import GUARDS, allowed_guards
from raftproof.wording import find_name

HEADING = """\
# Deviations from the specification that `raftproof judge adapter --baseline FILE` accepts.
# Review each entry, and give its reason. An entry without role, input or message_term accepts more.
"""

TIME_INPUTS = {"tick", "timeout", "heartbeat", "check_quorum"}

REMARKS = {"unsafe": "  # unsafe: the proof needs this guard", "neglected duty": "  # a neglected duty"}


def severity_of(name: str) -> str:
    """Return what it means to accept deviations from a guard or a duty."""
    return "neglected duty" if name in DUTIES else "unsafe" if GUARDS[name].is_needed else "harmless"


def deviation_kind(guard: str, executed: Executed) -> DeviationKind:
    message = executed.message
    before = executed.before
    if message is None:
        return DeviationKind(guard, before.role, executed.fired_timer or request_name(executed.event), "none")
    term: MessageTerm = "same" if message.term == before.term else "older" if message.term < before.term else "newer"
    return DeviationKind(guard, before.role, type(message).__name__, term)


class BaselineEntry(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """Accepts the deviations that have these fields of `DeviationKind`. A missing field matches all values."""

    guard: str
    role: Role | None = None
    input: str | None = None
    message_term: MessageTerm | None = None
    reason: str = ""

    def accepts(self, kind: DeviationKind) -> bool:
        # A tick that shows no timer may stand for any, so one entry serves the runs with and without ticks.
        is_same_timer = "tick" in (self.input, kind.input) and {self.input, kind.input} <= TIME_INPUTS
        own = (self.guard, self.role, None if is_same_timer else self.input, self.message_term)
        return all(value in (None, other) for value, other in zip(own, kind, strict=True))


class BaselineFile(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The content of a baseline, in TOML."""

    accept: tuple[BaselineEntry, ...] = ()


def is_accepted(kind: DeviationKind, baseline: Iterable[BaselineEntry]) -> bool:
    return any(entry.accepts(kind) for entry in baseline)


def entries_for(allow: Collection[str]) -> list[BaselineEntry]:
    """Return entries that accept whole guards and duties. Raises UsageError for an unknown name."""
    names = {find_name(name, DUTIES) or name for name in ([allow] if isinstance(allow, str) else allow)}
    guards = allowed_guards(sorted(names - DUTIES.keys()), other_names=DUTIES)
    return [BaselineEntry(name) for name in sorted(guards | (names & DUTIES.keys()))]


def read_baseline(path: Path) -> tuple[BaselineEntry, ...]:
    """Read a file. Raises UsageError if it cannot be read, FormatError if it is invalid."""
    try:
        entries = msgspec.toml.decode(read_file(path), type=BaselineFile).accept
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise FormatError(str(path), 0, f"invalid baseline: {error}") from error
    for number, entry in enumerate(entries, 1):
        if entry.guard not in GUARDS and entry.guard not in DUTIES:
            try:
                entries_for([entry.guard])
            except UsageError as error:
                raise FormatError(str(path), 0, f"entry {number}: {error}") from error
            raise FormatError(str(path), 0, f"entry {number}: expected the name of one guard, not {entry.guard!r}")
    return entries


def extend_baseline(path: Path, kinds: Iterable[DeviationKind]) -> int:
    """Append an entry for each kind that a file does not accept yet; return their number. The file need not exist."""
    known = read_baseline(path) if path.is_file() else ()
    text = read_file(path).decode() if path.is_file() else HEADING
    named = [kind for kind in sorted(kinds) if kind.guard in GUARDS or kind.guard in DUTIES]
    new = [kind for kind in named if not is_accepted(kind, known)]
    for kind in new:
        remark = REMARKS.get(severity_of(kind.guard), "")
        lines = [f'{name} = "{value}"' for name, value in kind._asdict().items()]
        text += "\n".join(["", f"[[accept]]{remark}", *lines, 'reason = ""', ""])
    write_file(path, text)
    return len(new)

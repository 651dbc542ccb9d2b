"""Read traces in raftproof's own format, and say what a trace does not show."""

from collections.abc import Collection, Hashable

import msgspec

from raftproof.common.errors import FormatError
from raftproof.common.line_reader import Lines
from raftproof.common.saved_files import FileKind, parse_signature
from raftproof.common.wording import counted
from raftproof.judging.judgement import OpenCondition, Violation
from raftproof.judging.monitors.contract import Contract
from raftproof.judging.monitors.current_step import TraceFile
from raftproof.judging.monitors.network import without_id
from raftproof.judging.monitors.specification import Specification
from raftproof.judging.monitors.validator import StepValidator
from raftproof.judging.trace.formats import SUPPORTED_FORMATS, require_json_line
from raftproof.judging.trace.statistics import TraceDetails
from raftproof.model import Network
from raftproof.oracle import trace_format as msg
from raftproof.oracle.errors import MalformedStepError

HEADER = msgspec.json.Decoder(msg.TraceHeader)
STEP = msgspec.json.Decoder(msg.TraceStep)


class TraceValidator:
    """Parses each line of a trace, and gives its step to a `StepValidator`. See `judge_trace` for the arguments."""

    unit = "steps"
    allowable_conditions: tuple[OpenCondition, ...] = ()
    """The guesses that `--allow` could accept. There are none, because this trace format reports the whole state."""

    def __init__(
        self,
        header: msg.TraceHeader,
        network: Network | None,
        file: TraceFile,
        allow: Collection[str],
        strict: bool,
        contract: Contract,
    ) -> None:
        self._steps = StepValidator(header, network, allow=allow, strict=strict, file=file, contract=contract)
        self._cluster = self._steps.cluster
        self._specification = self._steps.find(Specification)
        self.assumptions = self._steps.assumptions
        self.deviations = self._steps.deviations
        self.log_of = self._steps.log_of
        self.unsent = self._specification.deliveries.unsent

    @property
    def checked(self) -> int:
        return self._steps.checked

    @property
    def why_unknown(self) -> str:
        """Why the log of some server cannot be followed any more, or "" if all can."""
        return next(iter(self._cluster.missing.unknown_logs.values()), "")

    @property
    def details(self) -> TraceDetails:
        actions = dict(sorted(self._specification.action_counts.items()))
        queue_steps = self._cluster.queue_steps
        return TraceDetails(len(self._cluster.servers), actions, queue_steps[True], queue_steps[False])

    @property
    def open_conditions(self) -> tuple[str, ...]:
        """The reasons why the verdict is inconclusive: data or servers that the trace lacks, but that a check needs."""
        gaps = list(self._cluster.client_writes.doubts.values())
        is_decided = any(not deviation.is_allowed for deviation in self.deviations.values())
        if not is_decided and (gap := self._cluster.missing.describe_gap()):  # otherwise, it is a caveat
            gaps.append(gap)
        return (*gaps, self.why_unknown) if self.why_unknown else tuple(gaps)

    @property
    def caveats(self) -> tuple[str, ...]:
        cluster = self._cluster
        caveats = list(cluster.properties.find_caveats(set(cluster.names) - cluster.servers.keys()))
        if gap := cluster.missing.describe_gap():
            caveats.append(gap)
        if waived := self._steps.waived_violation:
            caveats.append(
                f"only what clients see was checked after {waived.where}, which violates {waived.requirement}"
            )
        if cluster.properties.lacks_data:
            caveats.append('no entry has "data", so the commands were not compared')
        if entry := cluster.properties.copy_without_data:
            caveats.append(f'a copy of entry {entry.at} of term {entry.term} lacks its "data", and was not compared')
        if cluster.client_writes.has_repeated_values:
            caveats.append("commands repeat, so each acknowledgement was matched with the earliest possible entry")
        if beyond := cluster.queue_steps[False]:
            caveats.append(f"the proof does not cover the pending writes of {counted(beyond, 'step')}")
        return tuple(caveats)

    def line(self, lines: Lines, text: str) -> Violation | None:
        """Judge the step in a line. Raises FormatError if it is invalid."""
        try:
            step = STEP.decode(text)
            self._require_known_cluster(step)
            return self._steps.step(step)
        except (msgspec.DecodeError, MalformedStepError, RecursionError) as error:
            require_json_line(lines, text)
            raise lines.error(f"invalid step in format {msg.FORMAT}: {error}") from error

    def _require_known_cluster(self, step: msg.TraceStep) -> None:
        """Raise MalformedStepError if a server leads although no server of the header has recorded a step."""
        voters = self._cluster.initial.configuration.voters
        if step.state.role == "leader" and step.server not in voters and voters.isdisjoint(self._cluster.servers):
            raise MalformedStepError(
                f'server {step.server} leads, but the header\'s "servers" are {msg.in_braces(voters)}, which have no '
                "steps yet: expected the same names in the header and the steps, and the steps in time order"
            )

    def messages_sent_in(self, lines: Lines, text: str) -> list[Hashable]:
        """Return the messages that a line sends, without judging it. An invalid line sends none."""
        try:
            return [without_id(message) for message in STEP.decode(text).sends]
        except msgspec.DecodeError, RecursionError:
            return []


def read_header(lines: Lines) -> msg.TraceHeader:
    """Read the first line of a trace. Raises FormatError if it is missing or invalid."""
    text = next(iter(lines), None)
    if text is None:
        raise FormatError(lines.name, 0, "the trace has no steps")
    try:
        header = HEADER.decode(text)
    except (msgspec.DecodeError, RecursionError) as error:
        if parse_signature(text).file_kind is FileKind.ETCD_TRACE:
            raise lines.error("this is a trace of etcd's raft: omit --format raftproof") from error
        require_json_line(lines, text, is_first=True)
        advice = "" if msg.FORMAT in text else f"; {SUPPORTED_FORMATS}"
        raise lines.error(f"invalid header in format {msg.FORMAT}: {error}{advice}") from error
    if header.format != msg.FORMAT:
        raise lines.error(f"the format is {header.format!r}, expected {msg.FORMAT!r}")
    if not header.servers:
        raise lines.error("the header names no servers")
    if len({*header.servers, *header.learners}) < len(header.servers) + len(header.learners):
        raise lines.error("the header names a server twice")
    return header

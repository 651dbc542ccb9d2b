"""The public entry point of the trace judge: `judge_trace`."""

from collections.abc import Callable, Collection, Iterable, Sequence
from pathlib import Path

from raftimpl.core.raft import Raft
from raftimpl.description import Description
from raftproof.common.argument_checks import checks_arguments
from raftproof.common.errors import known_name
from raftproof.common.line_reader import Record
from raftproof.common.wording import find_name
from raftproof.judging.api.judgement import Judgement
from raftproof.judging.designs import contract_for
from raftproof.judging.judgement import JudgeInterrupt
from raftproof.judging.monitors.network import network_named
from raftproof.judging.trace.etcd.validator import GUESS_NAMES
from raftproof.judging.trace.formats import FORMATS, FormatName
from raftproof.judging.trace.judge import Validator, check_trace
from raftproof.model import Network
from raftproof.oracle.guards import allowed_guards


@checks_arguments
def judge_trace(
    source: str | Path | Sequence[str | Path] | Iterable[Record],
    format: FormatName | None = None,
    network: Network | str | None = None,
    progress: Callable[[int, float], None] | None = None,
    *,
    rules: type[Raft] | Description | None = None,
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
        rules: The design that the servers must follow instead of Raft: a subclass of `Raft`. Its quorums, omitted
            features and waivers apply. Traces in the etcd format cannot be judged against a design.
        allow: Which deviations from the specification to tolerate. For example, "campaign-as-learner" lets a non-voter
            start an election. docs/reference/guards.md lists the names, and explains how to tolerate a whole group.
            For the etcd format, `allow` instead names the guesses to accept, which docs/reference/traces.md lists.
        strict: Whether to reject the trace at its first deviation, unless `allow` tolerates that deviation. Traces in
            the etcd format are always checked strictly.
        observe: Called as `observe(validator, line)` after each line is checked. `validator` is the object that does
            the checking, so you can inspect its state.

    Returns:
        A judgement with one of these verdicts:

        - "accept": every step follows the specification, or is tolerated by `allow` or by a waiver.
        - "deviates": a step deviates from the specification, but no safety property is violated.
        - "reject": a safety property is violated, or a step deviates in a strict check (see `strict`).
        - "inconclusive": the check could not be completed, or the acceptance would rest on a guess.

    Raises:
        FormatError: The file cannot be read, or a line or record is invalid.
        UsageError: The format, the network or a name in `allow` is unknown, or the design cannot be used.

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
    contract = contract_for(rules)
    try:
        return Judgement.of(check_trace(source, format, network, progress, allow, strict, observe, contract))
    except JudgeInterrupt as interrupt:
        interrupt.judgement = Judgement.of(interrupt.judgement)
        raise

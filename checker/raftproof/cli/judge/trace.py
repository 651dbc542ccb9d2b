"""`raftproof judge trace`: check the recorded steps of a cluster against the specification."""

from raftproof.checking.raft.rules_loader import design_from_options
from raftproof.cli import options as o
from raftproof.cli.check.cluster_options import parse_network
from raftproof.cli.exit_codes import exit_code
from raftproof.cli.judge.options import ALLOW, JUDGING, NETWORK
from raftproof.cli.judge.output import print_judgement
from raftproof.cli.progress import counter_on_stderr
from raftproof.common.errors import known_name
from raftproof.common.files import require_writable
from raftproof.judging.api.traces import judge_trace
from raftproof.judging.judgement import JudgeInterrupt, JudgementData
from raftproof.judging.report.traces import trace_report
from raftproof.judging.trace.formats import FORMATS


def trace(
    files: list[str] = o.argument("FILE...", 'The trace file, optionally gzipped; "-" reads stdin.'),
    format: str | None = JUDGING.option(
        "FORMAT",
        "The trace format: raftproof (see `raftproof docs reference/traces`), or etcd for etcd's raft library. "
        "[default: detected]",
    ),
    network: str | None = NETWORK,
    rules: str | None = JUDGING.option(
        "FILE:CLASS", "Judge against this design, a Python subclass of Raft: its quorums, omissions and waivers apply."
    ),
    allow: list[str] | None = ALLOW,
    strict: bool = JUDGING.flag(
        "Reject the trace as soon as it deviates from the specification. Deviations that you permit with --allow do "
        "not count.",
        "--strict",
    ),
    json: str | None = o.JSON,
    verbose: bool = o.VERBOSE,
) -> int:
    """Check a cluster's recorded trace against the Raft specification.

    raftproof matches each recorded event to an action of the specification, and infers any state that the trace omits.
    The trace is rejected if it violates a safety property, for example by having two leaders in one term. The report
    then shows the event, the property, and the server's state before the event.

    If your servers ran with `raftserver serve --trace`, give the files of all servers, which are then merged.

    A server can also break a guard of the specification without violating a safety property. The report lists such
    steps as deviations. A deviation is "outside the proof" if Raft's safety proof relies on that guard. Traces in the
    etcd format are judged more strictly: they are rejected at the first deviation. If such a trace is correct only
    under a guess about the application, the report says how to accept that guess with --allow.

    Exit codes:
      0  accept
      1  reject
      2  invalid options, or an unreadable file
      3  inconclusive: Ctrl-C, too little data, or an acceptance that would rest on a guess
      5  deviates: some steps are not in the specification, but no property is violated

    Examples:
      raftproof judge trace cluster.jsonl
      raftproof judge trace etcd.ndjson --network unordered
      raftproof judge trace huge.ndjson.gz
      raftproof judge trace a.trace b.trace c.trace
    """
    require_writable(json)
    trace_format = known_name("format", format, FORMATS) if format is not None else None
    chosen_network = parse_network(network) if network else None
    design = None if rules is None else design_from_options(None, rules)
    judgement: JudgementData
    try:
        with counter_on_stderr("judge trace", "events") as progress:
            judgement = judge_trace(
                files, trace_format, chosen_network, progress, rules=design, allow=allow or (), strict=strict
            )
    except JudgeInterrupt as interrupt:
        judgement = interrupt.judgement
    code = exit_code(judgement.conclusion)
    print_judgement(trace_report(judgement, is_brief=not verbose), json)
    return code

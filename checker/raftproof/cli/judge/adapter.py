"""`raftproof judge adapter`: drive another implementation through its adapter, and list its bugs."""

import sys
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from raftimpl.description import Description
from raftproof.checking.raft.rules_loader import design_from_options
from raftproof.cli import options as o
from raftproof.cli.check.cluster_options import parse_network
from raftproof.cli.exit_codes import USAGE_ERROR, exit_code
from raftproof.cli.judge import findings as f
from raftproof.cli.judge.findings import SUITE
from raftproof.cli.judge.options import ALLOW, JUDGING, NETWORK
from raftproof.cli.option_records import OptionsRecord
from raftproof.cli.output import print_text
from raftproof.cli.progress import status_on_stderr
from raftproof.common.errors import UsageError
from raftproof.common.wording import counted
from raftproof.judging.adapter.baseline.file_format import read_baseline
from raftproof.judging.adapter.child_process import RESPONSE_TIMEOUT_S
from raftproof.judging.adapter.suite.plan import METHODS
from raftproof.judging.adapter.tapes.corpus import CORPUS_NAME, read_corpus, write_corpus
from raftproof.judging.api.adapter import AdapterJudgement, Judged, judge_adapter, replay_schedule, write_baseline
from raftproof.judging.report.adapters import adapter_report
from raftproof.judging.report.duties_section import promises_text

CONFLICTS = {"replay": ["effort", "only", "servers", "seed", "network", "coverage", "lcov"]}


@dataclass(frozen=True)
class AdapterOptions(OptionsRecord):
    """The options of `judge adapter`."""

    command: str | None = o.argument(
        "COMMAND",
        "The command that starts the adapter; see `raftproof new adapter` and `raftproof docs guides/adapter`.",
        default=None,
    )
    fail_fast: bool = f.FAIL_FAST
    effort: float = SUITE.option(
        "FACTOR", "Multiply the amount of testing by FACTOR, such as 0.1 or 10. It counts steps, not time.", default=1.0
    )
    only: list[str] | None = SUITE.option(
        "METHOD",
        f"Run only this test method (repeatable): {', '.join(METHODS)}. `self-check` tests the adapter itself, "
        "`scripts` plays classic Raft scenarios, and `sweep` tries each fault at each step of a few ordinary runs. "
        "`random` injects random faults and lets leaders succeed each other, and `ticks` injects random faults while "
        "the library's own timers run.",
    )
    servers: int | None = SUITE.option("N", "Test only clusters that start with N servers. [default: 1 to 7]")
    seed: int = SUITE.option(
        "N", "The random seed. With the same seed and saved corpus, raftproof sends the same requests.", default=0
    )
    replay: Path | None = f.REPLAY
    shrink: bool = f.SHRINK
    rules: str | None = JUDGING.option(
        "FILE:CLASS",
        "Judge against this design, a Python subclass of Raft such as my_rules.py:MyRaft: its quorums, omissions and "
        "waivers apply. Without COMMAND, test the design itself.",
    )
    baseline: Path | None = JUDGING.option(
        "FILE",
        "Fail only for new findings, and not for the known ones that FILE lists; see `raftproof docs guides/adapter`.",
    )
    new_baseline: Path | None = JUDGING.option(
        "FILE", "Add this run's findings to FILE. Review the file, and then pass it to --baseline.", "--write-baseline"
    )
    allow: list[str] | None = ALLOW
    print_promises: bool = JUDGING.flag(
        "Print the duties that the library has always met, to paste into the adapter's promises.", "--print-promises"
    )
    network: str | None = NETWORK
    save: Path | None = o.OUTPUT.option(
        "DIR",
        "Save an HTML report here, and a file for each finding. The next run with this folder first replays these "
        "findings, and then continues the search.",
    )
    json: str | None = o.JSON
    junit: Path | None = f.JUNIT
    verbose: bool = o.VERBOSE
    coverage: list[str] | None = o.OUTPUT.option(
        "PACKAGE",
        "Report which code in this Python package never ran (repeatable). For a Go library, build the adapter with `go "
        "build -cover` instead.",
    )
    lcov: str | None = o.OUTPUT.option(
        "COMMAND",
        "Report which code of a library in another language never ran. After the suite, this shell command must print "
        "the coverage as LCOV; see coverage.sh in a new adapter project.",
    )
    max_seconds: float | None = o.MAX_SECONDS
    timeout: float = o.LIMITS.option(
        "SECONDS",
        "How long to wait for each response from the adapter. Time that the adapter spends waiting for a CPU does not "
        "count.",
        default=RESPONSE_TIMEOUT_S,
    )
    workers: int | None = o.WORKERS
    ray: str | None = o.RAY


def adapter(options: AdapterOptions) -> int:
    """Test another Raft library under faults, through an adapter, and list its bugs.

    An adapter is a small program that runs your library's servers, and lets raftproof control them through requests on
    stdin. raftproof first checks the adapter itself. Then raftproof runs classic Raft scenarios and random schedules of
    events.

    The cluster must also recover when the faults stop. To test this, raftproof ends each random schedule by letting at
    least a majority of the servers run without faults. These servers must elect a leader, commit an entry, and catch up
    with the leader's log.

    Each finding comes with its cause and a minimized schedule. The report also says what was tested, and what was not
    covered. With a fast adapter, the command takes about four minutes on two cores. If you press Ctrl-C, you still get
    the findings so far.

    The adapter and its library run with your user's rights. There is no sandbox: that code can read, change and send
    your files. Run code that you do not trust in a container or virtual machine that has no network and none of your
    files.

    Exit codes:
      0  accept: there is no finding, or none that is new to the baseline
      1  reject: a property is violated, the library fails, or a majority does not recover
      2  invalid options, or an adapter that breaks the protocol
      3  inconclusive: Ctrl-C, a limit, a failed self-check, or a requested test that could not run
      5  deviates: a step breaks the specification or a promised duty, but there is no new violation

    Examples:
      raftproof judge adapter ./adapter --fail-fast
      raftproof judge adapter ./adapter --save found
      raftproof judge adapter ./adapter --rules my_rules.py:MyRaft
      raftproof judge adapter ./adapter --replay found/finding-1-election-safety.json
      raftproof judge adapter ./adapter --write-baseline baseline.toml
      raftproof judge adapter ./adapter --baseline baseline.toml --junit raft.xml
      raftproof judge adapter "python -m raftproof.judging.adapter.reference --mutant commit-old-terms"
    """
    program, design = program_and_design(options)
    f.require_no_conflicts(options, CONFLICTS)
    f.require_outputs(options.save, options.replay, options.json, options.junit, options.new_baseline)
    f.require_replay(options.shrink, options.replay)
    if options.new_baseline and options.new_baseline.is_file():
        read_baseline(options.new_baseline)  # refuse an invalid file before the long run
    f.keep_findings_on_sigterm()
    if options.replay is not None:
        with f.progress_line("adapter") as progress:
            judgement = replay_schedule(
                program, options.replay, progress=progress, **options.keywords_for(replay_schedule, rules=design)
            )
    else:
        judgement = run_suite(program, design, options)
    is_adapter_faulty = judgement.adapter_errors and judgement.verdict != "reject"
    code = USAGE_ERROR if is_adapter_faulty else exit_code(judgement.conclusion)
    report = replace(adapter_report(judgement), command=command_for_replays(options))
    f.print_reports(report, options.save, options.json, options.junit, options.verbose)
    if options.shrink and options.replay:
        f.keep_shrunk(report, options.replay, options.json)
    if options.save and judgement.corpus:
        write_corpus(judgement.corpus, options.save / CORPUS_NAME)
    if options.new_baseline:
        print_text(extend_baseline(program, judgement, options.new_baseline, options.timeout), options.json)
    if options.print_promises:
        print_text(promises_text(judgement), options.json)
    return code


def command_for_replays(options: AdapterOptions) -> list[str]:
    """Return the command line that judges a saved schedule in the same way. The schedule itself names the network."""
    program = [] if options.command is None else [options.command]
    return ["raftproof", "judge", "adapter", *program, *options.arguments_for("rules", "allow", "baseline", "timeout")]


def run_suite(program: Judged, design: Description | None, options: AdapterOptions) -> AdapterJudgement:
    """Judge the adapter. With --save, continue from the findings and the corpus that an earlier run has saved."""
    network = parse_network(options.network) if options.network else None
    keywords = options.keywords_for(judge_adapter, rules=design, network=network)
    if options.save:
        path = options.save / CORPUS_NAME
        keywords.update(earlier=options.save, corpus=read_corpus(path), checkpoint=partial(write_corpus, path=path))
    with f.progress_line("adapter") as progress:
        return judge_adapter(program, progress=progress, **keywords)


def extend_baseline(program: Judged, judgement: AdapterJudgement, file: Path, timeout: float) -> str:
    """Add the findings to a baseline, and return what to tell the user."""
    old_entries = len(read_baseline(file).known) if file.is_file() else 0
    with status_on_stderr("judge adapter") as status:
        status.show("shrinking the schedules for the baseline")
        written = write_baseline(program, judgement, file, timeout=timeout)
    added = len(read_baseline(file).known) - old_entries
    text = f"{file} has {counted(added, 'new entry', 'new entries')} to review."
    if renewed := written - added:
        text += f" {counted(renewed, 'entry was', 'entries were')} renewed."
    if written and judgement.sampled:
        text += " The search gets further with them, so repeat this run with --baseline until it adds none."
    if any(finding.kind == "adapter" or not finding.main.is_repeated for finding in judgement.findings):
        text += " It cannot list a fault of the adapter, or a finding that does not repeat."
    return text


def program_and_design(options: AdapterOptions) -> tuple[Judged, Description | None]:
    """Return what to run, and the design to judge it against. Without a command, our reference runs the design."""
    design = None if options.rules is None else design_from_options(None, options.rules)
    if options.command is not None:
        return options.command, design
    if design is None:
        raise UsageError("expected the COMMAND that starts an adapter, or --rules FILE.py:CLASS, or both")
    if design.changes_timers:
        timers = design.timers.__name__
        print(f"raftproof: warning: the judge does not run {timers}, but raftproof check does", file=sys.stderr)
    return design, design

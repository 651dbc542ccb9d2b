"""The result of the adapter judge, as plain data."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from raftproof.judging.adapter.baseline.comparison import CheckedEntry
from raftproof.judging.adapter.baseline.file_format import AcceptedDeviation
from raftproof.judging.adapter.capabilities import Capabilities
from raftproof.judging.adapter.coverage.inputs import UnseenInput
from raftproof.judging.adapter.coverage.uncovered_code import CodeCoverage
from raftproof.judging.adapter.duties.catalogue import DUTIES
from raftproof.judging.adapter.duties.monitor import DutyCounts
from raftproof.judging.adapter.reproductions.reproduction import Reproduction
from raftproof.judging.adapter.self_check import QuestionResult
from raftproof.judging.adapter.suite.save_folder_replay import EarlierFinding
from raftproof.judging.adapter.suite.search import KitSearch, SweepCoverage
from raftproof.judging.adapter.tapes.corpus import SavedCorpus
from raftproof.judging.findings.suite_judgement import SuiteData
from raftproof.judging.findings.symptoms import DeviationKind
from raftproof.judging.monitors.contract import RAFT_CONTRACT, Contract


class SampledPart(NamedTuple):
    """How much testing one part of the suite has done, such as a script or the random runs."""

    name: str
    runs: int
    liveness_tests: int
    requests: int


@dataclass(frozen=True)
class AdapterData(SuiteData[Reproduction]):
    """The result of testing a Raft library with `judge_adapter`.

    The judge controls the library through a small program, the adapter. Read `verdict` for the outcome, and `findings`
    for the problems that were found. Deviations from the Raft specification count as problems, unless you accepted them
    with the `baseline` or `allow` argument of `judge_adapter`. The verdict is "reject" if the library violated a safety
    property or panicked, or if the cluster got stuck.

    Attributes:
        command: The command that starts the adapter.
        questions: The results of the self-check, which tests the adapter itself.
        sampled: Summaries of the scripted runs, the sweep and the random runs.
        sweep: How much of the sweep has run.
        played: The random runs that the adapter has executed by itself, in addition to `sampled`.
        unexplained_tapes: The random runs whose failure could not be repeated, each under the text of that failure, and
            in the form that the adapter's request "play" takes.
        corpus: The random runs that have reached rare states. Pass it to `judge_adapter` to continue from them.
        restored_features: The number of abstract states in the saved corpus that this run started from.
        sent_inputs: How often the judge sent each kind of input in scripted runs, random runs and liveness tests.
        unseen_inputs: The kinds of input that went untested, and why: they were either never sent or always refused.
        code_coverage: A coverage report, which lists the library's functions and branches that never ran. None if the
            judge only replayed a saved run or only ran the self-check.
        queue_steps: Step counts for a library that writes to disk asynchronously. `queue_steps[True]` counts the steps
            that were checked against both the specification and the safety properties. `queue_steps[False]` counts the
            steps that were checked only against the safety properties.
        deviation_counts: The number of steps with each kind of deviation, including accepted deviations.
        duty_counts: How often each duty applied. Each key consists of the duty's name, whether the duty was promised
            for the run, and whether it was met.
        idle_duties: The duties that the adapter declares, but that went untested because no run called for them.
        accepted: The deviations that you accept under any circumstances, with `allow` or in the baseline.
        entries: The known findings of your baseline, each with its status. They are not among the `findings`.
        earlier: The results of replaying the findings of earlier runs.
        reproductions: All schedules that the judge has kept for the `findings`, including those that a report omits.
        replayed: After a replay, the reproduction of the failure that the schedule was saved for, if it has recurred.
        adapter_errors: The ways in which the adapter itself broke the adapter protocol.
        contract: What the library was judged against, which `write_baseline` uses again.
    """

    command: str = ""
    capabilities: Capabilities | None = None
    questions: tuple[QuestionResult, ...] = ()
    sampled: tuple[SampledPart, ...] = ()
    sweep: SweepCoverage = field(default_factory=SweepCoverage)
    played: KitSearch = field(default_factory=KitSearch)
    unexplained_tapes: Mapping[str, Mapping[str, Any]] = field(default_factory=dict, repr=False)
    corpus: SavedCorpus | None = field(default=None, repr=False)
    restored_features: int = 0
    sent_inputs: Mapping[str, int] = field(default_factory=dict)
    unseen_inputs: tuple[UnseenInput, ...] = ()
    code_coverage: CodeCoverage | None = None
    queue_steps: Mapping[bool, int] = field(default_factory=Counter)
    deviation_counts: Mapping[DeviationKind, int] = field(default_factory=dict)
    duty_counts: DutyCounts = field(default_factory=Counter)
    idle_duties: tuple[str, ...] = ()
    accepted: tuple[AcceptedDeviation, ...] = ()
    entries: tuple[CheckedEntry, ...] = ()
    earlier: tuple[EarlierFinding, ...] = field(default=(), repr=False)
    reproductions: tuple[Reproduction, ...] = field(default=(), repr=False)
    replayed: Reproduction | None = field(default=None, repr=False)
    adapter_errors: tuple[str, ...] = ()
    contract: Contract = field(default=RAFT_CONTRACT, repr=False)

    @property
    def met_duties(self) -> tuple[str, ...]:
        """The duties, such as sending heartbeats, that the library has performed whenever they were called for.

        You can list them in your adapter's `promises`, so that the judge reports any future neglect of them.
        """
        met = {name for name, _, is_met in self.duty_counts if is_met}
        neglected = {name for name, _, is_met in self.duty_counts if not is_met}
        return tuple(name for name in DUTIES if name in met - neglected)

    @property
    def obsolete_files(self) -> list[Path]:
        """The files from earlier runs that can be deleted, because their bug is fixed or this run has a new copy."""
        reported = [found for finding in self.findings for found in finding.reproductions]
        schedules = {(found.saved.requirement, found.saved.schedule) for found in reported}
        return [
            old.path
            for old in self.earlier
            if old.has_passed or (old.saved.requirement, old.saved.schedule) in schedules
        ]

    @property
    def baseline_summary(self) -> str:
        statuses = Counter(checked.status for checked in self.entries)
        others = [f"{statuses[status]} {status}" for status in ("merged", "fixed", "undecided") if statuses[status]]
        return ", ".join([f"{statuses['known']} known", *others]) if self.entries else ""

    @property
    def accepted_unsafe_guards(self) -> list[str]:
        accepted = {entry.guard for entry in self.accepted}  # the others are known findings, and are listed as such
        return [guard for guard in super().accepted_unsafe_guards if guard in accepted]

"""The results of a measurement: their JSON file, and the report."""

from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Literal, get_args

import msgspec
from benchmarks.yardstick.schemata import Mutant

from raftproof.common.errors import UsageError
from raftproof.common.files import read_file

FindingKind = Literal["rejected", "hang", "unsafe deviation", "other deviation", "adapter error"]
"""From the most to the least serious. An adapter error is an invalid response, or a run that cannot begin."""

FINDING_KINDS: tuple[FindingKind, ...] = get_args(FindingKind)

Stage = Literal["replay", "judge"]

RESULTS_FILE = "results.json"


class Budget(msgspec.Struct, frozen=True):
    """The work for one measurement. It is counted in requests, so the results do not depend on the machine.

    Attributes:
        recording_effort: The judge's effort on the unmutated library.
        compared_requests: For each mutant, the recorded requests whose responses are compared.
        replayed_requests: For each mutant, the requests in judged replays of the runs that differ.
        judge_effort: The judge's effort on each group of survivors; 0 skips these runs.
        group_size: The most survivors in a group that are known to change responses.
    """

    recording_effort: float = 0.15
    compared_requests: int = 20_000
    replayed_requests: int = 2_000
    judge_effort: float = 0.04
    group_size: int = 10


class MutantFinding(msgspec.Struct, frozen=True):
    """A finding that the unmutated library does not have on the same schedule.

    `is_familiar` is True if the unmutated library has the same finding on other schedules. Such evidence is weak,
    because a harmless mutant may merely have steered the run into a known bug.
    """

    kind: FindingKind
    rule: str
    detail: str
    stage: Stage
    is_familiar: bool

    @property
    def rank(self) -> tuple[bool, int]:
        """The best evidence has the lowest rank."""
        return self.is_familiar, FINDING_KINDS.index(self.kind)


class Outcome(msgspec.Struct):
    """What is known about one mutant.

    Attributes:
        stages: The stages that have finished with this mutant.
        acted: Whether the mutant has changed a value or skipped a statement in any run.
        changed_responses: Whether a response differed in one of the compared runs.
        acting_runs: The recorded runs in which the mutant acts. The budget may not suffice to compare them all.
        classification: For a person to fill in, with a `reason`, after reading a survivor.
    """

    mutant: Mutant
    finding: MutantFinding | None = None
    stages: list[Stage] = []
    acted: bool = False
    changed_responses: bool = False
    acting_runs: int = 0
    compared_runs: int = 0
    replayed_runs: int = 0
    classification: Literal["harmful", "benign"] | None = None
    reason: str = ""

    @property
    def is_settled(self) -> bool:
        """Whether the search for a finding can stop."""
        return self.finding is not None and not self.finding.is_familiar

    def note(self, finding: MutantFinding | None) -> None:
        """Keep a finding if it is better evidence than the one so far."""
        if finding is not None and (self.finding is None or finding.rank < self.finding.rank):
            self.finding = finding

    @property
    def behaviour(self) -> str:
        if self.changed_responses:
            return "changed responses"
        return "acted, but changed no compared response" if self.acted else "never acted"


class Results(msgspec.Struct):
    """A measurement, which may be unfinished.

    `command` starts the adapter; with MUTANTS=ID in its environment, one mutant is on. `population` is the number of
    all mutants, and `cpu_seconds` includes the child processes.
    """

    command: tuple[str, ...]
    seed: int
    budget: Budget
    population: int
    outcomes: list[Outcome]
    cpu_seconds: dict[str, float] = {}

    @property
    def sample(self) -> list[Mutant]:
        return [outcome.mutant for outcome in self.outcomes]


def read_results(folder: Path) -> Results:
    """Read the results in an output folder. Raises UsageError."""
    try:
        return msgspec.json.decode(read_file(folder / RESULTS_FILE), type=Results)
    except msgspec.DecodeError as error:
        raise UsageError(f"invalid {folder / RESULTS_FILE}: {error}") from error


def write_results(results: Results, folder: Path) -> None:
    write_atomically(folder / RESULTS_FILE, msgspec.json.format(msgspec.json.encode(results)) + b"\n")


def write_atomically(path: Path, content: bytes) -> None:
    """Replace a file in one step, so that an interrupted measurement can always be resumed."""
    unfinished = path.with_suffix(".tmp")
    unfinished.write_bytes(content)
    unfinished.replace(path)


def report_lines(results: Results) -> Iterator[str]:
    """List the survivors and the findings, and end with the score."""
    outcomes = sorted(results.outcomes, key=lambda outcome: outcome.mutant.id)
    survivors = [outcome for outcome in outcomes if outcome.finding is None]
    findings = [outcome.finding for outcome in outcomes if outcome.finding is not None]
    for behaviour in sorted({outcome.behaviour for outcome in survivors}):
        alike = [outcome for outcome in survivors if outcome.behaviour == behaviour]
        yield f"Survivors that {behaviour} ({len(alike)}):"
        for outcome in alike:
            remark = f" [{outcome.classification}]" if outcome.classification else ""
            yield f"{outcome.mutant.id:>6} {outcome.mutant}{remark}"
    for kind in FINDING_KINDS:
        if rules := Counter(finding.rule for finding in findings if finding.kind == kind):
            yield f"Found, {kind} ({rules.total()}):"
            yield from (f"{count:>6} {rule}" for rule, count in rules.most_common())
    if familiar := sum(finding.is_familiar for finding in findings):
        yield f"Found only by a finding that the unmutated library has on other schedules: {familiar}"
    yield "CPU seconds: " + ", ".join(f"{stage} {seconds:.0f}" for stage, seconds in results.cpu_seconds.items())
    classes = Counter(outcome.classification for outcome in survivors)
    yield f"Survivors: {classes['harmful']} harmful, {classes['benign']} benign, {classes[None]} not classified"
    origin = f"drawn from {results.population:,} with seed {results.seed}"
    yield f"FOUND {len(findings)} of {len(outcomes)} mutants, {origin}"

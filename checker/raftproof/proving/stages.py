"""A run of `raftproof prove` is a list of stages. Each stage records its results as they arrive."""

import time
from bisect import insort
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager, closing
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from pathlib import Path
from typing import Literal, NamedTuple, Protocol

from raftimpl.description import STANDARD, Description
from raftproof.common.files import write_file
from raftproof.common.tasks import Tasks
from raftproof.common.verdict import BaseResult, Conclusion
from raftproof.common.wording import counted, listed
from raftproof.proving.code import theorems as code
from raftproof.proving.code.guesses import Guesses, guesses_about
from raftproof.proving.code.theorems import CodeOptions
from raftproof.proving.designs import may_be_permissive, require_provable, specification_of
from raftproof.proving.liveness import theorems as liveness
from raftproof.proving.quorum import theorems as quorum
from raftproof.proving.quorum.size_rule_safety import RuleResultData
from raftproof.proving.results import TheoremResult, conclusion_of, describe_unattempted
from raftproof.proving.safety import induction
from raftproof.proving.safety.induction import prove_specification
from raftproof.proving.safety.portfolio import Certificate, certificate_text
from raftproof.proving.z3_queries import Theorem
from raftspec.logic import Specification

Subject = Literal["quorum", "raft", "code", "liveness"]

OnResult = Callable[[TheoremResult], None]

PROVERS_OF_RULES = {"code": code.prove_theorem, "liveness": liveness.prove_theorem}

TITLES = {"quorum": "Quorums", "raft": "Specification", "code": "Code", "liveness": "Liveness"}

CLAIMS = {
    "quorum": quorum.CLAIM,
    "raft": induction.CLAIM,
    "code": code.CLAIM,
    "liveness": liveness.CLAIM,
}
"""For each subject, the claim that its stage establishes if all its theorems are proved."""


class Status(Protocol):
    """A line on which a stage shows its progress."""

    def show(self, text: str, at_once: bool = False) -> None:
        """Replace the text of the line. The text may be dropped unless `at_once` is set."""


OpenStatus = Callable[[str], AbstractContextManager[Status]]
"""A function that takes a title, and returns a context manager that shows it as a status line."""


@dataclass
class ProofStage(BaseResult):
    """The theorems about one subject.

    Attributes:
        theorems: The names of all planned theorems, in order.
        outcomes: The results so far. There are fewer than planned after Ctrl-C or a counterexample.
    """

    subject: Subject
    theorems: list[str]
    outcomes: list[TheoremResult] = field(default_factory=list, init=False)

    @property
    def unfinished(self) -> list[str]:
        return self.theorems[len(self.outcomes) :]

    @property
    def claim(self) -> str:
        return CLAIMS[self.subject]

    @property
    def other_conditions(self) -> tuple[str, ...]:
        """The conditions that are open although every theorem of this stage is proved."""
        return ()

    @property
    def conclusion(self) -> Conclusion:
        unattempted = describe_unattempted(len(self.outcomes), len(self.theorems))
        return conclusion_of(self.claim, self.outcomes, *unattempted, *self.other_conditions)

    @property
    def ends_the_run(self) -> bool:
        """Whether the later stages are pointless after the results of this stage."""
        return False

    def prove(self, tasks: Tasks, on_result: OnResult, open_status: OpenStatus) -> None:
        raise NotImplementedError

    def _record(self, on_result: OnResult, outcome: TheoremResult) -> None:
        self.outcomes.append(outcome)
        on_result(outcome)


class QuorumStage(ProofStage):
    """Theorems about the quorum functions."""

    def __init__(self, theorems: Sequence[Theorem]) -> None:
        super().__init__("quorum", [theorem.name for theorem in theorems])
        self._arguments = theorems

    def prove(self, tasks: Tasks, on_result: OnResult, open_status: OpenStatus) -> None:
        for theorem in self._arguments:
            self._record(on_result, theorem.prove())


class CustomQuorumStage(ProofStage):
    """The overlap of user-defined quorums. Which theorems these need is known only when they are proved."""

    def __init__(self, prove_overlap: Callable[[], RuleResultData]) -> None:
        super().__init__("quorum", ["Quorum overlap"])
        self._prove_overlap = prove_overlap
        self._result: RuleResultData | None = None

    @property
    def claim(self) -> str:
        return "the given quorums overlap in clusters of every size"

    @property
    def other_conditions(self) -> tuple[str, ...]:
        return () if self._result is None else self._result.conclusion.open_conditions

    @property
    def ends_the_run(self) -> bool:
        return self.verdict != "proved"

    def prove(self, tasks: Tasks, on_result: OnResult, open_status: OpenStatus) -> None:
        self._result = self._prove_overlap()
        outcomes = self._result.outcomes
        self.theorems = [outcome.name for outcome in outcomes]
        for outcome in outcomes:
            self._record(on_result, outcome)


class SpecificationStage(ProofStage):
    """The safety of a specification. Its proofs start from `certificate`, and are stored in `output` if given."""

    def __init__(self, specification: Specification, certificate: Certificate, output: Path | None = None) -> None:
        names = [theorem.name for theorem in induction.theorems(specification)]
        super().__init__("raft", [*names, induction.NOT_VACUOUS])
        self._specification = specification
        self._certificate = certificate
        self._output = output

    @property
    def claim(self) -> str:
        return induction.claim_of(self._specification)

    @property
    def ends_the_run(self) -> bool:
        # It would mean nothing that a design's class refines an unsafe specification.
        return self._specification.base is not None and self.verdict != "proved"

    def prove(self, tasks: Tasks, on_result: OnResult, open_status: OpenStatus) -> None:
        started = time.monotonic()
        with open_status("prove raft") as status:

            def progress(done: int, count: int, obligation: str) -> None:
                status.show(f"{done} of {count} queries, {time.monotonic() - started:.0f} s")

            proof = prove_specification(
                self._certificate, self._specification, progress, tasks, partial(self._record, on_result)
            )
            if self._output:
                status.show("minimizing the proofs before they are stored", at_once=True)
                write_file(self._output, certificate_text(proof.certificate()))


class DesignLivenessStage(ProofStage):
    """The liveness of a design that no theorem covers, for the reason `obstacle`."""

    def __init__(self, obstacle: str) -> None:
        super().__init__("liveness", [])
        self._obstacle = obstacle

    @property
    def other_conditions(self) -> tuple[str, ...]:
        return (self._obstacle,)

    def prove(self, tasks: Tasks, on_result: OnResult, open_status: OpenStatus) -> None:
        """Do nothing."""


class LeavesRaft(Exception):  # noqa: N818 - not an error
    """A design's class does not seem to refine Raft's specification, so the proof must take the permissive one."""


class FailingRun(NamedTuple):
    """A run of a whole cluster that violates a property, in words, and the command that checks its bounds."""

    property: str
    steps: str
    command: str


class RulesStage(ProofStage):
    """Theorems about the Python source of some rules, up to the first counterexample.

    The theorems may be proved in any order, but their results are kept in the planned order.

    Attributes:
        suspects: The names of the theorems that are most likely to fail, which are attempted first.
        guesses: The guessed invariants of the design's own fields and messages, once the proof has begun.
    """

    def __init__(self, subject: Subject, theorems: Iterable[str], design: Description, options: CodeOptions) -> None:
        require_provable(design)
        super().__init__(subject, list(theorems))
        self._prove_theorem = partial(PROVERS_OF_RULES[subject], design, options)
        self._is_first_try = subject == "code" and may_be_permissive(design)
        if self._is_first_try:
            self._prove_theorem = partial(self._prove_theorem, is_first_try=True)
        self._design = design
        self._results: list[code.CodeOutcome] = []
        self.suspects: Sequence[str] = ()
        self.guesses: Guesses | None = None

    @property
    def unfinished(self) -> list[str]:
        finished = {outcome.name for outcome in self.outcomes}
        return [name for name in self.theorems if name not in finished]

    @cached_property
    def claim(self) -> str:
        return code.claim_of(self._design) if self.subject == "code" else liveness.claim_of(self._design)

    @property
    def proof(self) -> code.CodeProofData:
        guesses = self.guesses or Guesses()
        texts = (tuple(map(str, group)) for group in (guesses.needed, guesses.dropped))
        return code.CodeProofData(tuple(self._results), len(self.theorems), self.claim, *texts)

    @property
    def ends_the_run(self) -> bool:
        return self.proof.refutation is not None or (self._design.is_permissive and self.has_failed)

    @property
    def has_failed(self) -> bool:
        return any(outcome.verdict != "proved" for outcome in self.outcomes)

    def prove(self, tasks: Tasks, on_result: OnResult, open_status: OpenStatus) -> None:
        self.prove_some([*self.suspects, *self.theorems], tasks, on_result, open_status)

    def prove_some(self, names: Iterable[str], tasks: Tasks, on_result: OnResult, open_status: OpenStatus) -> None:
        """Prove those of the named theorems that belong to this stage and are unfinished, in the given order.

        Raises LeavesRaft.
        """
        names = list(names)
        started = time.monotonic()
        count = len(self.theorems)
        with open_status(f"prove {self.subject}") as status:
            status.show(f"{len(self.outcomes)} of {count} theorems", at_once=True)
            if self.subject == "code" and self._design.is_permissive and self.guesses is None:
                (self.guesses,) = tasks.map(guesses_about, [self._design], True)
            while (
                waiting := [name for name in dict.fromkeys(names) if name in self.unfinished]
            ) and not self.ends_the_run:
                prove = partial(self._prove_theorem, guesses=self.guesses) if self.guesses else self._prove_theorem
                with closing(code.results_in_turn(prove, waiting, tasks, tuple(self._results))) as running:
                    for result in running:
                        if result.revision:  # the results so far rest on other guesses
                            self.guesses, self._results, self.outcomes = result.revision, [], []
                            names.insert(0, result.outcome.name)
                            break
                        self._accept(result, on_result)
                        last = f"{result.outcome.name} ({result.outcome.verdict})"
                        seconds = time.monotonic() - started
                        status.show(f"{len(self.outcomes)} of {count} theorems in {seconds:.0f} s; last: {last}")
                        if self.ends_the_run:
                            break

    def _accept(self, result: code.CodeOutcome, on_result: OnResult) -> None:
        may_be_allowed = result.verdict == "deviates" or (
            result.verdict == "inconclusive" and not result.is_unsupported
        )
        if self._is_first_try and may_be_allowed:
            raise LeavesRaft
        insort(self._results, result, key=lambda done: self.theorems.index(done.outcome.name))
        self.outcomes = self.proof.outcomes
        on_result(result.outcome)


@dataclass
class ProofRun(BaseResult):
    """All stages of a command.

    Attributes:
        subject: What the user asked for: "all", a subject, or the name of a property.
        design: The rules that the user has chosen, before any custom quorums are applied.
        quorums: A description of custom quorums, to follow the name of the rules.
        was_checked: Whether a short check has looked for a bug, because the proof had failed.
        failing_run: The run that this check has found.
    """

    subject: str
    stages: list[ProofStage]
    design: Description = STANDARD
    quorums: str = ""
    is_interrupted: bool = False
    was_checked: bool = False
    failing_run: FailingRun | None = None

    @cached_property
    def extension(self) -> Specification | None:
        """The specification of the design if it extends Raft's, and otherwise None."""
        specification = specification_of(self.design)
        return specification if specification.base else None

    @cached_property
    def excludes_liveness(self) -> bool:
        """Whether the design is one whose liveness has no proof."""
        return liveness.obstacle(self.design) is not None

    @property
    def outcomes(self) -> list[TheoremResult]:
        return [outcome for stage in self.stages for outcome in stage.outcomes]

    @property
    def unfinished(self) -> list[str]:
        return [name for stage in self.stages for name in stage.unfinished]

    @property
    def code_proofs(self) -> dict[str, code.CodeProofData]:
        """The results about the rules, by subject, for the stages that have any."""
        return {stage.subject: stage.proof for stage in self.stages if isinstance(stage, RulesStage) and stage.outcomes}

    @property
    def conclusion(self) -> Conclusion:
        if self.failing_run:
            return Conclusion("the design is safe", "refuted")
        conditions = [condition for stage in self.stages for condition in stage.other_conditions]
        unfinished = listed(
            [
                f"{TITLES[stage.subject]} ({len(stage.unfinished)} of {counted(len(stage.theorems), 'theorem')} left)"
                for stage in self.stages
                if stage.unfinished
            ]
        )
        ending = "was interrupted" if self.is_interrupted else "has ended"
        if unfinished:
            conditions.append(f"the run {ending} before it finished {unfinished}")
        elif self.is_interrupted:
            conditions.append("the run was interrupted after the last theorem")
        conclusion = conclusion_of("; ".join(stage.claim for stage in self.stages), self.outcomes, *conditions)
        proved = [stage.claim for stage in self.stages if stage.conclusion.is_positive]
        return replace(conclusion, partial_claim="; ".join(proved))

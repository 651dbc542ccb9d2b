"""The result of `check_adapter`."""

from dataclasses import dataclass

from raftproof.common.verdict import BaseResult, Conclusion, Verdict
from raftproof.common.wording import counted, listed, printable
from raftproof.judging.adapter.capabilities import Capabilities
from raftproof.judging.adapter.model_checking.search import ExplorationSummary
from raftproof.judging.adapter.reproductions.reproduction import Reproduction
from raftproof.judging.adapter.self_check import QuestionResult
from raftproof.judging.findings.deduplication import Finding
from raftproof.judging.findings.symptoms import VIOLATIONS


@dataclass(frozen=True)
class AdapterResult(BaseResult):
    """The result of exploring a Raft library with `check_adapter`. Read `verdict`, or print the result for its report.

    Attributes:
        command: The command that starts the adapter.
        capabilities: What the adapter declares, including the name of its library.
        questions: The results of the self-check, which tests the adapter itself.
        explorations: How far each exploration got. Explorations that were never started are missing.
        findings: The violations, and the unsafe deviations that you have not allowed, the most severe first. You can
            pass a schedule such as `findings[0].main.saved` to `replay_schedule`.
        early_end: Why the check was cut short, such as "interrupted", or "" if it was not.
        seconds: How long the check took.
    """

    command: str
    capabilities: Capabilities
    questions: tuple[QuestionResult, ...] = ()
    explorations: tuple[ExplorationSummary, ...] = ()
    findings: tuple[Finding[Reproduction], ...] = ()
    early_end: str = ""
    seconds: float = 0.0

    @property
    def conclusion(self) -> Conclusion:
        """What the check set out to show (that the library is safe within the bounds), and how far it succeeded."""
        claim = f"{self.capabilities.library} is safe in every behaviour within the bounds"
        complete = [f'"{summary.name}"' for summary in self.explorations if summary.ending == "complete"]
        has_unsound_hash = any(summary.ending == "unsound hash" for summary in self.explorations)
        is_trusted = not (has_unsound_hash or self.failed_questions)
        partial_claim = f"{claim} of {listed(complete)}" if complete and is_trusted else ""
        return Conclusion(claim, self._outcome, self._open_conditions, partial_claim)

    @property
    def failed_questions(self) -> list[QuestionResult]:
        """The tests of the adapter itself that failed. If none failed, the tests that could not be run."""
        failed = [question for question in self.questions if question.answer == "no"]
        return failed or [question for question in self.questions if question.answer == "not_asked"]

    @property
    def _outcome(self) -> Verdict:
        if any(finding.kind in VIOLATIONS for finding in self.findings):
            return "violated"
        if self.findings:
            return "deviates"
        return "vacuous" if any(summary.ending == "vacuous" for summary in self.explorations) else "holds"

    @property
    def _open_conditions(self) -> tuple[str, ...]:
        conditions = [self.early_end] if self.early_end else []
        # An allowed deviation is not reported as a finding, but it can still end the search.
        decided = ("complete", "vacuous", "finding") if self.findings else ("complete", "vacuous")
        conditions += [summary.reason for summary in self.explorations if summary.ending not in decided]
        if self.failed_questions:
            conditions.append("the adapter did not pass its self-check")
        return tuple(dict.fromkeys(conditions))

    @property
    def headline(self) -> str:
        """The verdict and its reason in one line."""
        if self.verdict != "violated":
            return self.conclusion.headline
        first = self.findings[0]
        return f"VIOLATED: {first.requirement}, after {counted(len(first.main.saved.numbered_steps), 'step')}."

    def __str__(self) -> str:
        from raftproof.judging.report.explorations import result_text

        return f"{printable(self.headline)}\n\n{result_text(self)}"

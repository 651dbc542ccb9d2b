"""The base class for the result of testing a Raft library or a solution of the MIT Raft lab."""

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Generic, NamedTuple

from raftproof.common.wording import counted, listed, printable
from raftproof.judging.findings.deduplication import Finding, R
from raftproof.judging.findings.symptoms import FailureClass
from raftproof.judging.judgement import Judgement, with_caveats

FINDING_NOUNS: Mapping[FailureClass, str] = {
    "safety": "safety violation",
    "panic": "failure",
    "stall": "liveness violation",
    "adapter": "adapter fault",
    "deviation": "deviation",
}

REST_OF_THE_SUITE = "the rest of the suite"
"""The name of the part that is skipped if a suite ends early."""


class SkippedPart(NamedTuple):
    """Something that a judge did not test. `detail` usually gives the reason."""

    name: str
    detail: str = ""

    def __str__(self) -> str:
        return f"{self.name}: {self.detail}" if self.detail else self.name


@dataclass(frozen=True)
class SuiteJudgement(Judgement, Generic[R]):
    """The result of a test suite, with a list of findings. Print it to see the steps that lead to each finding.

    The inherited field `violation` describes the first finding.

    Attributes:
        findings: One finding per root cause, the most severe first.
        skipped: The features and test methods that were not tested, each with the reason.
        statistics: How often servers were elected, restarted and so on.
        cluster_sizes: The numbers of servers with which the scripts and the random runs started.
        minor_caveats: The caveats that the first line of a brief report need not name, because its body does.
    """

    findings: tuple[Finding[R], ...] = ()
    skipped: tuple[SkippedPart, ...] = ()
    statistics: Mapping[str, int] = field(default_factory=dict)
    cluster_sizes: frozenset[int] = frozenset()
    minor_caveats: frozenset[str] = frozenset()

    @property
    def summary(self) -> str:
        """The reason for the verdict."""
        kinds = Counter(finding.kind for finding in self.findings)
        new, known = ("new ", f"; {self.baseline_summary}") if self.baseline_summary else ("", "")
        found = (
            listed([counted(kinds[kind], new + noun) for kind, noun in FINDING_NOUNS.items() if kinds[kind]]) + known
        )
        unsafe = ", ".join(self._accepted_unsafe_guards)
        caveats = [f"unsafe deviations are accepted: {unsafe}", *self.caveats] if unsafe else self.caveats
        # The baseline may list a violation, which these steps may have shown again.
        no_violation = "no new violation" if known else "no property is violated"
        return {
            "reject": found,
            "deviates": with_caveats(f"{found}; {no_violation} in {counted(self.checked, 'step')}", self.caveats),
            "inconclusive": self.inconclusive_reason,
            "vacuous": "a situation that should occur never did",
        }.get(self.verdict, with_caveats(self._claim if known else "no problems found", caveats))

    @property
    def baseline_summary(self) -> str:
        """The number of known findings, such as "2 known, 1 fixed", or "" if no baseline lists any."""
        return ""

    @property
    def _accepted_unsafe_guards(self) -> list[str]:
        return [deviation.guard for deviation in self.unsafe]

    @property
    def _claim(self) -> str:
        return f"no new finding; {self.baseline_summary}" if self.baseline_summary else super()._claim

    def __str__(self) -> str:
        overview = super().__str__()
        narrations = "" if self.is_accepted else self._narrations()
        return f"{overview}\n\n{narrations}\n\n{printable(self.headline)}" if narrations else overview

    def _narrations(self) -> str:
        """Return the text that explains each finding step by step. Subclasses that record steps override this."""
        return ""

    def _lines(self) -> Iterator[str]:
        yield self.headline
        yield from self.further_condition_lines()
        for number, finding in enumerate(self.findings, 1):
            # The title of a liveness violation would repeat the beginning of its reason.
            title = FINDING_NOUNS[finding.kind] if finding.kind == "stall" else finding.title
            yield f"  {number}. {title}: {finding.main.violation.reason}"

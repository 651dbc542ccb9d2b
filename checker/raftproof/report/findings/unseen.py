"""The sections of an adapter's report that say what the suite did not see."""

from collections.abc import Iterator, Sequence
from typing import get_args

from raftproof.adapter.coverage.inputs import UnseenInput, UnseenReason
from raftproof.report.findings.content import CoverageSection, ReportRow


def unseen_input_sections(unseen: Sequence[UnseenInput]) -> Iterator[CoverageSection]:
    groups: dict[tuple[str, str], list[str]] = {}
    for kind, reason, detail in sorted(unseen, key=lambda input: get_args(UnseenReason).index(input.reason)):
        groups.setdefault((reason, detail), []).append(kind)
    rows = [
        ReportRow(reason, ", ".join(kinds) + (f" ({detail})" if detail else ""))
        for (reason, detail), kinds in groups.items()
    ]
    remark = '"Not drawn" means that no sampled run contained the input; more --effort or another --seed may help.'
    if rows:
        yield CoverageSection("Inputs never sent", rows, remark if ("not drawn", "") in groups else "")

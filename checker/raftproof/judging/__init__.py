"""Find the bugs of another implementation: `raftproof judge`.

Read `judgement` first: it defines the result that every judge returns. There is one judge for each kind of input:

- `history` checks the recorded requests and responses of a store's clients.
- `trace` checks the recorded steps of a cluster's servers.
- `adapter` runs a library through its adapter, and chooses every event.
- `threads` runs a Go implementation that has its own goroutines, such as a solution of the MIT lab.

The last two make many runs, so `findings` merges their failed runs into one finding per bug. `report` presents the
results of all judges.
"""

from typing import Any

from raftproof.common.report import hooks


@hooks.ADAPTER_CHECK_TEXT.connect
def _adapter_check_text(result: Any) -> str:
    from raftproof.judging.report.explorations import result_text

    return result_text(result)


@hooks.ADAPTER_FINDINGS_TEXT.connect
def _adapter_findings_text(result: Any) -> str:
    from raftproof.judging.report.adapters import adapter_report
    from raftproof.judging.report.text import findings_text

    return findings_text(adapter_report(result))


@hooks.THREADS_FINDINGS_TEXT.connect
def _threads_findings_text(result: Any) -> str:
    from raftproof.judging.report.text import findings_text
    from raftproof.judging.report.threads import threads_report

    return findings_text(threads_report(result, command=(), is_lab=False))

"""Let a result print its report without importing it.

Reports import the classes of the results, so a result cannot import its report. It calls one of these hooks instead.
The packages `checking`, `proving` and `judging` connect their hooks in `__init__.py`. Python runs that file before any
module of the package, so a hook is ready however the result was imported or unpickled.
"""

from collections.abc import Callable
from typing import Any


class ReportHook:
    """A function from a result to text, which a higher layer supplies."""

    def connect(self, describe: Callable[[Any], str]) -> None:
        """Supply the function. It should import its report only when it is called, because reports load slowly."""
        self._describe = describe

    def __call__(self, result: object) -> str:
        return self._describe(result)


CHECK_HEADLINE = ReportHook()
CHECK_TEXT = ReportHook()
PROOF_TEXT = ReportHook()
ADAPTER_CHECK_TEXT = ReportHook()
ADAPTER_FINDINGS_TEXT = ReportHook()
THREADS_FINDINGS_TEXT = ReportHook()

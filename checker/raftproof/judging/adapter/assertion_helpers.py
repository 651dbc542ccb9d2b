"""Recognise loggers and assertion helpers, which raise failures on behalf of their callers.

All of a library's panics may pass through one such helper, so its frame does not say where anything went wrong. The
kits report qualified names, such as `raft.(*DefaultLogger).Panicf`, `Preconditions.checkState` or `raft::util::fatal`.
"""

import re
from pathlib import PurePath

HELPER_FUNCTION = re.compile(
    r"""(log|raft|debug|do)?(panic|fatal|assert)(f|ln|w|error|if|iferr|iferror|now|that)?
    | (assert|check|require|ensure|verify)(true|false|equals?|eq|ne|notnull|nonnull|argument|state|failed)?
    | abort | die | fail | failf | bug | bugon | must | invariant | unreachable""",
    re.VERBOSE,
)
"""Matches the names of panic and assertion helpers, in lower case and without underscores, to omit from tracebacks.

`checkQuorum` or `assertConfStatesEquivalent` does not match, because it contains the condition that has failed.
"""

HELPER_OWNER = re.compile(
    r"\w*logger|logging|loguru|logrus|zap|zapcore|zerolog|[gks]log|asserts?|assertions?|preconditions|requires"
)
"""Matches a class, package or file of logging or assertion helpers. "log" is excluded: it is usually the Raft log."""


def is_failure_helper(function: str, file: str) -> bool:
    """Return whether a frame belongs to a logger or to an assertion helper, judging by its names."""
    # Type arguments, closures and JavaScript's aliases say nothing about the function's purpose.
    plain = re.sub(r"(?<=\w)<.*?>|\[.*?\]|\{\{closure\}\}|_", "", function.lower())
    *owners, name = re.findall(r"\w+", plain) or [""]
    owners.append(PurePath(file).stem.lower())
    return bool(HELPER_FUNCTION.fullmatch(name)) or any(map(HELPER_OWNER.fullmatch, owners))

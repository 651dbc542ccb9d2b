"""The verdicts that all commands share. Every result stores its verdict in the `verdict` field."""

from typing import Literal

Verdict = Literal[
    "holds", "proved", "accept", "not violated", "violated", "refuted", "reject", "inconclusive", "vacuous", "deviates"
]
"""The answer to a question.

| Question | Yes | No |
|---|---|---|
| `check`: is it true of every behaviour within the bounds? | holds | violated |
| `prove`: is it true for every size? | proved | refuted |
| `judge`: may a correct system behave like this? | accept | reject |
| `simulate`, `torture`: did these random runs pass? | not violated | violated |

The words for yes stay apart because they claim different things: "not violated" proves nothing. All questions share
the other answers:

- inconclusive: a limit was reached, or the input has too little evidence. It is never a pass.
- vacuous: nothing is violated, but only because an expected situation never occurs.
- deviates: an implementation leaves the specification, but no property is violated.
"""

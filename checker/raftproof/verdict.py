"""The verdicts that all commands share. Every result stores its verdict in the `verdict` field."""

from typing import Literal

Verdict = Literal[
    "holds", "proved", "accept", "not violated", "violated", "refuted", "reject", "inconclusive", "vacuous", "deviates"
]
"""The outcome of a check, a proof or a test, as one word.

| Question | Yes | No |
|---|---|---|
| `check`: is it true of every behaviour within the bounds? | holds | violated |
| `prove`: is it true for every size? | proved | refuted |
| `judge`: may a correct system behave like this? | accept | reject |
| `simulate`, `torture`: did these random runs pass? | not violated | violated |

Each kind of question has its own word for yes, because the claims differ in strength: "not violated" proves nothing.
Three more verdicts can answer any question:

- inconclusive: a limit was reached, or the input has too little evidence. It is never a pass.
- vacuous: nothing is violated, but an expected situation never occurred, so the result means little.
- deviates: an implementation takes a step that the specification forbids, but no property is violated.
"""

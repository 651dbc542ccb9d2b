"""Exit codes, which have the same meaning in every command.

Only code 1 means that the system under test is wrong, and only code 0 means that the claim was established. An open
condition, an invalid option and a bug in raftproof have other codes, so that a script cannot mistake them for either
answer.
"""

from raftproof.common.verdict import NEGATIVE, Conclusion

SUCCESS = 0
VIOLATED = 1
USAGE_ERROR = 2
INCONCLUSIVE = 3
VACUOUS = 4
DEVIATES = 5
INTERNAL_ERROR = 70  # EX_SOFTWARE of sysexits.h

MEANINGS = {
    SUCCESS: "success: a verdict such as HOLDS, PROVED, ACCEPT or NOT VIOLATED",
    VIOLATED: "failure: a verdict such as VIOLATED, REFUTED or REJECT",
    USAGE_ERROR: "invalid options, configuration or file",
    INCONCLUSIVE: "inconclusive: a condition is open, such as a limit, Ctrl-C or missing input",
    VACUOUS: "vacuous: no property is violated, but an expected situation never occurred",
    DEVIATES: "deviates: the specification forbids a step, but no violation was found",
    INTERNAL_ERROR: "internal error",
}


def exit_code(conclusion: Conclusion) -> int:
    """Return the exit code of a command that has reached this conclusion.

    Call this function before making the final report, so that a bug in the report cannot change the exit code.
    """
    if conclusion.is_positive:
        return SUCCESS
    if conclusion.verdict in NEGATIVE:
        return VIOLATED
    return {"inconclusive": INCONCLUSIVE, "vacuous": VACUOUS, "deviates": DEVIATES}[conclusion.verdict]

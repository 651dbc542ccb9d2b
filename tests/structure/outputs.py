"""Compare outputs with what documents show."""

import re

MEASURED = re.compile(
    r"\b(took|peak memory|by Z3)\b.*|\d+\.\d+ s\b.*|(?<=states),? +\d+ s\b| +\d+\.\d{3}$| in \d+\.\d\ds\b.*"
)

FINAL_DURATION = re.compile(r"\s+\(\d+\.\d+\s+s\)$", re.MULTILINE)
"""The end of a verdict, such as "(9.8 s)". On a busy machine it is longer, and may wrap to the next line."""


def is_shown(shown: str, out: str) -> bool:
    """Return whether an output is as a document shows it, but for measured figures and omissions.

    A line "..." stands for any number of lines. Within a line, "..." stands for one number.
    """
    pattern = "".join("(?:.*\n)*?" if line == "..." else line_pattern(line) for line in lines_of(shown))
    return re.fullmatch(pattern, "".join(line + "\n" for line in lines_of(out))) is not None


def line_pattern(line: str) -> str:
    number_or_dots = r"(?: *\d[\d,]*|\.\.\.)"  # the output itself may contain three dots
    return number_or_dots.join(map(re.escape, line.split("..."))) + "\n"


def lines_of(text: str) -> list[str]:
    return [MEASURED.sub("", line).rstrip() for line in FINAL_DURATION.sub("", text).rstrip().splitlines()]

"""Compare outputs with what documents show."""

import re

MEASURED = re.compile(r"\b(took|peak memory|by Z3)\b.*|\d+\.\d+ s\b.*|(?<=states) +\d+ s\b| +\d+\.\d{3}$")


def is_shown(shown: str, out: str) -> bool:
    """Return whether an output is as a document shows it, but for measured figures and omitted lines."""
    pattern = "".join("(?:.*\n)*?" if line == "..." else re.escape(line) + "\n" for line in lines_of(shown))
    return re.fullmatch(pattern, "".join(line + "\n" for line in lines_of(out))) is not None


def lines_of(text: str) -> list[str]:
    return [MEASURED.sub("", line).rstrip() for line in text.rstrip().splitlines()]

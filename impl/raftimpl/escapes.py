"""Make text from files and from the network safe to display."""

import json


def escape_unprintable(line: str) -> str:
    r"""Return a line with escapes for control characters, bidirectional overrides and other unprintable characters.

    The escapes are those of JSON, so a line of JSON stays valid and keeps its value.

    Examples:
        >>> print(escape_unprintable("café\x1b[2J\r"))
        café\u001b[2J\r
    """
    if line.isprintable():
        return line
    return "".join(character if character.isprintable() else json.dumps(character)[1:-1] for character in line)

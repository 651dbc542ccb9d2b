"""Format a JSON document as text, for writing to a file."""

import json
from collections.abc import Iterable
from dataclasses import asdict
from typing import Any

import msgspec

from raftimpl.escapes import escape_unprintable


def json_text(document: dict[str, Any]) -> str:
    try:
        text = msgspec.json.format(msgspec.json.encode(document), indent=2).decode()
    except UnicodeEncodeError:  # a file name may be invalid Unicode
        return json.dumps(document, indent=2, default=asdict) + "\n"
    # JSON allows raw C1 controls and bidirectional overrides, but people display these files in terminals.
    return "".join(f"{escape_unprintable(line)}\n" for line in text.split("\n"))


def json_lines(documents: Iterable[dict[str, Any]]) -> str:
    return "".join(msgspec.json.encode(document).decode() + "\n" for document in documents)

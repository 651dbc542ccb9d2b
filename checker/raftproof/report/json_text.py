"""Format a JSON document as text, for writing to a file."""

import json
from collections.abc import Iterable
from dataclasses import asdict
from typing import Any

import msgspec


def json_text(document: dict[str, Any]) -> str:
    try:
        return msgspec.json.format(msgspec.json.encode(document), indent=2).decode() + "\n"
    except UnicodeEncodeError:  # a file name may be invalid Unicode
        return json.dumps(document, indent=2, default=asdict) + "\n"


def json_lines(documents: Iterable[dict[str, Any]]) -> str:
    return "".join(msgspec.json.encode(document).decode() + "\n" for document in documents)

"""Detect the format of a history from its events, whatever titles, comments and log messages surround them."""

import re
from collections.abc import Mapping
from itertools import islice
from typing import Any

from raftproof.common.line_reader import Lines
from raftproof.judging.history.events import ClientHistory
from raftproof.judging.history.formats.json_lines import READS, TAKES
from raftproof.judging.history.formats.json_objects import json_objects
from raftproof.judging.history.formats.porcupine import is_key_value_log
from raftproof.judging.history.formats.skipped_lines import EventSigns
from raftproof.judging.history.formats.text_logs import is_register_log, match_event

MAX_LINES_AHEAD = 100_000
"""How many lines the search for the first events reads, because they all stay in memory."""

LINE_START_CHARACTERS = 10_000
"""How much of each line that search looks at, because one line may be the whole history."""

ENOUGH_EVENTS = 50
"""The number of events that settle the notation. A single one may be a log message that quotes an operation."""

JSON_FIELD = re.compile(r'"(?:process|type|f|value|key|index|time)"\s*+:\s*+(?!:)')
EDN_FIELD = re.compile(r":(?:process|type|f|value|key|index|time)\s")
START_OF_JSON = re.compile(r'\[?\s*\{\s*"|\[?\{?\}?\]?$')
START_OF_EDN = re.compile(r"[\[({;]|#[\w_]")
ROBUSTNESS_FIELD = re.compile(r'\{\s*"(?:ClientId|Request)"')


def detect_format(lines: Lines) -> str:
    """Return the name of a history's format, without consuming a line. Raises FormatError for an invalid event."""
    if ROBUSTNESS_FIELD.match("".join(line[:100] for line in islice(lines.ahead(), 2)).lstrip()):
        return "etcd-robustness"
    match notation_of(lines.ahead()) or notation_without_events(lines):
        case "json":
            return json_format_of(lines)
        case "edn":
            return "porcupine" if is_key_value_log(lines) else "edn"
    return "jepsen" if is_register_log(lines) else "text"


def notation_of(lines: Lines) -> str | None:
    """Return "text", "edn" or "json" for the first events of a file, or None if it has none."""
    signs = EventSigns(lines)
    notations = []
    for whole_line in islice(lines, MAX_LINES_AHEAD):
        line = whole_line[:LINE_START_CHARACTERS]
        if (event := match_event(line)) and event["process"] != ":nemesis":
            return "text"
        if line.lstrip().startswith(";") or not signs.may_be_event(line):
            continue
        # The first field tells the notation, because a value may be a string with text in the other one.
        fields = {"edn": EDN_FIELD.search(line), "json": JSON_FIELD.search(line)}
        if starts := {notation: found.start() for notation, found in fields.items() if found}:
            notations.append(min(starts, key=starts.__getitem__))
        if len(notations) == ENOUGH_EVENTS:
            break
    return max(notations, key=notations.count, default=None)


def notation_without_events(lines: Lines) -> str:
    """Choose the reader that can best explain what is wrong with a file."""
    first = lines.peek().strip()
    if START_OF_JSON.match(first) and (first not in ("[", "{") or ".json" in lines.name):
        return "json"
    return "edn" if START_OF_EDN.match(first) else "text"


def json_format_of(lines: Lines) -> str:
    """Tell raftproof's own JSON from Jepsen's, by the first event that only one of them allows."""
    for position, (_, fields) in enumerate(json_objects(lines.ahead(), ClientHistory(lines.name))):
        if "schema" in fields and "type" not in fields:
            return "json"
        if is_jepsen_event(fields, is_first=position == 0):
            return "jepsen-json"
        if fields.keys() & {"revision", "serializable", "final"} or (is_read(fields) and "result" in fields):
            return "json"
    return "jepsen-json" if lines.peek().lstrip().startswith("[") else "json"


def is_jepsen_event(fields: Mapping[str, Any], is_first: bool) -> bool:
    if fields.get("type") == "invoke":
        return "index" in fields or "f" not in fields
    has_result_in_value = fields.get("type") == "ok" and is_read(fields) and "value" in fields
    lacks_invocation = is_first and fields.get("type") in ("ok", "fail", "info")
    return "result" not in fields and (lacks_invocation or has_result_in_value)


def is_read(fields: Mapping[str, Any]) -> bool:
    steps = fields.get("value")
    if fields.get("f") == "txn" and isinstance(steps, list):
        return any(isinstance(step, list) and step[:1] == ["r"] for step in steps)
    return str(fields.get("f")) in READS | TAKES

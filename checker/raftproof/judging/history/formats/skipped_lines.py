"""Decide which of the lines that a reader has skipped may be events, and which are only titles or log messages.

A skipped event could hide a fault, so it makes the verdict inconclusive. The patterns are therefore generous: they look
for the words of an event, whatever a terminal, a log collector or a spreadsheet has put between them.
"""

import re

from raftproof.common.errors import FormatError
from raftproof.common.line_reader import ANSI_SEQUENCE, Lines
from raftproof.common.wording import counted
from raftproof.judging.history.events import NO_OPERATIONS, SILENT, ClientHistory
from raftproof.judging.history.values import quoted
from raftproof.judging.judgement import OpenCondition

TYPE = "(?:invoke|ok|fail|info)"
FUNCTION = "(?:{})".format("|".join(["read", "get", "cas", "txn", "dequeue", "drain", *sorted(SILENT)]))

ESCAPED_SPACE = re.compile(r"\\{1,8}(?:[tnr]|[ux][0-9a-f]{2,4})|#0[0-7]{2}|%[02][09]|\^I|&#?\w{1,6};|<U\+\w{4}>")

COLUMNS = re.compile(
    rf"""^\W*+\d++\W{{0,8}}(?::[a-z]|\W(?-i:{TYPE})\W)  # a process and a type
    | ^\s*+[a-z]*+\s*+:{FUNCTION}\s | ^{FUNCTION}\t  # a line whose start is lost
    | ^\s*+\d++(?:\t|\s++:)\W*+$  # a line whose end is lost
    | (?:\d|\t)[\s,;|"']{{0,40}}:{TYPE}(?:\t|[\s,;|"']++:[a-z])
    | :{TYPE}\W{{0,40}}:{FUNCTION}(?![a-z-])
    | (?:(?<![:\w-])(?:invoke|ok)|\d\W{{1,4}}(?-i:fail|info))[\s,;|"']++{FUNCTION}\b  # plain words
    """,
    re.VERBOSE | re.IGNORECASE,
)
"""Matches an event whose process, type and function are columns."""

TYPE_FIELD = re.compile(rf"""(?<![a-z_-])type[\\"'\s]*+(?:[:=]\s*+|\s)[\\"':]*+(?P<type>{TYPE})(?![\w-])""", re.I)
"""Matches the type of an event whose fields have names, as in EDN, JSON or `type=ok`."""

NEMESIS_COLUMNS = re.compile(r"^:nemesis\s+:info\s+:")

CLIENT_FIELD = re.compile(r"""process["'\s:]++\d""")

START_OF_EVENT = re.compile(r"""\s*+[\[(]?(?:\#[\w.]++)?\{\s*+[:"'](?:process|type|f|value|key|index|time)[\s"']""")

LOG_MESSAGE = re.compile(
    r"(?>.{0,100}?\b(?:TRACE|DEBUG|INFO|WARN|ERROR)\b).{0,200}?\s(?P<logger>[a-z]++\.[\w.-]++):?[\s-]*"
)

EVENT_LOGGERS = ("jepsen.util", "jepsen.print")
"""The loggers with which Jepsen prints every event. Other loggers only quote events."""

STRING = re.compile(r'"(?:[^"\\]|\\.)*+"?')


class EventSigns:
    """Tells whether each line between the events of a file may be an event.

    Jepsen prints maps of many lines that contain operations: the test map has those of the generator, and the analysis
    repeats those of the clients. They are not events, so the class follows the nesting of such a map.
    """

    def __init__(self, lines: Lines) -> None:
        self._lines = lines
        self._open_maps = 0
        self._is_in_message = False

    def may_be_event(self, line: str) -> bool:
        """Judge the latest line of the file, which is no readable event."""
        text = self._plain(line)
        message = LOG_MESSAGE.match(text)
        if message:
            text = text[message.end() :]
            self._is_in_message = message["logger"] not in EVENT_LOGGERS
            self._open_maps = 0
        text = NEMESIS_COLUMNS.sub("", text)
        if COLUMNS.search(text) or (message and not self._is_in_message and text.isdigit()):
            return True
        if message and COLUMNS.search(message[0]):  # an event precedes the message
            return True
        return self._may_be_event_with_fields(text, begins_message=message is not None)

    def _may_be_event_with_fields(self, text: str, begins_message: bool) -> bool:
        """Look for an event whose fields have names, and follow the nesting of printed maps."""
        is_nested = self._open_maps > 0 and text[:1].isspace()
        typed = TYPE_FIELD.search(text)
        if not is_nested and START_OF_EVENT.match(text):
            # A map of type :info without a client is an operation of the nemesis, or an exception's data.
            is_operation = typed["type"] != "info" if typed else not self._is_in_message
            if is_operation or CLIENT_FIELD.search(text):
                return True
        code = STRING.sub("", text)
        if is_nested or "{:" in code:
            enclosing = self._open_maps if is_nested else 0
            self._open_maps = max(0, enclosing + code.count("{") - code.count("}"))
        is_quoted = (is_nested or self._is_in_message) and ":type" in code
        is_other_data = begins_message and self._is_in_message and not CLIENT_FIELD.search(text)
        return bool(typed) and not (is_quoted or is_other_data)

    @property
    def is_within_map(self) -> bool:
        """Whether the latest lines have opened a printed map, to which an indented line belongs."""
        return self._open_maps > 0

    def pass_event(self) -> None:
        """Note that an event was read, which ends any log message."""
        self._open_maps = 0
        self._is_in_message = False

    def _plain(self, line: str) -> str:
        if not line.isascii() and self._lines.encoding.startswith("utf-16"):
            # UTF-8 that was appended to UTF-16 is decoded to Chinese characters, whose bytes are the text.
            line = line.encode(self._lines.encoding, "replace").decode("latin-1")
        line = ESCAPED_SPACE.sub("\t", ANSI_SEQUENCE.sub("", line).replace("\0", ""))
        return line.encode("ascii", "replace").decode().replace("?", " ")


class SkippedLines(EventSigns):
    """Records in a history the lines that its reader skips."""

    def __init__(self, lines: Lines, history: ClientHistory) -> None:
        super().__init__(lines)
        self._history = history
        self._messages = 0
        self._suspects = 0
        self._first_suspect = ""

    def add(self, line: str, number: int, is_fragment: bool = False) -> None:
        """Skip a line. `is_fragment` says that the reader has recognized a piece of its own notation in it."""
        self._history.other_lines += 1
        if not (self.may_be_event(line) or is_fragment):
            self._messages += 1
            return
        self._suspects += 1
        if not self._first_suspect:
            self._first_suspect = line
            self._history.first_skipped_line = number

    def finish(self, has_events: bool, expected: str) -> None:
        """Add the notes for the report. Without events, raises FormatError, which says what was `expected`."""
        history = self._history
        if not has_events:
            raise self._error_without_events(expected)
        if self._suspects:
            subject = counted(self._suspects, "line that looks like an event", "lines that look like events")
            text = f"{subject} could not be read, starting at line {history.first_skipped_line}"
            if self._is_in_other_encoding(self._first_suspect):
                text += ", which is in another encoding than the start of the file"
            advice = "if no client's event is among them"
            history.allowable_conditions.append(OpenCondition("skipped-lines", text, advice))
        if self._messages:
            subject = counted(self._messages, "line without an event was", "lines without events were")
            history.caveats.append(f"{subject} skipped")

    def _is_in_other_encoding(self, line: str) -> bool:
        return line.count("\0") > len(line) // 4 or (
            self._lines.encoding.startswith("utf-16") and not line.encode("ascii", "ignore")
        )

    def _error_without_events(self, expected: str) -> FormatError:
        line = self._first_suspect
        if not line:
            found = f": expected {expected}" if self._messages else ""
            return self._lines.error(NO_OPERATIONS + found, 0)
        if ANSI_SEQUENCE.search(line):
            problem = "expected an event without colour codes"
        elif start := START_OF_EVENT.search(line):
            problem = f"expected an event at the start of the line, but {quoted(line[: start.start()])} precedes it"
        else:
            problem = f"expected {expected}, not {quoted(line)}"
        return self._lines.error(f"no event could be read: {problem}", self._history.first_skipped_line)

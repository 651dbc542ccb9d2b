"""Split a pasted terminal session into documents: etcdctl's text and tables become what `-w json` would print.

Shell prompts and log lines are skipped. Any other line is an error, because it may be the remainder of a member that
was cut off, or the message of a command that has failed. All errors are ValueErrors that name the line.
"""

import json
import re
from collections.abc import Iterator, Sequence
from typing import Any

EXPECTED = (
    "expected the output of `etcdctl member list`, `endpoint health` or `endpoint status` as text, table or JSON, "
    "or of `kubectl get nodes -o json`"
)

MAX_QUOTED_CHARACTERS = 80

NEXT_LINE = re.compile(r"\S.*")
ANSI_SEQUENCE = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")
BOX_CHARACTERS = str.maketrans(dict.fromkeys("┌┬┐├┼┤└┴┘", "+") | {"─": "-", "│": "|", "\N{NO-BREAK SPACE}": " "})

LOG_LINE = re.compile(
    r"Default(ed|ing) container|Unable to use a TTY|(?i:warning)|[IWE]\d{4} \d\d:|\d{4}[-/]\d\d[-/]\d\d[ T]|```"
)
FAILURE_LINE = re.compile(r"Error: +unhealthy cluster|command terminated with exit code")
COMMAND_LINE = re.compile(
    r"(\(\S+\) )?(\[[^\]]*\]|PS \S*|[^\s|{]*( [~/]\S*)?) ?[$#%>\N{HEAVY RIGHT-POINTING ANGLE QUOTATION MARK ORNAMENT}]"
    r"(\s|$)|➜ |\$\w|(sudo |export |\w+=\S+ )*(\S*/)?(etcdctl|kubectl|oc|docker|crictl) "
)
"""A line that starts with a shell prompt, such as `$`, `root@host:~#` or `[root@host ~]#`, or with a command."""

CHECK_COMMAND = re.compile(r"\bendpoint +(health|status)\b")
FAILED_REQUEST = "retrying of unary invoker failed"
"""What the client logs if it cannot reach an endpoint."""

FILTERED_MEMBER_LIST = re.compile(r"member +list\b[^;&]*?\| *(head|tail|e?grep|sed|awk)\b")

OUTPUT_FRAGMENT = re.compile(
    r" is (un)?healthy: |[0-9a-f]{8}, |Failed to get the status|alarm:[A-Z]"
    r'|"(members|health|Status)":|\| +(true|false) '
)
"""A line with such a fragment is never skipped. It may be output that was quoted with ">" or has gained a timestamp."""

HEALTH_LINE = re.compile(r"(\S+) is (healthy|unhealthy): (.*)")
STATUS_FAILURE_LINE = re.compile(r"Failed to get the status of endpoint (\S+) \((.*)\)")
ALARM_LINE = re.compile(r"memberID:\d+ alarm:\w+")
BORDER = re.compile(r"\+[-+]+\+")
STATUS_ROW = re.compile(r"\S+, [0-9a-f]{1,16}, \d+\.\d+")
MEMBER_ROW = re.compile(r"[0-9a-f]{1,16}(, (un)?started,|: name=|\[unstarted\]:)")
V2_MEMBER_ROW = re.compile(
    r"([0-9a-f]+)(?:\[unstarted\]: peerURLs=(\S+)|: name=(.*) peerURLs=(\S+) clientURLs=(\S*)(?: isLeader=\w+)?)"
)
"""The member list of etcdctl 3.3 and older, unless ETCDCTL_API=3 is set."""

# The default text has no header, so these are the headers of the corresponding tables, up to the column "errors".
MEMBER_COLUMNS = ("id", "status", "name", "peer addrs", "client addrs", "is learner")
STATUS_COLUMNS_3_3 = ("endpoint", "id", "version", "db size", "is leader", "raft term", "raft index")
RAFT_COLUMNS = ("is leader", "is learner", "raft term", "raft index", "raft applied index")
STATUS_COLUMNS_3_4 = ("endpoint", "id", "version", "db size", *RAFT_COLUMNS)
STATUS_COLUMNS_3_6 = ("endpoint", "id", "version", "storage", "db size", "in use", "not in use", "quota", *RAFT_COLUMNS)


class TableRow(dict[str, str]):
    """The cells of a row by the names of their columns. A missing or invalid cell raises ValueError."""

    def __init__(self, line_number: int, columns: Sequence[str], cells: Sequence[str]) -> None:
        super().__init__(zip(columns, cells, strict=False))
        self.line_number = line_number

    def __missing__(self, column: str) -> str:
        raise ValueError(f"line {self.line_number} lacks the column {column.upper()}; {EXPECTED}")

    def matching(self, column: str, pattern: str, expected: str) -> str:
        if not re.fullmatch(pattern, self[column]):
            found = self[column][:MAX_QUOTED_CHARACTERS]
            raise ValueError(
                f"the column {column.upper()} in line {self.line_number} is {found!r}; expected {expected}"
            )
        return self[column]

    def boolean(self, column: str) -> bool:
        return self.matching(column, "true|false", "true or false") == "true"

    def number(self, column: str) -> int:
        return int(self.matching(column, "[0-9]{1,20}", "a number"))

    def urls(self, column: str) -> list[str]:
        return re.findall("[^,]+", self.matching(column, "[!-~]*", "URLs"))

    @property
    def member_id(self) -> int:
        return int(self.matching("id", "[0-9a-f]{1,16}", "a hexadecimal member id"), 16)

    @property
    def endpoint(self) -> str:
        return self.matching("endpoint", "[!-~]+", "an address")


def convert_member(row: TableRow) -> dict[str, Any]:
    member = {"ID": row.member_id, "name": row["name"]}
    member |= {"peerURLs": row.urls("peer addrs"), "clientURLs": row.urls("client addrs")}
    if "is learner" in row:
        member["isLearner"] = row.boolean("is learner")
    return member


def convert_status(row: TableRow) -> dict[str, Any]:
    status = {
        "header": {"member_id": row.member_id},
        "version": row["version"],
        "leader": row.member_id if row.boolean("is leader") else None,
        "isLearner": "is learner" in row and row.boolean("is learner"),
        "raftTerm": row.number("raft term"),
        "raftIndex": row.number("raft index"),
        "raftAppliedIndex": row.number("raft applied index") if "raft applied index" in row else None,
        "errors": [row["errors"]] if row.get("errors") else [],
    }
    return {"Endpoint": row.endpoint, "Status": status}


def convert_health(row: TableRow) -> dict[str, Any]:
    return {"endpoint": row.endpoint, "health": row.boolean("health"), "error": row.get("error", "")}


def split_text_row(line: str) -> list[str]:
    """Return the cells of a line of etcdctl's default text. The URLs within a cell are separated without a space."""
    return [cell.strip() for cell in re.split(",(?: |$)", line)]


def parse_member_row(line: str, number: int) -> TableRow:
    if old := V2_MEMBER_ROW.fullmatch(line):
        return TableRow(number, MEMBER_COLUMNS, [old[1], "", old[3] or "", old[2] or old[4], old[5] or ""])
    cells = split_text_row(line)
    if len(cells) not in (len(MEMBER_COLUMNS) - 1, len(MEMBER_COLUMNS)):
        raise ValueError(f"the member in line {number} is incomplete or malformed; expected 5 or 6 columns")
    return TableRow(number, MEMBER_COLUMNS, cells)


def parse_status_row(line: str, number: int) -> TableRow:
    """Parse a line of `endpoint status`. Several errors look like several cells, so the count of cells may vary."""
    cells = split_text_row(line)
    if len(cells) == len(STATUS_COLUMNS_3_3) and cells[-1].isdigit() and cells[-2].isdigit():
        return TableRow(number, STATUS_COLUMNS_3_3, cells)
    columns: Sequence[str] = STATUS_COLUMNS_3_4
    if any(cell.endswith("%") for cell in cells[: len(columns)]):
        columns = STATUS_COLUMNS_3_6
        cells = cells[:-2] if cells[-1] in ("true", "false") else []  # two columns about downgrades follow the errors
    if len(cells) <= len(columns):
        raise ValueError(f"the status in line {number} is incomplete; expected a whole line of `endpoint status`")
    errors = ", ".join(filter(None, cells[len(columns) :]))
    return TableRow(number, (*columns, "errors"), [*cells[: len(columns)], errors])


class PastedText:
    """A text that is read line by line, except that a JSON document may span any number of lines."""

    def __init__(self, text: str) -> None:
        text = re.sub(r"\r+\n?", "\n", ANSI_SEQUENCE.sub("", text)).translate(BOX_CHARACTERS)
        # With --hex, some versions of etcdctl misspell a key, and print the term in hexadecimal without quotes.
        text = re.sub(r'("raft_term":)([0-9]*[a-f][0-9a-f]*)', r'\1"\2"', text)
        self._text = text.replace('"clientURLS"', '"clientURLs"')
        self._position = 0
        self._line_number = 1

    def documents(self) -> Iterator[object]:
        """Yield each output as the JSON document that etcdctl or kubectl would print for it.

        Four kinds of lines have no such document. They become {"statusFailure": ...}, {"alarmLine": ...},
        {"failureLine": ...} and {"signOfCheck": ...}.
        """
        while line := self._peek():
            if line.startswith(("{", "[{")) or (line.startswith("[") and not is_bracketed_text(line)):
                document = self._read_json()
                if not (isinstance(document, dict) and {"level", "msg"} <= document.keys()):
                    yield document
                elif document["msg"] == FAILED_REQUEST:
                    yield {"signOfCheck": "warning"}
            elif line.startswith(("+-", "|")):
                yield from self._read_table()
            elif MEMBER_ROW.match(line):
                yield self._read_members()
            else:
                yield from self._read_line()

    def _peek(self) -> str:
        """Return the next line that is not blank, without its surrounding spaces; "" at the end of the text."""
        line = NEXT_LINE.search(self._text, self._position)
        self._advance(line.start() if line else len(self._text))
        return line[0].rstrip() if line else ""

    def _advance(self, position: int) -> None:
        self._line_number += self._text.count("\n", self._position, position)
        self._position = position

    def _take(self) -> str:
        line = self._peek()
        self._position += len(line)
        return line

    def _read_json(self) -> object:
        document, end = json.JSONDecoder().raw_decode(self._text, self._position)
        self._advance(end)
        return document

    def _read_line(self) -> Iterator[object]:
        line = self._take()
        if check := HEALTH_LINE.match(line):
            error = check[3].removeprefix("failed to commit proposal: ")
            yield [{"endpoint": check[1], "health": check[2] == "healthy", "error": error}]
        elif STATUS_ROW.match(line):
            yield [convert_status(parse_status_row(line, self._line_number))]
        elif failure := STATUS_FAILURE_LINE.fullmatch(line):
            yield {"statusFailure": {"endpoint": failure[1], "health": False, "error": failure[2]}}
        elif ALARM_LINE.fullmatch(line):
            yield {"alarmLine": line}
        elif FAILURE_LINE.match(line):
            yield {"failureLine": line[:MAX_QUOTED_CHARACTERS]}
        elif COMMAND_LINE.match(line) and not OUTPUT_FRAGMENT.search(line):
            yield from self._read_command(line)
        elif OUTPUT_FRAGMENT.search(line) or not LOG_LINE.match(line):
            raise ValueError(f"line {self._line_number} is {line[:MAX_QUOTED_CHARACTERS]!r}; {EXPECTED}")

    def _read_command(self, first_line: str) -> Iterator[object]:
        number = self._line_number
        lines = [first_line]
        while lines[-1].endswith("\\") and not OUTPUT_FRAGMENT.search(self._peek()):
            lines.append(self._take())
        if pipe := FILTERED_MEMBER_LIST.search(" ".join(lines)):
            raise ValueError(
                f"the command in line {number} filters the members with {pipe[1]}; expected the whole list"
            )
        yield from ({"signOfCheck": check} for check in CHECK_COMMAND.findall(" ".join(lines)))

    def _read_members(self) -> object:
        rows: list[TableRow] = []
        while MEMBER_ROW.match(self._peek()):
            rows.append(parse_member_row(self._take(), self._line_number))
        columns = max(map(len, rows))
        if short := [row for row in rows if len(row) < columns]:
            raise ValueError(f"the member in line {short[0].line_number} is incomplete; expected {columns} columns")
        return {"members": list(map(convert_member, rows))}

    def _read_table(self) -> Iterator[object]:
        first_line = self._line_number
        self._skip_border()
        columns = [cell.strip().lower() for cell in self._take().strip("|").split("|")]
        if not ({"id", "endpoint"} & {*columns} and self._skip_border()):
            raise ValueError(f"the table in line {first_line} lacks the header of an etcdctl table; {EXPECTED}")
        rows = self._read_table_rows(columns)
        if not self._skip_border():
            raise ValueError(f"the table in line {first_line} is cut off; expected it to end with a +---+ border")
        if "endpoint" not in columns:
            yield {"members": list(map(convert_member, rows))}
        elif rows:  # the table is empty if no endpoint has answered
            yield list(map(convert_health if "health" in columns else convert_status, rows))

    def _skip_border(self) -> bool:
        """Skip the next line if it is a border of a table, and return whether it was."""
        return bool(BORDER.fullmatch(self._peek()) and self._take())

    def _read_table_rows(self, columns: Sequence[str]) -> list[TableRow]:
        rows: list[TableRow] = []
        while self._peek().startswith("|"):
            line = self._take()
            cells = [cell.strip() for cell in line[1:-1].split("|", len(columns) - 1)]
            if len(cells) < len(columns) or not line.endswith("|"):
                raise ValueError(f"the row in line {self._line_number} is cut off; expected {len(columns)} columns")
            if cells[0] or not rows:
                rows.append(TableRow(self._line_number, columns, cells))
                continue
            for column, cell in zip(columns, cells, strict=True):  # etcdctl wraps a long error onto further lines
                rows[-1][column] = f"{rows[-1][column]} {cell}".strip()
        return rows


def is_bracketed_text(line: str) -> bool:
    """Return whether a line that starts with "[" is a shell prompt or begins with an IPv6 address, and is not JSON."""
    return any(pattern.match(line) for pattern in (COMMAND_LINE, HEALTH_LINE, STATUS_ROW))

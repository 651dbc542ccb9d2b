"""A replicated SQLite database. Start three copies, named a, b and c. Each copy reads one SQL statement per line.

To use it in a program, copy this file and start a node with `Database`:

    node.propose("create table account (name primary key, cents check (cents >= 0))")
    node.propose(Statement("insert into account values (?, 100), (?, 0)", ("Ann", "Bob")))
    add = "update account set cents = cents + ? where name = ?"
    transfer = [Statement(add, (-30, "Ann")), Statement(add, (30, "Bob"))]  # both or neither
    request_id = node.new_request_id()
    node.propose(transfer, request_id=request_id)  # after a timeout, repeat this call: it transfers at most once
    node.read(lambda database: database.query("select cents from account where name = ?", ("Bob",)))

`Database` is the state machine. `Guard` refuses the statements that would stop the nodes or make their copies differ.
If a statement fails, the whole command has no effect, and the result is a string that begins with `error:`. A command
fails if it uses:

- the clock, the time zone or random numbers, even through a default, a view, a trigger or the parameter `'now'`.
  Compute the value first, and pass it as a parameter.
- `last_insert_rowid()` or `changes()`. Use `returning`.
- `begin`, `commit` or savepoints. Propose a list of statements.
- pragmas, `attach`, `analyze`, temporary objects, virtual tables, or the name `applied`. Set pragmas such as
  `foreign_keys` in `connect`, on all nodes.
- a rowid within 2^40 of the largest integer. Store such a number in another column.
- a result above 16 MiB, or more work than `BUDGETS` allows: from 2,000 steps on rows of 16 MiB to 50 million steps on
  rows of 1 KiB. Split the work, or add an index.

The guard protects against mistakes, but is no sandbox. Pass untrusted input as parameters, never as SQL, and limit its
size, because a single step of SQLite can exhaust time or memory.

Run the same version of SQLite on all nodes: they detect a resulting difference, but cannot prevent it. Changing the
guard changes how the log is replayed, so if your log contains commands that a new version of this file refuses, upgrade
through a backup. Other programs may open `machine/database` read-only, but their transactions postpone snapshots, so
keep them short.
"""

import os
import sqlite3
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
from msgspec.msgpack import encode

from raftserver.node import BlockingNode, RequestFailedError

PEERS = {"a": "http://127.0.0.1:7111", "b": "http://127.0.0.1:7112", "c": "http://127.0.0.1:7113"}

PIECE_BYTES = 1 << 20

Parameters = Sequence[Any] | dict[str, Any]
Rows = list[tuple[Any, ...]]


class Statement(msgspec.Struct):
    """SQL, and the values for its `?` or `:name` placeholders: None, int, float, str or bytes."""

    sql: str
    parameters: Parameters = ()

    def __post_init__(self) -> None:
        if isinstance(self.parameters, tuple):  # a command must arrive as it was proposed, and this arrives as a list
            self.parameters = list(self.parameters)


Command = str | Statement | list[str | Statement]
"""One statement, or a list of statements that form a transaction."""


class StatementError(sqlite3.OperationalError):
    """The statement itself is at fault, so it fails at every node. Other errors, such as a full disk, are local."""


class Database:
    """A `DiskMachine` that stores its state, and the index of the last command, in one SQLite file."""

    def __init__(self, directory: Path) -> None:
        self.path = directory / "database"
        self.connect()

    def connect(self) -> None:
        # A cached statement keeps its count of steps, which would differ at a node that has restarted.
        self.db = sqlite3.connect(self.path, isolation_level=None, cached_statements=0)
        try:
            # A commit needs no fsync: after a power failure, the node repeats the commands that were lost.
            self.db.executescript("pragma journal_mode = wal; pragma synchronous = normal")
            self.db.execute(f"pragma journal_size_limit = {MAX_BYTES}")
            self.db.execute("create table if not exists applied as select 0 as last_index")
        except sqlite3.Error:  # for example, the file is damaged
            self.db.close()
            raise
        self.guard = Guard(self.db)
        self.file = os.open(self.path, os.O_RDONLY)  # it stays open, because closing it would release SQLite's locks

    def applied_index(self) -> int:
        return self.db.execute("select last_index from applied").fetchone()[0]

    def apply(self, command: Command, index: int) -> Rows | str:
        """Return the rows of all statements. If one fails, the command has no effect and returns "error: ..."."""
        for budget in BUDGETS:
            try:
                with self.db:  # one transaction: a crash keeps the command and its index, or neither
                    self.db.execute("begin")
                    self.db.execute("update applied set last_index = ?", (index,))
                    return self.guard.run(command, budget, is_replicated=True)
            except sqlite3.IntegrityError as error:  # a deferred foreign key fails only at the commit
                message = f"error: {error}"
                break
            except StatementError as error:  # any other error must stop this node, or it alone would skip the command
                message = f"error: {error}"
                if self.guard.steps_left >= 0:
                    break
        self.db.execute("update applied set last_index = ?", (index,))
        return message

    def query(self, sql: str, parameters: Parameters = ()) -> Rows:
        """Return the rows of a statement that only reads. It may use the clock. Raises StatementError."""
        self.db.execute("pragma query_only = on")
        try:
            return self.guard.run(Statement(sql, parameters), QUERY_BUDGET, is_replicated=False)
        finally:
            self.db.execute("pragma query_only = off")

    def compared_result(self, result: object) -> object:
        """Leave out what may differ between versions of SQLite: the wording of errors, and the order of rows."""
        if isinstance(result, list):
            return sorted(map(encode, result))
        return "error" if isinstance(result, str) else result

    def state_hash(self) -> Iterator[bytes]:
        """Yield the schema and all rows, for the node to hash. The layout of the file does not matter."""
        # A new connection has no cached pages that would hide damage, and its transaction hides later commands.
        with closing(sqlite3.connect(self.path, isolation_level=None)) as view:
            view.execute("begin")
            piece = bytearray()
            try:
                for row in content_of(view):
                    piece += encode(row)
                    if len(piece) >= PIECE_BYTES // 16:  # rows are slow to read, and commands wait meanwhile
                        yield bytes(piece)
                        piece.clear()
            except UnicodeDecodeError:  # SQLite's error message quotes a damaged schema
                piece += b"damaged"
            except sqlite3.DatabaseError as error:
                if not error_name(error).startswith(("SQLITE_CORRUPT", "SQLITE_NOTADB")):
                    raise
                piece += b"damaged"
            yield bytes(piece)

    def snapshot(self) -> Iterator[bytes]:
        """Yield the database file. Without checkpoints, later commands change only SQLite's write-ahead log."""
        self.db.execute("pragma wal_autocheckpoint = 0")
        try:
            # A passive checkpoint does not wait for readers. If it is incomplete, the node tries again later.
            is_busy, pages, copied_pages = self.db.execute("pragma wal_checkpoint(passive)").fetchone()
            if is_busy or copied_pages < pages:
                raise RuntimeError("another connection is still reading an earlier state of the database")
            for offset in range(0, self.path.stat().st_size, PIECE_BYTES):
                yield os.pread(self.file, PIECE_BYTES, offset)
        finally:
            self.db.execute("pragma wal_autocheckpoint = 1000")

    def restore(self, pieces: Iterator[bytes]) -> None:
        new = self.path.with_suffix(".new")
        with new.open("wb") as file:
            for piece in pieces:  # one large fsync would hold up the fsyncs of the node's log
                file.write(piece)
                file.flush()
                os.fsync(file.fileno())
        self.close()
        # An outside reader keeps the old write-ahead log alive, and SQLite would apply that log to the new file.
        # A crash between these steps leaves an empty database, which the node restores again.
        if Path(f"{self.path}-wal").exists():
            for suffix in ("", "-wal", "-shm"):
                Path(f"{self.path}{suffix}").unlink(missing_ok=True)
        new.replace(self.path)
        self.connect()

    def close(self) -> None:
        self.db.close()
        self.guard.builtins.close()
        os.close(self.file)


class Budget(NamedTuple):
    steps: int  # of SQLite's virtual machine; a timeout would expire at some nodes and not at others
    row_bytes: int  # also the limit for each value


# These limits decide which commands fail, so all nodes must use the same values.
MAX_BYTES = 16 << 20  # of a row or a result
BUDGETS = (
    Budget(2_000, MAX_BYTES),
    Budget(20_000, 1 << 20),
    Budget(300_000, 64 << 10),
    Budget(5_000_000, 4 << 10),
    Budget(50_000_000, 1 << 10),
)
"""A command that runs out of steps starts again with the next budget. Many steps on large rows could fill the disk."""

QUERY_BUDGET = Budget(50_000_000, MAX_BYTES)
QUERY_TIMEOUT_S = 10  # commands wait while a query runs
STEPS_PER_CHECK = 1000
STEPS_PER_PYTHON_CALL = 100

ROWID_NAMES = {"_rowid_", "rowid", "oid"}
MAX_ROWID = 2**63 - 2**40
"""After rowid 2**63 - 1, SQLite picks rowids at random, or reports a full disk. Tables stay well below it."""

STATEMENT_ERRORS = (
    "SQLITE_ERROR",
    "SQLITE_CONSTRAINT",
    "SQLITE_MISMATCH",
    "SQLITE_TOOBIG",
    "SQLITE_AUTH",
    # An index on a JSON function can cause this at every node. If only one file is damaged, its node is outvoted.
    "SQLITE_CORRUPT_INDEX",
)

REFUSED_ACTIONS = (
    *(sqlite3.SQLITE_PRAGMA, sqlite3.SQLITE_ATTACH, sqlite3.SQLITE_TRANSACTION, sqlite3.SQLITE_SAVEPOINT),
    *(sqlite3.SQLITE_ANALYZE, sqlite3.SQLITE_CREATE_VTABLE),  # what they store depends on the build of SQLite
)
WRITES = (sqlite3.SQLITE_INSERT, sqlite3.SQLITE_UPDATE, sqlite3.SQLITE_DELETE)
SCHEMA_EDITS = (sqlite3.SQLITE_ALTER_TABLE, sqlite3.SQLITE_DROP_TABLE, sqlite3.SQLITE_DROP_INDEX)

LOCAL_TABLES = ("dbstat", "bytecode", "tables_used", "sqlite_dbpage", "sqlite_stmt", "sqlite_stat1", "sqlite_stat4")
CONNECTION_FUNCTIONS = ("last_insert_rowid", "changes", "total_changes", "sqlite_offset", "fts3_tokenizer")
LOCAL_FUNCTIONS = (
    *CONNECTION_FUNCTIONS,
    *("random", "randomblob", "current_date", "current_time", "current_timestamp", "rtreecheck", "fts5_source_id"),
    *("sqlite_version", "sqlite_source_id", "sqlite_compileoption_get", "sqlite_compileoption_used"),
)
DATE_FUNCTIONS = ("date", "time", "datetime", "julianday", "unixepoch", "strftime", "timediff")
FORMAT_FUNCTIONS = ("printf", "format")
EXPLAIN_COLUMNS = (["addr", "opcode", "p1"], ["id", "parent", "notused"])


class Guard:
    """Runs statements within the limits, and refuses whatever depends on the node, the clock or chance."""

    def __init__(self, db: sqlite3.Connection) -> None:
        self.db = db
        self.is_replicated = False
        self.steps_left = 0
        self.query_deadline = 0.0
        self.actions: set[int] = set()  # of the current statement
        self.writes_sequences = False  # whether the current statement writes to sqlite_sequence
        self.refusal = ""  # SQLite does not pass on why a callback has failed
        # The authorizer sees neither arguments nor the defaults of columns, so these functions are replaced.
        self.builtins = sqlite3.connect(":memory:")
        self.builtins.setlimit(sqlite3.SQLITE_LIMIT_LENGTH, MAX_BYTES)
        for name in LOCAL_FUNCTIONS + DATE_FUNCTIONS + FORMAT_FUNCTIONS:
            db.create_function(name, -1, partial(self.call_builtin, name), deterministic=name not in LOCAL_FUNCTIONS)
        db.setlimit(sqlite3.SQLITE_LIMIT_VARIABLE_NUMBER, 32766)  # the default differs between builds
        db.setlimit(sqlite3.SQLITE_LIMIT_LIKE_PATTERN_LENGTH, 1000)  # a match is one step, however long it takes
        # An existing file may contain virtual tables. A write to one of their shadow tables could corrupt them.
        virtual_tables = db.execute("select name from sqlite_master where type = 'table' and not rootpage")
        self.shadow_tables = {
            f"{name}_{part}"
            for (name,) in virtual_tables
            for part in ("content", "segments", "segdir", "docsize", "stat")
        }
        limit_rowids(db)

    def run(self, command: Command, budget: Budget, is_replicated: bool) -> Rows:
        """Return the rows of all statements. Raises StatementError, or another error for a fault of this node."""
        self.is_replicated = is_replicated
        self.steps_left = budget.steps
        self.query_deadline = time.monotonic() + QUERY_TIMEOUT_S
        self.refusal = ""
        rows: Rows = []
        size = 0
        try:
            for statement in command if isinstance(command, list) else [command]:
                with self.execute(Statement(statement) if isinstance(statement, str) else statement, budget) as cursor:
                    for row in cursor:
                        rows.append(row)
                        size += len(encode(row)) + 8 * len(row)
                        if size > MAX_BYTES:
                            raise ValueError(f"the result has more than {MAX_BYTES:,} bytes")
                if self.actions & {sqlite3.SQLITE_CREATE_TABLE, *SCHEMA_EDITS}:
                    check_columns(self.db)
                    limit_rowids(self.db)
                elif self.writes_sequences:
                    check_sequences(self.db)
        except (sqlite3.Error, ValueError, OverflowError) as error:
            if error_name(error) == "SQLITE_TOOBIG":
                self.refusal = f"{error}: a command with this many steps may use rows of {budget.row_bytes:,} bytes"
            if self.refusal or not is_replicated or error_name(error).startswith(STATEMENT_ERRORS):
                raise StatementError(self.refusal or str(error)) from error
            raise
        finally:
            self.is_replicated = False
        return rows

    @contextmanager
    def execute(self, statement: Statement, budget: Budget) -> Iterator[sqlite3.Cursor]:
        parameters = statement.parameters
        for value in parameters.values() if isinstance(parameters, dict) else parameters:
            if not isinstance(value, int | float | str | bytes | None):  # each process has its own adapters for these
                raise ValueError(f"invalid parameter: {type(value).__name__}, expected None, int, float, str or bytes")
        self.actions.clear()
        self.writes_sequences = False
        self.db.set_authorizer(self.authorize)
        self.db.set_progress_handler(self.count_steps, STEPS_PER_CHECK)
        usual_length = self.db.setlimit(sqlite3.SQLITE_LIMIT_LENGTH, budget.row_bytes)
        try:
            with closing(self.db.cursor()) as cursor:
                cursor.execute(statement.sql, parameters)
                if self.is_replicated and [name for name, *_ in cursor.description or ()][:3] in EXPLAIN_COLUMNS:
                    raise ValueError("the result of EXPLAIN differs between nodes: use a query")
                yield cursor
        finally:
            self.db.setlimit(sqlite3.SQLITE_LIMIT_LENGTH, usual_length)
            self.db.set_progress_handler(None, 0)
            self.db.set_authorizer(None)

    def count_steps(self) -> bool:
        """Return whether SQLite must interrupt the statement."""
        self.steps_left -= STEPS_PER_CHECK
        if self.steps_left < 0 or (not self.is_replicated and time.monotonic() > self.query_deadline):
            self.refusal = "too many steps: split the work, or add an index"
        return bool(self.refusal)

    def authorize(self, action: int, first: str | None, second: str | None, schema: str | None, trigger: object) -> int:
        """Decide on one part of a statement. For a read or a write, `first` is the table and `second` the column."""
        self.actions.add(action)
        table = (first or "").lower()
        checks_new_column = action == sqlite3.SQLITE_PRAGMA and sqlite3.SQLITE_ALTER_TABLE in self.actions
        is_refused = action in REFUSED_ACTIONS and not checks_new_column
        self.writes_sequences |= action in WRITES and table == "sqlite_sequence"
        if self.is_replicated:
            is_refused |= "applied" in (table, second)
            is_refused |= action == sqlite3.SQLITE_FUNCTION and second in LOCAL_FUNCTIONS
            is_refused |= action != sqlite3.SQLITE_READ and not self.shadow_tables.isdisjoint((first, second))
            is_refused |= action in WRITES and table == "sqlite_sequence" and bool(trigger)  # would evade MAX_ROWID
            if self.actions.isdisjoint(SCHEMA_EDITS):  # in these statements, SQLite itself needs the following
                is_refused |= schema == "temp" or table in LOCAL_TABLES
                if (action, first, second) == (sqlite3.SQLITE_READ, "sqlite_master", "rootpage"):
                    return sqlite3.SQLITE_IGNORE  # a position in this node's file reads as NULL
        return sqlite3.SQLITE_DENY if is_refused else sqlite3.SQLITE_OK

    def call_builtin(self, name: str, *arguments: Any) -> Any:
        is_local = name in LOCAL_FUNCTIONS or (name in DATE_FUNCTIONS and reads_clock(name, arguments))
        if name in CONNECTION_FUNCTIONS or (is_local and self.is_replicated):
            self.refusal = f"this call of {name}() would differ between nodes: pass the value as a parameter"
            raise ValueError(self.refusal)
        self.steps_left -= STEPS_PER_PYTHON_CALL
        (value,) = self.builtins.execute(f'select "{name}"({",".join("?" * len(arguments))})', arguments).fetchone()
        if name in FORMAT_FUNCTIONS and value is None and any(arguments[:1]):
            raise OverflowError  # some versions of SQLite silently return NULL for a text above the length limit
        return value


def reads_clock(function: str, arguments: Sequence[object]) -> bool:
    """Return whether a call of a date function depends on the current time or on the time zone."""
    texts = [value.decode("latin-1") if isinstance(value, bytes) else str(value) for value in arguments]
    words = [text.partition("\0")[0].lower() for text in (texts[1:] if function == "strftime" else texts)]
    times = words[:2] if function == "timediff" else words[:1]
    return not times or bool({"now", "subsec", "subsecond"} & {*times} or {"localtime", "utc"} & {*words})


def check_columns(db: sqlite3.Connection) -> None:
    """Refuse a table whose rowid could not be limited or hashed, or that could keep `applied` from changing."""
    for name, _ in stored_tables(db):
        foreign_keys = db.execute(f"pragma foreign_key_list({quote(name)})").fetchall()
        if any(parent.lower() == "applied" for _, _, parent, *_ in foreign_keys):
            raise ValueError(f"{name} must not refer to the table applied")
        columns = columns_of(db, quote(name))
        if columns >= ROWID_NAMES or len(columns) >= db.getlimit(sqlite3.SQLITE_LIMIT_COLUMN):
            raise ValueError(f"the columns of {name} leave no name or no room for the rowid")


def check_sequences(db: sqlite3.Connection) -> None:
    """Enforce MAX_ROWID in sqlite_sequence, on which SQLite allows no triggers."""
    if db.execute("select 1 from sqlite_sequence where rowid > ?", (MAX_ROWID,)).fetchall():
        raise ValueError(f"the rowid is too large: expected at most {MAX_ROWID}")


def limit_rowids(db: sqlite3.Connection) -> None:
    """Give every table the temporary triggers that enforce MAX_ROWID, and drop the outdated ones."""
    has_sequences = db.execute("select 1 from sqlite_master where name = 'sqlite_sequence'").fetchall()
    triggers = {}
    for name, sql in stored_tables(db):
        table = quote(name)
        if name in ("applied", "sqlite_sequence") or not (rowid := rowid_of(db, table)):
            continue
        largest = f"(select max({rowid}) from main.{table})"
        checks = {"after insert": [largest], "after update": [f"new.{rowid}"]}
        if has_sequences and "autoincrement" in sql.lower():  # even a row that is then ignored advances the sequence
            literal = quote(name, "'")
            sequence = f"(select max(cast(seq as integer)) from sqlite_sequence where name = {literal})"
            checks["before insert"] = [f"new.{rowid}", largest, sequence]
        for event, values in checks.items():
            condition = " or ".join(f"{value} > {MAX_ROWID}" for value in values)
            triggers[f"{event} {table} {rowid}"] = f"{event} on main.{table} when {condition}"
    existing = {name for (name,) in db.execute("select name from sqlite_temp_master where type = 'trigger'")}
    for name in existing - triggers.keys():
        db.execute(f"drop trigger temp.{quote(name)}")
    for name in triggers.keys() - existing:
        refuse = f"select raise(abort, 'the rowid is too large: expected at most {MAX_ROWID}')"
        db.execute(f"create temp trigger {quote(name)} {triggers[name]} begin {refuse}; end")


def content_of(db: sqlite3.Connection) -> Iterator[object]:
    """Yield the schema, the rows of each table, and the entries of each index on plain columns."""
    scans = ["select name, sql from sqlite_master where name not glob 'sqlite_*' order by type, name"]
    db.text_factory = partial(str, errors="replace")  # damage may have hit a name
    for name, _ in stored_tables(db):
        table = quote(name)
        # Generated columns of kind 2 are not stored, and computing them may fail.
        stored = [column for _, column, *_, kind in db.execute(f"pragma table_xinfo({table})") if kind != 2]
        rowid = [alias] if (alias := rowid_of(db, table)) else []
        if rowid:  # otherwise the rows are in the index of the primary key
            scans.append(f"select {', '.join(map(quote, rowid + stored))} from {table} not indexed")
        for index, _, _, is_partial in sorted(row[1:] for row in db.execute(f"pragma index_list({table})")):
            columns = [row[2] for row in db.execute(f"pragma index_xinfo({quote(index)})") if row[1] != -1]
            if not is_partial and {*columns} <= {*stored}:
                scans.append(f"select {', '.join(map(quote, rowid + columns))} from {table} indexed by {quote(index)}")
    db.text_factory = partial(str, encoding="latin-1")  # stored text need not be valid UTF-8
    for scan in scans:
        yield scan
        with closing(db.execute(scan)) as rows:
            yield from rows


def stored_tables(db: sqlite3.Connection) -> Rows:
    """Return the name and the SQL of each table, except virtual tables and the statistics of the query planner."""
    is_stored = "type = 'table' and rootpage and name not glob 'sqlite_stat*'"
    return db.execute(f"select name, sql from sqlite_master where {is_stored} order by name").fetchall()


def rowid_of(db: sqlite3.Connection, table: str) -> str | None:
    """Return a name for the rowid that no column hides. Return None if there is none, as in a table WITHOUT ROWID."""
    if db.execute(f"pragma index_info({table})").fetchall():
        return None
    return min(ROWID_NAMES - columns_of(db, table), default=None)


def columns_of(db: sqlite3.Connection, table: str) -> set[str]:
    return {column.lower() for _, column, *_ in db.execute(f"pragma table_xinfo({table})")}


def quote(name: str, mark: str = '"') -> str:
    return mark + name.replace(mark, mark * 2) + mark


def error_name(error: Exception) -> str:
    """Return SQLite's name for an error. Python's own errors, which concern SQL text and values, have no such name."""
    return getattr(error, "sqlite_errorname", "SQLITE_ERROR")


def answer(node: BlockingNode[Database], statement: str) -> Rows | str:
    try:
        if statement.lower().startswith("select"):
            return node.read(lambda database: database.query(statement))
        return node.propose(statement)
    except (RequestFailedError, sqlite3.Error) as error:
        return f"error: {error}"


def main(name: str) -> None:
    with BlockingNode.start(Database, name, PEERS, data_dir=f"{name}.data") as node:
        for line in sys.stdin:
            print(answer(node, line.strip()), flush=True)


if __name__ == "__main__":
    main(sys.argv[1])

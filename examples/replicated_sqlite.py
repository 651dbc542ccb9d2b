"""A replicated SQLite database. Start it three times, as a, b and c. Each reads SQL, one statement on each line."""

import os
import sqlite3
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from raftimpl.node import BlockingNode, RequestFailedError

PEERS = {"a": "http://127.0.0.1:7111", "b": "http://127.0.0.1:7112", "c": "http://127.0.0.1:7113"}

WRONG_STATEMENT = ("SQLITE_ERROR", "SQLITE_CONSTRAINT", "SQLITE_MISMATCH", "SQLITE_TOOBIG", "SQLITE_AUTH")
"""These errors are the same at all nodes. Others, such as a full disk, must stop the node."""

LOCAL_ACTIONS = (sqlite3.SQLITE_PRAGMA, sqlite3.SQLITE_ATTACH, sqlite3.SQLITE_TRANSACTION, sqlite3.SQLITE_SAVEPOINT)
LOCAL_FUNCTIONS = ("random", "randomblob", "last_insert_rowid", "changes", "total_changes", "sqlite_version")

Rows = list[tuple[Any, ...]]


def authorize(action: int, first: str | None, second: str | None, database: str | None, _: object) -> int:
    """Refuse what depends on the connection or on chance, and the table of the index."""
    is_local_call = action == sqlite3.SQLITE_FUNCTION and (second in LOCAL_FUNCTIONS or "current_" in str(second))
    is_local = action in LOCAL_ACTIONS or is_local_call or (database == "temp" and action == sqlite3.SQLITE_INSERT)
    return sqlite3.SQLITE_DENY if is_local or "applied" in (first, second) else sqlite3.SQLITE_OK


class Database:
    """A `DiskMachine`. Its commands are trusted statements. They must not read the clock, as date('now') does."""

    def __init__(self, directory: Path) -> None:
        self.path = directory / "database"
        self.connect()

    def connect(self) -> None:
        self.db = sqlite3.connect(self.path, isolation_level=None)
        # A commit needs no fsync: after a power failure, the node repeats the commands that were lost.
        self.db.executescript("pragma journal_mode = wal; pragma synchronous = normal")
        self.db.execute("create table if not exists applied as select 0 as last_index")
        self.file = os.open(self.path, os.O_RDONLY)  # it stays open: to close it would release the locks of SQLite

    def applied_index(self) -> int:
        return self.db.execute("select last_index from applied").fetchone()[0]

    def apply(self, statement: str, index: int) -> Rows | str:
        """Return the rows of a statement, or its error."""
        try:
            with self.db:  # one transaction: a crash keeps the statement and its index, or neither
                self.db.execute("begin")
                self.db.execute("update applied set last_index = ?", (index,))
                return self.execute(statement)
        except (sqlite3.Error, ValueError) as error:
            if not getattr(error, "sqlite_errorname", "SQLITE_ERROR").startswith(WRONG_STATEMENT):
                raise
            self.db.execute("update applied set last_index = ?", (index,))
            return f"error: {error}"

    def execute(self, statement: str) -> Rows:
        self.db.set_authorizer(authorize)
        try:
            return self.db.execute(statement).fetchall()
        finally:
            self.db.set_authorizer(None)

    def query(self, statement: str) -> Rows:
        self.db.execute("pragma query_only = on")
        try:
            return self.db.execute(statement).fetchall()
        finally:
            self.db.execute("pragma query_only = off")

    def snapshot(self) -> Iterator[bytes]:
        """Yield the database file. Without checkpoints, later commands change only SQLite's write-ahead log."""
        self.db.execute("pragma wal_autocheckpoint = 0")
        try:
            if self.db.execute("pragma wal_checkpoint(truncate)").fetchone()[0]:
                raise RuntimeError("another process has opened the database")
            for offset in range(0, self.path.stat().st_size, 1 << 20):
                yield os.pread(self.file, 1 << 20, offset)
        finally:
            self.db.execute("pragma wal_autocheckpoint = 1000")

    def restore(self, pieces: Iterator[bytes]) -> None:
        new = self.path.with_suffix(".new")
        with new.open("wb") as file:
            for piece in pieces:  # one large fsync would hold up those of the node's log
                file.write(piece)
                file.flush()
                os.fsync(file.fileno())
        self.close()  # this also removes the write-ahead log of the old file
        new.replace(self.path)
        self.connect()

    def close(self) -> None:
        self.db.close()
        os.close(self.file)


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

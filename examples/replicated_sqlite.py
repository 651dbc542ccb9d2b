"""A replicated SQLite database. Start it three times, as a, b and c. Each reads SQL, one statement on each line."""

import os
import sqlite3
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from raftimpl.node import BlockingNode, RequestFailedError

PEERS = {"a": "http://127.0.0.1:7111", "b": "http://127.0.0.1:7112", "c": "http://127.0.0.1:7113"}

WRONG_STATEMENT = (sqlite3.SQLITE_ERROR, sqlite3.SQLITE_CONSTRAINT, sqlite3.SQLITE_MISMATCH, sqlite3.SQLITE_TOOBIG)
"""These errors are the same at all nodes. Others, such as a full disk, must stop the node."""

Rows = list[tuple[Any, ...]]


class Database:
    """A `DiskMachine`. Its commands are trusted statements, which must not call random() or read the clock."""

    def __init__(self, directory: Path) -> None:
        self.path = directory / "database"
        self.connect()

    def connect(self) -> None:
        self.db = sqlite3.connect(self.path, isolation_level=None)
        # A commit needs no fsync: after a power failure, the node repeats the commands that were lost.
        self.db.executescript("pragma journal_mode = wal; pragma synchronous = normal")
        self.db.execute("create table if not exists applied as select 0 as last_index")

    def applied_index(self) -> int:
        return self.db.execute("select last_index from applied").fetchone()[0]

    def apply(self, statement: str, index: int) -> Rows | str:
        """Return the rows of a statement, or its error."""
        try:
            with self.db:  # one transaction: a crash keeps the statement and its index, or neither
                self.db.execute("begin")
                self.db.execute("update applied set last_index = ?", (index,))
                return self.db.execute(statement).fetchall()
        except (sqlite3.Error, ValueError) as error:
            if getattr(error, "sqlite_errorcode", sqlite3.SQLITE_ERROR) & 0xFF not in WRONG_STATEMENT:
                raise
            self.db.execute("update applied set last_index = ?", (index,))
            return f"error: {error}"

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
            with self.path.open("rb") as file:
                while piece := file.read(1 << 20):
                    yield piece
        finally:
            self.db.execute("pragma wal_autocheckpoint = 1000")

    def restore(self, pieces: Iterator[bytes]) -> None:
        new = self.path.with_suffix(".new")
        with new.open("wb") as file:
            for piece in pieces:  # one large fsync would hold up those of the node's log
                file.write(piece)
                file.flush()
                os.fsync(file.fileno())
        self.db.close()  # this also removes the write-ahead log of the old file
        new.replace(self.path)
        self.connect()

    def close(self) -> None:
        self.db.close()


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

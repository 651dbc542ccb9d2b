"""The SQLite example: statements and values neither stop a node nor make the copies differ."""

import asyncio
import resource
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from random import Random
from typing import Any

import msgspec
import pytest

from examples import replicated_sqlite
from examples.replicated_sqlite import Budget, Command, Database, Rows, Statement, StatementError
from raftserver.node.machine import CommandEncoder
from tests.server.node.test_api import Cluster, with_cluster
from tests.support.sizes import sized

LAST = 2**63 - 1
ENDLESS = "with recursive c(x) as (select 1 union all select x + 1 from c)"
SCHEMA: Command = [
    "create table t (id integer primary key, n unique)",
    "create table auto (id integer primary key autoincrement, n unique)",
    "create table keyed (id primary key, n) without rowid",
    "insert into t values (1, 'in t')",
    "insert into auto values (1, 1)",
    "insert into keyed values (1, 'in keyed')",
]


def apply(database: Database, command: Command) -> Rows | str:
    index = database.applied_index() + 1
    result = database.apply(msgspec.msgpack.decode(CommandEncoder(Command).encode(command), type=Command), index)
    assert database.applied_index() == index
    return result


def state(database: Database) -> bytes:
    return b"".join(database.state_hash())


def new_database(directory: Path) -> Iterator[Database]:
    directory.mkdir()
    with closing(Database(directory)) as database:
        assert apply(database, SCHEMA) == []
        yield database


@pytest.fixture
def database(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Database]:
    monkeypatch.setattr(replicated_sqlite, "BUDGETS", [Budget(2_000, 16 << 20), Budget(20_000, 1000)])
    monkeypatch.setattr(replicated_sqlite, "QUERY_BUDGET", Budget(20_000, 1000))
    yield from new_database(tmp_path / "one")


@pytest.fixture
def other(tmp_path: Path) -> Iterator[Database]:
    yield from new_database(tmp_path / "other")


def trigger(body: str) -> list[str | Statement]:
    return [f"create trigger g after insert on keyed begin {body}; end", "insert into keyed values (2, 2)"]


LOCAL_VALUES = [
    *("hex(randomblob(4))", "RANDOM()", "current_timestamp", "total_changes()", "sqlite_source_id()", "date()"),
    *("date('NOW')", "strftime('%s')", "time(x'6e6f7700ff')", "time(0, 'localtime')", "time('subsec')"),
]
REFUSED: list[Any] = [
    *([f"create table d (n, m default ({value}))", "insert into d (n) values (1)"] for value in LOCAL_VALUES),
    *(Statement("insert into t (n) values (date(?))", [value]) for value in (2**63, [1], {}, "now", b"now")),
    Statement("select ?", [datetime(2000, 1, 1, tzinfo=UTC)]),
    Statement("select :missing", {}),
    trigger("insert into t (n) values (julianday('now'))"),
    ["create view v as select random()", "select * from v"],
    ["delete from auto", "insert or rollback into t values (1, 1)"],
    "insert or fail into t values (2, 2), (1, 1)",
    "select '\0'",
    "insert into t (n) values (cast(x'ff' as text)) returning n",
    "select json_extract('1', cast(x'ff' as text))",
    f"select sum({LAST}) from (values (1), (2))",
    f"{ENDLESS} select count(*) from c",
    f"{ENDLESS} insert into t (n) select x from c",
    f"create table big as {ENDLESS} select zeroblob(50000) from c limit 1000",
    f"create table big as {ENDLESS} select printf('%50000d', x) from c limit 200",
    "select zeroblob(999999999)",
    "select printf('%99999999d', 1)",
    ["select zeroblob(9000000)"] * 2,
    *(f"insert into {table} values ({LAST}, 2), (null, 3)" for table in ("t", "auto")),
    f"insert or ignore into auto values ({LAST}, 1), (null, 3)",
    [f"update sqlite_sequence set seq = '{LAST}x'", "insert into auto (n) values (2)"],
    trigger(f"update t set id = {LAST}; replace into t (n) values ('in t')"),
    trigger("delete from sqlite_sequence"),
    f"insert into sqlite_sequence (rowid, name, seq) values ({LAST}, 'q', 1)",
    ["alter table t rename to u", "alter table u add _rowid_", f"insert into u (id) values ({LAST})"],
    'drop trigger "after insert ""t"" _rowid_"',
    "create table hidden (id integer primary key, rowid, oid, _rowid_)",
    f"create table wide ({','.join(f'c{number}' for number in range(2000))})",
    *("create table TEMP.x (n)", "create temp view v as select 1", "select * from temp.sqlite_master"),
    "create trigger temp.g after insert on t begin select 1; end",
    *("select * from pragma_database_list", "select count(*) from DBSTAT", "select * from sqlite_stmt"),
    *("create virtual table f using fts4", "analyze", "vacuum", "/**/ explain select 1", "commit"),
    *("delete from main.[APPLIED]", "alter table Applied rename to x", "create index i on APPLIED (last_index)"),
    "create trigger g before update on APPLIED begin select raise(abort, 'no'); end",
    trigger("delete from Applied"),
    Statement("update applied set last_index = ?", [7]),
]


@pytest.mark.slow
@pytest.mark.parametrize("command", REFUSED, ids=lambda command: repr(command)[:70])
def test_a_harmful_command_fails_without_effect(database: Database, other: Database, command: Command) -> None:
    assert database.compared_result(apply(database, command)) == other.compared_result(apply(other, "nonsense"))
    assert state(database) == state(other)
    assert apply(database, "insert into t (n) values (2) returning id") == [(2,)]


@with_cluster()
async def test_column_defaults_do_not_make_a_late_node_differ(cluster: Cluster) -> None:
    a, b = [await cluster.start(name, Database) for name in "ab"]
    await a.propose("create table t (n, id default (hex(randomblob(4))), created default current_timestamp)")
    assert "error" in await a.propose("insert into t (n) values (1)")
    await a.propose("create table if not exists t (n, id, created)")  # a newer SQLite refuses the first table
    await b.propose([Statement("insert into t values (?, ?, ?)", (2, b"id", "today"))])
    for node in (a, b, await cluster.start("c", Database)):
        assert await node.read(lambda copy: copy.query("select * from t")) == [(2, b"id", "today")]


@with_cluster()
async def test_a_cancelled_backup_does_not_block_later_snapshots(cluster: Cluster) -> None:
    node, _ = [await cluster.start(name, Database) for name in "ab"]
    await node.propose("create table t (n)")
    take_snapshot = node.driver.replica.to_snapshot
    snapshots = []  # so that no garbage collection ends an abandoned snapshot

    def cancel_at_snapshot() -> Any:
        backup.cancel()
        snapshots.append(take_snapshot())
        return snapshots[-1]

    node.driver.replica.to_snapshot = cancel_at_snapshot
    backup = asyncio.create_task(node.backup(cluster.directory / "cancelled"))
    await asyncio.wait([backup])
    assert backup.cancelled()
    await node.backup(cluster.directory / "next")


def test_ordinary_sql_works(database: Database) -> None:
    values = (None, LAST, 0.5, "now\0é", b"\xff")
    transaction: Command = [
        Statement("select ?, ?, ?, ?, ?", values),
        Statement("select date(:day, '+1 day'), printf('%s', '') from json_each('[1]')", {"day": "2000-02-28"}),
        *("create index i on t (date(n))", "alter table t rename id to number", "alter table auto rename to 'a''\"'"),
        *("alter table t add m", "alter table t drop m", "drop index i", "drop table t"),
        "alter table keyed add cents default 0 check (cents >= 0)",
        "select rootpage from sqlite_master limit 1",
    ]
    assert apply(database, transaction) == [values, ("2000-02-29", ""), (None,)]
    assert apply(database, f"create table long as {ENDLESS} select x from c limit 500") == []
    assert database.query("select date('now') > ?, current_date > '2', typeof(random())", ["2"]) == [(1, 1, "integer")]


@pytest.mark.parametrize(
    "sql",
    [
        *("delete from t", "pragma query_only = off", "begin", "attach ':memory:' as x", "create temp table t (n)"),
        *("vacuum into ':memory:'", "select '\ud800'", f"{ENDLESS} select count(*) from c"),
    ],
    ids=ascii,
)
def test_a_query_only_reads(database: Database, sql: str) -> None:
    with pytest.raises(StatementError):
        database.query(sql)
    assert apply(database, "delete from t returning id") == [(1,)]


def test_the_count_of_steps_does_not_depend_on_earlier_commands(database: Database) -> None:
    steps_left = set()
    for _ in range(10):
        apply(database, f"{ENDLESS} select x from c limit 20")
        steps_left.add(database.guard.steps_left)
    assert len(steps_left) == 1


def test_local_faults_are_raised(database: Database) -> None:
    insert = "insert into auto (n) values (zeroblob(9000000))"
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (1 << 20, limits[1]))
    try:
        with pytest.raises(sqlite3.OperationalError, match="I/O error"):
            apply(database, insert)
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    database.db.execute("pragma max_page_count = 20")
    with pytest.raises(sqlite3.OperationalError, match="full"):
        apply(database, insert)
    assert database.applied_index() == 1


def test_a_file_from_before_the_guard_is_usable(tmp_path: Path) -> None:
    with closing(sqlite3.connect(tmp_path / "database")) as old:
        old.executescript(f"""
            create table applied as select 5 as last_index;
            create table t (n unique); insert into t (rowid) values ({LAST}); analyze;
            create virtual table f using fts4; insert into f values ('some words');
        """)
    with closing(Database(tmp_path)) as database:
        assert "rowid is too large" in apply(database, "insert into t values (1)")
        assert "not authorized" in apply(database, "update f_segdir set root = x'ff'")
        assert apply(database, ["drop table t", "select * from f where f match 'words'"]) == [("some words",)]
        assert b"some words" in state(database)


def test_the_hash_ignores_the_layout_and_later_commands(database: Database, other: Database) -> None:
    for copy in (database, other):
        apply(copy, "insert into auto (n) values (zeroblob(100000)), (cast(x'ff' as text))")
    other.db.executescript("pragma journal_mode = delete; pragma page_size = 512; vacuum; analyze")
    pieces = database.state_hash()
    first = next(pieces)
    apply(database, "drop table t")
    assert first != first + b"".join(pieces) == state(other) != state(database)


@pytest.mark.parametrize(
    ("text", "find"),
    [(b"in t", bytes.index), (b"in t", bytes.rindex), (b"in keyed", bytes.index), (b"CREATE", bytes.index)],
    ids=["table", "index", "without rowid", "schema"],
)
def test_the_hash_sees_damage_in_the_file(database: Database, text: bytes, find: Any) -> None:
    content = b"".join(database.snapshot())
    before = state(database)
    for damage in (b"x", b"\xff"):
        with database.path.open("r+b") as file:
            file.seek(find(content, text) + 1)
            file.write(damage)
        assert state(database) != before


def test_an_outside_reader_blocks_nothing_and_does_not_spoil_a_restore(database: Database, other: Database) -> None:
    database.db.execute("pragma busy_timeout = 1000000000")
    with closing(sqlite3.connect(f"file:{database.path}?mode=ro", uri=True)) as reader:
        reader.executescript("begin; select * from t")
        apply(database, "delete from t")
        with pytest.raises(RuntimeError, match="still reading"):
            next(database.snapshot())
        database.restore(other.snapshot())
        assert state(database) == state(other)


GRAMMAR = {
    "TABLE": ["t", "t", "auto", "keyed", "u", "U", "'a\"b'", "temp.u", "Applied", "sqlite_sequence", "sqlite_master"],
    "COLUMN": ["id", "n", "n", "m", "rowid", "_rowid_", "oid", "seq"],
    "VALUE": [
        *("null", "1", "2", "-0.0", "1e999", "'now'", "x'ff00'", "cast(x'ff' as text)", "zeroblob(9000)", "COLUMN"),
        *(str(LAST), str(replicated_sqlite.MAX_ROWID), "VALUE || VALUE", "( select max( COLUMN ) from TABLE )"),
        *("FUNCTION ( )", "FUNCTION ( VALUE )", "FUNCTION ( VALUE , VALUE )"),
    ],
    "CONFLICT": ["abort", "ignore", "replace", "rollback", "fail"],
    "RULE": ["", "real", "unique on conflict CONFLICT", "default ( VALUE )", "check ( VALUE )", "as ( VALUE )"],
    "WRITE": [
        "insert or CONFLICT into TABLE values ( VALUE , VALUE ), (null, VALUE )",
        "insert or CONFLICT into TABLE ( COLUMN ) values ( VALUE )",
        f"insert or CONFLICT into TABLE (n) {ENDLESS} select VALUE from c",
        *("update or CONFLICT TABLE set COLUMN = VALUE", "delete from TABLE where VALUE", "select VALUE from TABLE"),
    ],
    "STATEMENT": [
        *["WRITE", "WRITE", "WRITE returning *"] * 3,
        *(f"create table TABLE (id integer primary key {option}, n RULE )" for option in ("", "autoincrement")),
        "create table TABLE (id primary key desc, n RULE ) without rowid",
        *(f"create {kind} TABLE as select VALUE as id, VALUE as n" for kind in ("table", "view")),
        *(f"create trigger TABLE {when} insert on TABLE begin WRITE ; end" for when in ("before", "after")),
        *(f"alter table TABLE {how}" for how in ("rename to TABLE", "rename COLUMN to COLUMN", "add COLUMN RULE")),
        *(f"drop {kind} TABLE" for kind in ("table", "view", "index", "trigger")),
        *("alter table TABLE drop COLUMN", "create index TABLE on TABLE ( COLUMN , VALUE )", "reindex"),
    ],
}


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(sized(1, 30)))
def test_random_commands_have_the_same_effect_after_restores(database: Database, other: Database, seed: int) -> None:
    random = Random(seed)
    grammar = GRAMMAR | {"FUNCTION": sorted({f'"{row[0]}"' for row in database.db.execute("pragma function_list")})}

    def expand(word: str) -> str:
        return " ".join(map(expand, random.choice(grammar[word]).split())) if word in grammar else word

    for _ in range(150):
        command: Command = [expand("STATEMENT") for _ in range(random.choice([1, 1, 1, 2]))]
        results = [copy.compared_result(apply(copy, command)) for copy in (database, other)]
        assert results[0] == results[1], command
        assert state(database) == state(other), command
        assert database.guard.steps_left == other.guard.steps_left, command
        if random.random() < 0.1:
            other.restore(database.snapshot())


@pytest.mark.parametrize(
    "statements",
    [
        ["create table c (a references t (a) deferrable initially deferred)", "insert into c values (1)"],
        ["create table c (a references Applied (last_index))"],
        ["create index i on t (json_quote(a))", "insert into t values (json('[1]'))", "update t set a = 1"],
    ],
)
def test_errors_that_show_late_do_not_stop_the_machine(tmp_path: Path, statements: list[str]) -> None:
    with closing(Database(tmp_path)) as database:
        database.db.execute("pragma foreign_keys = on")
        for index, statement in enumerate(["create table t (a unique)", *statements, "select 1"], 1):
            database.apply(statement, index)
            assert database.applied_index() == index
        assert database.db.execute("pragma foreign_key_check").fetchall() == []

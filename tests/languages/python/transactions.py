"""Transactions, duplicates and the inbox, with each driver of the test's database."""

import asyncio
import itertools
import uuid
from collections.abc import Callable, Iterable
from contextlib import AbstractAsyncContextManager, AbstractContextManager, suppress
from datetime import timedelta
from unittest import TestCase

from connect import PARTS, URL, connect
from outbox import (
    AsyncOutboxDriver,
    AsyncOutboxTransaction,
    Inbox,
    InvalidMessage,
    NotInTransaction,
    OutboxDriver,
    OutboxError,
    OutboxTransaction,
    Posted,
    ledger_posted,
    publish_all,
)

KEPT = "kept: é🦀 '\"\\ ? $1 %s :name"
INBOX = Inbox("ledger")
raises = TestCase().assertRaises
plain, execute = connect()


class Undo(Exception):
    """Rolls back a transaction or a savepoint."""


def message(by: str) -> Posted:
    return {"account": 2**64 - 1, "by": by}


def expect_stored(*expected: str) -> None:
    """Checks the committed messages and their order, and empties the tables."""
    rows = execute(f"SELECT CAST(payload AS {'CHAR' if PARTS.scheme == 'mysql' else 'text'}) FROM outbox ORDER BY available_at, seq")
    TestCase().assertEqual([ledger_posted.parse(row[0], ledger_posted) for row in rows], list(map(message, expected)))
    assert len(list(execute("SELECT 1 FROM outbox_inbox"))) == (3 if expected else 0)
    execute("DELETE FROM outbox")
    execute("DELETE FROM outbox_inbox")


def work(tx: OutboxTransaction) -> None:
    own, prepare = uuid.uuid4(), ledger_posted.prepare
    raises(InvalidMessage, ledger_posted.publish_all, tx, [message("valid"), message("\0")])
    dedup = "é", timedelta(days=1)
    messages = [prepare(message(KEPT), id=own, dedup=dedup), prepare(message(""), id=own), prepare(message(""), dedup=dedup)]
    assert [result.duplicate for result in publish_all(tx, messages)] == [False, True, True]
    assert [INBOX.receive(tx, own), INBOX.receive(tx, own.hex.upper())] == [True, False]
    assert [INBOX.receive_newer_by_publisher_clock(tx, "k", position) for position in "213"] == [True, False, True]
    assert [INBOX.receive_newer(tx, "v", version) for version in [-1, 9, 10, 9]] == [True, True, True, False]
    raises(OutboxError, INBOX.receive_newer, tx, "k", 9)
    raises(OutboxError, INBOX.receive_newer_by_publisher_clock, tx, "v", "9")
    raises(OutboxError, INBOX.receive_newer, tx, "v", "11")


def expect_refused(tx: OutboxTransaction) -> None:
    raises(NotInTransaction, ledger_posted.publish, tx, message("refused"))
    raises(NotInTransaction, ledger_posted.publish, tx, message("refused"), dedup=("a", timedelta()))
    raises(NotInTransaction, INBOX.receive, tx, "refused")
    expect_stored()


async def expect_refused_async(tx: AsyncOutboxTransaction) -> None:
    with raises(NotInTransaction):
        await ledger_posted.publish_async(tx, message("refused"))
    expect_stored()


Begin = Callable[[], AbstractContextManager[object]]
AsyncBegin = Callable[[], AbstractAsyncContextManager[object]]


def expect_atomic(tx: OutboxTransaction, begin: Begin, savepoint: Begin) -> None:
    with suppress(Undo), begin():
        work(tx)
        raise Undo
    expect_stored()
    with begin():
        work(tx)
        with suppress(Undo), savepoint():
            ledger_posted.publish(tx, message("undone"))
            raise Undo
    expect_stored(KEPT)


async def expect_atomic_async(tx: AsyncOutboxTransaction, begin: AsyncBegin, savepoint: AsyncBegin) -> None:
    async def undone(begin: AsyncBegin) -> None:
        with suppress(Undo):
            async with begin():
                await ledger_posted.publish_async(tx, message("undone"))
                raise Undo

    await undone(begin)
    async with begin():
        raises(OutboxError, ledger_posted.publish, tx, message("blocking"))
        await ledger_posted.publish_all_async(tx, [message(KEPT)])
        assert [await INBOX.receive_async(tx, "a"), await INBOX.receive_async(tx, "a")] == [True, False]
        assert await INBOX.receive_newer_by_publisher_clock_async(tx, "k", "1")
        assert await INBOX.receive_newer_async(tx, "v", 1)
        await undone(savepoint)
    expect_stored(KEPT)


def with_statements() -> None:
    expect_refused(plain)
    batch = list(map(str, range(1001)))
    for end, stored in ("ROLLBACK", []), ("COMMIT", [KEPT, *batch]):
        execute("BEGIN")
        work(plain)
        assert ledger_posted.publish_all(plain, map(message, batch))[1000].id.version == 7
        execute(end)
        expect_stored(*stored)


class Overtaken:
    """An async adapter that lets other tasks run between statements. Before the statement with the given number, it runs `other`."""

    def __init__(self, number: int = 0, other: str = "") -> None:
        self.left, self.other = number, other
        self.tx = AsyncOutboxDriver("mysql" if PARTS.scheme == "mysql" else "sqlite", self.run)

    async def run(self, sql: str, parameters: tuple[str, ...]) -> Iterable[object]:
        await asyncio.sleep(0)
        self.left -= 1
        if self.left == 0:
            execute(self.other)
        assert isinstance(plain, OutboxDriver)
        return list(plain.run(sql, parameters))


async def with_another_task() -> None:
    """Another task's statement gets between any two statements of a call."""

    async def publish(tx: AsyncOutboxTransaction) -> bool:
        return not (await ledger_posted.publish_async(tx, message(KEPT))).duplicate

    async def publish_once(tx: AsyncOutboxTransaction) -> bool:
        return not (await ledger_posted.publish_async(tx, message(KEPT), id=uuid.uuid4(), dedup=("k", timedelta(days=1)))).duplicate

    async def receive(tx: AsyncOutboxTransaction) -> bool:
        return await INBOX.receive_async(tx, "a")

    def take(table: str) -> int:
        rows = len(list(execute(f"SELECT 1 FROM {table}")))
        execute(f"DELETE FROM {table}")
        return rows

    await expect_refused_async(Overtaken().tx)
    execute("CREATE TABLE python_work (id integer)")
    work = "INSERT INTO python_work VALUES (1)"
    # Without autocommit, MySQL begins the next transaction by itself.
    for mode in ("BEGIN", "SET autocommit = 0") if PARTS.scheme == "mysql" else ("BEGIN",):
        for other, call in itertools.product(("ROLLBACK", "COMMIT", work), (publish, publish_once, receive)):
            for number in itertools.count(2):
                adapter, is_written = Overtaken(number, other), False
                execute(mode)
                with suppress(NotInTransaction):
                    is_written = await call(adapter.tx)
                    assert is_written or other == "ROLLBACK"
                is_overtaken = adapter.left <= 0
                if other == work or not is_overtaken or mode != "BEGIN":
                    execute("COMMIT")
                if mode != "BEGIN":
                    execute("SET autocommit = 1")
                rows = take("outbox") + take("outbox_inbox")
                assert take("python_work") == (other == work and is_overtaken), (mode, call, number)
                assert rows == (is_written and not (other == "ROLLBACK" and is_overtaken)), (mode, other, call, number)
                if not is_overtaken:
                    assert is_written
                    break

    tx = Overtaken().tx
    execute("BEGIN")
    first, second = await asyncio.gather(publish_once(tx), publish(tx), return_exceptions=True)
    assert first is True and "publish_all_async" in str(second)
    assert len(await ledger_posted.publish_all_async(tx, [message(KEPT)] * 1001)) == 1001
    execute("COMMIT")
    assert take("outbox") == 1002


def with_copies() -> None:
    """Subscribers' copies hold a key against a period if every subscriber has one that is not dead."""
    if PARTS.scheme == "mysql":
        execute("SET autocommit = 1 /*M! , innodb_snapshot_isolation = OFF */")
    for states, days, duplicate in (
        (("delivered", "dead"), 1, False),
        (("delivered", "pending"), 1, True),
        (("pending", "pending"), 1, True),
        (("pending", "dead"), 1, False),
        (("delivered", "delivered"), 0, False),
    ):
        execute("BEGIN")
        for subscriber, state in zip("ab", states, strict=True):
            values = f"'{ledger_posted.topic}', '{subscriber}', 'key', 2, '{state}', '1'"
            execute(f"INSERT INTO outbox (topic, subscriber, dedup_key, copies, state, payload) VALUES ({values})")
        assert ledger_posted.publish(plain, message(KEPT), dedup=("key", timedelta(days=days))).duplicate == duplicate
        execute("ROLLBACK")


def with_a_duplicate_on_mysql() -> None:
    other, execute_other = connect()
    execute_other("SET innodb_lock_wait_timeout = 1")
    execute("SET autocommit = 1 /*M! , innodb_snapshot_isolation = OFF */")
    for duplicate in False, True:
        execute("BEGIN")
        twice = [ledger_posted.prepare(message(KEPT), dedup=("é🦀", timedelta())) for _ in range(2)]
        assert [result.duplicate for result in publish_all(plain, twice)] == [duplicate, True]
        execute_other("BEGIN")
        ledger_posted.publish(other, message("does not wait"))
        execute_other("ROLLBACK")
        execute("COMMIT")
    execute("DELETE FROM outbox")


def with_snapshot_isolation_on_mariadb() -> None:
    """The other INSERT would wait if the publish blocked all publishers, and the last UPDATE would fail if it had started a snapshot."""
    _, execute_other = connect()
    execute_other("SET innodb_lock_wait_timeout = 1")
    execute("SET autocommit = 1 /*M! , innodb_snapshot_isolation = ON */")
    execute("CREATE TABLE python_stock AS SELECT 0 AS sold")
    for duplicate in False, True:
        execute("BEGIN")
        assert ledger_posted.publish(plain, message(KEPT), dedup=("python", timedelta(days=1))).duplicate == duplicate
        execute_other("BEGIN")
        execute_other("INSERT INTO outbox (id, topic, payload) VALUES (UNHEX(REPEAT('f', 32)), 'z', '{}')")
        execute_other("ROLLBACK")
        execute_other("UPDATE python_stock SET sold = sold + 1")
        execute("UPDATE python_stock SET sold = sold + 1")
        execute("COMMIT")
    execute("DELETE FROM outbox")


def with_sqlalchemy() -> None:
    from sqlalchemy import create_engine, event, orm

    scheme = {"postgres": "postgresql+psycopg://", "mysql": "mysql+pymysql://", "sqlite": "sqlite:///"}[PARTS.scheme]
    engine = create_engine(scheme + URL.partition("://")[2])
    expect_refused(engine)  # type: ignore[arg-type]
    with engine.connect() as connection:
        expect_atomic(connection, connection.begin, connection.begin_nested)
        expect_refused(connection.execution_options(isolation_level="AUTOCOMMIT"))
    with orm.Session(engine) as session:
        expect_atomic(session, session.begin, session.begin_nested)
    scoped = orm.scoped_session(orm.sessionmaker(engine))
    expect_atomic(scoped, scoped.begin, scoped.begin_nested)

    class Base(orm.DeclarativeBase):
        pass

    class Account(Base):
        __tablename__ = "flushed_accounts"
        id: orm.Mapped[int] = orm.mapped_column(primary_key=True)

    Base.metadata.create_all(engine)
    event.listen(Account, "after_insert", lambda *_: work(scoped))
    with scoped.begin():
        scoped.add(Account())
    expect_stored(KEPT)


def with_django() -> None:
    from django.conf import settings
    from django.db import IntegrityError, connection, transaction

    if PARTS.scheme == "mysql":
        import pymysql

        pymysql.install_as_MySQLdb()
    backend = {"postgres": "postgresql", "mysql": "mysql", "sqlite": "sqlite3"}[PARTS.scheme]
    server = {"HOST": PARTS.hostname, "PORT": PARTS.port, "USER": PARTS.username, "PASSWORD": PARTS.password}
    name = PARTS.path[1:] if PARTS.hostname else PARTS.path
    settings.configure(DEBUG=True, DATABASES={"default": {"ENGINE": f"django.db.backends.{backend}", "NAME": name, **server}})
    # Django needs MySQL 8.4, but its transactions also work on the older servers that the outbox supports.
    connection.features.minimum_database_version = None
    expect_refused(connection)
    expect_atomic(connection, transaction.atomic, transaction.atomic)
    if PARTS.scheme == "sqlite":
        execute("CREATE TABLE orders (id UNIQUE ON CONFLICT ROLLBACK)")
        with transaction.atomic():
            with suppress(IntegrityError):
                connection.cursor().execute("INSERT INTO orders VALUES (1), (1)")
            expect_refused(connection)


def with_psycopg() -> None:
    import psycopg
    import psycopg2.extras
    import psycopg_pool

    expect_refused(psycopg_pool.ConnectionPool(URL, open=False))  # type: ignore[arg-type]
    with psycopg.connect(URL, row_factory=psycopg.rows.dict_row) as connection:
        expect_atomic(connection, connection.transaction, connection.transaction)
    with psycopg.connect(URL, autocommit=True, cursor_factory=psycopg.RawCursor) as raw:
        expect_atomic(raw, raw.transaction, raw.transaction)
        with raw.pipeline():
            expect_refused(raw)
            expect_atomic(raw, raw.transaction, raw.transaction)
    older = psycopg2.connect(URL, cursor_factory=psycopg2.extras.RealDictCursor)
    for end, stored in (older.rollback, []), (older.commit, [KEPT]):
        work(older)
        end()
        expect_stored(*stored)
    older.autocommit = True
    expect_refused(older)


async def with_async_drivers() -> None:
    import asyncpg
    import psycopg
    from sqlalchemy.ext.asyncio import AsyncSession, async_scoped_session, async_sessionmaker, create_async_engine

    async with await psycopg.AsyncConnection.connect(URL) as connection:
        await expect_atomic_async(connection, connection.transaction, connection.transaction)
        await connection.set_autocommit(True)
        await expect_refused_async(connection)
        async with connection.pipeline():
            await expect_refused_async(connection)
    async with asyncpg.create_pool(URL, min_size=1) as pool, pool.acquire() as pooled:
        await expect_refused_async(pool)
        for tx in pooled, AsyncOutboxDriver("postgres", lambda sql, parameters: pooled.fetch(sql, *parameters), "$1"):
            await expect_refused_async(tx)
            await expect_atomic_async(tx, pooled.transaction, pooled.transaction)
    engine = create_async_engine(URL.replace("postgres", "postgresql+asyncpg", 1))
    await expect_refused_async(engine)  # type: ignore[arg-type]
    async with AsyncSession(engine) as session:
        await expect_atomic_async(session, session.begin, session.begin_nested)
    scoped = async_scoped_session(async_sessionmaker(engine), asyncio.current_task)
    await expect_atomic_async(scoped, scoped.begin, scoped.begin_nested)
    async with engine.execution_options(isolation_level="AUTOCOMMIT").connect() as autocommit:
        await expect_refused_async(autocommit)
    await engine.dispose()


with_copies()
if PARTS.scheme == "mysql":
    with_a_duplicate_on_mysql()
    with_snapshot_isolation_on_mariadb()
with_statements()
with_sqlalchemy()
with_django()
if PARTS.scheme == "postgres":
    with_psycopg()
    asyncio.run(with_async_drivers())
else:
    asyncio.run(with_another_task())

"""Database drivers, and the check that a transaction is open. No driver is imported: each is recognized by its attributes."""

from __future__ import annotations

import inspect
import os
import re
import typing
from collections.abc import Awaitable, Callable, Generator, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Literal, Protocol

from .settings import _SQL
from .validate import OutboxError, _write_json

# An operation yields statements with their parameters and is sent their answers, so that it serves blocking and async drivers alike.
type _Steps[T] = Generator[tuple[str, tuple[str, ...]], list[str], T]
_PLACEHOLDER = re.compile(r"\?|\$1")
_BUSY_ADAPTERS: set[int] = set()


class NotInTransaction(OutboxError):
    """The statement would have committed by itself, so nothing was written."""

    def __str__(self) -> str:
        return (
            "no transaction is open, or another task has used it during this call; begin one, pass its connection or session instead of "
            "a pool or an engine, and await the call before the next statement"
        )


@dataclass(frozen=True)
class OutboxDriver:
    """Adapts the open transaction of any blocking driver. `run` executes a statement, and returns its rows, if it has any."""

    dialect: Literal["postgres", "mysql", "sqlite"]
    run: Callable[[str, tuple[str, ...]], Iterable[object]]
    #: The driver's marker for a parameter. The default is `?` on SQLite, and `%s` elsewhere.
    placeholder: str | None = None


@dataclass(frozen=True)
class AsyncOutboxDriver:
    """Like `OutboxDriver`, for an async driver. On MySQL and SQLite, it takes one call at a time."""

    dialect: Literal["postgres", "mysql", "sqlite"]
    run: Callable[[str, tuple[str, ...]], Awaitable[Iterable[object]]]
    placeholder: str | None = None


class _Commits(Protocol):
    def commit(self) -> None: ...


class _CommitsAsync(Protocol):
    def commit(self) -> Awaitable[None]: ...


class _Asyncpg(Protocol):
    def is_in_transaction(self) -> bool: ...


#: A connection of psycopg, psycopg2, SQLAlchemy or Django, a session of SQLAlchemy, or an adapter.
type OutboxTransaction = _Commits | OutboxDriver
#: An async connection of psycopg, asyncpg or SQLAlchemy, an async session of SQLAlchemy, or an adapter.
type AsyncOutboxTransaction = _CommitsAsync | _Asyncpg | AsyncOutboxDriver


@dataclass
class _Link:
    """A driver, as the operations use it."""

    dialect: str
    run: Callable[[str, tuple[str, ...]], Any]
    placeholder: str | None = None
    # Whether the driver guarantees a transaction, so that the database need not be asked.
    is_open: bool = False

    def ask(self, name: str, parameter: object) -> _Steps[list[str]]:
        """Runs a named statement. Its parameter is bound as text, so that no driver encodes the JSON a second time."""
        return (yield self._bound(self._named(name), parameter))

    def write(self, name: str, parameter: object) -> _Steps[list[str]]:
        """Like `ask`, for an INSERT."""
        return self.ask(name, parameter)

    def peek(self, name: str, parameter: object) -> _Steps[list[str]]:
        """Like `ask`, for a plain read on MySQL. If it is the transaction's first statement, its snapshot is discarded."""
        yield "SAVEPOINT outbox_dedup_keys", ()
        seen = yield from self.ask(name, parameter)
        yield "ROLLBACK TO SAVEPOINT outbox_dedup_keys", ()
        return seen

    def enlist(self, earlier: str | None = None) -> _Steps[str | None]:
        """Raises unless a transaction is open. On Postgres it returns the transaction's id, which a later statement compares."""
        if self.is_open:
            return None
        if self.dialect == "postgres":
            found = yield "SELECT pg_current_xact_id()::text AS answer", ()
            if not found:
                raise OutboxError("the adapter's `run` returned no rows for a SELECT; return the driver's rows")
            if earlier not in (None, found[0]):
                raise NotInTransaction
            return found[0]
        if self.dialect == "mysql":
            # Outside a transaction, a savepoint ends with its statement.
            yield "SAVEPOINT outbox_in_transaction", ()
            if (yield from _fails("RELEASE SAVEPOINT outbox_in_transaction", "does not exist")):
                raise NotInTransaction
        elif not (yield from _fails("BEGIN", "within a transaction")):
            yield "ROLLBACK", ()
            raise NotInTransaction
        return None

    def _named(self, name: str) -> str:
        if f"{self.dialect}.{name}" not in _SQL:
            raise OutboxError(f"this file has no statements for {self.dialect}; generate it with --dialect {self.dialect}")
        return _SQL[f"{self.dialect}.{name}"]

    def _bound(self, sql: str, parameter: object) -> tuple[str, tuple[str, ...]]:
        sql, count = _PLACEHOLDER.subn(self.placeholder or ("?" if self.dialect == "sqlite" else "%s"), sql)
        return sql, (_write_json(parameter),) * count


@dataclass
class _SharedLink(_Link):
    """An async adapter for MySQL or SQLite, on which another task can end the transaction between any two statements.

    No check before an INSERT is then enough, and neither database has a transaction id. So the call leaves a mark that a ROLLBACK removes.
    Without that mark, the INSERT replaces its parameter by a text that is not JSON, and fails.
    """

    # Empty until the call has left its mark.
    token: str = ""

    def enlist(self, earlier: str | None = None) -> _Steps[str | None]:
        is_marked = bool(self.token)
        self.token = self.token or os.urandom(16).hex()
        if self.dialect == "mysql":
            if is_marked and (yield from _fails("RELEASE SAVEPOINT outbox_call", "does not exist")):
                raise NotInTransaction
            yield "SAVEPOINT outbox_call", ()
        elif not is_marked:
            yield "CREATE TEMP TABLE IF NOT EXISTS outbox_call (token)", ()
            # sqlite3 would begin a transaction for a statement that starts with INSERT or REPLACE.
            mark = f"WITH call AS (SELECT '{self.token}') REPLACE INTO temp.outbox_call (rowid, token) SELECT 1, * FROM call"
            if (yield from _fails(mark, "no such table")):
                raise NotInTransaction
            yield from super().enlist()
        elif (yield from _fails(f"SELECT json({self._if_marked('0')})", "malformed JSON", "no such table")):
            raise NotInTransaction
        return None

    def write(self, name: str, parameter: object) -> _Steps[list[str]]:
        sql = self._named(name)
        if self.dialect == "mysql":
            # Without autocommit, the transaction begins only once it uses a table. This writes no row.
            yield self._bound(sql.replace("?", "IF(FALSE, ?, NULL)", 1), None)
            yield from self.enlist()
            if not (yield from _fails("SET TRANSACTION READ WRITE", "transaction is in progress")):
                raise NotInTransaction
        else:
            sql = f"WITH call AS (SELECT 1) {sql}"
        try:
            return (yield self._bound(sql.replace("?", self._if_marked("?"), 1), parameter))
        except Exception as error:
            if any(symptom in str(error).lower() for symptom in ("'json_table'", "function json_table", "malformed json", "outbox_call")):
                raise NotInTransaction from None
            raise

    def peek(self, name: str, parameter: object) -> _Steps[list[str]]:
        # The rollback to a savepoint could undo another task's statement.
        return self.ask(name, parameter)

    def _if_marked(self, value: str) -> str:
        # MySQL's mark is the failure of the previous statement, which fails only in a transaction. MariaDB's variable alone is not
        # enough, because without autocommit the INSERT itself begins a transaction.
        on_mysql = "/*!80001 @@error_count > 0 */ /*M! ROW_COUNT() = -1 AND @@in_transaction */"
        is_marked = on_mysql if self.dialect == "mysql" else f"(SELECT token FROM temp.outbox_call) = '{self.token}'"
        return f"CASE WHEN {is_marked} THEN {value} ELSE 'ended' END"


def _fails(sql: str, *expected: str) -> _Steps[bool]:
    try:
        yield sql, ()
    except Exception as error:
        if not any(text in str(error) for text in expected):
            raise
        return True
    return False


def _dialect(name: str) -> str:
    return {"postgresql": "postgres", "mariadb": "mysql"}.get(name, name)


def _unsupported(tx: object) -> OutboxError:
    if any(hasattr(tx, name) for name in ("getconn", "acquire", "raw_connection")):
        return NotInTransaction()
    return OutboxError(
        f"can't use a {type(tx).__name__} here; pass a connection or session, call the methods that end in `_async` exactly if it is "
        "async, and wrap other drivers in OutboxDriver or AsyncOutboxDriver"
    )


def _unscoped(tx: Any) -> object:
    """Returns the current session of SQLAlchemy's scoped sessions, which forward only some of its attributes."""
    return tx() if hasattr(tx, "session_factory") and hasattr(tx, "get_bind") else tx


def _sqlalchemy(connection: Any) -> _Link:
    def run(sql: str, parameters: tuple[str, ...]) -> Any:
        result = connection.exec_driver_sql(sql, parameters)
        return result.all() if result.returns_rows else ()

    dialect, raw = _dialect(connection.dialect.name), connection.connection.dbapi_connection
    autocommit = getattr(raw, "autocommit", None)
    is_open = autocommit is False
    if dialect == "sqlite":
        # By default, sqlite3 begins a transaction only at the first INSERT. Otherwise SQLite is asked, because an error can end one.
        is_open = not isinstance(autocommit, bool) and raw.isolation_level is not None
    return _Link(dialect, run, {"numeric_dollar": "$1", "qmark": "?"}.get(connection.dialect.paramstyle), is_open)


def _psycopg(tx: Any, run: Callable[[str, tuple[str, ...]], Any]) -> _Link:
    is_raw = any(kind.__name__ == "RawCursorMixin" for kind in getattr(tx.cursor_factory, "__mro__", ()))
    return _Link("postgres", run, "$1" if is_raw else None, is_open=not tx.autocommit)


def _link(tx: Any) -> _Link:
    def by_cursor(sql: str, parameters: tuple[str, ...]) -> Any:
        with tx.cursor() as cursor:
            cursor.execute(sql, parameters)
            return cursor.fetchall() if cursor.description else ()

    def by_psycopg(sql: str, parameters: tuple[str, ...]) -> Any:
        if tx.autocommit and tx.pgconn.pipeline_status:
            # A pipeline's statements share an implicit transaction, which would pass for the caller's. A nested block ends it.
            with tx.pipeline():
                pass
        # A plan that was prepared while the table was empty would scan the whole table.
        with tx.cursor(row_factory=lambda _: tuple) as cursor:
            return cursor.execute(sql, parameters, prepare=False).fetchall()

    if isinstance(tx, OutboxDriver):
        return _Link(tx.dialect, tx.run, tx.placeholder)
    if inspect.iscoroutinefunction(getattr(tx, "commit", None)):
        raise _unsupported(tx)
    if hasattr(tx, "in_atomic_block"):
        if not tx.in_atomic_block and tx.get_autocommit():
            raise NotInTransaction
        return _Link(_dialect(tx.vendor), by_cursor, "%s", is_open=tx.vendor == "postgresql" and tx.in_atomic_block)
    if hasattr(tx, "get_bind"):
        # The ORM's pending changes take their row locks first, on which the order of a key's messages depends.
        if tx.autoflush and not getattr(tx, "_flushing", False):
            tx.flush()
        return _sqlalchemy(tx.connection())
    if hasattr(tx, "exec_driver_sql"):
        return _sqlalchemy(tx)
    if hasattr(tx, "pgconn"):
        return _psycopg(tx, by_psycopg)
    if hasattr(tx, "pgconn_ptr"):
        return _Link("postgres", by_cursor, is_open=not tx.autocommit)
    raise _unsupported(tx)


def _link_async(tx: Any) -> _Link:
    async def by_asyncpg(sql: str, parameters: tuple[str, ...]) -> Any:
        # The unnamed statement is not cached, for the same reason as in `_link`.
        return await (await tx.prepare(sql, name="")).fetch(*parameters)

    async def by_psycopg(sql: str, parameters: tuple[str, ...]) -> Any:
        if tx.autocommit and tx.pgconn.pipeline_status:
            async with tx.pipeline():
                pass
        async with tx.cursor(row_factory=lambda _: tuple) as cursor:
            return await (await cursor.execute(sql, parameters, prepare=False)).fetchall()

    if isinstance(tx, AsyncOutboxDriver):
        return (_Link if tx.dialect == "postgres" else _SharedLink)(tx.dialect, tx.run, tx.placeholder)
    if hasattr(tx, "is_in_transaction"):
        return _Link("postgres", by_asyncpg, "$1", is_open=tx.is_in_transaction())
    if hasattr(tx, "pgconn") and inspect.iscoroutinefunction(tx.commit):
        return _psycopg(tx, by_psycopg)
    raise _unsupported(tx)


def _answers(rows: Iterable[Any]) -> list[str]:
    values = (row if isinstance(row, str) else row["answer"] if isinstance(row, Mapping) else row[0] for row in rows)
    return [value if isinstance(value, str) else value.decode() for value in values]


def _run[T](tx: object, operation: Callable[[_Link], _Steps[T]]) -> T:
    link = _link(_unscoped(tx))
    steps = operation(link)
    try:
        statement = next(steps)
        while True:
            try:
                answers = _answers(link.run(*statement))
            except Exception as error:  # noqa: BLE001 - the operation raises it again, unless it expects it
                statement = steps.throw(error)
            else:
                statement = steps.send(answers)
    except StopIteration as end:
        return typing.cast(T, end.value)


async def _run_async[T](tx: object, operation: Callable[[_Link], _Steps[T]]) -> T:
    tx = _unscoped(tx)
    if hasattr(tx, "run_sync"):
        return typing.cast(T, await tx.run_sync(_run, operation))
    link = _link_async(tx)
    if not isinstance(link, _SharedLink):
        return await _drive(link, operation(link))
    # Two calls would remove each other's marks. If the second one waited instead, it could begin after the transaction's end.
    if id(tx) in _BUSY_ADAPTERS:
        raise OutboxError("another call is using this transaction; await it first, or pass all messages to `publish_all_async`")
    _BUSY_ADAPTERS.add(id(tx))
    try:
        return await _drive(link, operation(link))
    finally:
        _BUSY_ADAPTERS.remove(id(tx))


async def _drive[T](link: _Link, steps: _Steps[T]) -> T:
    try:
        statement = next(steps)
        while True:
            try:
                answers = _answers(await link.run(*statement))
            except Exception as error:  # noqa: BLE001 - as above
                statement = steps.throw(error)
            else:
                statement = steps.send(answers)
    except StopIteration as end:
        return typing.cast(T, end.value)

"""Sees whether a function leaves uncommitted writes on a connection. What its caller wrote before does not
count, and neither does a SELECT. It imports no library that is not in use."""

import contextlib
import functools
import inspect
import os
import sys
import threading
from collections.abc import Awaitable, Callable
from typing import Any

from ._sql_writes import sql_may_write

type Check = Callable[[], Awaitable[bool]]
type Watch = Callable[[Any, contextlib.ExitStack], Awaitable[Check]]  #: is called before the function, and its check after it

# Null unless the transaction has written. Otherwise a text that each further write changes.
# SELECT FOR UPDATE also gives a transaction an id, but takes a weaker lock on the table.
_POSTGRES_WRITES = """
SELECT CASE WHEN txid_current_if_assigned() IS NOT NULL THEN (
  SELECT txid_current_if_assigned() || ':' || nullif(sum(
    pg_stat_get_xact_tuples_inserted(relation) + pg_stat_get_xact_tuples_updated(relation) + pg_stat_get_xact_tuples_deleted(relation)
    + (mode = 'AccessExclusiveLock' OR relkind = 'f' OR NOT current_setting('track_counts')::boolean)::int), 0)
  FROM pg_locks JOIN pg_class ON pg_class.oid = relation
  WHERE pid = pg_backend_pid() AND mode IN ('RowExclusiveLock', 'AccessExclusiveLock') AND relkind IN ('r', 'f', 'm')) END"""
_OLDEST_POSTGRES = 10  # that has txid_current_if_assigned
_IN_TRANSACTION, _ABORTED = 2, 3  # libpq's statuses
_SQLITE_BUSY = 5

_listeners_lock = threading.Lock()  # SQLAlchemy loses listeners that two threads add to one session at once
if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_listeners_lock.acquire, after_in_parent=_listeners_lock.release, after_in_child=_listeners_lock.release)


@functools.lru_cache(maxsize=1024)
def watch_of(kind: type, blocking: bool) -> Watch | None:
    """Returns what watches an argument of this class, if it is a connection, a cursor or a session."""
    for base in kind.__mro__:
        name = str(base.__module__).partition(".")[0], base.__name__
        if watch := _WATCHES.get(name) or (None if blocking else _WATCHES_THAT_AWAIT.get(name)):
            return watch
    return None


async def _watch_sqlite(connection: Any, _: contextlib.ExitStack) -> Check:
    def changes() -> tuple[int, Any]:
        cursor = connection.cursor()
        cursor.row_factory = None
        with contextlib.closing(cursor):
            return connection.total_changes, cursor.execute("PRAGMA schema_version").fetchall() if _holds_write_lock(connection) else None

    rows_before, schema_before = changes()

    async def check() -> bool:
        rows, schema = changes()
        return schema is not None and (rows != rows_before or schema_before not in (None, schema))

    return check


def _holds_write_lock(connection: Any) -> bool:
    """With autocommit=False a connection is always in a transaction, and sqlite3 does not say whether
    that has written. But SQLite does not begin a backup from a connection that is writing."""
    if not connection.in_transaction:
        return False
    statuses = []

    def stop(status: int, *_: int) -> None:
        statuses.append(status)
        raise InterruptedError

    with contextlib.closing(connection.cursor()) as cursor:
        cursor.row_factory = None
        names = [row[1] for row in cursor.execute("PRAGMA database_list")]
    for name in names:
        with contextlib.closing(sys.modules["sqlite3"].connect(":memory:")) as target, contextlib.suppress(InterruptedError):
            connection.backup(target, pages=1, progress=stop, name=name.decode() if isinstance(name, bytes) else name)
    return _SQLITE_BUSY in statuses


def _watching_postgres(writes_of: Callable[[Any], Awaitable[object]]) -> Watch:
    async def watch(connection: Any, _: contextlib.ExitStack) -> Check:
        before = await writes_of(connection)

        async def check() -> bool:
            return await writes_of(connection) not in (None, before)

        return check

    return watch


async def _query_writes(query: Callable[[str], Awaitable[object]]) -> object:
    """The savepoint keeps an error from aborting the program's transaction."""
    await query("SAVEPOINT onced_writes")
    try:
        return await query(_POSTGRES_WRITES)
    except Exception:
        await query("ROLLBACK TO SAVEPOINT onced_writes")
        return None
    finally:
        await query("RELEASE SAVEPOINT onced_writes")


async def _writes_of_psycopg(connection: Any) -> object:
    """Is for versions 2 and 3. Whatever an aborted transaction has written is lost."""
    is_version_3 = hasattr(connection, "pgconn")
    if is_version_3 and connection._pipeline:
        await _awaited(connection._pipeline.sync())
    status = connection.info.transaction_status
    if status != _IN_TRANSACTION or connection.info.server_version < _OLDEST_POSTGRES * 10_000:
        return "aborted" if status == _ABORTED else None

    async def query(statement: str) -> object:
        if is_version_3:
            cursor = connection.cursor(row_factory=sys.modules["psycopg.rows"].tuple_row)
            await _awaited(cursor.execute(statement, prepare=False))
        else:
            cursor = sys.modules["psycopg2.extensions"].cursor(connection)
            cursor.execute(statement)
        value = (await _awaited(cursor.fetchone()))[0] if statement is _POSTGRES_WRITES else None
        await _awaited(cursor.close())
        return value

    return await _query_writes(query)


async def _writes_of_asyncpg(connection: Any) -> object:
    if not connection.is_in_transaction() or connection.get_server_version().major < _OLDEST_POSTGRES:
        return None
    try:
        return await _query_writes(lambda statement: connection.fetchval(statement) if statement is _POSTGRES_WRITES else connection.execute(statement))
    except Exception as e:
        if getattr(e, "sqlstate", None) == "25P02":
            return "aborted"
        raise


async def _awaited(value: Any) -> Any:
    return await value if inspect.iscoroutine(value) else value


class _SQLAlchemyWrites:
    """Follows the statements of a Session or a Connection, whatever its database is."""

    def __init__(self, owner: Any, cleanup: contextlib.ExitStack) -> None:
        self._owner, self._cleanup = owner, cleanup
        self._writes: set[tuple[Any, Any]] = set()  # the transaction and the savepoint of each
        self._connections: list[Any] = []
        self.paused = False

    def listen(self, target: Any, name: str, listener: Callable[..., None]) -> None:
        event = sys.modules["sqlalchemy.event"]

        def remove() -> None:
            with _listeners_lock:
                event.remove(target, name, listener)

        with _listeners_lock:
            event.listen(target, name, listener)
        self._cleanup.callback(remove)

    def follow(self, connection: Any) -> None:
        if connection not in self._connections:
            self._connections.append(connection)
            self.listen(connection, "after_cursor_execute", self._note_statement)
            self.listen(connection, "rollback_savepoint", self._forget_savepoint)

    def are_uncommitted(self) -> bool:
        current = self._owner.get_transaction()
        return current is not None and any(transaction is current for transaction, _ in self._writes)

    def _note_statement(self, connection: Any, cursor: Any, statement: str, *_: object) -> None:
        changed_no_row = cursor.rowcount == 0 and not cursor.description
        if not (self.paused or changed_no_row or connection._is_autocommit_isolation()) and sql_may_write(statement):
            self._writes.add((self._owner.get_transaction(), connection.get_nested_transaction()))

    def _forget_savepoint(self, connection: Any, *_: object) -> None:
        self._writes = {write for write in self._writes if write[1] is not connection.get_nested_transaction()}


async def _watch_sqlalchemy_connection(connection: Any, cleanup: contextlib.ExitStack) -> Check:
    connection = getattr(connection, "sync_connection", connection)
    writes = _SQLAlchemyWrites(connection, cleanup)
    writes.follow(connection)

    async def check() -> bool:
        return writes.are_uncommitted()

    return check


async def _watch_sqlalchemy_session(session: Any, cleanup: contextlib.ExitStack) -> Check:
    session = session() if hasattr(session, "session_factory") else session
    session = getattr(session, "sync_session", session)
    writes, of_caller = _SQLAlchemyWrites(session, cleanup), _unflushed_changes(session)

    def has_own_changes() -> bool:
        return not _unflushed_changes(session).keys() <= of_caller.keys()

    for connection, *_ in getattr(session.get_transaction(), "_connections", {}).values():
        writes.follow(connection)
    writes.listen(session, "after_begin", lambda _, __, connection: writes.follow(connection))
    # A SELECT of the function flushes what its caller has added.
    writes.listen(session, "before_flush", lambda *_: setattr(writes, "paused", not has_own_changes()))
    for end_of_flush in "after_flush_postexec", "after_soft_rollback", "do_orm_execute":
        writes.listen(session, end_of_flush, lambda *_: setattr(writes, "paused", False))

    async def check() -> bool:
        return writes.are_uncommitted() or has_own_changes()

    return check


def _unflushed_changes(session: Any) -> dict[object, object]:
    """Returns a key for each change. The values keep the ids in those keys from being used again."""
    changes: dict[object, object] = {(id(row), "deleted"): row for row in session.deleted}
    for row in *session.new, *filter(session.is_modified, session.dirty):
        state = sys.modules["sqlalchemy"].inspect(row)
        changes[id(row), "changed"] = row
        changes.update({(id(row), name, id(state.dict.get(name))): state.dict.get(name) for name in state.committed_state})
    return changes


def _of_cursor(watch: Watch) -> Watch:
    return lambda cursor, cleanup: watch(cursor.connection, cleanup)


_watch_psycopg, _watch_asyncpg = _watching_postgres(_writes_of_psycopg), _watching_postgres(_writes_of_asyncpg)

_WATCHES: dict[tuple[str, str], Watch] = {  # by package and class
    ("sqlite3", "Connection"): _watch_sqlite,
    ("sqlite3", "Cursor"): _of_cursor(_watch_sqlite),
    ("psycopg", "Connection"): _watch_psycopg,
    ("psycopg", "Cursor"): _of_cursor(_watch_psycopg),
    ("psycopg2", "connection"): _watch_psycopg,
    ("psycopg2", "cursor"): _of_cursor(_watch_psycopg),
    **{("sqlalchemy", name): _watch_sqlalchemy_connection for name in ("Connection", "AsyncConnection")},
    **{("sqlalchemy", name): _watch_sqlalchemy_session for name in ("Session", "AsyncSession", "scoped_session", "async_scoped_session")},
}
_WATCHES_THAT_AWAIT: dict[tuple[str, str], Watch] = {
    ("psycopg", "AsyncConnection"): _watch_psycopg,
    ("psycopg", "AsyncCursor"): _of_cursor(_watch_psycopg),
    ("asyncpg", "Connection"): _watch_asyncpg,
    ("asyncpg", "PoolConnectionProxy"): _watch_asyncpg,
}

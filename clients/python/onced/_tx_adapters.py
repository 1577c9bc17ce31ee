"""The adapters of tx. They recognise a library by its objects, and import none that is not in use."""

from __future__ import annotations

import contextlib
import functools
import inspect
import re
import weakref
from typing import Any, AsyncIterator, Callable, Optional

from ._tx import Database
from ._tx_fence import Fence

_SUPPORTED_CONNECTIONS_TEXT = {
    True: "a Connection of psycopg 3 or a Session of SQLAlchemy",
    False: "an AsyncConnection of psycopg 3, a Connection of asyncpg or an AsyncSession of SQLAlchemy",
}
_PARAMETER = re.compile(r"\$(\d)")
_SCOPED_SESSION_CLASSES = ("scoped_session", "async_scoped_session")
_SECOND_BIND_MESSAGE = "the function of tx used a second bind of its session, which is outside the transaction of the marker"
_INERROR = 3  # libpq's status of an aborted transaction


def chooser(conn: Any, blocking: bool) -> Callable[..., Database]:
    """Returns a function that adapts conn for a call with these arguments. It refuses at once what
    no call could use."""
    if _is_instance_by_class_name(conn, "sqlalchemy", *_SCOPED_SESSION_CLASSES):
        return lambda *_, **__: _adapter_for_connection(conn(), blocking)
    if callable(conn) and not hasattr(conn, "cursor") and not _is_instance_by_class_name(conn, "sqlalchemy"):
        return lambda *args, **kwargs: _adapter_for_connection(conn(*args, **kwargs), blocking)
    _adapter_for_connection(conn, blocking)
    return lambda *_, **__: _adapter_for_connection(conn, blocking)


def _adapter_for_connection(conn: Any, blocking: bool) -> Database:
    if isinstance(conn, Database):
        return conn
    if _is_instance_by_class_name(conn, "sqlalchemy", *_SCOPED_SESSION_CLASSES):
        return _adapter_for_connection(conn(), blocking)
    if hasattr(conn, "transaction") and hasattr(conn, "pgconn") and inspect.iscoroutinefunction(conn.commit) != blocking:
        return PsycopgAdapter(conn, blocking)
    if not blocking and _is_instance_by_class_name(conn, "asyncpg", "Connection", "PoolConnectionProxy"):
        return AsyncpgAdapter(conn)
    if _is_instance_by_class_name(conn, "sqlalchemy", "Session" if blocking else "AsyncSession"):
        return SQLAlchemyAdapter(conn, blocking)
    raise TypeError(f"tx of {'Onced' if blocking else 'AsyncOnced'} needs {_SUPPORTED_CONNECTIONS_TEXT[blocking]}, or a function of the arguments that returns one, "
                    f"and got {type(conn)}. For Django, use onced.django.tx")


def is_connection(argument: Any, db: Database) -> bool:
    """Reports whether an argument is the connection, and so no part of the request."""
    return argument is db.connection or _is_instance_by_class_name(argument, "sqlalchemy", *_SCOPED_SESSION_CLASSES)


def _is_instance_by_class_name(value: Any, package: str, *names: str) -> bool:
    return any(kind.__module__.partition(".")[0] == package and (not names or kind.__name__ in names) for kind in type(value).__mro__)


def to_psycopg_placeholders(statement: str) -> str:
    """Returns a statement in the parameter style of psycopg."""
    return _PARAMETER.sub("%s", statement)


def first_column_as_text(row: Any) -> Optional[str]:
    value = row[0] if row else None
    return value.decode() if isinstance(value, bytes) else value  # bytes in a SQL_ASCII database


class _StatementInterceptor:
    """Takes the place of the method through which an object sends every statement."""

    def __init__(self, owner: Any, name: str) -> None:
        self.fence, self.owner, self._method = Fence(), weakref.ref(owner), getattr(type(owner), name)

    @classmethod
    def install(cls, owner: Any, name: str) -> Any:
        if not isinstance(getattr(owner, name), cls):
            setattr(owner, name, cls(owner, name))
        return getattr(owner, name)

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        self.fence.admit()
        return self._method(self.owner(), *args, **kwargs)


class _PsycopgWaitInterceptor(_StatementInterceptor):
    """Connection.wait of psycopg."""

    aborted = False  # the last statement was sent in an aborted transaction

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        self.fence.admit()
        connection: Any = self.owner()
        self.aborted = connection.pgconn.transaction_status == _INERROR
        return self._method(connection, *args, **kwargs)


class PsycopgAdapter(Database):
    """A Connection or an AsyncConnection of psycopg 3."""

    name = "psycopg"

    def __init__(self, connection: Any, blocking: bool) -> None:
        self._wait, self._blocking = _PsycopgWaitInterceptor.install(connection.connection, "wait"), blocking
        super().__init__(connection, self._wait.fence)

    def in_transaction(self) -> bool:
        return self.connection.info.transaction_status.name not in ("IDLE", "UNKNOWN")

    @contextlib.asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        complete = False
        async with contextlib.AsyncExitStack() as stack:
            if self._blocking:
                stack.enter_context(self.connection.transaction())
            else:
                await stack.enter_async_context(self.connection.transaction())
            yield
            # psycopg leaves the block of a broken connection without COMMIT and without an error.
            if self.connection.closed:
                raise ConnectionError("the connection to the database is closed")
            complete = True
        if not complete:
            raise RuntimeError("the function raised psycopg.Rollback")
        if self._wait.aborted:
            raise RuntimeError("PostgreSQL rolled back at COMMIT, because a statement had failed")

    async def query(self, statement: str, *values: str) -> Optional[str]:
        cursor = self.connection.cursor(row_factory=lambda _: tuple)
        if self._blocking:
            with cursor:
                cursor.execute(to_psycopg_placeholders(statement), values)
                return first_column_as_text(cursor.description and cursor.fetchone())
        async with cursor:
            await cursor.execute(to_psycopg_placeholders(statement), values)
            return first_column_as_text(cursor.description and await cursor.fetchone())

    def driver(self) -> Any:
        return self.connection

    async def close(self) -> None:
        if self._blocking:
            with self.connection.lock:  # another thread may be in a query
                self.connection.close()
        else:
            await self.connection.close()


class _AsyncpgProtocolInterceptor:
    """Takes the place of the object through which asyncpg sends every statement."""

    _SENDING_METHODS = frozenset(("query", "prepare", "bind", "execute", "bind_execute", "bind_execute_many", "copy_in", "copy_out"))

    def __init__(self, protocol: Any) -> None:
        self.fence, self._protocol = Fence(), protocol

    def __getattr__(self, name: str) -> Any:
        if name in self._SENDING_METHODS:
            self.fence.admit()
        return getattr(self._protocol, name)


class AsyncpgAdapter(Database):
    """A Connection of asyncpg, also one from a pool."""

    name = "asyncpg"

    def __init__(self, connection: Any) -> None:
        self._raw = getattr(connection, "_con", connection)
        if self._raw is None or self._raw.is_closed():
            raise ConnectionError("tx cannot use this connection of asyncpg: it is closed, or back in its pool; nothing was run")
        if not isinstance(self._raw._protocol, _AsyncpgProtocolInterceptor):
            self._raw._protocol = _AsyncpgProtocolInterceptor(self._raw._protocol)
        super().__init__(connection, self._raw._protocol.fence)

    def in_transaction(self) -> bool:
        return not self._raw.is_closed() and bool(self._raw.is_in_transaction())

    @contextlib.asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        begun = self._raw.transaction()  # so that those of the function become savepoints
        try:
            await begun.start()
            try:
                yield
            except BaseException:
                with contextlib.suppress(Exception):
                    await begun.rollback()
                raise
            if await self._raw.execute("COMMIT") != "COMMIT":  # begun.commit would not tell
                raise RuntimeError("PostgreSQL rolled back at COMMIT, because a statement had failed")
        finally:
            self._raw._top_xact = None

    async def query(self, statement: str, *values: str) -> Optional[str]:
        return first_column_as_text(await self._raw.fetchrow(statement, *values))

    def driver(self) -> Any:
        return self._raw

    async def close(self) -> None:
        self._raw.terminate()


class SQLAlchemyAdapter(Database):
    """A Session or an AsyncSession of SQLAlchemy 2."""

    name = "SQLAlchemy"

    def __init__(self, session: Any, blocking: bool) -> None:
        self._session, self._blocking = session if blocking else session.sync_session, blocking
        why = self._why_session_is_unusable()
        if why:
            raise TypeError(f"tx cannot use this Session of SQLAlchemy: {why}")
        super().__init__(session, _StatementInterceptor.install(self._session, "_autobegin_t").fence)
        self._root_transaction: Any = None  # the session's transaction
        self._tx_connection: Any = None  # and its connection
        self._committing = self._used_second_bind = False
        self._function_returned = False  # the function has returned in this transaction

    def _why_session_is_unusable(self) -> str:
        if not hasattr(self._session, "_autobegin_t"):
            return "it needs version 2"
        try:
            bind = self._session.get_bind()
        except Exception as e:
            return f"it has no default bind, which is where the marker goes: {e}"
        if bind.dialect.name != "postgresql":
            return f"it needs PostgreSQL, and this is {bind.dialect.name}"
        if bind.get_execution_options().get("isolation_level", getattr(bind.dialect, "_on_connect_isolation_level", None)) == "AUTOCOMMIT":
            return "its isolation level is AUTOCOMMIT"
        return ""

    def in_transaction(self) -> bool:
        bind = self._session.get_bind()
        return bool(self._session.in_transaction() or hasattr(bind, "in_transaction") and bind.in_transaction())

    async def _run_sync(self, function: Callable[[], Any]) -> Any:
        return function() if self._blocking else await self.connection.run_sync(lambda _: function())

    @contextlib.asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        stack = contextlib.ExitStack()
        try:
            await self._run_sync(lambda: self._begin_and_install_listeners(stack))
            yield
            await self._run_sync(self._commit)
        except BaseException:
            try:
                await self._run_sync(self._session.rollback)
            except Exception:
                await self.close()
            raise
        finally:
            await self._run_sync(stack.close)

    def _begin_and_install_listeners(self, stack: contextlib.ExitStack) -> None:
        from sqlalchemy import event

        self._committing = self._function_returned = False
        # Inside this block, a session that was rolled back refuses to begin again.
        self._root_transaction = stack.enter_context(self._session.begin())
        # After a query of an after_begin listener it is too late for SET TRANSACTION. A bound
        # Connection would keep the option for good.
        set_isolation = self.isolation and not hasattr(self._session.get_bind(), "in_transaction")
        self._tx_connection = self._session.connection(execution_options={"isolation_level": str(self.isolation).upper()} if set_isolation else None)
        for target, name, listener in (
            (self._session, "before_commit", self._refuse_early_or_aborted_commit),
            (self._session, "after_begin", self._refuse_second_connection),
            (self._tx_connection, "before_cursor_execute", lambda *_: self.fence.admit()),
        ):
            event.listen(target, name, listener)
            stack.callback(event.remove, target, name, listener)
        self._session.connection = functools.partial(self._get_connection_with_options, self._session.connection)
        stack.callback(delattr, self._session, "connection")

    def _get_connection_with_options(self, get: Callable[..., Any], bind_arguments: Any = None, execution_options: Any = None, **more: Any) -> Any:
        """Takes the place of Session.connection, which ignores its options once the marker has taken the connection."""
        connection = get(bind_arguments, **more)
        options = dict(execution_options or {})
        level = options.pop("isolation_level", None)
        if level and level.replace("_", " ").upper() != connection.get_isolation_level():
            raise RuntimeError(f"the transaction has begun, so its level cannot become {level}: pass isolation to tx")
        return connection.execution_options(**options) if options else connection

    def _refuse_early_or_aborted_commit(self, session: Any) -> None:
        if self._committing:
            self._query_first_value("SELECT 1")  # SQLAlchemy would not notice that COMMIT rolls back after an error in another listener
        elif not session.in_nested_transaction():
            raise RuntimeError("the function of tx must not commit its session: use flush() or begin_nested()")

    def _refuse_second_connection(self, _session: Any, _transaction: Any, connection: Any) -> None:
        if connection is not self._tx_connection:
            self._used_second_bind = True
            raise RuntimeError(_SECOND_BIND_MESSAGE)

    def _commit(self) -> None:
        if not self._function_returned:
            # Only the marker: the session's listeners would take this for a commit of the function's work.
            self._tx_connection.commit()
            self._root_transaction.close()
            return
        if self._used_second_bind:
            raise RuntimeError(_SECOND_BIND_MESSAGE)
        self._committing = True
        self._root_transaction.commit()

    def _query_first_value(self, statement: str, *values: str) -> Optional[str]:
        from sqlalchemy import text

        if not self._root_transaction.is_active:
            raise RuntimeError("the session was rolled back, by the function or after an error in a flush")
        result = self._tx_connection.execute(text(_PARAMETER.sub(r":p\1", statement)), {f"p{n}": value for n, value in enumerate(values, 1)})
        return first_column_as_text(result.returns_rows and result.first())

    async def query(self, statement: str, *values: str) -> Optional[str]:
        return await self._run_sync(lambda: self._query_first_value(statement, *values))  # type: ignore[no-any-return]

    async def flush(self) -> None:
        await self._run_sync(self._session.flush)
        self._function_returned = True

    def driver(self) -> Any:
        return self._tx_connection.connection.driver_connection

    async def close(self) -> None:
        await self._run_sync(self._session.invalidate)

"""Runs a function and writes its marker in one PostgreSQL transaction.

The marker's primary key is the effect id. So of all attempts only one can commit, and the
others read its outcome.
"""

from __future__ import annotations

import contextlib
import inspect
import json
from typing import Any, AsyncContextManager, AsyncIterator, Awaitable, Callable, Dict, Iterator, List, Protocol, Tuple

from ._hold import Call, Cluster, attempt, error_code
from ._lazy import is_lazy
from ._results import OMITTED, Result, not_replayable, result_of
from ._tags import decode
from ._values import json_bytes, member_text
from .errors import Error, Failed, NotStarted

TABLE = "CREATE TABLE onced_effects (effect_id text PRIMARY KEY, outcome text, created_at timestamptz NOT NULL DEFAULT now())"

_INSERT = "INSERT INTO onced_effects (effect_id) VALUES (%s) ON CONFLICT DO NOTHING RETURNING txid_current()"
_UPDATE = "UPDATE onced_effects SET outcome = %s WHERE effect_id = %s AND txid_current() = %s RETURNING 1"
_SELECT = "SELECT outcome FROM onced_effects WHERE effect_id = %s"
_SERIALIZATION_FAILURE, _UNDEFINED_TABLE = "40001", "42P01"
_MOST_BEGINS = 10
_NOT_KEPT = object()  # the value of a marker without a response

_in_use: Dict[int, object] = {}  # by the id of the connection


class Database(Protocol):
    """One connection to PostgreSQL."""

    connection: Any

    def in_transaction(self) -> bool: ...

    def atomic(self) -> AsyncContextManager[None]:
        """Returns a transaction, or inside of one a savepoint."""

    async def rows(self, statement: str, *values: Any) -> List[Tuple[Any, ...]]: ...


class Psycopg:
    """A Connection or an AsyncConnection of psycopg 3."""

    def __init__(self, connection: Any, blocking: bool) -> None:
        if not (hasattr(connection, "transaction") and hasattr(connection, "pgconn")) or inspect.iscoroutinefunction(connection.commit) == blocking:
            wanted = "a Connection" if blocking else "an AsyncConnection"
            raise TypeError(f"tx needs {wanted} of psycopg 3, or a function of the arguments that returns one, and got {type(connection)}")
        self.connection, self._blocking = connection, blocking

    def in_transaction(self) -> bool:
        return self.connection.info.transaction_status.name not in ("IDLE", "UNKNOWN")

    @contextlib.asynccontextmanager
    async def atomic(self) -> AsyncIterator[None]:
        async with contextlib.AsyncExitStack() as stack:
            if self._blocking:
                stack.enter_context(self.connection.transaction())
            else:
                await stack.enter_async_context(self.connection.transaction())
            yield
            # psycopg leaves the block of a broken connection without COMMIT and without an error.
            if self.connection.closed:
                raise ConnectionError("the connection to the database is closed")
            return
        raise RuntimeError("the function raised psycopg.Rollback")

    async def rows(self, statement: str, *values: Any) -> List[Tuple[Any, ...]]:
        cursor = self.connection.cursor(row_factory=lambda _: tuple)
        if self._blocking:
            with cursor:
                return list(cursor.execute(statement, values).fetchall())
        async with cursor:
            await cursor.execute(statement, values)
            return list(await cursor.fetchall())


async def transact(cluster: Cluster, call: Call, db: Database, function: Callable[[], Awaitable[Any]]) -> Any:
    """Claims the key, and settles it with the outcome in the marker."""
    with _alone(db):
        value = await cluster.once(call, _Transaction(call, db, function).run)
    if value is _NOT_KEPT:
        raise not_replayable(call.key)
    return value


@contextlib.contextmanager
def _alone(db: Database) -> Iterator[None]:
    if _in_use.setdefault(id(db.connection), db) is not db:
        raise RuntimeError("another tx is using this connection: give each call its own; nothing was run")
    try:
        if db.in_transaction():
            raise RuntimeError("tx cannot run inside another transaction, which could still roll back: end that first (in Django, see "
                               "also ATOMIC_REQUESTS and non_atomic_requests); nothing was run")
        yield
    finally:
        del _in_use[id(db.connection)]


class _Transaction:
    """The work of one attempt."""

    def __init__(self, call: Call, db: Database, function: Callable[[], Awaitable[Any]]) -> None:
        self._call, self._db, self._function = call, db, function
        self._ended = False  # the function has ended the transaction

    async def run(self) -> Result:
        """Returns the result. An error other than Failed and NotStarted becomes a doubt."""
        begins = 0
        while True:
            begins += 1
            marked = committing = False
            try:
                async with self._db.atomic():
                    first = await self._db.rows(_INSERT, attempt().effect_id)  # waits for a concurrent attempt
                    marked = True
                    outcome = await (self._work(first[0][0]) if first else self._earlier())
                    committing = True
            except Exception as e:
                if not marked and _sqlstate(e) == _SERIALIZATION_FAILURE and begins < _MOST_BEGINS:
                    continue
                if not marked:
                    remedy = f". Create the table: {TABLE}" if _sqlstate(e) == _UNDEFINED_TABLE else ""
                    raise NotStarted(f"the marker could not be written: {e}{remedy}") from e
                if self._ended:
                    # What it wrote after its ROLLBACK may be there. A marker without an outcome stops redrives.
                    async with self._db.atomic():
                        await self._db.rows(_INSERT, attempt().effect_id)
                if committing or isinstance(e, Error) and e.key is not None or not await self._rolled_back():
                    if isinstance(e, (Failed, NotStarted)):
                        raise RuntimeError("the transaction may have had its effect") from e
                    raise
                if isinstance(e, NotStarted):
                    raise
                raise NotStarted(f"the transaction was rolled back after {type(e).__name__}: {e}") from e
            if isinstance(outcome, Failed):
                raise outcome
            return outcome

    async def _work(self, began: int) -> Result | Failed:
        """Runs the function. began is the id of the transaction that wrote the marker."""
        try:
            async with self._db.atomic():
                value = await self._call_function(began)
                if is_lazy(value, any_awaitable=False):
                    raise TypeError(f"the function returned a {type(value).__name__}, whose work would be outside the transaction")
                result = result_of(value, self._call.operation, self._call.converted)
                # Inside the savepoint, so that the outcome goes wherever the function's rows go.
                await self._store(began, verdict="committed", **result.members)
            return result
        except Failed as failed:
            if failed.key is not None:
                raise
            members = {} if failed.response is None else result_of(failed.response, self._call.operation).members
            await self._store(began, verdict="failed", errorCode=error_code(failed.code), **members)
            failed.all_attempts = True
            return failed

    async def _call_function(self, began: int) -> Any:
        try:
            return await self._function()
        except Exception:
            with contextlib.suppress(Exception):  # an aborted transaction answers nothing
                self._ended = await self._db.rows("SELECT txid_current()") != [(began,)]
            raise

    async def _store(self, began: int, **outcome: Any) -> None:
        if not await self._db.rows(_UPDATE, json_bytes(outcome).decode(), attempt().effect_id, began):
            self._ended = True
            raise RuntimeError("the function ended the transaction: leave COMMIT and ROLLBACK to tx")

    async def _earlier(self) -> Result | Failed:
        rows = await self._db.rows(_SELECT, attempt().effect_id)
        column = rows[0][0] if rows and rows[0][0] else "{}"
        text = column.decode() if isinstance(column, bytes) else column  # bytes in a SQL_ASCII database
        outcome = json.loads(text)
        kept = Result({"response": member_text(text, "response")}, decode(outcome["response"])) if "response" in outcome else None
        if outcome.get("verdict") == "committed":
            return kept or Result(OMITTED, _NOT_KEPT)
        if outcome.get("verdict") == "failed":
            response = Result(OMITTED, None) if outcome.get("responseOmitted") else kept
            return Failed(outcome.get("errorCode") or "failed", response, replayed=True, all_attempts=True)
        raise RuntimeError("the marker has no outcome: an earlier attempt's function ended the transaction itself")

    async def _rolled_back(self) -> bool:
        """Reports whether a new transaction finds no marker."""
        try:
            async with self._db.atomic():
                return not await self._db.rows(_SELECT, attempt().effect_id)
        except Exception:
            return False


def _sqlstate(error: BaseException) -> Any:
    """Returns the code of an error of psycopg 3 or 2, which Django may have wrapped."""
    return next((code for e in (error, error.__cause__) for name in ("sqlstate", "pgcode") if (code := getattr(e, name, None))), None)

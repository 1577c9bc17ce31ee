"""Runs a function and writes its marker in one PostgreSQL transaction.

The marker's primary key is the effect id. So of all attempts only one can commit, and the
others read its outcome.
"""

from __future__ import annotations

import abc
import contextlib
import json
from typing import Any, AsyncContextManager, Awaitable, Callable, Dict, Iterator, List, Optional, Union

from . import _tx_statements as sql
from ._current import attempt
from ._hold import Call, Cluster, error_code
from ._lazy import is_lazy
from ._log import log
from ._long_numbers import parse_json
from ._results import OMITTED, Result, not_replayable_error, result_of
from ._tags import decode_type_tags
from ._tx_commit_warning import raise_on_postgres_warning
from ._tx_fence import Fence, Run, restrict_connection_to_tx
from ._tx_http_errors import merge_not_started_with_http_cause
from ._values import json_bytes, member_text
from .errors import Error, Failed, NotStarted, Uncertain

CREATE_TABLE = "CREATE TABLE onced_effects (effect_id text PRIMARY KEY, outcome text, created_at timestamptz NOT NULL DEFAULT now())"

_REMEDIES = {  # by SQLSTATE
    "42P01": f". Create the table: {CREATE_TABLE}",
    "42P10": ". effect_id alone must be unique in onced_effects, or a retry runs the work again: run "
             "CREATE UNIQUE INDEX ON onced_effects (effect_id), or move the rows of a partitioned table into a plain one",
}
_SERIALIZATION_FAILURE = "40001"
_SAVEPOINT_GONE = ("25P01", "3B001")  # no transaction, or another one
_ISOLATION_LEVELS = ("read committed", "repeatable read", "serializable")
_MAX_TRANSACTION_TRIES = 10
_OMITTED_RESULT = object()  # the value of a marker without a response

_connections_in_use: Dict[int, object] = {}  # by the id of the connection

Outcome = Union[Result, Failed]


class Database(abc.ABC):
    """Adapts one connection of a PostgreSQL library for tx."""

    name: str  #: of the library, for errors
    isolation: Optional[str] = None  #: set by tx

    def __init__(self, connection: Any, fence: Optional[Fence] = None) -> None:
        self.connection = connection  #: what the function uses
        self.fence = fence or Fence()

    @abc.abstractmethod
    def in_transaction(self) -> bool: ...

    @abc.abstractmethod
    def transaction(self) -> AsyncContextManager[None]:
        """Runs a block in a new transaction. It raises unless PostgreSQL has committed."""

    @abc.abstractmethod
    async def query(self, statement: str, *values: str) -> Optional[str]:
        """Runs a statement with the parameters $1, $2 and so on, each once and in order. Returns
        the only column of its first row, if it has one."""

    @abc.abstractmethod
    async def close(self) -> None:
        """Makes sure that nothing more is committed through the connection."""

    async def flush(self) -> None:
        """Sends the changes that the library still holds in memory."""
        return None

    def driver(self) -> Any:
        """Returns the connection of psycopg or asyncpg on which the open transaction runs, so that tx
        sees a warning at COMMIT."""
        return None


def isolated(get_adapter: Callable[..., Database], isolation: Optional[str]) -> Callable[..., Database]:
    """Returns choose, for transactions with an isolation level."""
    if isolation is not None and isolation not in _ISOLATION_LEVELS:
        raise ValueError(f"isolation must be one of: {', '.join(_ISOLATION_LEVELS)}")

    def adapter_with_isolation_level(*args: Any, **kwargs: Any) -> Database:
        db = get_adapter(*args, **kwargs)
        db.isolation = isolation
        return db

    return adapter_with_isolation_level


async def transact(cluster: Cluster, call: Call, db: Database, function: Callable[[], Awaitable[Any]]) -> Any:
    """Claims the key, and settles it with the outcome in the marker."""
    with _use_connection_exclusively(db), restrict_connection_to_tx(db.fence) as run:
        try:
            value = await cluster.once(call, _TxAttempt(cluster, call, db, run, function).run)
        except Uncertain as doubt:
            if isinstance(doubt.__cause__, _Ended):  # each retry would find the same marker
                doubt.args, doubt.redrive_until = (f"{doubt.key or call.key}: {doubt.__cause__}",), None
            raise
        except NotStarted as error:
            raise merge_not_started_with_http_cause(error) from error.__cause__
    if value is _OMITTED_RESULT:
        raise not_replayable_error(call.key)
    return value


@contextlib.contextmanager
def _use_connection_exclusively(db: Database) -> Iterator[None]:
    if _connections_in_use.setdefault(id(db.connection), db) is not db:
        raise RuntimeError(f"another tx is using this connection of {db.name}: give each call its own; nothing was run")
    try:
        if db.in_transaction():
            raise RuntimeError(f"tx cannot run inside another transaction of {db.name}, which could still roll back: commit or roll back that "
                               "first (in Django, see also ATOMIC_REQUESTS and non_atomic_requests); nothing was run")
        yield
    finally:
        del _connections_in_use[id(db.connection)]


class _Ended(RuntimeError):
    def __init__(self) -> None:
        super().__init__("the function ended the transaction itself, so a part of its work may be committed: check that, then run "
                         "onced resolve. Leave COMMIT and ROLLBACK to tx")


class _RollBack(Exception):
    """Leaves a transaction that has nothing to commit."""


class _TxAttempt:
    """The work of one attempt."""

    def __init__(self, cluster: Cluster, call: Call, db: Database, run: Run, function: Callable[[], Awaitable[Any]]) -> None:
        self._cluster, self._call, self._db, self._run, self._function = cluster, call, db, run, function
        self._marker_session: List[str] = []  # the result of MARK, once the marker is inserted
        self._written_outcomes: Dict[str, Outcome] = {}  # the outcome that this attempt has tried to commit, by its text
        self._found_other_marker = False  # another attempt has committed the marker
        self._rolled_back = False  # the function's writes are certainly gone
        self._ended_by_function = False  # the function has ended the transaction

    async def run(self) -> Result:
        """Returns the result. An error other than Failed and NotStarted becomes a doubt."""
        try:
            outcome = await self._run_or_replay_from_marker()
        finally:
            with contextlib.suppress(Exception):
                # The fence cannot tell what a thread does for the function from what it does later.
                if not self._run.committed and (any(thread.is_alive() for thread in self._run.threads) or self._db.in_transaction()):
                    await self._db.close()
        if isinstance(outcome, Failed):
            raise outcome
        return outcome

    async def _run_or_replay_from_marker(self) -> Outcome:
        try:
            found = await self._transact_unless_marker_exists("", self._run_function_and_store_result)
        except Exception as e:
            if self._marker_session:
                return await self._outcome_by_marker_after_error(e)
            if self._found_other_marker:
                raise
            remedy = _REMEDIES.get(_sqlstate_of_error(e), "")
            raise NotStarted(f"the marker could not be written: {e}{remedy}") from e
        return self._outcome_from_marker_text(next(iter(self._written_outcomes)) if found is None else found)

    async def _transact_unless_marker_exists(self, outcome: str, after_insert: Callable[[], Awaitable[None]]) -> Optional[str]:
        """Begins a transaction and inserts the marker. If one is committed already, it returns its
        outcome. Otherwise it calls after_insert, and commits unless that raises."""
        db, tries = self._db, 0
        while True:
            tries += 1
            inserted, found = False, None
            if self._marker_session and db.in_transaction():
                raise ConnectionError("the transaction could not be rolled back")

            try:
                with contextlib.ExitStack() as commit:
                    async with db.transaction():
                        inserted = await self._insert_marker(outcome)
                        if inserted:
                            await after_insert()
                        else:
                            found = await self._read_marker_outcome()
                            if not found:
                                raise _RollBack
                        commit.enter_context(raise_on_postgres_warning(db.driver()))
                return found
            except Exception as e:
                if found == "":
                    return found
                # With a serialization failure here, the other attempt has committed after our snapshot.
                if inserted or _sqlstate_of_error(e) != _SERIALIZATION_FAILURE or tries == _MAX_TRANSACTION_TRIES:
                    raise

    async def _insert_marker(self, outcome: str) -> bool:
        """Sends the first statements of a transaction. Returns False if another transaction has
        inserted the marker."""
        db, effect_id = self._db, str(attempt().effect_id)
        if db.isolation:
            await db.query(f"SET TRANSACTION ISOLATION LEVEL {db.isolation}")
        await (db.query(sql.REVISIT, *self._marker_session[:2]) if self._marker_session else db.query(sql.SAVEPOINT))
        if attempt().redrives and await db.query(sql.OTHER_TABLES, effect_id):
            await db.query(sql.SEARCH)
        row = await db.query(sql.MARK, effect_id, outcome)
        if row is None:
            return False
        session = json.loads(row)
        if session[3] == "u":
            raise RuntimeError("onced_effects is unlogged, so a crash of PostgreSQL would lose its markers: run ALTER TABLE onced_effects SET LOGGED")
        self._marker_session = self._marker_session or session
        return True

    async def _read_marker_outcome(self) -> str:
        """Returns the outcome in the marker. It counts only once this transaction has committed."""
        self._found_other_marker = True
        found = await self._db.query(sql.READ, str(attempt().effect_id))
        if found is None:
            raise RuntimeError("another attempt has committed the marker, but it is in another schema or hidden from this role")
        return found

    async def _run_function_and_store_result(self) -> None:
        """Runs the function, and writes its result into the marker."""
        db, run, is_async = self._db, self._run, not self._cluster.world.blocking
        try:
            with run.inside():
                value = await self._function()
                if is_lazy(value, any_awaitable=False):
                    raise TypeError(f"the function returned a {type(value).__name__}, whose work would be outside the transaction")
                if is_async:
                    await run.drain()
                await db.flush()
                result = result_of(value, self._call.operation, self._call.converter)

            text = self._encode_and_remember_outcome(result, verdict="committed", **result.members)
            previous_settings = await db.query(sql.SWITCH, *self._marker_session[:3])
            if previous_settings is None or await db.query(sql.STORE, text, str(attempt().effect_id), *json.loads(previous_settings)[:2]) is None:
                self._ended_by_function = True
                raise RuntimeError("the marker is not in the transaction any more")
        except Exception:
            if is_async:
                await run.drain()
            try:
                await db.query(sql.UNDO)
                self._rolled_back = True
            except Exception as e:
                self._ended_by_function = self._ended_by_function or _sqlstate_of_error(e) in _SAVEPOINT_GONE
            raise

    async def _outcome_by_marker_after_error(self, error: Exception) -> Outcome:
        """Settles after an error, in a new transaction, by what the marker says."""
        if self._ended_by_function:
            # What it wrote after its ROLLBACK may be there. A marker without an outcome stops redrives.
            await self._transact_unless_marker_exists("", _noop_to_commit)
            raise _Ended() from error
        if isinstance(error, Error) and error.key is not None:
            raise error  # from another call inside the function, which had an effect outside

        if isinstance(error, Failed):
            members = {} if error.response is None else result_of(error.response, self._call.operation).members
            error.all_attempts = True
            text = self._encode_and_remember_outcome(error, verdict="failed", errorCode=error_code(error.code), **members)
            try:
                found = await self._transact_unless_marker_exists(text, _noop_to_commit)
            except Exception as e:
                error = e
            else:
                return self._outcome_from_marker_text(text if found is None else found)
        elif self._rolled_back:
            raise _wrap_as_not_started(error)

        try:
            found = await self._transact_unless_marker_exists("", _raise_to_roll_back)
        except _RollBack:
            pass
        except Exception as e:
            raise RuntimeError(f"the transaction may have been committed, and its marker cannot be read: {e}") from error
        else:
            log.warning("%s: the transaction is committed, despite this error: %r", self._call.key, error)
            return self._outcome_from_marker_text(found or "")
        raise _wrap_as_not_started(error)

    def _encode_and_remember_outcome(self, outcome: Outcome, **fields: Any) -> str:
        """Returns the text of the outcome that this attempt writes."""
        text = json_bytes({"namespace": self._cluster.nodes.namespace, "key": attempt().key, **fields}).decode()
        self._written_outcomes[text] = outcome
        return text

    def _outcome_from_marker_text(self, text: str) -> Outcome:
        """Returns the outcome of a committed marker."""
        if text in self._written_outcomes:
            self._run.committed = isinstance(self._written_outcomes[text], Result)
            return self._written_outcomes[text]
        outcome = parse_json(text or "{}")
        stored = Result({"response": member_text(text, "response")}, decode_type_tags(outcome["response"])) if "response" in outcome else None
        if outcome.get("verdict") == "committed":
            return stored or Result(OMITTED, _OMITTED_RESULT)
        if outcome.get("verdict") == "failed":
            response = Result(OMITTED, None) if outcome.get("responseOmitted") else stored
            return Failed(outcome.get("errorCode") or "failed", response, replayed=True, all_attempts=True)
        raise _Ended()


async def _noop_to_commit() -> None:
    pass


async def _raise_to_roll_back() -> None:
    raise _RollBack


def _wrap_as_not_started(error: Exception) -> NotStarted:
    if isinstance(error, NotStarted):
        return error
    wrapped = NotStarted(f"the transaction was rolled back after {type(error).__name__}: {error}")
    wrapped.__cause__ = error
    return wrapped


def _sqlstate_of_error(error: BaseException) -> Any:
    """Returns the code of a driver's error, which Django or SQLAlchemy may have wrapped."""
    return next((code for e in (error, error.__cause__) for name in ("sqlstate", "pgcode") if (code := getattr(e, name, None))), None)

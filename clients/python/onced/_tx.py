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
from ._results import OMITTED, Result, not_replayable, result_of
from ._tags import decode
from ._tx_fence import Fence, Run, using
from ._tx_http import keeping_status
from ._tx_warnings import refusing_warnings
from ._values import json_bytes, member_text
from .errors import Error, Failed, NotStarted, Uncertain

TABLE = "CREATE TABLE onced_effects (effect_id text PRIMARY KEY, outcome text, created_at timestamptz NOT NULL DEFAULT now())"

_REMEDIES = {  # by SQLSTATE
    "42P01": f". Create the table: {TABLE}",
    "42P10": ". effect_id alone must be unique in onced_effects, or a retry runs the work again: run "
             "CREATE UNIQUE INDEX ON onced_effects (effect_id), or move the rows of a partitioned table into a plain one",
}
_SERIALIZATION_FAILURE = "40001"
_SAVEPOINT_GONE = ("25P01", "3B001")  # no transaction, or another one
_LEVELS = ("read committed", "repeatable read", "serializable")
_MOST_BEGINS = 10
_NOT_KEPT = object()  # the value of a marker without a response

_in_use: Dict[int, object] = {}  # by the id of the connection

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


def isolated(choose: Callable[..., Database], isolation: Optional[str]) -> Callable[..., Database]:
    """Returns choose, for transactions with an isolation level."""
    if isolation is not None and isolation not in _LEVELS:
        raise ValueError(f"isolation must be one of: {', '.join(_LEVELS)}")

    def database(*args: Any, **kwargs: Any) -> Database:
        db = choose(*args, **kwargs)
        db.isolation = isolation
        return db

    return database


async def transact(cluster: Cluster, call: Call, db: Database, function: Callable[[], Awaitable[Any]]) -> Any:
    """Claims the key, and settles it with the outcome in the marker."""
    with _alone(db), using(db.fence) as run:
        try:
            value = await cluster.once(call, _Transaction(cluster, call, db, run, function).run)
        except Uncertain as doubt:
            if isinstance(doubt.__cause__, _Ended):  # each retry would find the same marker
                doubt.args, doubt.redrive_until = (f"{call.key}: {doubt.__cause__}",), None
            raise
        except NotStarted as error:
            raise keeping_status(error) from error.__cause__
    if value is _NOT_KEPT:
        raise not_replayable(call.key)
    return value


@contextlib.contextmanager
def _alone(db: Database) -> Iterator[None]:
    if _in_use.setdefault(id(db.connection), db) is not db:
        raise RuntimeError(f"another tx is using this connection of {db.name}: give each call its own; nothing was run")
    try:
        if db.in_transaction():
            raise RuntimeError(f"tx cannot run inside another transaction of {db.name}, which could still roll back: commit or roll back that "
                               "first (in Django, see also ATOMIC_REQUESTS and non_atomic_requests); nothing was run")
        yield
    finally:
        del _in_use[id(db.connection)]


class _Ended(RuntimeError):
    def __init__(self) -> None:
        super().__init__("the function ended the transaction itself, so a part of its work may be committed: check that, then run "
                         "onced resolve. Leave COMMIT and ROLLBACK to tx")


class _RollBack(Exception):
    """Leaves a transaction that has nothing to commit."""


class _Transaction:
    """The work of one attempt."""

    def __init__(self, cluster: Cluster, call: Call, db: Database, run: Run, function: Callable[[], Awaitable[Any]]) -> None:
        self._cluster, self._call, self._db, self._run, self._function = cluster, call, db, run, function
        self._began: List[str] = []  # the result of MARK, once the marker is inserted
        self._own: Dict[str, Outcome] = {}  # the outcome that this attempt has tried to commit, by its text
        self._marked = False  # another attempt has committed the marker
        self._undone = False  # the function's writes are certainly gone
        self._ended = False  # the function has ended the transaction

    async def run(self) -> Result:
        """Returns the result. An error other than Failed and NotStarted becomes a doubt."""
        try:
            outcome = await self._outcome()
        finally:
            with contextlib.suppress(Exception):
                # The fence cannot tell what a thread does for the function from what it does later.
                if not self._run.committed and (any(thread.is_alive() for thread in self._run.threads) or self._db.in_transaction()):
                    await self._db.close()
        if isinstance(outcome, Failed):
            raise outcome
        return outcome

    async def _outcome(self) -> Outcome:
        try:
            found = await self._mark("", self._work)
        except Exception as e:
            if self._began:
                return await self._decide(e)
            if self._marked:
                raise
            remedy = _REMEDIES.get(_sqlstate(e), "")
            raise NotStarted(f"the marker could not be written: {e}{remedy}") from e
        return self._parse(next(iter(self._own)) if found is None else found)

    async def _mark(self, outcome: str, then: Callable[[], Awaitable[None]]) -> Optional[str]:
        """Begins a transaction and inserts the marker. If one is committed already, it returns its
        outcome. Otherwise it calls then, and commits unless that raises."""
        db, begins = self._db, 0
        while True:
            begins += 1
            inserted, found = False, None
            if self._began and db.in_transaction():
                raise ConnectionError("the transaction could not be rolled back")
            try:
                with contextlib.ExitStack() as commit:
                    async with db.transaction():
                        inserted = await self._insert(outcome)
                        if inserted:
                            await then()
                        else:
                            found = await self._read()
                            if not found:
                                raise _RollBack
                        commit.enter_context(refusing_warnings(db.driver()))
                return found
            except Exception as e:
                if found == "":
                    return found
                # With a serialization failure here, the other attempt has committed after our snapshot.
                if inserted or _sqlstate(e) != _SERIALIZATION_FAILURE or begins == _MOST_BEGINS:
                    raise

    async def _insert(self, outcome: str) -> bool:
        """Sends the first statements of a transaction. Returns False if another transaction has
        inserted the marker."""
        db, effect_id = self._db, str(attempt().effect_id)
        if db.isolation:
            await db.query(f"SET TRANSACTION ISOLATION LEVEL {db.isolation}")
        await (db.query(sql.REVISIT, *self._began[:2]) if self._began else db.query(sql.SAVEPOINT))
        if attempt().redrives and await db.query(sql.OTHER_TABLES, effect_id):
            await db.query(sql.SEARCH)
        row = await db.query(sql.MARK, effect_id, outcome)
        if row is None:
            return False
        began = json.loads(row)
        if began[3] == "u":
            raise RuntimeError("onced_effects is unlogged, so a crash of PostgreSQL would lose its markers: run ALTER TABLE onced_effects SET LOGGED")
        self._began = self._began or began
        return True

    async def _read(self) -> str:
        """Returns the outcome in the marker. It counts only once this transaction has committed."""
        self._marked = True
        found = await self._db.query(sql.READ, str(attempt().effect_id))
        if found is None:
            raise RuntimeError("another attempt has committed the marker, but it is in another schema or hidden from this role")
        return found

    async def _work(self) -> None:
        """Runs the function, and writes its result into the marker."""
        db, run, waits = self._db, self._run, not self._cluster.world.blocking
        try:
            with run.inside():
                value = await self._function()
                if is_lazy(value, any_awaitable=False):
                    raise TypeError(f"the function returned a {type(value).__name__}, whose work would be outside the transaction")
                if waits:
                    await run.drain()
                await db.flush()
                result = result_of(value, self._call.operation, self._call.converted)
            text = self._prepare(result, verdict="committed", **result.members)
            was = await db.query(sql.SWITCH, *self._began[:3])
            if was is None or await db.query(sql.STORE, text, str(attempt().effect_id), *json.loads(was)[:2]) is None:
                self._ended = True
                raise RuntimeError("the marker is not in the transaction any more")
        except Exception:
            if waits:
                await run.drain()
            try:
                await db.query(sql.UNDO)
                self._undone = True
            except Exception as e:
                self._ended = self._ended or _sqlstate(e) in _SAVEPOINT_GONE
            raise

    async def _decide(self, error: Exception) -> Outcome:
        """Settles after an error, in a new transaction, by what the marker says."""
        if self._ended:
            # What it wrote after its ROLLBACK may be there. A marker without an outcome stops redrives.
            await self._mark("", _commit)
            raise _Ended() from error
        if isinstance(error, Error) and error.key is not None:
            raise error  # from another call inside the function, which had an effect outside
        if isinstance(error, Failed):
            members = {} if error.response is None else result_of(error.response, self._call.operation).members
            error.all_attempts = True
            text = self._prepare(error, verdict="failed", errorCode=error_code(error.code), **members)
            try:
                found = await self._mark(text, _commit)
            except Exception as e:
                error = e
            else:
                return self._parse(text if found is None else found)
        elif self._undone:
            raise _not_started(error)
        try:
            found = await self._mark("", _roll_back)
        except _RollBack:
            pass
        except Exception as e:
            raise RuntimeError(f"the transaction may have been committed, and its marker cannot be read: {e}") from error
        else:
            log.warning("%s: the transaction is committed, despite this error: %r", self._call.key, error)
            return self._parse(found or "")
        raise _not_started(error)

    def _prepare(self, outcome: Outcome, **fields: Any) -> str:
        """Returns the text of the outcome that this attempt writes."""
        text = json_bytes({"namespace": self._cluster.nodes.namespace, "key": attempt().key, **fields}).decode()
        self._own[text] = outcome
        return text

    def _parse(self, text: str) -> Outcome:
        """Returns the outcome of a committed marker."""
        if text in self._own:
            self._run.committed = isinstance(self._own[text], Result)
            return self._own[text]
        outcome = json.loads(text or "{}")
        kept = Result({"response": member_text(text, "response")}, decode(outcome["response"])) if "response" in outcome else None
        if outcome.get("verdict") == "committed":
            return kept or Result(OMITTED, _NOT_KEPT)
        if outcome.get("verdict") == "failed":
            response = Result(OMITTED, None) if outcome.get("responseOmitted") else kept
            return Failed(outcome.get("errorCode") or "failed", response, replayed=True, all_attempts=True)
        raise _Ended()


async def _commit() -> None:
    pass


async def _roll_back() -> None:
    raise _RollBack


def _not_started(error: Exception) -> NotStarted:
    if isinstance(error, NotStarted):
        return error
    told = NotStarted(f"the transaction was rolled back after {type(error).__name__}: {error}")
    told.__cause__ = error
    return told


def _sqlstate(error: BaseException) -> Any:
    """Returns the code of a driver's error, which Django or SQLAlchemy may have wrapped."""
    return next((code for e in (error, error.__cause__) for name in ("sqlstate", "pgcode") if (code := getattr(e, name, None))), None)

"""Warns when a key is committed inside a transaction that can still roll back. It does not refuse,
because the work may have no effect in the database."""

from __future__ import annotations

import functools
import sys
from typing import Any, Awaitable, Callable, Iterable

from ._log import warn_once
from ._tx_fence import inside_tx

_IN_TRANSACTION_CHECKS: dict[tuple[str, str], Callable[[Any], Any]] = {  # by package and class
    ("sqlalchemy", "Session"): lambda session: session.in_transaction(),
    ("sqlalchemy", "AsyncSession"): lambda session: session.in_transaction(),
    ("sqlalchemy", "Connection"): lambda conn: conn.in_transaction(),
    ("sqlalchemy", "AsyncConnection"): lambda conn: conn.in_transaction(),
    ("psycopg", "Connection"): lambda conn: conn.info.transaction_status.name == "INTRANS",
    ("psycopg", "AsyncConnection"): lambda conn: conn.info.transaction_status.name == "INTRANS",
    ("psycopg2", "connection"): lambda conn: conn.get_transaction_status() == 2,
    ("asyncpg", "Connection"): lambda conn: conn.is_in_transaction(),
    ("asyncpg", "PoolConnectionProxy"): lambda conn: conn.is_in_transaction(),
}


def warn_inside_transaction(operation: str) -> None:
    """Warns if the caller is inside tx, or inside a transaction of Django."""
    if inside_tx():
        _warn_of_open_transaction(operation, "the transaction of tx", "write those rows without once, or call it outside")
    elif "django.db" in sys.modules and _is_inside_django_atomic():
        _warn_of_open_transaction(operation, "a transaction of Django (atomic or ATOMIC_REQUESTS)", "call it outside, and use onced.django.tx if it writes rows")


def watching_connections(operation: str, arguments: Iterable[Any], work: Callable[[], Awaitable[Any]]) -> Callable[[], Awaitable[Any]]:
    """Returns work, which warns if it leaves a connection among its arguments in a transaction."""
    connections = [(check, argument) for argument in arguments if (check := _in_transaction_check_for_type(type(argument)))]  # type: ignore[arg-type]
    if not connections:
        return work

    async def run_and_warn_if_in_transaction() -> Any:
        value = await work()
        if any(_has_open_transaction(check, connection) for check, connection in connections):
            _warn_of_open_transaction(operation, "a transaction of the connection that it was given", "use tx, or commit inside the function")
        return value

    return run_and_warn_if_in_transaction


def _warn_of_open_transaction(operation: str, where: str, remedy: str) -> None:
    warn_once("%r ran inside %s, so its key is committed even if its rows are rolled back: %s", operation, where, remedy)


@functools.lru_cache(maxsize=1024)
def _in_transaction_check_for_type(kind: type) -> Callable[[Any], Any] | None:
    names = ((str(base.__module__).partition(".")[0], base.__name__) for base in kind.__mro__)
    return next((_IN_TRANSACTION_CHECKS[name] for name in names if name in _IN_TRANSACTION_CHECKS), None)


def _has_open_transaction(check: Callable[[Any], Any], connection: Any) -> bool:
    try:
        return bool(check(connection))
    except Exception:  # it is closed. The work is done, and must be recorded
        return False


def _is_inside_django_atomic() -> bool:
    """Looks only at the connections that this thread has. Those of a TestCase do not count."""
    handler = getattr(sys.modules["django.db"], "connections", None)
    if handler is None or "settings" not in vars(handler):  # no database has been used
        return False
    for alias in handler:
        connection: Any = getattr(handler._connections, alias, None)
        if connection is None or connection.connection is None or connection.autocommit:
            continue
        blocks = getattr(connection, "atomic_blocks", None)
        if not (blocks and getattr(blocks[-1], "_from_testcase", False)):
            return True
    return False

"""Keeps a key from being committed while the rows of its work can still roll back."""

from __future__ import annotations

import asyncio
import contextlib
import sys
import threading
from collections.abc import Awaitable, Callable, Hashable, Sequence
from typing import Any

from ._held_sessions import sessions_held_by
from ._tx_fence import inside_tx
from ._uncommitted import watch_of

_ADVICE = ("If its effect is rows of that database, use tx (onced.django.tx in Django), which commits them with the key, or {other}. "
           "If its effect is outside the database, as a card's charge is, set outside_database=True")
_DJANGO_THREAD_TIMEOUT = 1.0  # seconds


class UncommittedWrites(RuntimeError):
    """A function has returned, and its writes can still roll back."""


async def refuse_inside_transaction(operation: str, blocking: bool, consequence: str = "Nothing was run") -> None:
    """Raises RuntimeError if the caller is inside tx, or inside a transaction of Django."""
    if inside_tx():
        where = "the transaction of tx"
    elif "django.db" in sys.modules and (alias := _alias_in_transaction() or not blocking and await _alias_in_transaction_of_orm_thread()):
        where = f"a transaction of Django on the database {alias!r} (atomic, ATOMIC_REQUESTS, or autocommit turned off)"
    else:
        return
    raise RuntimeError(f"{operation!r} is inside {where}, which could roll back after the key is committed. "
                       f"{_ADVICE.format(other='call it outside the transaction')}. {consequence}")


def watching_connections(operation: str, function: Hashable, offenders: set[Hashable], arguments: Sequence[Any], blocking: bool,
                         work: Callable[[], Awaitable[Any]]) -> Callable[[], Awaitable[Any]]:
    """Returns work that raises UncommittedWrites if it leaves writes on a connection among its arguments, or on a session
    that they hold. The function then joins the offenders, whose calls are refused."""
    if function in offenders:
        raise RuntimeError(f"an earlier call of {_describe_uncommitted_writes(operation)}. Nothing was run")
    watched = [(watch, argument) for argument in (*arguments, *sessions_held_by(arguments))
               if (watch := watch_of(type(argument), blocking))]  # type: ignore[arg-type]
    if not watched:
        return work

    async def work_and_check_connections() -> Any:
        with contextlib.ExitStack() as cleanup:
            checks = []
            for watch, connection in watched:
                with contextlib.suppress(Exception):  # it is closed, and the function gets that error itself
                    checks.append(await watch(connection, cleanup))
            value = await work()
            for has_uncommitted_writes in checks:
                if await _unless_closed(has_uncommitted_writes):
                    offenders.add(function)
                    raise UncommittedWrites(_describe_uncommitted_writes(operation))
        return value

    return work_and_check_connections


def _describe_uncommitted_writes(operation: str) -> str:
    return (f"{operation!r} left uncommitted writes on the connection that it was given, and they could roll back after the key is committed. "
            + _ADVICE.format(other="commit inside the function"))


async def _unless_closed(check: Callable[[], Awaitable[bool]]) -> bool:
    try:
        return await check()
    except Exception:  # the function has closed the connection. The work is done, and must be recorded
        return False


def _alias_in_transaction(is_eager_task: bool | None = None) -> str | None:
    """Looks at the connections of this thread. The blocks of a TestCase do not count. A block inside
    a test does, as it will in production, unless a worker of Celery would make the call there."""
    settings, handler = getattr(sys.modules.get("django.conf"), "settings", None), getattr(sys.modules["django.db"], "connections", None)
    if handler is None or settings is None or not settings.configured:
        return None
    databases: dict[str, dict[str, Any]] = vars(handler).get("settings") or settings.DATABASES
    for alias, database in databases.items():
        connection: Any = getattr(handler._connections, alias, None)
        if connection is None or connection.connection is None:
            if not database.get("AUTOCOMMIT", True):
                return alias
        elif not connection.autocommit:
            of_test_case = [getattr(block, "_from_testcase", False) for block in connection.atomic_blocks]
            if not any(of_test_case) or not (of_test_case[-1] or (_is_eager_task() if is_eager_task is None else is_eager_task)):
                return alias
    return None


def _is_eager_task() -> bool:
    task = getattr(sys.modules.get("celery"), "current_task", None)
    return bool(task and task.request.is_eager)


async def _alias_in_transaction_of_orm_thread() -> str | None:
    """Async code has its queries run by another thread, which may be inside atomic. A thread that
    does not respond is busy with other work, and is not waiting in a transaction for this call."""
    try:
        executor = _executor_of_orm_thread()
        if executor is None:
            return None
        asked = asyncio.wrap_future(executor.submit(_alias_in_transaction, _is_eager_task()))
    except RuntimeError:  # the thread has ended, or is this one
        return None
    await asyncio.wait([asked], timeout=_DJANGO_THREAD_TIMEOUT)
    return asked.result() if asked.done() else None


def _executor_of_orm_thread() -> Any:
    """Chooses as sync_to_async does, but starts no thread."""
    sync = sys.modules.get("asgiref.sync")
    if sync is None:
        return None
    if of_waiting_caller := getattr(sync.AsyncToSync.executors, "current", None):
        return of_waiting_caller
    if context := sync.SyncToAsync.thread_sensitive_context.get(None):
        executor = sync.SyncToAsync.context_to_thread_executor.get(context)
    else:
        executor = sync.SyncToAsync.single_thread_executor
    threads = getattr(executor, "_threads", ())
    return executor if threads and threading.current_thread() not in threads else None

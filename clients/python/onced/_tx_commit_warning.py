"""Sees a warning at COMMIT. A COMMIT whose wait for a synchronous standby is cancelled succeeds, and
only its warning says that the standby may lack the transaction."""

from __future__ import annotations

import contextlib
from typing import Any, Iterator


@contextlib.contextmanager
def raise_on_postgres_warning(connection: Any) -> Iterator[None]:
    """Raises after the block if PostgreSQL has sent a warning to the driver's connection during it."""
    notices: list[object] = []

    def collect_notice(*notice: object) -> None:
        notices.append(notice)

    with contextlib.ExitStack() as stack:
        if hasattr(connection, "add_notice_handler"):  # psycopg 3
            connection.add_notice_handler(collect_notice)
            stack.callback(connection.remove_notice_handler, collect_notice)
        elif hasattr(connection, "add_log_listener"):  # asyncpg
            connection.add_log_listener(collect_notice)
            stack.callback(connection.remove_log_listener, collect_notice)
        before = _last_psycopg2_notice(connection)
        yield
    if notices or _last_psycopg2_notice(connection) is not before:
        raise RuntimeError("PostgreSQL has warned at COMMIT, as it does when a wait for a synchronous standby is cancelled")


def _last_psycopg2_notice(connection: Any) -> object:
    """psycopg 2 has no handlers, and keeps its latest notices."""
    notices = getattr(connection, "notices", None)
    return notices[-1] if notices and hasattr(notices, "__getitem__") else None

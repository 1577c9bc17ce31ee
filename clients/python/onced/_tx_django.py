"""The adapter of tx for Django."""

from __future__ import annotations

import contextlib
from typing import Any, AsyncIterator, Callable

from django.core.exceptions import ImproperlyConfigured
from django.db import connections, transaction

from ._current import Attempt, _attempt, attempt
from ._sql_writes import sql_may_write
from ._tx import Database
from ._tx_adapters import first_column_as_text, to_psycopg_placeholders


class Django(Database):
    """The connection of this thread. Django lets no other thread use it, so it needs no fence, and
    nothing can fail between the marker and COMMIT."""

    name = "Django"

    def __init__(self, using: str | None) -> None:
        super().__init__(transaction.get_connection(using))
        if self.connection.vendor != "postgresql":
            raise ImproperlyConfigured(f"tx needs PostgreSQL, and Django's database {self.connection.alias!r} is {self.connection.vendor}")
        self._attempt: Attempt | None = None
        self._refusal: Exception | None = None

    def in_transaction(self) -> bool:
        return not self.connection.get_autocommit()

    @contextlib.asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        self._attempt, self._refusal = attempt(), None
        # The wrappers end before COMMIT, so that on_commit hooks may write anywhere.
        with transaction.atomic(self.connection.alias, durable=True), contextlib.ExitStack() as wrappers:
            for other in connections.all():
                if other is not self.connection:
                    other.execute_wrappers.insert(0, self._refuse_writes_to_other_database)
                    wrappers.callback(other.execute_wrappers.remove, self._refuse_writes_to_other_database)
            yield

    def _refuse_writes_to_other_database(self, execute: Callable[..., Any], sql: Any, params: Any, many: bool, context: dict[str, Any]) -> Any:
        """Wraps the statements for another alias. Those of a nested call pass, because its own key guards them."""
        other = context["connection"]
        if _attempt.get(self._attempt) is self._attempt and sql_may_write(_sql_to_string(sql, other)):
            self._refusal = RuntimeError(
                f"the function of tx wrote to the database {other.alias!r}, which is outside its transaction on {self.connection.alias!r}, "
                "so a retry would write again: check the routers, pass using to tx, or write in transaction.on_commit")
            raise self._refusal
        return execute(sql, params, many, context)

    async def flush(self) -> None:
        if self._refusal:  # the function has caught it
            raise self._refusal

    async def query(self, statement: str, *values: str) -> str | None:
        with self.connection.cursor() as cursor:
            cursor.execute(to_psycopg_placeholders(statement), values)
            return first_column_as_text(cursor.description and cursor.fetchone())

    def driver(self) -> Any:
        return self.connection.connection

    async def close(self) -> None:
        self.connection.close()


def _sql_to_string(sql: Any, connection: Any) -> str:
    if hasattr(sql, "as_string"):  # composed with psycopg.sql
        sql = sql.as_string(connection.connection)
    return sql.decode(errors="replace") if isinstance(sql, bytes) else str(sql)

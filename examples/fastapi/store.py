"""The shop's tables, in SQLite."""

from __future__ import annotations

import sqlite3
import time
from contextlib import closing
from typing import Any, NamedTuple

SCHEMA = """
CREATE TABLE IF NOT EXISTS orders (
    id INTEGER PRIMARY KEY, amount INTEGER NOT NULL, state TEXT NOT NULL DEFAULT 'new', paid_at REAL);
CREATE TABLE IF NOT EXISTS submissions (
    order_id INTEGER, id TEXT, card TEXT NOT NULL, created REAL NOT NULL,
    state TEXT NOT NULL DEFAULT 'open', payment TEXT NOT NULL DEFAULT '', PRIMARY KEY (order_id, id));
"""


class Order(NamedTuple):
    id: int
    amount: int  # in cents
    state: str  # new, paid, and then shipped or failed


class Submission(NamedTuple):
    """One payment form that a customer has sent.

    It is open until it is paid, declined, or closed because the order's key is not for it. In review,
    it was declined in a redrive and waits for an operator. Only an open one is ever sent.
    """

    order: int
    id: str
    card: str
    created: float
    state: str
    payment: str


class UnknownOrder(Exception):
    pass


class Mismatch(Exception):
    """An id was used again, with other content."""


class Store:
    def __init__(self, path: str) -> None:
        self.path = path
        with closing(sqlite3.connect(path)) as db:
            db.executescript(SCHEMA)

    def _run(self, statement: str, *values: object) -> list[Any]:
        with closing(sqlite3.connect(self.path, timeout=30)) as db, db:
            return db.execute(statement, values).fetchall()

    def place(self, order: int, amount: int) -> Order:
        self._run("INSERT OR IGNORE INTO orders (id, amount) VALUES (?, ?)", order, amount)
        placed = self.order(order)
        if placed.amount != amount:
            raise Mismatch(f"order {order} has another amount")
        return placed

    def order(self, order: int) -> Order:
        rows = self._run("SELECT id, amount, state FROM orders WHERE id = ?", order)
        if not rows:
            raise UnknownOrder(f"there is no order {order}")
        return Order(*rows[0])

    def mark_paid(self, order: int) -> None:
        self._run("UPDATE orders SET state = 'paid', paid_at = ? WHERE id = ? AND state = 'new'", time.time(), order)

    def finish(self, order: int, state: str) -> None:
        self._run("UPDATE orders SET state = ? WHERE id = ?", state, order)

    def undelivered(self, paid_before: float) -> list[int]:
        return [order for (order,) in self._run("SELECT id FROM orders WHERE state = 'paid' AND paid_at <= ?", paid_before)]

    def submit(self, order: int, submission: str, card: str) -> Submission:
        """Stores a submission unless it is there, and returns it."""
        self.order(order)
        self._run("INSERT OR IGNORE INTO submissions (order_id, id, card, created) VALUES (?, ?, ?, ?)", order, submission, card, time.time())
        stored = self.submission(order, submission)
        if stored.card != card:
            raise Mismatch(f"submission {submission} has another card: give each submission an id of its own")
        return stored

    def submission(self, order: int, submission: str) -> Submission:
        return Submission(*self._run("SELECT * FROM submissions WHERE order_id = ? AND id = ?", order, submission)[0])

    def unsettled(self, order: int | None = None) -> list[Submission]:
        query = "SELECT * FROM submissions WHERE state IN ('open', 'review') AND order_id = coalesce(?, order_id) ORDER BY created"
        return [Submission(*row) for row in self._run(query, order)]

    def record_payment(self, submission: Submission, payment: str) -> None:
        self.mark_paid(submission.order)  # first: if the process dies here, the submission is still open
        self._run("UPDATE submissions SET state = 'paid', payment = ? WHERE order_id = ? AND id = ?", payment, submission.order, submission.id)

    def close(self, submission: Submission, state: str) -> None:
        """Ends the sending of a submission, unless another request has settled it meanwhile."""
        statement = "UPDATE submissions SET state = ? WHERE order_id = ? AND id = ? AND state IN ('open', 'review')"
        self._run(statement, state, submission.order, submission.id)

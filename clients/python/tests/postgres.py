"""Tests of tx: scripts/postgres.sh python postgres.py

What holds for every adapter is tested in test/system/tx.
"""

import asyncio
import concurrent.futures
import contextlib
import importlib
import logging
import os
import pathlib
import secrets
import sys
import unittest
from decimal import Decimal

import django.db
import onced.django
import oncedtest
import psycopg
from django.conf import settings
from onced import Failed, NotReplayable, NotStarted, Uncertain, _tx

sys.path.append(str(pathlib.Path(__file__).parents[2] / "recipes"))
orders = importlib.import_module("transaction").orders

URL, SCHEMA = os.environ["ONCED_TEST_POSTGRES"], "python_" + secrets.token_hex(4)
OPTIONS = {**psycopg.conninfo.conninfo_to_dict(URL), "options": f"-c search_path={SCHEMA}"}
INSERT = "INSERT INTO orders (key, receipt) VALUES (%s, %s)"
settings.configure(DATABASES={"default": {}, "shop": {"ENGINE": "django.db.backends.postgresql", "NAME": OPTIONS["dbname"], "OPTIONS": OPTIONS}})
django.setup()
logging.disable()


def query(statement, *values):
    with psycopg.connect(**OPTIONS) as conn:
        cursor = conn.execute(statement, values or None)
        return cursor.description and cursor.fetchall()


def setUpModule():
    query(f"CREATE SCHEMA {SCHEMA}; {_tx.TABLE}; CREATE TABLE orders (key text, amount int, receipt text)")  # nothing here is unique


def tearDownModule():
    query(f"DROP SCHEMA {SCHEMA} CASCADE")


class Driver:
    """The tests for each driver. open yields a decorator, and a function that runs SQL."""

    def setUp(self):
        self.cluster, self.key = oncedtest.Cluster(), secrets.token_hex(8)
        self.client = self.cluster.client(settle_timeout=0.01)

    def place(self, then=lambda sql: "receipt", isolation="READ COMMITTED"):
        with self.open(self.client, key=self.key) as (tx, sql):
            sql(f"SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL {isolation}; COMMIT")
            return tx(lambda: (sql(INSERT, (self.key, "")), then(sql))[1])()

    def state(self):
        self.client.close()
        return self.cluster.status(self.key), len(query("SELECT 1 FROM orders WHERE key = %s", self.key))

    def test_an_error_rolls_back(self):
        def swallow(sql):
            with contextlib.suppress(Exception):
                sql("SELECT 1/0")

        for then in lambda sql: 1 / 0, lambda sql: sql("SELECT 1/0"), swallow, lambda sql: (x for x in ""), self.undo:
            self.assertRaises(NotStarted, self.place, then)
            self.assertEqual(self.state(), ("released", 0))
        self.assertEqual((self.place(), self.place(), self.state()), ("receipt", "receipt", ("committed", 1)))

    def test_the_marker_has_the_outcome(self):
        def unheard(outcome):
            def then(sql):
                self.cluster.down = True
                if isinstance(outcome, Failed):
                    raise outcome
                return outcome

            self.key = secrets.token_hex(8)
            self.assertRaises(onced.Unrecorded, self.place, then)
            self.client.close()
            self.cluster.down = False
            self.cluster.advance("1m")

        unheard({"total": Decimal("10.50")})
        self.assertEqual(([self.place(), self.place()], self.state()), ([{"total": Decimal("10.50")}] * 2, ("committed", 1)))
        unheard(object())
        self.assertRaises(NotReplayable, self.place)
        self.assertEqual(self.state(), ("committed", 1))
        unheard(Failed("declined", {7}))
        with self.assertRaises(Failed) as told:
            self.place()
        self.assertEqual((told.exception.code, told.exception.response, self.state()), ("declined", {7}, ("failed", 0)))

    def test_a_function_that_commits_needs_a_person(self):
        def regret(sql):
            sql("COMMIT")
            raise NotStarted

        def start_over(sql):
            sql("ROLLBACK")
            sql(INSERT, (self.key, ""))
            sql("COMMIT")

        for then in regret, lambda sql: sql("COMMIT"), start_over, lambda sql: start_over(sql) or 1 / 0:
            self.key = secrets.token_hex(8)
            for _ in range(2):
                self.assertRaises(Uncertain, self.place, then)
                self.assertEqual(self.state(), ("uncertain", 1))
                self.cluster.advance("1m")

    def test_a_redrive_waits_for_the_earlier_attempt(self):
        def slow(sql):
            self.cluster.advance("2h")
            second.append(pool.submit(self.place, isolation=level))
            while not second[-1].done() and not query("SELECT 1 FROM pg_locks WHERE NOT granted AND locktype = 'transactionid'"):
                pass
            return "first"

        second = []
        with concurrent.futures.ThreadPoolExecutor() as pool:
            for level in "READ COMMITTED", "SERIALIZABLE":
                self.key = secrets.token_hex(8)
                self.assertRaises(onced.Unrecorded, self.place, slow)
                self.assertEqual((second[-1].result(), self.state()), ("first", ("committed", 1)), level)

    def test_misuse(self):
        with self.open(self.client, key=self.key) as (tx, sql):
            with self.outer(sql):
                self.assertRaisesRegex(RuntimeError, "another transaction", tx(self.fail))
            self.assertEqual(self.state(), (None, 0))
            sql("SET search_path = pg_catalog; COMMIT")
            self.assertRaisesRegex(NotStarted, "CREATE TABLE onced_effects", tx(self.fail))


class Psycopg(Driver, unittest.TestCase):
    @contextlib.contextmanager
    def open(self, client, **options):
        with contextlib.closing(psycopg.connect(**OPTIONS, row_factory=psycopg.rows.dict_row)) as conn:
            yield client.tx(conn, **options), conn.execute

    def outer(self, sql):
        return sql.__self__.transaction()

    def undo(self, sql):
        raise psycopg.Rollback

    def test_the_recipe(self):
        with psycopg.connect(**OPTIONS, autocommit=True) as conn:
            self.assertEqual([orders(self.client, conn)(7, 10) for _ in range(2)], ["receipt of 7"] * 2)
        self.assertEqual(query("SELECT amount FROM orders WHERE key = 'order:7'"), [(10,)])

    def test_asyncio_with_a_connection_for_each_call(self):
        client = self.cluster.async_client()

        @client.tx(lambda conn, key: conn, key="{key}")
        async def place(conn, key):
            await conn.execute(INSERT, (key, ""))
            return "receipt"

        async def main():
            async with client, await psycopg.AsyncConnection.connect(**OPTIONS) as conn:
                first, beside = await asyncio.gather(place(conn, self.key), place(conn, "another-key"), return_exceptions=True)
                self.assertIn("another tx", str(beside))
                return [first, await place(conn, self.key)]

        self.assertEqual((asyncio.run(main()), self.state()), (["receipt"] * 2, ("committed", 1)))


class Django(Driver, unittest.TestCase):
    @contextlib.contextmanager
    def open(self, client, **options):
        with contextlib.closing(django.db.connections["shop"]) as conn:
            yield onced.django.tx(client, using="shop", **options), lambda *statement: conn.cursor().execute(*statement)

    def outer(self, sql):
        return django.db.transaction.atomic("shop")

    def undo(self, sql):
        django.db.transaction.set_rollback(True, "shop")

    def test_a_failure_drops_its_hooks(self):
        def decline(sql):
            django.db.transaction.on_commit(self.fail, "shop")
            raise Failed

        self.assertRaises(Failed, self.place, decline)
        self.assertEqual(self.state(), ("failed", 0))


if __name__ == "__main__":
    unittest.main()

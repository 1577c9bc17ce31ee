"""Tests of tx: scripts/install/postgres.sh python postgres.py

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
from unittest import mock

import django.db.models
import django.test
import fastapi.testclient
import flask
import onced.django
import oncedtest
import psycopg
import pydantic
from django.conf import settings
from django.core.exceptions import PermissionDenied
from django.http import Http404
from django.urls import clear_url_caches, path
from onced import Failed, NotReplayable, NotStarted, Uncertain, _tx

sys.path.append(str(pathlib.Path(__file__).parents[2] / "recipes"))
orders = importlib.import_module("transaction").orders

# A database of its own, because a redrive writes to the markers of all schemas.
URL, DATABASE = os.environ["ONCED_TEST_POSTGRES"], "python_" + secrets.token_hex(4)
OPTIONS = {**psycopg.conninfo.conninfo_to_dict(URL), "dbname": DATABASE}
INSERT = "INSERT INTO orders (key, receipt) VALUES (%s, %s)"
ALIAS = {"ENGINE": "django.db.backends.postgresql", "NAME": DATABASE, "OPTIONS": OPTIONS}
settings.configure(DATABASES={"default": {}, "shop": ALIAS, "ledger": dict(ALIAS)}, SECRET_KEY="of a test", ALLOWED_HOSTS=["*"], ROOT_URLCONF=__name__,
                   INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes"])
django.setup()
logging.disable()
urlpatterns = []


class Entry(django.db.models.Model):
    key = django.db.models.TextField(primary_key=True)

    class Meta:
        app_label, db_table = "ledger", "orders"


class LedgerRouter:
    def db_for_read(self, model, **hints):
        return "ledger"

    db_for_write = db_for_read


def query(statement, *values):
    with psycopg.connect(**OPTIONS) as conn:
        cursor = conn.execute(statement, values or None)
        return cursor.description and cursor.fetchall()


def setUpModule():
    with psycopg.connect(URL, autocommit=True) as conn:
        conn.execute(f"CREATE DATABASE {DATABASE}")
    query(f"{_tx.CREATE_TABLE}; CREATE TABLE orders (key text, amount int, receipt text)")  # nothing here is unique


def tearDownModule():
    with psycopg.connect(URL, autocommit=True) as conn:
        conn.execute(f"DROP DATABASE {DATABASE} WITH (FORCE)")


class CommonDriverTests:
    """The tests for each driver. open yields a decorator, and a function that runs SQL."""

    def setUp(self):
        self.cluster, self.key = oncedtest.Cluster(), secrets.token_hex(8)
        self.client = self.cluster.client(settle_timeout=0.01)

    def place_order(self, then=lambda sql: "receipt", isolation="READ COMMITTED"):
        with self.open_connection(self.client, key=self.key) as (tx, sql):
            sql(f"SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL {isolation}; COMMIT")
            return tx(lambda: (sql(INSERT, (self.key, "")), then(sql))[1])()

    def status_and_row_count(self):
        self.client.close()
        return self.cluster.status(self.key), len(query("SELECT 1 FROM orders WHERE key = %s", self.key))

    def test_an_error_rolls_back(self):
        def swallow_sql_error(sql):
            with contextlib.suppress(Exception):
                sql("SELECT 1/0")

        for then in lambda sql: 1 / 0, lambda sql: sql("SELECT 1/0"), swallow_sql_error, lambda sql: (x for x in ""), self.request_rollback:
            self.assertRaises(NotStarted, self.place_order, then)
            self.assertEqual(self.status_and_row_count(), ("released", 0))
        self.assertEqual((self.place_order(), self.place_order(), self.status_and_row_count()), ("receipt", "receipt", ("committed", 1)))

    def test_no_retry_gets_the_mask_of_a_secret(self):
        receipt = {"account": pydantic.SecretStr("DE02")}
        self.assertEqual(self.place_order(lambda sql: receipt), receipt)
        self.assertRaises(NotReplayable, self.place_order)
        self.assertEqual(self.status_and_row_count(), ("committed", 1))
        self.assertEqual(query("SELECT 1 FROM onced_effects WHERE outcome LIKE '%***%' OR outcome LIKE '%DE02%'"), [])

    def test_a_retry_recovers_an_unrecorded_outcome_from_the_marker(self):
        def finish_during_outage(outcome):
            def then(sql):
                self.cluster.down = True
                if isinstance(outcome, Failed):
                    raise outcome
                return outcome

            self.key = secrets.token_hex(8)
            self.assertRaises(onced.Unrecorded, self.place_order, then)
            self.client.close()
            self.cluster.down = False
            self.cluster.advance("1m")

        finish_during_outage({"total": Decimal("10.50")})
        self.assertEqual(([self.place_order(), self.place_order()], self.status_and_row_count()), ([{"total": Decimal("10.50")}] * 2, ("committed", 1)))
        finish_during_outage(object())
        self.assertRaises(NotReplayable, self.place_order)
        self.assertEqual(self.status_and_row_count(), ("committed", 1))
        finish_during_outage(Failed("declined", {7}))
        with self.assertRaises(Failed) as raised:
            self.place_order()
        self.assertEqual((raised.exception.code, raised.exception.response, self.status_and_row_count()), ("declined", {7}, ("failed", 0)))

    def test_a_function_that_ends_the_transaction_leaves_the_key_uncertain(self):
        def commit_then_raise_not_started(sql):
            sql("COMMIT")
            raise NotStarted

        def roll_back_then_insert_and_commit(sql):
            sql("ROLLBACK")
            sql(INSERT, (self.key, ""))
            sql("COMMIT")

        for then in commit_then_raise_not_started, lambda sql: sql("COMMIT"), roll_back_then_insert_and_commit, lambda sql: roll_back_then_insert_and_commit(sql) or 1 / 0:
            self.key = secrets.token_hex(8)
            for _ in range(2):
                self.assertRaises(Uncertain, self.place_order, then)
                self.assertEqual(self.status_and_row_count(), ("uncertain", 1))
                self.cluster.advance("1m")

    def test_a_redrive_waits_for_the_earlier_attempt(self):
        def start_redrive_and_wait_until_it_blocks(sql):
            self.cluster.advance("2h")
            second.append(pool.submit(self.place_order, isolation=level))
            while not second[-1].done() and not query("SELECT 1 FROM pg_locks WHERE NOT granted AND locktype = 'transactionid'"):
                pass
            return "first"

        second = []
        with concurrent.futures.ThreadPoolExecutor() as pool:
            for level in "READ COMMITTED", "SERIALIZABLE":
                self.key = secrets.token_hex(8)
                self.assertRaises(onced.Unrecorded, self.place_order, start_redrive_and_wait_until_it_blocks)
                self.assertEqual((second[-1].result(), self.status_and_row_count()), ("first", ("committed", 1)), level)

    def test_an_outer_transaction_or_a_missing_table_is_refused(self):
        with self.open_connection(self.client, key=self.key) as (tx, sql):
            with self.outer_transaction(sql):
                self.assertRaisesRegex(RuntimeError, "another transaction", tx(self.fail))
            self.assertEqual(self.status_and_row_count(), (None, 0))
            sql("SET search_path = pg_catalog; COMMIT")
            self.assertRaisesRegex(NotStarted, "CREATE TABLE onced_effects", tx(self.fail))


class Psycopg(CommonDriverTests, unittest.TestCase):
    @contextlib.contextmanager
    def open_connection(self, client, **options):
        with contextlib.closing(psycopg.connect(**OPTIONS, row_factory=psycopg.rows.dict_row)) as conn:
            yield client.tx(conn, **options), conn.execute

    def outer_transaction(self, sql):
        return sql.__self__.transaction()

    def request_rollback(self, sql):
        raise psycopg.Rollback

    def test_once_inside_tx_is_refused_unless_its_effect_is_outside_the_database(self):
        credit = self.client.once(key="credit-0001", operation="credit")(lambda: 1)
        charge = self.client.once(key="charge-0001", operation="charge", outside_database=True)(lambda: 1)
        self.assertRaisesRegex(NotStarted, "inside the transaction of tx.* outside_database=True", self.place_order, lambda sql: credit())
        self.place_order(lambda sql: charge())
        self.assertEqual([self.cluster.status(key) for key in ("credit-0001", "charge-0001")], [None, "committed"])

    def test_flask_and_fastapi_respond_to_their_own_exceptions(self):
        shop, api = flask.Flask("shop"), fastapi.FastAPI()
        shop.post("/")(lambda: self.place_order(lambda sql: flask.abort(404, "no such basket")))
        api.post("/")(lambda: self.place_order(mock.Mock(side_effect=fastapi.HTTPException(404, "no such basket"))))
        for web in shop.test_client(), fastapi.testclient.TestClient(api):
            response = web.post("/")
            self.assertEqual((response.status_code, "no such basket" in response.text, self.status_and_row_count()), (404, True, ("released", 0)))

    def test_the_transaction_recipe_inserts_one_order(self):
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

        self.assertEqual((asyncio.run(main()), self.status_and_row_count()), (["receipt"] * 2, ("committed", 1)))


class Django(CommonDriverTests, unittest.TestCase):
    @contextlib.contextmanager
    def open_connection(self, client, **options):
        with contextlib.closing(django.db.connections["shop"]) as conn:
            yield onced.django.tx(client, using="shop", **options), lambda *statement: conn.cursor().execute(*statement)

    def outer_transaction(self, sql):
        return django.db.transaction.atomic("shop")

    def request_rollback(self, sql):
        django.db.transaction.set_rollback(True, "shop")

    def test_a_failure_skips_on_commit_hooks(self):
        def decline(sql):
            django.db.transaction.on_commit(self.fail, "shop")
            raise Failed

        self.assertRaises(Failed, self.place_order, decline)
        self.assertEqual(self.status_and_row_count(), ("failed", 0))

    @django.test.override_settings(DATABASE_ROUTERS=[LedgerRouter()])
    def test_a_write_on_another_alias_is_refused(self):
        def raw_sql_runner(statement):
            return lambda: django.db.connections["ledger"].cursor().execute(statement)

        def create_ignoring_errors():
            with contextlib.suppress(Exception):
                create()

        def read():
            with django.db.transaction.atomic("ledger"):
                list(Entry.objects.select_for_update().filter(key="update; delete"))
            raw_sql_runner("/* insert into */ WITH updated AS (SELECT 'delete' AS \"update\") TABLE updated")()

        def create():
            Entry.objects.create(key=entry)

        self.addCleanup(django.db.connections["ledger"].close)
        entry = secrets.token_hex(8)
        insert = f"INSERT INTO orders (key) VALUES ('{entry}')"
        for write in (create, create_ignoring_errors, Entry.objects.all().delete, lambda: Entry.objects.update(key=entry),
                      raw_sql_runner("TRUNCATE orders"), raw_sql_runner(f"SELECT 1; {insert}"),
                      raw_sql_runner(f"WITH new AS ({insert} RETURNING 1) TABLE new"), raw_sql_runner(psycopg.sql.SQL(insert))):
            self.assertRaisesRegex(NotStarted, "the database 'ledger'", self.place_order, lambda sql, write=write: write())
        self.assertEqual((self.status_and_row_count(), Entry.objects.filter(key=entry).count()), (("released", 0), 0))
        inner = onced.django.tx(self.client, key="inner-0001", using="ledger")(create)
        self.place_order(lambda sql: (read(), inner(), django.db.transaction.on_commit(create, "shop")) and None)
        self.assertEqual((self.status_and_row_count(), Entry.objects.filter(key=entry).count()), (("committed", 1), 2))

    def test_a_view_keeps_the_status_of_its_exception(self):
        from rest_framework import decorators, exceptions

        for error, status in (Http404("gone"), 404), (PermissionDenied(), 403), (exceptions.ValidationError({"amount": "too low"}), 400), (KeyError(), 500):
            def view(request, error=error):
                self.place_order(mock.Mock(side_effect=error))

            urlpatterns[:] = [path("", decorators.api_view(["POST"])(view) if status == 400 else view)]
            clear_url_caches()
            self.assertEqual((django.test.Client(raise_request_exception=False).post("/").status_code, self.status_and_row_count()), (status, ("released", 0)))
            with self.assertRaises(NotStarted) as raised:
                view(None)
            self.assertEqual((raised.exception.__cause__, raised.exception.key), (error, self.key))


if __name__ == "__main__":
    unittest.main()

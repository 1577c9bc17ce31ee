"""No key is committed for rows that can still roll back. test/system/tx has the drivers of PostgreSQL, and sessions as arguments."""

import asyncio
import contextlib
import importlib.util
import sqlite3
import tempfile
import types
import unittest
from unittest import mock

import celery
import django.test
import onced.celery
import oncedtest
from asgiref.sync import async_to_sync, sync_to_async
from django.conf import settings
from django.db import connections, transaction
from django.utils.functional import SimpleLazyObject
from onced import Uncertain
from onced._uncommitted import _listeners_lock

FOLDER = tempfile.TemporaryDirectory()
unittest.addModuleCleanup(FOLDER.cleanup)
settings.configure(DATABASES={alias: {"ENGINE": "django.db.backends.sqlite3", "NAME": f"{FOLDER.name}/{alias}"} for alias in ("default", "ledger")})
django.setup()
ADVICE = r"use tx .* outside_database=True"


class Guarded(unittest.TestCase):
    def setUp(self):
        self.cluster = oncedtest.Cluster()
        self.client = self.cluster.client()
        self.credit = self.client.once(key="credit-7001", operation="credit")(lambda: "credited")

    def assert_refused(self, call):
        self.assertRaisesRegex(RuntimeError, ADVICE, call)
        self.assertIsNone(self.cluster.status("credit-7001"))

    def eager_task(self):
        @celery.Celery(set_as_current=False).task(shared=False)
        @onced.celery.once(self.client, key="credit-7001", caller="none")
        def credit():
            return "credited"

        return credit.apply().get()


class Django(Guarded):
    def test_a_call_inside_atomic_is_refused(self):
        for alias in connections:
            with transaction.atomic(alias):
                for call in self.credit, self.client.claim("credit-7001").__enter__, self.eager_task:
                    self.assert_refused(call)
        self.assertEqual(self.credit(), "credited")

    def test_a_call_without_autocommit_is_refused(self):
        transaction.set_autocommit(False)
        self.addCleanup(transaction.set_autocommit, True)
        self.assert_refused(self.credit)

    def test_async_code_is_refused_if_its_queries_would_be_inside_atomic(self):
        credit = self.cluster.async_client().once(key="credit-7001")(lambda: "credited")

        async def inside_atomic_of_another_thread():
            block = transaction.atomic()
            await sync_to_async(block.__enter__)()
            try:
                await credit()
            finally:
                await sync_to_async(block.__exit__)(None, None, None)

        with transaction.atomic():
            self.assert_refused(async_to_sync(credit))
        self.assert_refused(lambda: asyncio.run(inside_atomic_of_another_thread()))
        self.assertEqual([async_to_sync(credit)(), asyncio.run(credit())], ["credited"] * 2)

    def test_a_block_that_commits_inside_atomic_leaves_its_key_uncertain(self):
        with self.assertRaises(Uncertain), self.client.claim("credit-7001") as claim, transaction.atomic():
            claim.commit()
        self.assertEqual(self.cluster.status("credit-7001"), "uncertain")

    def test_an_effect_outside_the_database_a_hook_and_an_own_transaction_are_allowed(self):
        with transaction.atomic():
            self.client.once(key="charge-7001", outside_database=True)(lambda: 1)()
            with self.client.claim("charge-7002", outside_database=True) as claim:
                claim.commit()
            transaction.on_commit(self.credit)
        self.client.once(key="credit-7002")(transaction.atomic(lambda: 1))()
        self.assertEqual({self.cluster.status(key) for key in ("charge-7001", "charge-7002", "credit-7001", "credit-7002")}, {"committed"})


class InTestCase(Guarded, django.test.TestCase):
    def test_only_a_block_that_production_has_too_counts(self):
        with transaction.atomic():
            self.assert_refused(self.credit)
            self.assertEqual(self.eager_task(), "credited")
        self.setUp()
        self.assertEqual(self.credit(), "credited")


class SQLite(Guarded):
    def call(self, statements, key="credit-7001", before=(), autocommit=sqlite3.LEGACY_TRANSACTION_CONTROL, **options):
        with contextlib.closing(sqlite3.connect(":memory:", autocommit=autocommit)) as db:
            def run(db, statements=statements):
                for statement in statements:
                    db.commit() if statement == "commit" else db.execute(statement)

            run(db, ["CREATE TABLE credits (id)", "commit", *before])
            self.client.once(key=key, request=lambda db: None, **options)(run)(db)

    def test_only_uncommitted_writes_of_the_function_make_its_key_uncertain(self):
        write, read = "INSERT INTO credits VALUES (1)", "SELECT * FROM credits"
        for autocommit in False, sqlite3.LEGACY_TRANSACTION_CONTROL:
            for before in [], [write]:
                with self.subTest(autocommit=autocommit, before=before):
                    self.setUp()
                    for n, statements in enumerate(([], [read], [write, "commit", read], ["DELETE FROM credits WHERE id = 2"])):
                        self.call(statements, f"allowed-{n}", before, autocommit)
                    self.call([write], "charge-7001", before, autocommit, outside_database=True)
                    self.assertRaisesRegex(Uncertain, ADVICE, self.call, [write], "credit-7000", before, autocommit)
                    self.assertEqual(self.cluster.status("credit-7000"), "uncertain")
                    self.assert_refused(lambda: self.call([read]))


@unittest.skipUnless(importlib.util.find_spec("sqlalchemy"), "needs SQLAlchemy")
class HeldSessions(Guarded):
    def setUp(self):
        from sqlalchemy import create_engine, orm, text

        super().setUp()
        engine = create_engine("sqlite://")
        self.addCleanup(engine.dispose)
        self.scoped = orm.scoped_session(orm.sessionmaker(engine))
        self.addCleanup(self.scoped.remove)
        self.execute = lambda statement: self.scoped.execute(text(statement)).close()
        self.execute("CREATE TABLE credits (id)")
        self.scoped.commit()

    def call(self, holder, key, work, **options):
        self.client.once(key=key, operation=key, **options)(lambda self: work())(holder)

    def write(self):
        self.execute("INSERT INTO credits VALUES (1)")

    def test_uncommitted_writes_on_a_session_that_self_holds_make_the_key_uncertain(self):
        holding, session = types.SimpleNamespace, self.scoped()
        for n, holder in enumerate((holding(db=session), holding(db=self.scoped), holding(credits=holding(db=session)), {"db": session})):
            with self.subTest(holder=holder):
                self.assertRaisesRegex(Uncertain, ADVICE, self.call, holder, f"credit-700{n}", self.write)
                self.call(holder, f"read-700{n}", lambda: self.execute("SELECT * FROM credits"))
                self.call(holder, f"charge-700{n}", self.write, outside_database=True)
                self.call(holder, f"commit-700{n}", lambda: self.write() or session.commit())

    def test_one_thread_at_a_time_changes_the_listeners_of_a_session(self):
        locked = []
        with mock.patch.multiple("sqlalchemy.event", **dict.fromkeys(("listen", "remove"), lambda *_: locked.append(_listeners_lock.locked()))):
            self.call(types.SimpleNamespace(db=self.scoped()), "credit-7001", lambda: None)
        self.assertEqual(set(locked), {True})

    def test_looking_for_sessions_creates_none_and_loads_nothing(self):
        self.scoped.remove()
        self.call(types.SimpleNamespace(db=self.scoped, user=SimpleLazyObject(self.fail)), "credit-7001", lambda: None)
        self.assertFalse(self.scoped.registry.has())


if __name__ == "__main__":
    unittest.main()

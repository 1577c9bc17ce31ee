"""Tests what only one library has, in the database of schema.sql at DATABASE_URL."""

import asyncio
import contextlib
import inspect
import logging
import os
import secrets
import unittest

import asyncpg
import oncedtest
import psycopg
import psycopg2
import sqlalchemy
from onced import Failed, NotStarted, Uncertain
from onced._tx_adapters import _adapter_for_connection
from sqlalchemy import event, orm, text
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

URL = os.environ["DATABASE_URL"]
ALCHEMY_URL = URL.replace("://", "+psycopg://")
engine = sqlalchemy.create_engine(ALCHEMY_URL)
logging.disable()


class Order(orm.declarative_base()):
    __tablename__ = "orders"
    id = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)
    key = sqlalchemy.Column(sqlalchemy.Text)


class Libraries(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        self.cluster, self.key = oncedtest.Cluster(), secrets.token_hex(8)
        self.client, self.async_client = self.cluster.client(), self.cluster.async_client()

    def state(self):
        with psycopg.connect(URL) as conn:
            return self.cluster.status(self.key), conn.execute("SELECT count(*) FROM orders WHERE key = %s", [self.key]).fetchone()[0]

    def place(self, session, then=lambda: None):
        return self.client.tx(session, key=self.key)(lambda: session.add(Order(key=self.key)) or then() and None)()

    async def test_what_cannot_be_used_is_refused_before_the_claim(self):
        for client, db, why in (
            (self.client, engine, "a Session of SQLAlchemy"), (self.client, orm.sessionmaker(engine), "a Session of SQLAlchemy"),
            (self.client, orm.Session(), "SQLAlchemy: it has no default bind"),
            (self.client, orm.Session(sqlalchemy.create_engine("sqlite://")), "SQLAlchemy: it needs PostgreSQL"),
            (self.client, orm.Session(engine.execution_options(isolation_level="AUTOCOMMIT")), "SQLAlchemy: .* AUTOCOMMIT"),
            (self.client, orm.Session(sqlalchemy.create_engine(ALCHEMY_URL, isolation_level="AUTOCOMMIT")), "SQLAlchemy: .* AUTOCOMMIT"),
            (self.client, AsyncSession(create_async_engine(ALCHEMY_URL)), "tx of Onced needs"),
            (self.async_client, orm.Session(engine), "an AsyncSession of SQLAlchemy"),
            (self.async_client, asyncpg.create_pool(URL), "a Connection of asyncpg"),
        ):
            self.assertRaisesRegex(TypeError, why, client.tx, db, key=self.key)
        self.assertRaisesRegex(ValueError, "isolation", self.client.tx, orm.Session(engine), key=self.key, isolation="snapshot")
        with orm.Session(engine) as session, engine.begin() as outer:
            session.execute(text("SELECT 1"))
            for db in session, orm.Session(outer):
                self.assertRaisesRegex(RuntimeError, "another transaction of SQLAlchemy", self.place, db)
        conn = await asyncpg.connect(URL)
        async with conn.transaction():
            with self.assertRaisesRegex(RuntimeError, "another transaction of asyncpg"):
                await self.async_client.tx(conn, key=self.key)(self.fail)()
        await conn.close()
        self.assertEqual(self.state(), (None, 0))

    def test_a_session_is_no_part_of_the_request(self):
        @self.client.tx(lambda session, key: session, key="{key}")
        def place(session, key):
            session.add(order := Order(key=key))
            session.flush()
            return order.id

        ids = {place(session, self.key) for session in (orm.Session(engine), orm.scoped_session(orm.sessionmaker(engine)))}
        self.assertEqual((len(ids), self.state()), (1, ("committed", 1)))

    def test_a_scoped_session(self):
        self.place(orm.scoped_session(orm.sessionmaker(engine, autoflush=False)))
        self.assertEqual(self.state(), ("committed", 1))

    def test_a_session_that_has_lost_its_transaction_commits_nothing(self):
        def quietly(*steps):
            for step in steps:
                with contextlib.suppress(Exception):
                    step()

        other = sqlalchemy.create_engine(ALCHEMY_URL)
        with engine.connect() as conn:
            for session in orm.Session(engine), orm.Session(conn):
                again = (lambda s=session: s.add(Order(key=self.key)), session.flush, session.commit)
                for step in (session.rollback, session.close, lambda s=session: s.add(Order(id=2**40)) or s.flush(),
                             lambda s=session: s.execute(text("SELECT 1"), bind_arguments={"bind": other})):
                    self.assertRaises(NotStarted, self.place, session, lambda steps=(step, *again): quietly(*steps))
                    self.assertEqual(self.state(), ("released", 0))
            self.place(session)
        self.assertEqual(self.state(), ("committed", 1))

    def test_a_listener_that_aborts_the_transaction(self):
        def audit(session):
            with contextlib.suppress(Exception):
                session.execute(text("SELECT 1/0"))

        with orm.Session(engine) as session:
            event.listen(session, "before_commit", audit)
            self.assertRaises(NotStarted, self.place, session)
        self.assertEqual(self.state(), ("released", 0))

    def test_commit_listeners_do_not_run_for_a_failure(self):
        def decline():
            raise Failed("declined")

        with engine.connect() as conn:
            for session in orm.Session(engine), orm.Session(conn):
                self.key, commits = secrets.token_hex(8), []
                event.listen(session, "before_commit", lambda s: s.add(Order(key=self.key)))  # an outbox
                event.listen(session, "after_commit", commits.append)
                self.assertRaises(Failed, self.place, session, decline)
                self.assertEqual((self.state(), commits), (("failed", 0), []))
                self.assertEqual(session.scalar(text("SELECT count(*) FROM onced_effects WHERE outcome LIKE :key"), {"key": f"%{self.key}%"}), 1)
                session.close()

    def test_a_listener_that_raises_after_the_commit(self):
        def notify(session):
            commits.append(session)
            raise ConnectionError("the broker is down")

        commits = []
        with orm.Session(engine) as session:
            event.listen(session, "after_commit", notify)
            self.place(session)
        self.assertEqual((self.state(), len(commits)), (("committed", 1), 1))

    def test_an_isolation_level_with_a_listener_that_queries_first(self):
        with orm.Session(engine) as session:
            def level():
                return session.scalar(text("SHOW transaction_isolation"))

            event.listen(session, "after_begin", lambda _session, _transaction, conn: conn.execute(text("SELECT set_config('app.tenant', '7', true)")))
            self.assertEqual(self.client.tx(session, key=self.key, isolation="serializable")(level)(), "serializable")
            self.assertEqual(level(), "read committed")

    async def test_the_function_chooses_a_schema_with_options(self):
        def place(session):
            session.connection(execution_options={"schema_translate_map": {None: "ann"}, "isolation_level": "READ COMMITTED"})
            session.add(Order(key=self.key))

        async def place_async(session):
            await session.connection(execution_options={"schema_translate_map": {None: "ann"}})
            session.add(Order(key=self.key))

        with orm.Session(engine) as session:
            session.execute(text("CREATE SCHEMA ann; CREATE TABLE ann.orders (id serial, key text)"))
            session.commit()
            self.client.tx(lambda session: session, key=self.key)(place)(session)
            async with AsyncSession(create_async_engine(ALCHEMY_URL)) as other:
                await self.async_client.tx(lambda session: session, key="another-key")(place_async)(other)
            await other.bind.dispose()
            self.assertEqual((self.state(), session.scalar(text("SELECT count(*) FROM ann.orders"))), (("committed", 0), 2))
            session.rollback()
            self.key = secrets.token_hex(8)
            stricter = lambda: session.connection(execution_options={"isolation_level": "SERIALIZABLE"})  # noqa: E731
            self.assertRaisesRegex(NotStarted, "pass isolation to tx", self.place, session, stricter)
            self.place(session)  # the options have ended with their transaction
        self.assertEqual(self.state(), ("committed", 1))

    async def test_once_is_uncertain_if_it_leaves_its_own_writes_uncommitted(self):
        write, read, commit = "INSERT INTO baskets DEFAULT VALUES", "SELECT * FROM baskets LIMIT 1 FOR UPDATE SKIP LOCKED", "commit"

        async def send(conn, *statements):
            for statement in statements:
                if isinstance(conn, asyncpg.Connection):
                    await conn.execute(statement if conn.is_in_transaction() else "BEGIN; " + statement)
                    continue
                if callable(statement):
                    result = statement(conn)
                elif statement in (commit, "rollback"):
                    result = getattr(conn, statement)()
                else:
                    result = conn.cursor().execute(statement) if hasattr(conn, "cursor") else conn.execute(text(statement))
                if inspect.isawaitable(result):
                    await result

        async def status(conn, before, statements):
            cluster = oncedtest.Cluster()
            await send(conn, *before)
            with contextlib.suppress(Uncertain):
                await cluster.async_client().once(key=self.key, request=lambda conn: None)(lambda conn: send(conn, *statements))(conn)
            await send(conn, read, "rollback")
            return cluster.status(self.key)

        def add(session):
            session.add(Order(key=self.key))

        def query(session):
            return session.execute(sqlalchemy.select(Order).limit(1))

        async_engine, pool = create_async_engine(ALCHEMY_URL), await asyncpg.create_pool(URL, min_size=1, max_size=1)
        for conn in (orm.Session(engine), engine.connect(), AsyncSession(async_engine), await async_engine.connect(), psycopg2.connect(URL),
                     psycopg.connect(URL), await psycopg.AsyncConnection.connect(URL), await pool.acquire()):
            for own_write, own_read in [(write, read)] + [(add, query)] * hasattr(conn, "add"):
                for before in [], [own_read], [own_write]:
                    for statements, want in (
                        ([], "committed"), ([own_read], "committed"), ([own_write, commit, own_read], "committed"),
                        (["DELETE FROM orders WHERE id < 0"], "committed"),
                        ([own_write], "uncertain"), ([own_write, own_read], "uncertain"), ([own_write, commit, own_write], "uncertain"),
                    ):
                        with self.subTest(conn=type(conn), before=before, statements=statements):
                            self.assertEqual(await status(conn, before, statements), want)
            if inspect.isawaitable(closed := conn.close()):
                await closed
        pool.terminate()
        await async_engine.dispose()

    async def test_a_commit_that_rolls_back(self):
        """Code outside the function shares the connection, and fails just before COMMIT."""
        for conn in await asyncpg.connect(URL), await psycopg.AsyncConnection.connect(URL):
            db = _adapter_for_connection(conn, False)
            with self.assertRaisesRegex(RuntimeError, "rolled back at COMMIT"):
                async with db.transaction():
                    with contextlib.suppress(Exception):
                        await conn.execute("SELECT 1/0")
            await conn.close()

    async def test_gather(self):
        async def pay(execute, seller):
            await execute("SELECT 1")
            if seller == "ann":
                raise ValueError("no rate yet")
            await returned.wait()
            await execute(f"INSERT INTO orders (key) VALUES ('{self.key}')")

        async def pay_all(execute):
            branches.extend(asyncio.create_task(pay(execute, seller)) for seller in ("ann", "bob", "cyd"))
            await asyncio.gather(*branches)

        session = AsyncSession(create_async_engine(ALCHEMY_URL))
        for conn in await asyncpg.connect(URL), await psycopg.AsyncConnection.connect(URL, autocommit=True), session:
            returned, branches = asyncio.Event(), []
            execute = (lambda statement: session.execute(text(statement))) if conn is session else conn.execute
            with self.assertRaises(NotStarted):
                await self.async_client.tx(conn, key=self.key, request=lambda _: None)(pay_all)(execute)
            returned.set()
            await asyncio.wait(branches)
            self.assertTrue(all([branch.exception() for branch in branches]))
            await execute("SELECT 1")  # the caller can go on
            await (session.commit() if conn is session else conn.close())
            self.assertEqual(self.state(), ("released", 0))
        await session.bind.dispose()

    async def test_a_task_may_use_the_connection_after_a_commit(self):
        async def later():
            await returned.wait()
            return await conn.fetchval("SELECT 7")

        async def place():
            tasks.append(asyncio.create_task(later()))

        returned, tasks = asyncio.Event(), []
        async with asyncpg.create_pool(URL, min_size=1, max_size=1) as pool:
            async with pool.acquire() as conn:
                await self.async_client.tx(conn, key=self.key)(place)()
                returned.set()
                self.assertEqual(await tasks[0], 7)
            self.assertEqual(await pool.fetchval("SELECT 8"), 8)


if __name__ == "__main__":
    unittest.main()

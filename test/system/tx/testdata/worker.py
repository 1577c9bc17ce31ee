"""Makes the calls of tx that the tests send, one JSON line each. The steps are in awkward_test.go.

Usage: worker.py ADAPTER ENDPOINT DATABASE_URL
"""

import asyncio
import concurrent.futures
import contextlib
import json
import logging
import os
import sys
import threading
import uuid

import onced

ADAPTER, ENDPOINT, URL = sys.argv[1:]
LIBRARY, _, DRIVER = ADAPTER.partition("+")
BLOCKING = not (LIBRARY == "asyncpg" or LIBRARY.endswith("-async"))
BOUNCED = "bouncer" in URL  # PgBouncer 1.18 has no prepared statements
INSERT = "INSERT INTO orders (key, receipt) VALUES (%s, %s)"
client = (onced.Onced if BLOCKING else onced.AsyncOnced)(ENDPOINT, discovery=False, budget=60)
logging.disable()


async def done(value):
    return value if BLOCKING else await value


def finish(coroutine):
    """Runs a coroutine that never waits."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return stop.value


@contextlib.asynccontextmanager
async def inside(manager):
    async with contextlib.AsyncExitStack() as stack:
        stack.enter_context(manager) if BLOCKING else await stack.enter_async_context(manager)
        yield


class Psycopg:
    async def open(self):
        import psycopg
        kind = psycopg.Connection if BLOCKING else psycopg.AsyncConnection
        self.conn = await done(kind.connect(URL, autocommit=True, prepare_threshold=None if BOUNCED else 5))

    def usable(self): return not self.conn.closed
    def tx(self, **options): return client.tx(self.conn, **options)
    def sql(self, statement): return self.conn.execute(statement)
    def insert(self, *row): return self.conn.execute(INSERT, row)
    def nested(self): return self.conn.transaction()
    def commit(self): return self.conn.commit()
    def rollback(self): return self.conn.rollback()
    def unflushed(self, *row): return self.insert(*row)


class Asyncpg(Psycopg):
    pool = None

    async def open(self):
        import asyncpg
        Asyncpg.pool = Asyncpg.pool or asyncio.ensure_future(asyncpg.create_pool(URL, min_size=0, max_size=60, statement_cache_size=0 if BOUNCED else 100))
        self.conn = await (await Asyncpg.pool).acquire()

    def usable(self): return self.conn._con is not None and not self.conn.is_closed()
    def insert(self, *row): return self.conn.execute(INSERT % ("$1", "$2"), *row)
    def commit(self): return self.conn.execute("COMMIT")
    def rollback(self): return self.conn.execute("ROLLBACK")


class SQLAlchemy(Psycopg):
    async def open(self): self.conn = (orm.Session if BLOCKING else AsyncSession)(engine)
    def usable(self): return True
    def sql(self, statement): return self.conn.execute(sqlalchemy.text(statement))
    def nested(self): return self.conn.begin_nested()

    def insert(self, key, receipt):
        self.conn.add(Order(key=key, receipt=receipt))
        return self.conn.flush()

    def unflushed(self, key, receipt):
        self.conn.add(Order(key=key, receipt=receipt))
        return None if BLOCKING else asyncio.sleep(0)


class Django(Psycopg):
    async def open(self): pass
    def usable(self): return django.db.connection.close()
    def tx(self, **options): return onced.django.tx(client, **options)
    def sql(self, statement): return django.db.connection.cursor().execute(statement)
    def insert(self, key, receipt): return Order.objects.create(key=key, receipt=receipt)
    def nested(self): return django.db.transaction.atomic()
    def commit(self): return django.db.transaction.commit()
    def rollback(self): return django.db.transaction.rollback()


if LIBRARY.startswith("sqlalchemy"):
    import sqlalchemy
    from sqlalchemy import orm
    from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

    class Order(orm.declarative_base()):
        __tablename__ = "orders"
        id = sqlalchemy.Column(sqlalchemy.Integer, primary_key=True)
        key, receipt = sqlalchemy.Column(sqlalchemy.Text), sqlalchemy.Column(sqlalchemy.Text)

    unprepared = {"psycopg": {"prepare_threshold": None}, "psycopg2": {},
                  "asyncpg": {"statement_cache_size": 0, "prepared_statement_cache_size": 0, "prepared_statement_name_func": lambda: uuid.uuid4().hex}}
    engine = (sqlalchemy.create_engine if BLOCKING else create_async_engine)(
        URL.partition("?")[0].replace("://", f"+{DRIVER}://"), pool_size=40, connect_args=unprepared[DRIVER] if BOUNCED else {})
elif LIBRARY == "django":
    import django.db.models
    import onced.django
    import psycopg
    from django.conf import settings

    options = psycopg.conninfo.conninfo_to_dict(URL)
    settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": options["dbname"], "OPTIONS": options}})
    django.setup()

    class Order(django.db.models.Model):
        key, receipt = django.db.models.TextField(), django.db.models.TextField()

        class Meta:
            app_label, db_table = "shop", "orders"


class Function:
    """The function of one request, and what it leaves running."""

    def __init__(self, db, request):
        self.db, self.steps, self.row = db, request["Steps"], (request["Key"], request["Receipt"])
        self.returned, self.left = threading.Event() if BLOCKING else asyncio.Event(), []

    async def run(self):
        for step in self.steps:
            name, _, statement = step.partition(":")
            await getattr(self, name.replace("-", "_"))(*[statement] if statement else [])
        return self.row[1]

    async def insert(self): await done(self.db.insert(*self.row))
    async def unflushed(self): await done(self.db.unflushed(*self.row))
    async def sql(self, statement): await done(self.db.sql(statement))
    async def commit(self): await done(self.db.commit())
    async def rollback(self): await done(self.db.rollback())
    async def throw(self): raise ValueError("broke")
    async def fail(self): raise onced.Failed("declined")

    async def swallow(self, statement):
        with contextlib.suppress(Exception):
            await self.sql(statement)

    async def stray(self, statement):
        await self.swallow(statement) if BLOCKING else self.left.append(asyncio.create_task(self.sql(statement)))

    async def nested(self):
        async with inside(self.db.nested()):
            await self.insert()

    async def nested_throw(self):
        with contextlib.suppress(ValueError):
            async with inside(self.db.nested()):
                await self.insert()
                await self.throw()

    async def branches(self):
        began = threading.Event() if BLOCKING else asyncio.Event()

        async def late():
            await done(self.returned.wait())
            await self.insert()
            await self.commit()

        async def busy():
            await self.insert()
            began.set()
            await self.insert()
            await late()

        if not BLOCKING:
            self.left += [asyncio.create_task(busy()), asyncio.create_task(late())]
        elif LIBRARY == "psycopg":  # the others do not allow a second thread
            self.left.append(concurrent.futures.ThreadPoolExecutor().submit(finish, busy()))
        else:
            began.set()
        await done(began.wait())

    async def join(self):
        self.returned.set()
        concurrent.futures.wait(self.left) if BLOCKING else await asyncio.gather(*self.left, return_exceptions=True)


idle, printing = [], threading.Lock()  # a retry gets the connection of the call before it


async def serve(request):
    try:
        while not (db := idle.pop()).usable():  # its server may have gone
            pass
    except IndexError:
        db = {"psycopg": Psycopg, "asyncpg": Asyncpg, "sqlalchemy": SQLAlchemy, "django": Django}[LIBRARY.partition("-")[0]]()
        await db.open()
    function, key = Function(db, request), request["Key"]
    tx = db.tx(key=key, operation="place", request=lambda: key, lease="5m", **{"isolation": request["Isolation"]} if request["Isolation"] else {})
    try:
        call = tx((lambda: finish(function.run())) if BLOCKING else function.run)()
        told = {"Result": "ok", "Value": await done(asyncio.wait_for(call, 2) if "TXTEST_IMPATIENT" in os.environ else call)}
    except Exception as e:
        told = {"Result": type(e).__name__, "Error": f"{e} ({e.__cause__!r})", "Window": bool(getattr(e, "redrive_until", None))}
    await function.join()
    if db.usable():
        idle.append(db)
    with printing:
        print(json.dumps({"Key": key, **told}), flush=True)


async def main():
    tasks = []
    while line := await asyncio.to_thread(sys.stdin.readline):
        work = serve(json.loads(line))
        threading.Thread(target=finish, args=(work,), daemon=True).start() if BLOCKING else tasks.append(asyncio.create_task(work))


asyncio.run(main())

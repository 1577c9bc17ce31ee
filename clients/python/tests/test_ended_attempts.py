"""No code is given the attempt of another call."""

import asyncio
import concurrent.futures
import contextlib
import contextvars
import subprocess
import sys
import unittest

import anyio.to_thread
import onced.wsgi
import oncedtest
import werkzeug.test
from asgiref.sync import async_to_sync, sync_to_async
from onced import Error, Failed, NotStarted, attempt


def key():
    return attempt().key


class Attempts(unittest.TestCase):
    def setUp(self):
        self.cluster = oncedtest.Cluster()

    def test_an_attempt_ends_with_its_call(self):
        contexts = []

        @self.cluster.client().once(key="order-{n}", request=lambda n, error: n)
        def work(n, error):
            contexts.append(contextvars.copy_context())
            contexts.append(contexts[0].run(key))
            if error:
                raise error()

        for n, error in enumerate((None, NotStarted, Failed, TimeoutError)):
            contexts.clear()
            with contextlib.suppress(Error):
                work(7000 + n, error)
            self.assertEqual(contexts[1], f"order-700{n}")
            self.assertRaisesRegex(LookupError, "has ended.* as an argument", contexts[0].run, attempt)

    def test_the_attempt_of_a_request_ends_with_it(self):
        contexts = []

        def app(environ, start_response):
            contexts.append(contextvars.copy_context())
            start_response("201 Created", [])
            return [key().encode()]

        guard = onced.wsgi.Idempotent(app, client=self.cluster.client(), caller="none")
        self.assertEqual(werkzeug.test.Client(guard).post("/", headers={"Idempotency-Key": "order-7001"}).text, "order-7001")
        self.assertRaisesRegex(LookupError, "has ended", contexts[0].run, attempt)

    def test_a_thread_that_is_handed_the_context_finds_the_attempt(self):
        @self.cluster.async_client().once(key="order-7001")
        async def work():
            through_two = sync_to_async(async_to_sync(sync_to_async(key)))
            return [await asyncio.to_thread(key), await anyio.to_thread.run_sync(key), await sync_to_async(key)(), await through_two()]

        self.assertEqual(asyncio.run(work()), ["order-7001"] * 4)

    def test_a_pool_does_not_serve_others_with_the_attempt_that_started_it(self):
        @self.cluster.client().once(key="order-{n}")
        def work(n):
            unhanded = pool.submit(key).exception()
            own = pool.submit(work, 7002).result() if n == 7001 else []
            return [type(unhanded).__name__, pool.submit(contextvars.copy_context().run, key).result(), key(), *own]

        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            self.assertEqual(work(7001), ["LookupError", "order-7001", "order-7001", "LookupError", "order-7002", "order-7002"])

    @unittest.skipIf(sys.flags.thread_inherit_context, "this is that run")
    def test_all_this_holds_if_threads_inherit_their_context(self):
        done = subprocess.run([sys.executable, "-X", "thread_inherit_context=1", __file__], capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stderr)


if __name__ == "__main__":
    unittest.main()

"""The ASGI guard with a dependency of FastAPI that commits after its yield."""

import asyncio
import contextlib
import logging
import unittest
from unittest import mock

import fastapi
import onced.asgi
import oncedtest
from onced import NotStarted
from support import PATIENCE, soon

KEY = "order-0001"
logging.getLogger("onced").addHandler(logging.NullHandler())


def copying(app):
    return lambda scope, receive, send: app(dict(scope), receive, send)


def buffering(app):
    """Lets the application end before its response arrives."""
    async def serve(scope, receive, send):
        messages = []
        await app(scope, receive, mock.AsyncMock(side_effect=messages.append))
        for message in messages:
            await send(message)

    return serve


def in_tasks(app):
    for _ in range(3):
        app.middleware("http")(lambda request, call_next: call_next(request))
    return app


class Dependencies(unittest.IsolatedAsyncioTestCase):
    def start(self, commit, around=lambda app: app, task=None, dependency=True):
        """Sends a request whose session calls commit, and returns the task that serves it."""
        async def session():
            yield
            await commit()

        async def place(tasks: fastapi.BackgroundTasks):
            if task:
                tasks.add_task(task)

        router, app = fastapi.APIRouter(), fastapi.FastAPI()
        router.post("/orders", status_code=201)(place)
        app.include_router(router, dependencies=[fastapi.Depends(session)] * dependency)
        return self.serve(around(app))

    def serve(self, app):
        self.cluster, self.sent = oncedtest.Cluster(), []
        self.client = self.cluster.async_client()
        self.addAsyncCleanup(self.client.close)
        scope = {"type": "http", "method": "POST", "path": "/orders", "query_string": b"", "headers": [(b"idempotency-key", KEY.encode())]}
        messages = asyncio.Queue()
        messages.put_nowait({"type": "http.request"})
        guard = onced.asgi.Idempotent(app, client=self.client, caller="none")
        return asyncio.ensure_future(asyncio.wait_for(guard(scope, messages.get, mock.AsyncMock(side_effect=self.sent.append)), PATIENCE))

    def responses(self):
        return [(message["status"], dict(message["headers"])[b"onced-outcome"].decode()) for message in self.sent if "status" in message]

    @mock.patch("onced.asgi._PATIENCE", PATIENCE)
    async def test_the_key_is_recorded_after_the_commit(self):
        async def commit():
            for _ in range(200):  # turns of the loop in which the guard could record
                await asyncio.sleep(0)
            seen.append((self.cluster.status(KEY), self.responses()))

        for around in lambda app: app, copying, buffering, in_tasks:
            seen = []
            await self.start(commit, around)
            self.assertEqual((seen, self.responses()), ([("pending", [])], [(201, "committed")]), around)

    @mock.patch("onced.asgi._PATIENCE", PATIENCE)
    async def test_an_exception_after_the_response_is_a_doubt(self):
        for around in lambda app: app, copying:
            for error in ConnectionError(), NotStarted(), fastapi.HTTPException(429):
                with self.assertRaisesRegex(RuntimeError, "may not have committed"):
                    await self.start(mock.AsyncMock(side_effect=error), around)
                await self.client.close()
                self.assertEqual((self.cluster.status(KEY), self.sent), ("uncertain", []), error)

    async def test_a_background_task_delays_the_record_and_not_the_response(self):
        for error, status in (None, "committed"), (ConnectionError, "uncertain"):
            done = asyncio.Event()
            served = self.start(mock.AsyncMock(side_effect=error), task=done.wait)
            self.addCleanup(done.set)
            await soon(lambda: len(self.sent) == 2)
            self.assertEqual(self.cluster.status(KEY), "pending")
            done.set()
            with contextlib.suppress(RuntimeError):
                await served
            await self.client.close()
            self.assertEqual((self.cluster.status(KEY), self.responses()), (status, [(201, "unrecorded")]))

    async def test_other_routes_do_not_wait(self):
        done = asyncio.Event()
        served = self.start(None, task=done.wait, dependency=False)
        self.addCleanup(done.set)
        await soon(self.responses)
        done.set()
        await served
        self.assertEqual(self.responses(), [(201, "committed")])

    async def test_the_last_send_does_not_wait_for_the_cluster(self):
        async def app(scope, receive, send):
            await fastapi.Response(status_code=201)(scope, receive, send)
            seen.append(self.cluster.status(KEY))

        seen = []
        await self.serve(app)
        self.assertEqual((seen, self.responses()), (["pending"], [(201, "committed")]))


if __name__ == "__main__":
    unittest.main()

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
from support import TIMEOUT, eventually_async

KEY = "order-0001"
logging.getLogger("onced").addHandler(logging.NullHandler())


def with_scope_copying_middleware(app):
    return lambda scope, receive, send: app(dict(scope), receive, send)


def with_buffering_middleware(app):
    """Lets the application end before its response arrives."""
    async def serve(scope, receive, send):
        messages = []
        await app(scope, receive, mock.AsyncMock(side_effect=messages.append))
        for message in messages:
            await send(message)

    return serve


def with_task_spawning_middleware(app):
    for _ in range(3):
        app.middleware("http")(lambda request, call_next: call_next(request))
    return app


class Dependencies(unittest.IsolatedAsyncioTestCase):
    def start_order_request(self, commit, around=lambda app: app, task=None, dependency=True):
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
        return self.start_guarded_request(around(app))

    def start_guarded_request(self, app):
        self.cluster, self.sent = oncedtest.Cluster(), []
        self.client = self.cluster.async_client()
        self.addAsyncCleanup(self.client.close)
        scope = {"type": "http", "method": "POST", "path": "/orders", "query_string": b"", "headers": [(b"idempotency-key", KEY.encode())]}
        messages = asyncio.Queue()
        messages.put_nowait({"type": "http.request"})
        guard = onced.asgi.Idempotent(app, client=self.client, caller="none")
        return asyncio.ensure_future(asyncio.wait_for(guard(scope, messages.get, mock.AsyncMock(side_effect=self.sent.append)), TIMEOUT))

    def sent_statuses_and_outcomes(self):
        return [(message["status"], dict(message["headers"])[b"onced-outcome"].decode()) for message in self.sent if "status" in message]

    @mock.patch("onced.asgi._PATIENCE", TIMEOUT)
    async def test_the_key_is_recorded_after_the_commit(self):
        async def commit():
            for _ in range(200):  # turns of the loop in which the guard could record
                await asyncio.sleep(0)
            seen.append((self.cluster.status(KEY), self.sent_statuses_and_outcomes()))

        for around in lambda app: app, with_scope_copying_middleware, with_buffering_middleware, with_task_spawning_middleware:
            seen = []
            await self.start_order_request(commit, around)
            self.assertEqual((seen, self.sent_statuses_and_outcomes()), ([("pending", [])], [(201, "committed")]), around)

    @mock.patch("onced.asgi._PATIENCE", TIMEOUT)
    async def test_an_exception_after_the_response_is_a_doubt(self):
        for around in lambda app: app, with_scope_copying_middleware:
            for error in ConnectionError(), NotStarted(), fastapi.HTTPException(429):
                with self.assertRaisesRegex(RuntimeError, "may not have committed"):
                    await self.start_order_request(mock.AsyncMock(side_effect=error), around)
                await self.client.close()
                self.assertEqual((self.cluster.status(KEY), self.sent), ("uncertain", []), error)

    async def test_a_background_task_delays_the_record_and_not_the_response(self):
        for error, status in (None, "committed"), (ConnectionError, "uncertain"):
            done = asyncio.Event()
            served = self.start_order_request(mock.AsyncMock(side_effect=error), task=done.wait)
            self.addCleanup(done.set)
            await eventually_async(lambda: len(self.sent) == 2)
            self.assertEqual(self.cluster.status(KEY), "pending")
            done.set()
            with contextlib.suppress(RuntimeError):
                await served
            await self.client.close()
            self.assertEqual((self.cluster.status(KEY), self.sent_statuses_and_outcomes()), (status, [(201, "unrecorded")]))

    async def test_a_route_without_a_dependency_is_recorded_before_its_background_task(self):
        done = asyncio.Event()
        served = self.start_order_request(None, task=done.wait, dependency=False)
        self.addCleanup(done.set)
        await eventually_async(self.sent_statuses_and_outcomes)
        done.set()
        await served
        self.assertEqual(self.sent_statuses_and_outcomes(), [(201, "committed")])

    async def test_the_last_send_does_not_wait_for_the_cluster(self):
        async def app(scope, receive, send):
            await fastapi.Response(status_code=201)(scope, receive, send)
            seen.append(self.cluster.status(KEY))

        seen = []
        await self.start_guarded_request(app)
        self.assertEqual((seen, self.sent_statuses_and_outcomes()), (["pending"], [(201, "committed")]))


if __name__ == "__main__":
    unittest.main()

"""Concurrent calls share requests and connections. It needs a cluster at ONCED_ENDPOINTS."""

import asyncio
import concurrent.futures
import json
import logging
import secrets
import signal
import subprocess
import sys
import threading
import time
import unittest
from pathlib import Path
from unittest import mock

import onced.asgi
from onced import AsyncOnced, Conflict, Failed, InFlight, NotStarted, Onced, Refused, Unavailable, attempt
from onced._http import Answer, NeverSent
from support import PATIENCE, eventually, soon

PATIENT = {"discovery": False, "budget": PATIENCE, "try_timeout": PATIENCE, "settle_timeout": PATIENCE}
logging.getLogger("onced").addHandler(logging.NullHandler())


def new_keys(count):
    return [secrets.token_hex(8) for _ in range(count)]


class Wire:
    """Notes the requests of a client, and lets a test step in."""

    def __init__(self, client):
        self.requests, self.instead = [], None
        self.send, client._transport.send = client._transport.send, self._send

    async def _send(self, *request):
        op = request[2].rpartition("/")[2]
        self.requests.append((op, json.loads(request[4] or "{}")))
        return await (self.instead(op, request) if self.instead else self.send(*request))

    def batches(self):
        return [body["operations"] for op, body in self.requests if op.startswith("batch")]


class Bursts(unittest.TestCase):
    def test_all_calls_run_once_with_256_files(self):
        for arguments in ["asyncio", "5000"], ["asyncio", "600", "alone"], ["threads", "600"]:
            subprocess.run([sys.executable, Path(__file__).with_name("burst.py"), *arguments], check=True, timeout=5 * PATIENCE)


class Tasks(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.use(AsyncOnced(**PATIENT))

    def use(self, client):
        self.client, self.wire, self.runs = client, Wire(client), []
        self.addAsyncCleanup(client.close)

    def call(self, key, result=None, **options):
        def work():
            self.runs.append(key)
            if isinstance(result, Exception):
                raise result
            return key if result is None else result

        return asyncio.ensure_future(self.client.once(key=key, **options)(work)())

    async def assert_all_run_once(self, count=20):
        keys, self.runs = new_keys(count), []
        self.assertEqual(await asyncio.gather(*map(self.call, keys)), keys)
        self.assertCountEqual(self.runs, keys)

    async def test_an_idle_client_sends_alone_and_a_busy_one_joins(self):
        for key in new_keys(3):
            await self.call(key)
        self.assertEqual([op for op, _ in self.wire.requests], ["reserve", "commit"] * 3)
        await self.assert_all_run_once(200)
        self.assertEqual({item["op"] for batch in self.wire.batches() for item in batch}, {"reserve", "commit"})

    async def test_joining_can_be_turned_off(self):
        self.use(AsyncOnced(batch=False, **PATIENT))
        await self.assert_all_run_once()
        self.assertEqual(self.wire.batches(), [])

    async def test_each_call_has_its_own_outcome(self):
        first, done, taken, other, failing, unstarted, fresh = new_keys(7)
        await self.call(done, 7)
        await self.call(other)
        async with self.client.claim(taken, request={}, operation="work") as claim:
            waiting = [self.call(first), self.call(taken, wait=PATIENCE)][1]
            results = await asyncio.gather(
                self.call(done), self.call(taken), self.call(other, operation="another"), self.call("short"), self.call(new_keys(1)[0], ttl="9999d"),
                self.call(failing, Failed()), self.call(unstarted, NotStarted()), self.call(fresh), return_exceptions=True)
            await claim.commit("theirs")
        self.assertEqual([type(result) for result in results], [int, InFlight, Conflict, Refused, Refused, Failed, NotStarted, str])
        self.assertEqual(await waiting, "theirs")
        self.assertTrue(self.wire.batches())

    async def test_responses_that_do_not_fit_into_a_batch_are_fetched(self):
        keys, large = new_keys(40), "large " * 10_000
        for _ in "first", "replay":
            self.assertEqual(await asyncio.gather(*(self.call(key, large) for key in keys)), [large] * 40)
        self.assertCountEqual(self.runs, keys)

    async def test_a_refused_batch_is_sent_one_by_one(self):
        old = b'{"status":400,"code":"invalid_request","detail":"query: unknown parameter \\"joined\\""}'
        for status, body in (400, old), (404, b"no such route"), (413, b""), (502, b""), (200, b'{"results":[]}'), (200, b"[" * 100_000):
            async def refuse(op, request, status=status, body=body):
                return Answer(status, {}, body, time.monotonic()) if op.startswith("batch") else await self.wire.send(*request)

            self.use(AsyncOnced(**PATIENT))
            self.wire.instead = refuse
            await self.assert_all_run_once()
            self.assertTrue(self.wire.batches())

    async def test_a_lost_response_to_a_batch_does_no_harm(self):
        lost = set()

        async def lose(op, request):
            answer = await self.wire.send(*request)
            if op.startswith("batch") and (kind := json.loads(request[4])["operations"][0]["op"]) not in lost:
                lost.add(kind)
                raise ConnectionError
            return answer

        self.wire.instead = lose
        await self.assert_all_run_once(200)
        self.assertIn("reserve", lost)

    async def test_a_claim_from_an_unreadable_batch_counts_as_possibly_granted(self):
        self.use(AsyncOnced(discovery=False, budget=3))
        keys = new_keys(5)

        async def garble(op, request):
            if op.startswith("batch") and len(self.wire.batches()) == 1:
                return (await self.wire.send(*request[:5], time.monotonic() + PATIENCE))._replace(body=b"{")
            await soon(self.wire.batches)
            if not all(call.done() for call in calls):
                raise NeverSent
            return await self.wire.send(*request)

        self.wire.instead = garble
        calls = list(map(self.call, keys))
        errors = await asyncio.gather(*calls, return_exceptions=True)
        joined = {item["key"] for item in self.wire.batches()[0]}
        self.assertEqual({(type(e), e.applied) for e in errors if e.key in joined}, {(Unavailable, "unknown")})

    async def test_settlements_and_renewals_pass_claims_that_are_stuck(self):
        stuck, (key, *others) = asyncio.Event(), new_keys(101)
        self.use(AsyncOnced(batch=False, **PATIENT))

        async def hold_claims(op, request):
            if op == "reserve":
                await stuck.wait()
            return await self.wire.send(*request)

        async with self.client.claim(key, lease="1s") as claim:
            self.wire.instead, self.wire.requests = hold_claims, []
            calls = list(map(self.call, others))
            await soon(lambda: [op for op, _ in self.wire.requests].count("extend") > 1)
            await claim.commit()
        self.assertEqual([op for op, _ in self.wire.requests].count("reserve"), 24)
        stuck.set()
        self.assertEqual(await asyncio.gather(*calls), others)

    async def test_waiting_duplicates_do_not_hold_up_other_keys(self):
        key, = new_keys(1)
        async with self.client.claim(key, request={}, operation="work", lease="10m") as claim:
            duplicates = [self.call(key, wait=2 * PATIENCE) for _ in range(100)]
            await soon(lambda: sum(op == "reserve" and "wait" in body for op, body in self.wire.requests) >= 32)
            await self.assert_all_run_once()
            await claim.commit("paid")
        self.assertEqual(await asyncio.gather(*duplicates), ["paid"] * 100)

    async def test_an_impatient_call_shares_no_batch_with_patient_ones(self):
        hurried = onced._hold.Cluster(self.client._cluster.nodes, self.client._cluster.world, 5, 5)
        key, *others = new_keys(5)
        calls = [*map(self.call, others[:2]), hurried.once(onced._hold.Call(key), mock.AsyncMock(return_value=1)), *map(self.call, others[2:])]
        await asyncio.gather(*calls, return_exceptions=True)
        self.assertTrue(self.wire.batches())
        for batch in self.wire.batches():
            self.assertTrue(len(batch) == 1 or key not in [item["key"] for item in batch])

    @mock.patch("onced._lanes._LINGER", PATIENCE)
    async def test_a_caller_who_leaves_before_its_batch_claims_nothing(self):
        keys = new_keys(4)
        calls = list(map(self.call, keys))
        await asyncio.sleep(0)
        calls.pop(1).cancel()  # the first of the batch
        self.assertEqual(await asyncio.gather(*calls), [keys[0], *keys[2:]])
        self.assertNotIn(keys[1], str(self.wire.requests))

    async def test_no_work_starts_after_its_lease(self):
        def work():
            ran.append(attempt().key)
            if len(ran) == 2:  # blocks the loop for longer than a lease, while the other grants of its batch wait
                clock.monotonic = lambda: time.monotonic() + 3600

        async def app(scope, receive, send):
            work()
            await send({"type": "http.response.start", "status": 204})

        def request(key):
            scope = {"type": "http", "method": "POST", "path": "/", "headers": [(b"idempotency-key", key.encode())]}
            return guard(scope, mock.AsyncMock(return_value={"type": "http.request"}), mock.AsyncMock())

        self.use(AsyncOnced(namespace="test-" + secrets.token_hex(8), **PATIENT))
        await self.client._cluster.namespace({"onLeaseExpiry": "uncertain"})
        guard = onced.asgi.Idempotent(app, client=self.client, caller="none", lease="10m")
        await guard._guard._policies.get()
        for start in request, lambda key: self.client.once(key=key, lease="10m")(work)():
            ran, clock, keys = [], mock.Mock(monotonic=time.monotonic), new_keys(7)
            with mock.patch("onced._lease.time", clock):
                await asyncio.gather(*map(start, keys), return_exceptions=True)
            self.assertEqual(len(ran), 2)
            self.assertEqual({(await self.client.get(key))["status"] for key in keys if key not in ran}, {"released"})


@mock.patch("onced._lanes._LINGER", PATIENCE)
class Threads(unittest.TestCase):
    """A first request is held, so that the calls after it share a batch."""

    def setUp(self):
        self.client, self.pool = Onced(**PATIENT), concurrent.futures.ThreadPoolExecutor(8)
        self.addCleanup(self.client.close)
        self.addCleanup(self.pool.shutdown)
        self.wire = Wire(self.client)

    def call(self, key):
        return self.pool.submit(self.client.once(key=key)(lambda: key))

    def join(self, keys, instead):
        go = threading.Event()

        async def hold_the_first(op, request):
            self.wire.instead = instead
            go.wait(PATIENCE)
            return await self.wire.send(*request)

        self.wire.instead, calls = hold_the_first, []
        self.call(*new_keys(1))
        eventually(lambda: self.wire.instead is instead)
        queue = next(iter(self.client._cluster.nodes._links.values())).lanes["claims"]
        for key in keys:
            calls.append(self.call(key))
            eventually(lambda: sum(len(batch.requests) for batch in queue._open_batches) == len(calls))
        go.set()
        return calls

    def test_a_replay_does_not_wait_for_the_claims_that_it_carried(self):
        keys, decide = new_keys(4), threading.Event()
        self.call(keys[0]).result()

        async def hold_claims(op, request):
            if op == "batch?joined=all":
                decide.wait(PATIENCE)
            return await self.wire.send(*request)

        calls = self.join(keys, hold_claims)
        self.assertEqual(calls[0].result(PATIENCE / 2), keys[0])
        decide.set()
        self.assertEqual([call.result() for call in calls], keys)

    def test_an_interrupted_sender_does_not_fail_the_others(self):
        async def interrupt(op, request):
            answer = await self.wire.send(*request)
            if op.startswith("batch") and keys[1].encode() in request[4]:
                self.wire.instead = None
                raise KeyboardInterrupt
            return answer

        keys = new_keys(4)
        first, *others = self.join(keys, interrupt)
        self.assertRaises(KeyboardInterrupt, first.result)
        self.assertEqual([call.result() for call in others], keys[1:])
        self.client.close()
        self.assertEqual(self.client.get(keys[0])["status"], "released")

    def test_the_exception_of_a_signal_reaches_the_sender(self):
        """Signals reach only the main thread, so the handler is called as Python would call it."""
        for error in RuntimeError("time limit"), TimeoutError("time limit"):
            def handler(number, frame, error=error):
                raise error

            async def ring(op, request, handler=handler):
                if op.startswith("batch"):
                    self.wire.instead = None
                    handler(signal.SIGALRM, sys._getframe())
                return await self.wire.send(*request)

            self.setUp()
            keys = new_keys(3)
            first, *others = self.join(keys, ring)
            self.assertIs(first.exception(), error)
            self.assertEqual([call.result() for call in others], keys[1:])

    def test_a_signal_stops_a_single_call_and_loses_no_outcome(self):
        async def ring(op, request):
            if op == at:
                self.wire.instead = None
                signal.raise_signal(signal.SIGALRM)
            return await self.wire.send(*request)

        def handler(*_):
            raise TimeoutError("time limit")

        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, handler))
        for at, runs in ("reserve", 0), ("commit", 1):
            [key], work, self.wire.instead = new_keys(1), mock.Mock(return_value=at), ring
            self.assertRaisesRegex(TimeoutError, "time limit", self.client.once(key=key, operation="work")(work))
            self.client.close()
            self.assertEqual(work.call_count, runs)
        self.assertEqual(self.client.get(key)["status"], "committed")


if __name__ == "__main__":
    unittest.main()

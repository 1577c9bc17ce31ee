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
from support import TIMEOUT, eventually, eventually_async

LONG_TIMEOUTS = {"discovery": False, "budget": TIMEOUT, "try_timeout": TIMEOUT, "settle_timeout": TIMEOUT}
logging.getLogger("onced").addHandler(logging.NullHandler())


def new_keys(count):
    return [secrets.token_hex(8) for _ in range(count)]


class RequestRecorder:
    """Notes the requests of a client, and lets a test step in."""

    def __init__(self, client):
        self.requests, self.intercept = [], None
        self.send, client._transport.send = client._transport.send, self._send

    async def _send(self, *request):
        op = request[2].rpartition("/")[2]
        self.requests.append((op, json.loads(request[4] or "{}")))
        return await (self.intercept(op, request) if self.intercept else self.send(*request))

    def batches(self):
        return [body["operations"] for op, body in self.requests if op.startswith("batch")]


class Bursts(unittest.TestCase):
    def test_a_burst_of_calls_runs_once_within_256_open_files(self):
        for arguments in ["asyncio", "5000"], ["asyncio", "600", "alone"], ["threads", "600"]:
            subprocess.run([sys.executable, Path(__file__).with_name("burst.py"), *arguments], check=True, timeout=5 * TIMEOUT)


class AsyncioBatching(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.use_client(AsyncOnced(**LONG_TIMEOUTS))

    def use_client(self, client):
        self.client, self.recorder, self.runs = client, RequestRecorder(client), []
        self.addAsyncCleanup(client.close)

    def start_call(self, key, result=None, **options):
        def work():
            self.runs.append(key)
            if isinstance(result, Exception):
                raise result
            return key if result is None else result

        return asyncio.ensure_future(self.client.once(key=key, **options)(work)())

    async def assert_all_run_once(self, count=20):
        keys, self.runs = new_keys(count), []
        self.assertEqual(await asyncio.gather(*map(self.start_call, keys)), keys)
        self.assertCountEqual(self.runs, keys)

    async def test_an_idle_client_sends_single_requests_and_a_busy_one_batches(self):
        for key in new_keys(3):
            await self.start_call(key)
        self.assertEqual([op for op, _ in self.recorder.requests], ["reserve", "commit"] * 3)
        await self.assert_all_run_once(200)
        self.assertEqual({item["op"] for batch in self.recorder.batches() for item in batch}, {"reserve", "commit"})

    async def test_batching_can_be_turned_off(self):
        self.use_client(AsyncOnced(batch=False, **LONG_TIMEOUTS))
        await self.assert_all_run_once()
        self.assertEqual(self.recorder.batches(), [])

    async def test_each_call_has_its_own_outcome(self):
        first, done, taken, other, failing, unstarted, fresh = new_keys(7)
        await self.start_call(done, 7)
        await self.start_call(other)
        async with self.client.claim(taken, request={}, operation="work") as claim:
            waiting = [self.start_call(first), self.start_call(taken, wait=TIMEOUT)][1]
            results = await asyncio.gather(
                self.start_call(done), self.start_call(taken), self.start_call(other, operation="another"),
                self.start_call("short"), self.start_call(new_keys(1)[0], ttl="9999d"),
                self.start_call(failing, Failed()), self.start_call(unstarted, NotStarted()), self.start_call(fresh), return_exceptions=True)
            await claim.commit("theirs")
        self.assertEqual([type(result) for result in results], [int, InFlight, Conflict, Refused, Refused, Failed, NotStarted, str])
        self.assertEqual(await waiting, "theirs")
        self.assertTrue(self.recorder.batches())

    async def test_responses_that_do_not_fit_into_a_batch_are_fetched(self):
        keys, large = new_keys(40), "large " * 10_000
        for _ in "first", "replay":
            self.assertEqual(await asyncio.gather(*(self.start_call(key, large) for key in keys)), [large] * 40)
        self.assertCountEqual(self.runs, keys)

    async def test_a_refused_batch_is_sent_one_by_one(self):
        for status, body in (400, b'{"status":400,"code":"invalid_request"}'), (404, b"no such route"), (413, b""), (502, b""), (200, b'{"results":[]}'), (200, b"[" * 100_000):
            async def refuse_batches(op, request, status=status, body=body):
                return Answer(status, {}, body, time.monotonic()) if op.startswith("batch") else await self.recorder.send(*request)

            self.use_client(AsyncOnced(**LONG_TIMEOUTS))
            self.recorder.intercept = refuse_batches
            await self.assert_all_run_once()
            self.assertTrue(self.recorder.batches())

    async def test_a_lost_response_to_a_batch_does_no_harm(self):
        lost = set()

        async def drop_first_batch_responses(op, request):
            response = await self.recorder.send(*request)
            if op.startswith("batch") and (kind := json.loads(request[4])["operations"][0]["op"]) not in lost:
                lost.add(kind)
                raise ConnectionError
            return response

        self.recorder.intercept = drop_first_batch_responses
        await self.assert_all_run_once(200)
        self.assertIn("reserve", lost)

    async def test_a_claim_from_an_unreadable_batch_counts_as_possibly_granted(self):
        self.use_client(AsyncOnced(discovery=False, budget=3))
        keys = new_keys(5)

        async def corrupt_first_batch_response(op, request):
            if op.startswith("batch") and len(self.recorder.batches()) == 1:
                return (await self.recorder.send(*request[:5], time.monotonic() + TIMEOUT))._replace(body=b"{")
            await eventually_async(self.recorder.batches)
            if not all(call.done() for call in calls):
                raise NeverSent
            return await self.recorder.send(*request)

        self.recorder.intercept = corrupt_first_batch_response
        calls = list(map(self.start_call, keys))
        errors = await asyncio.gather(*calls, return_exceptions=True)
        batched = {item["key"] for item in self.recorder.batches()[0]}
        self.assertEqual({(type(e), e.applied) for e in errors if e.key in batched}, {(Unavailable, "unknown")})

    async def test_settlements_and_renewals_pass_claims_that_are_stuck(self):
        stuck, (key, *others) = asyncio.Event(), new_keys(101)
        self.use_client(AsyncOnced(batch=False, **LONG_TIMEOUTS))

        async def block_claims(op, request):
            if op == "reserve":
                await stuck.wait()
            return await self.recorder.send(*request)

        async with self.client.claim(key, lease="1s") as claim:
            self.recorder.intercept, self.recorder.requests = block_claims, []
            calls = list(map(self.start_call, others))
            await eventually_async(lambda: [op for op, _ in self.recorder.requests].count("extend") > 1)
            await claim.commit()
        self.assertEqual([op for op, _ in self.recorder.requests].count("reserve"), 24)
        stuck.set()
        self.assertEqual(await asyncio.gather(*calls), others)

    async def test_waiting_duplicates_do_not_hold_up_other_keys(self):
        key, = new_keys(1)
        async with self.client.claim(key, request={}, operation="work", lease="10m") as claim:
            duplicates = [self.start_call(key, wait=2 * TIMEOUT) for _ in range(100)]
            await eventually_async(lambda: sum(op == "reserve" and "wait" in body for op, body in self.recorder.requests) >= 32)
            await self.assert_all_run_once()
            await claim.commit("paid")
        self.assertEqual(await asyncio.gather(*duplicates), ["paid"] * 100)

    async def test_calls_with_short_and_long_timeouts_share_no_batch(self):
        short_timeout_cluster = onced._hold.Cluster(self.client._cluster.nodes, self.client._cluster.world, 5, 5)
        key, *others = new_keys(5)
        calls = [*map(self.start_call, others[:2]), short_timeout_cluster.once(onced._hold.Call(key), mock.AsyncMock(return_value=1)), *map(self.start_call, others[2:])]
        await asyncio.gather(*calls, return_exceptions=True)
        self.assertTrue(self.recorder.batches())
        for batch in self.recorder.batches():
            self.assertTrue(len(batch) == 1 or key not in [item["key"] for item in batch])

    @mock.patch("onced._lanes._LINGER", TIMEOUT)
    async def test_a_call_cancelled_before_its_batch_is_sent_claims_nothing(self):
        keys = new_keys(4)
        calls = list(map(self.start_call, keys))
        await asyncio.sleep(0)
        calls.pop(1).cancel()  # the first of the batch
        self.assertEqual(await asyncio.gather(*calls), [keys[0], *keys[2:]])
        self.assertNotIn(keys[1], str(self.recorder.requests))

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

        self.use_client(AsyncOnced(namespace="test-" + secrets.token_hex(8), **LONG_TIMEOUTS))
        await self.client._cluster.namespace({"onLeaseExpiry": "uncertain"})
        guard = onced.asgi.Idempotent(app, client=self.client, caller="none", lease="10m")
        await guard._guard._policies.get()
        for start in request, lambda key: self.client.once(key=key, lease="10m")(work)():
            ran, clock, keys = [], mock.Mock(monotonic=time.monotonic), new_keys(7)
            with mock.patch("onced._lease.time", clock):
                await asyncio.gather(*map(start, keys), return_exceptions=True)
            self.assertEqual(len(ran), 2)
            self.assertEqual({(await self.client.get(key))["status"] for key in keys if key not in ran}, {"released"})


@mock.patch("onced._lanes._LINGER", TIMEOUT)
class ThreadBatching(unittest.TestCase):
    """A first request is held, so that the calls after it share a batch."""

    def setUp(self):
        self.client, self.pool = Onced(**LONG_TIMEOUTS), concurrent.futures.ThreadPoolExecutor(8)
        self.addCleanup(self.client.close)
        self.addCleanup(self.pool.shutdown)
        self.recorder = RequestRecorder(self.client)

    def start_call(self, key):
        return self.pool.submit(self.client.once(key=key)(lambda: key))

    def start_calls_in_one_batch(self, keys, intercept):
        go = threading.Event()

        async def block_first_request(op, request):
            self.recorder.intercept = intercept
            go.wait(TIMEOUT)
            return await self.recorder.send(*request)

        self.recorder.intercept, calls = block_first_request, []
        self.start_call(*new_keys(1))
        eventually(lambda: self.recorder.intercept is intercept)
        queue = next(iter(self.client._cluster.nodes._links.values())).lanes["claims"]
        for key in keys:
            calls.append(self.start_call(key))
            eventually(lambda: sum(len(batch.requests) for batch in queue._open_batches) == len(calls))
        go.set()
        return calls

    def test_a_replay_does_not_wait_for_the_claims_in_its_batch(self):
        keys, decide = new_keys(4), threading.Event()
        self.start_call(keys[0]).result()

        async def block_claims(op, request):
            if op == "batch?joined=all":
                decide.wait(TIMEOUT)
            return await self.recorder.send(*request)

        calls = self.start_calls_in_one_batch(keys, block_claims)
        self.assertEqual(calls[0].result(TIMEOUT / 2), keys[0])
        decide.set()
        self.assertEqual([call.result() for call in calls], keys)

    def test_an_interrupted_sender_does_not_fail_the_others(self):
        async def interrupt(op, request):
            response = await self.recorder.send(*request)
            if op.startswith("batch") and keys[1].encode() in request[4]:
                self.recorder.intercept = None
                raise KeyboardInterrupt
            return response

        keys = new_keys(4)
        first, *others = self.start_calls_in_one_batch(keys, interrupt)
        self.assertRaises(KeyboardInterrupt, first.result)
        self.assertEqual([call.result() for call in others], keys[1:])
        self.client.close()
        self.assertEqual(self.client.get(keys[0])["status"], "released")

    def test_the_exception_of_a_signal_reaches_the_sender(self):
        """Signals reach only the main thread, so the handler is called as Python would call it."""
        for error in RuntimeError("time limit"), TimeoutError("time limit"):
            def handler(number, frame, error=error):
                raise error

            async def raise_alarm_signal(op, request, handler=handler):
                if op.startswith("batch"):
                    self.recorder.intercept = None
                    handler(signal.SIGALRM, sys._getframe())
                return await self.recorder.send(*request)

            self.setUp()
            keys = new_keys(3)
            first, *others = self.start_calls_in_one_batch(keys, raise_alarm_signal)
            self.assertIs(first.exception(), error)
            self.assertEqual([call.result() for call in others], keys[1:])

    def test_a_signal_stops_a_single_call_and_loses_no_outcome(self):
        async def raise_alarm_signal(op, request):
            if op == at:
                self.recorder.intercept = None
                signal.raise_signal(signal.SIGALRM)
            return await self.recorder.send(*request)

        def handler(*_):
            raise TimeoutError("time limit")

        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, handler))
        for at, runs in ("reserve", 0), ("commit", 1):
            [key], work, self.recorder.intercept = new_keys(1), mock.Mock(return_value=at), raise_alarm_signal
            self.assertRaisesRegex(TimeoutError, "time limit", self.client.once(key=key, operation="work")(work))
            self.client.close()
            self.assertEqual(work.call_count, runs)
        self.assertEqual(self.client.get(key)["status"], "committed")


if __name__ == "__main__":
    unittest.main()

"""What a client keeps while the cluster is away, the program is paused, or threads run out."""

import asyncio
import contextlib
import gc
import json
import logging
import subprocess
import sys
import threading
import time
import unittest
from unittest import mock

import onced.asgi
import onced.wsgi
import oncedtest
from onced import Failed, NotReplayable, NotStarted, Uncertain, Unrecorded, attempt
from onced._http import Answer
from onced._results import Result
from onced._values import Verbatim
from support import TIMEOUT, eventually, eventually_async

KEY = "order-0001"
logging.getLogger("onced").addHandler(logging.NullHandler())


class FaultyCluster(oncedtest.Cluster):
    """A fake that notes its calls, and can be far away, restored, or grant claims that are not exclusive."""

    def __init__(self):
        super().__init__()
        self.calls, self.generation, self.delay, self.says_exclusive = [], 0, 0.0, True

    async def send(self, method, base, path, headers, body, deadline):
        op = path.rpartition("/")[2]
        self.calls.append(op)
        if op == "extend" and deadline - time.monotonic() < self.delay:
            raise TimeoutError
        response = await super().send(method, base, path, headers, body, deadline)
        response.headers["Onced-Generation"] = str(self.generation)
        fields = {name: value for name, value in json.loads(response.body).items() if name != "exclusive" or self.says_exclusive}
        return response._replace(body=json.dumps(fields).encode())


class OutageTestCase(unittest.TestCase):
    def setUp(self):
        self.cluster = FaultyCluster()
        self.client = self.cluster.client(settle_timeout=0.02)
        self.addCleanup(self.client.close)

    def finish_work_during_outage(self, key, outcome):
        """Runs work during which the cluster goes away, and returns the guarded function."""
        def work():
            self.cluster.down = True
            if isinstance(outcome, Exception):
                raise outcome
            return outcome

        self.cluster.down = False
        guarded = self.client.once(key=key)(work)
        self.assertRaises(Unrecorded, guarded)
        return guarded

    def end_outage_and_wait_until_recorded(self):
        self.cluster.down = False
        eventually(lambda: not self.client._cluster.outbox._pending)


class KeptOutcomes(OutageTestCase):
    def test_a_result_is_recorded_as_it_was_when_the_cluster_is_back(self):
        receipt = {"paid": [10]}
        pay = self.finish_work_during_outage(KEY, receipt)
        receipt["paid"].clear()
        self.cluster.advance("3m")
        self.end_outage_and_wait_until_recorded()
        self.assertEqual(pay(), {"paid": [10]})

    def test_a_failure_is_resent_after_an_outage_and_a_release_is_not(self):
        pay = self.finish_work_during_outage(KEY, Failed("declined", 7))
        self.end_outage_and_wait_until_recorded()
        with self.assertRaises(Failed) as raised:
            pay()
        self.assertEqual((raised.exception.code, raised.exception.response), ("declined", 7))
        self.finish_work_during_outage("order-0002", NotStarted())
        self.assertFalse(self.client._cluster.outbox._pending)

    def test_after_a_restore_only_commits_are_sent(self):
        for outcome, recorded in (1, True), (Failed(), False):
            self.setUp()
            with self.assertLogs("onced", "INFO") as logged:
                self.finish_work_during_outage(KEY, outcome)
                self.cluster.generation = 1
                self.end_outage_and_wait_until_recorded()
            self.assertEqual(self.cluster.status(KEY) in ("committed", "failed"), recorded)
            self.assertEqual(any(line.startswith("ERROR") and "restored" in line for line in logged.output), not recorded)

    @mock.patch("onced._outbox.Outbox.resume")
    def test_a_refused_outcome_is_logged_as_an_error(self, _):
        self.finish_work_during_outage(KEY, 1)
        self.cluster.down = False
        self.cluster.client().commit(KEY, self.cluster._records[KEY].token, 2)
        with self.assertLogs("onced", "ERROR") as logged:
            self.client.close()
        self.assertRegex(logged.output[0], f"{KEY}: the kept outcome .* is refused.*already_settled")

    def test_an_outcome_outlasts_a_revoked_token(self):
        send, revoked, refusals = self.cluster.send, threading.Event(), []

        async def send_unless_revoked(method, base, path, *more):
            if not revoked.is_set():
                return await send(method, base, path, *more)
            refusals.append(path)
            return Answer(401, {}, b"", time.monotonic())

        with mock.patch.object(self.cluster, "send", send_unless_revoked):
            self.assertRaises(Unrecorded, self.client.once(key=KEY)(revoked.set))
            eventually(lambda: sum(path.endswith("commit") for path in refusals) >= 3)
            revoked.clear()
            self.end_outage_and_wait_until_recorded()
        self.assertEqual(self.cluster.status(KEY), "committed")

    def test_an_attempt_that_has_lost_its_key_is_not_told_to_record_again(self):
        def work():
            self.cluster.advance("1h")
            self.client.resolve(KEY, attempt().token, "failed", actor="operator", reason="a test")

        self.assertRaisesRegex(Unrecorded, "can no longer record it", self.cluster.client().once(key=KEY)(work))

    @mock.patch("onced._outbox.Outbox.resume")
    def test_a_manual_release_replaces_the_unrecorded_outcome(self, _):
        self.finish_work_during_outage(KEY, 1)
        self.cluster.down = False
        self.client.release(KEY, self.cluster._records[KEY].token)
        self.client.close()
        self.assertEqual(self.cluster.status(KEY), "released")

    @mock.patch("onced._outbox.Outbox.resume")
    @mock.patch.multiple("onced._outbox", _MAX_RESPONSE_BYTES=150, _MAX_OUTCOMES=2)
    def test_a_full_outbox_drops_responses_before_outcomes(self, _):
        with self.assertLogs("onced", "ERROR") as logged:
            first, second, _ = (self.finish_work_during_outage(f"order-000{n}", "x" * 100) for n in range(3))
        self.assertRegex(logged.output[0], "order-0002: the outcome .* is dropped")
        self.cluster.down = False
        self.client.close()
        self.assertEqual(first(), "x" * 100)
        self.assertRaises(NotReplayable, second)

    @mock.patch("onced._outbox.Outbox.resume")
    def test_the_largest_responses_are_kept_and_sent_a_few_at_a_time(self, _):
        outbox, largest = self.client._cluster.outbox, Result({"response": Verbatim(bytes(1 << 20))}, None)
        self.addCleanup(outbox.drop_all_and_log, "the test has ended")
        for n in range(256):
            outbox.keep("commit", {"key": f"order-{n}", "token": "1"}, largest, 0, 0.0)
        groups = outbox._due_outcomes_in_groups(time.monotonic())
        self.assertEqual([[outcome.response_size for outcome in group] for group in groups], [[1 << 20] * 4] * 64)

    def test_close_logs_unrecorded_outcomes(self):
        self.finish_work_during_outage(KEY, 1)
        with self.assertLogs("onced", "ERROR") as logged:
            self.client.close()
        self.assertRegex(logged.output[0], rf"closed before 1 outcomes .* {KEY} \(committed\)")

    def test_program_exit_logs_unrecorded_outcomes(self):
        program = f"import oncedtest; c = oncedtest.Cluster(); c.client(settle_timeout=0).once(key='{KEY}')(lambda: setattr(c, 'down', True))()"
        ended = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=TIMEOUT)
        self.assertRegex(ended.stderr, f"the program ended before 1 outcomes .* {KEY}")

    def test_a_garbage_collected_client_logs_unrecorded_outcomes(self):
        async def job():
            with contextlib.suppress(Unrecorded):
                await self.cluster.async_client(settle_timeout=0.02).once(key=KEY)(lambda: setattr(self.cluster, "down", True))()

        with self.assertLogs("onced", "ERROR") as logged:
            asyncio.run(job())
            gc.collect()
        self.assertRegex("".join(logged.output), rf"dropped without close\(\) before 1 outcomes .* {KEY} \(committed\)")

    def test_an_outcome_outlives_its_event_loop(self):
        client = self.cluster.async_client(settle_timeout=0.02)
        self.assertRaises(Unrecorded, asyncio.run, client.once(key=KEY)(lambda: setattr(self.cluster, "down", True))())
        self.cluster.down = False

        async def next_call():
            await client.once(key="order-0002")(lambda: 2)()
            await eventually_async(lambda: self.cluster.status(KEY) == "committed")

        asyncio.run(next_call())

    @mock.patch("onced.web._DECIDED", 0.02)
    def test_a_guard_records_its_response_after_an_outage(self):
        def app(environ, start_response):
            self.cluster.down = True
            start_response("201 Created", [])
            return [b"paid"]

        guard, started = onced.wsgi.Idempotent(app, client=self.client, caller="none"), mock.Mock()
        request = {"REQUEST_METHOD": "POST", "PATH_INFO": "/pay", "HTTP_IDEMPOTENCY_KEY": KEY}
        guard(dict(request), started)
        self.assertIn(("Onced-Outcome", "unrecorded"), started.call_args.args[1])
        self.assertTrue(self.client._cluster.outbox._pending)
        self.end_outage_and_wait_until_recorded()
        self.assertEqual(list(guard(dict(request), started)), [b"paid"])


class Renewals(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        asyncio.get_running_loop().set_debug(False)
        self.cluster = FaultyCluster()
        self.client = self.cluster.async_client()
        self.addAsyncCleanup(self.client.close)

    async def test_a_late_lease_renewal_gets_enough_time_to_succeed(self):
        self.cluster.delay, self.cluster.says_exclusive = 0.02, False

        @self.client.once(key=KEY, lease="1s")
        async def transfer():
            time.sleep(1.1)  # blocks the loop for longer than the lease
            await eventually_async(lambda: self.cluster.calls.count("extend") > 1)
            return attempt().lost

        self.assertIs(await transfer(), False)

    async def test_exclusive_work_goes_on_in_an_outage(self):
        @self.client.once(key=KEY, lease="300ms")
        async def transfer():
            self.cluster.down = True
            await eventually_async(lambda: attempt().lost)
            self.cluster.down = False
            await eventually_async(lambda: not attempt().lost)
            return "credited"

        self.assertEqual(await transfer(), "credited")
        self.assertNotIn("doubt", self.cluster.calls)

    async def test_work_that_another_may_take_over_is_cancelled_with_its_lease(self):
        async def transfer():
            self.cluster.down = True
            try:
                await asyncio.Event().wait()
            finally:
                self.cluster.down = False

        for n, (self.cluster.says_exclusive, window) in enumerate([(True, "1h"), (False, None)]):
            with self.assertRaises(Uncertain) as raised:
                await asyncio.wait_for(self.client.once(key=f"{KEY}-{n}", lease="300ms", redrive_for=window)(transfer)(), TIMEOUT)
            self.assertIsInstance(raised.exception.__cause__, asyncio.CancelledError)

    async def serve_request_that_loses_its_claim(self, after_cancellation):
        """Sends a request whose handler loses its claim."""
        async def app(scope, receive, send):
            self.cluster.says_exclusive, self.cluster.down = False, True
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            self.cluster.down = False
            await after_cancellation(send)

        self.cluster.says_exclusive = False
        scope = {"type": "http", "method": "POST", "path": "/pay", "headers": [(b"idempotency-key", KEY.encode())]}
        guard = onced.asgi.Idempotent(app, client=self.client, caller="none", lease="300ms")
        await guard(scope, mock.AsyncMock(return_value={"type": "http.request"}), mock.AsyncMock())

    async def test_a_cancelled_handler_may_still_run_so_no_doubt_is_sent(self):
        with self.assertRaises(asyncio.CancelledError):
            await self.serve_request_that_loses_its_claim(mock.AsyncMock(side_effect=asyncio.CancelledError))
        await self.client.close()
        self.assertNotIn("doubt", self.cluster.calls)

    async def test_a_handler_that_finishes_anyway_is_recorded(self):
        async def respond(send):
            await asyncio.sleep(0)
            await send({"type": "http.response.start", "status": 204})

        await self.serve_request_that_loses_its_claim(respond)
        self.assertEqual(self.cluster.status(KEY), "committed")

    async def test_close_waits_for_running_work(self):
        began = asyncio.Event()

        async def work():
            began.set()
            await asyncio.sleep(0.05)

        call = asyncio.ensure_future(self.client.once(key=KEY)(work)())
        await began.wait()
        await self.client.close()
        self.assertEqual(self.cluster.status(KEY), "committed")
        await call


def fail_thread_starts():
    return mock.patch.object(threading.Thread, "start", side_effect=RuntimeError("can't start new thread"))


class ThreadExhaustion(OutageTestCase):
    def test_every_outcome_is_recorded_without_a_new_thread(self):
        for n, (error, status) in enumerate([(None, "committed"), (NotStarted, "released"), (Failed, "failed"), (OSError, "uncertain")]):
            work = mock.Mock(side_effect=error, return_value=1)
            with fail_thread_starts(), contextlib.suppress(onced.Error):
                self.client.once(key=f"{KEY}-{n}")(work)()
            self.assertEqual((work.call_count, self.cluster.status(f"{KEY}-{n}")), (1, status))

    def test_work_that_could_be_rerun_does_not_start_without_renewals(self):
        self.cluster.says_exclusive = False
        with fail_thread_starts():
            self.assertRaisesRegex(NotStarted, "no thread", self.client.once(key=KEY)(self.fail))
        self.assertEqual(self.cluster.status(KEY), "released")

    def test_an_interrupted_claim_is_released_without_a_new_thread(self):
        answer = self.cluster.answer

        def respond_then_interrupt(*call):
            self.cluster.answer = answer
            answer(*call)
            raise KeyboardInterrupt

        self.cluster.answer = respond_then_interrupt
        with fail_thread_starts():
            self.assertRaises(KeyboardInterrupt, self.client.once(key=KEY)(self.fail))
        self.assertEqual(self.cluster.status(KEY), "released")

    def test_the_timer_renews_by_itself_when_threads_run_out(self):
        with self.client.claim("a-long-lease", lease="1h") as outer, fail_thread_starts():
            self.client.once(key=KEY, lease="300ms")(lambda: eventually(lambda: self.cluster.calls.count("extend") >= 3))()
            outer.commit()

    def test_calls_share_one_thread(self):
        with mock.patch.object(threading.Thread, "start", autospec=True, side_effect=threading.Thread.start) as start:
            for n in range(20):
                self.client.once(key=f"{KEY}-{n}", lease="1h")(lambda: 1)()
        self.assertEqual(start.call_count, 1)


if __name__ == "__main__":
    unittest.main()

"""A slow node gets no further connections. The time is virtual, and the node is a function."""

import asyncio
import contextlib
import json
import selectors
import unittest
from unittest import mock

from onced._http import Answer
from onced._lanes import Link, Try
from onced._world import Loop


class VirtualClock(selectors.DefaultSelector):
    """Lets the time of an event loop jump to its next timer."""

    now = 1000.0

    def monotonic(self):
        return self.now

    def select(self, timeout=None):
        assert timeout is not None, "all tasks wait for ever"
        self.now += timeout
        return []


class BatchQueues(unittest.TestCase):
    def setUp(self):
        self.clock = VirtualClock()
        self.loop = asyncio.SelectorEventLoop(self.clock)
        self.loop.time = self.clock.monotonic
        self.addCleanup(self.loop.close)
        for module in "_lanes", "_world":
            patch = mock.patch(f"onced.{module}.time", self.clock)
            patch.start()
            self.addCleanup(patch.stop)
        self.link = Link(Loop(), self.fake_node, "", True)
        self.latency, self.broken, self.asks_to_resend = 0.2, False, False
        self.active, self.max_active, self.sent = 0, 0, []

    async def fake_node(self, request):
        self.sent.append(round(self.clock.now - 1000, 2))
        self.active += 1
        self.max_active = max(self.max_active, self.active)
        await asyncio.sleep(self.latency + request.wait)
        self.active -= 1
        if self.broken:
            raise ConnectionError
        results = [{"status": 200, "body": {}} for _ in json.loads(request.data).get("operations", [])]
        if self.asks_to_resend and request.path.endswith("replays-first"):
            results[1:] = [{"status": 307, "body": {"again": "joined"}} for _ in results[1:]]
        return Answer(200, {}, json.dumps({"results": results}).encode(), self.clock.now)

    async def send_and_time_request(self, after=0.0, limit=5.0, wait=0.0, op="reserve", lane="claims"):
        """Returns how long the try has taken."""
        await asyncio.sleep(after)
        began = self.clock.now
        with contextlib.suppress(ConnectionError):
            await self.link.lanes[lane].send(Try("POST", op, op, lane, {}, b'{"key":"k"}', began + limit, limit, wait, lambda: None))
        return self.clock.now - began

    def run_concurrently(self, *calls):
        async def gather_calls():
            return await asyncio.gather(*calls)

        self.max_active = 0
        return self.loop.run_until_complete(gather_calls())

    def send_at_steady_rate(self, count):
        return self.run_concurrently(*(self.send_and_time_request(0.07 * n) for n in range(count)))

    def test_only_a_node_that_stays_slow_gets_more_connections(self):
        self.send_at_steady_rate(70)
        self.assertEqual(self.max_active, 1)
        self.send_at_steady_rate(500)
        self.assertLess(max(self.send_at_steady_rate(70)), 0.21)
        self.broken = True
        self.send_at_steady_rate(1)
        self.broken = False
        self.send_at_steady_rate(70)
        self.assertEqual(self.max_active, 1)

    def test_resending_part_of_a_batch_needs_no_further_connection(self):
        self.asks_to_resend = True
        self.send_at_steady_rate(70)
        self.assertEqual(self.max_active, 1)

    def test_a_stalled_node_gets_a_request_now_and_then_for_its_replays(self):
        self.latency = 4
        self.run_concurrently(*(self.send_and_time_request(0.01 * n) for n in range(150)))
        self.assertEqual(self.sent, [0, 0.64, 1.28, 1.92])

    def test_a_request_with_a_short_timeout_is_queued_for_a_quarter_of_it(self):
        self.latency = 4
        self.run_concurrently(self.send_and_time_request(), self.send_and_time_request(0.02), self.send_and_time_request(0.1, limit=0.2))
        self.assertEqual(self.sent[:2], [0, 0.15])

    def test_full_batches_and_other_kinds_do_not_wait(self):
        self.run_concurrently(*(self.send_and_time_request() for _ in range(1 + 2 * 128)),
                              self.send_and_time_request(op="commit", lane="settlements"), self.send_and_time_request(op="extend", lane="renewals"))
        self.assertEqual(self.sent, [0] * 5)

    def test_a_duplicate_that_waits_at_the_node_holds_nobody_back(self):
        took = self.run_concurrently(self.send_and_time_request(wait=20), self.send_and_time_request(0.02), self.send_and_time_request(0.3, wait=20))
        self.assertEqual([round(each, 2) for each in took], [20.2, 0.2, 0.2])

    def test_calls_that_may_wait_are_batched_too(self):
        self.run_concurrently(*(self.send_and_time_request(0.015 * n, wait=20) for n in range(60)))
        self.assertEqual(self.max_active, 2)


if __name__ == "__main__":
    unittest.main()

"""A late node gets no further connections. The time is virtual, and the node is a function."""

import asyncio
import contextlib
import json
import selectors
import unittest
from unittest import mock

from onced._http import Answer
from onced._lanes import Link, Try
from onced._world import Loop


class Clock(selectors.DefaultSelector):
    """Lets the time of an event loop jump to its next timer."""

    now = 1000.0

    def monotonic(self):
        return self.now

    def select(self, timeout=None):
        assert timeout is not None, "all tasks wait for ever"
        self.now += timeout
        return []


class Lanes(unittest.TestCase):
    def setUp(self):
        self.clock = Clock()
        self.loop = asyncio.SelectorEventLoop(self.clock)
        self.loop.time = self.clock.monotonic
        self.addCleanup(self.loop.close)
        for module in "_lanes", "_world":
            patch = mock.patch(f"onced.{module}.time", self.clock)
            patch.start()
            self.addCleanup(patch.stop)
        self.link = Link(Loop(), self.node, "", True)
        self.takes, self.broken, self.hands_back = 0.2, False, False
        self.active, self.most, self.sent = 0, 0, []

    async def node(self, request):
        self.sent.append(round(self.clock.now - 1000, 2))
        self.active += 1
        self.most = max(self.most, self.active)
        await asyncio.sleep(self.takes + request.wait)
        self.active -= 1
        if self.broken:
            raise ConnectionError
        results = [{"status": 200, "body": {}} for _ in json.loads(request.data).get("operations", [])]
        if self.hands_back and request.path.endswith("replays-first"):
            results[1:] = [{"status": 307, "body": {"again": "joined"}} for _ in results[1:]]
        return Answer(200, {}, json.dumps({"results": results}).encode(), self.clock.now)

    async def call(self, after=0.0, limit=5.0, wait=0.0, op="reserve", lane="claims"):
        """Returns how long the try has taken."""
        await asyncio.sleep(after)
        began = self.clock.now
        with contextlib.suppress(ConnectionError):
            await self.link.lanes[lane].send(Try("POST", op, op, lane, {}, b'{"key":"k"}', began + limit, limit, wait, lambda: None))
        return self.clock.now - began

    def offer(self, *calls):
        async def together():
            return await asyncio.gather(*calls)

        self.most = 0
        return self.loop.run_until_complete(together())

    def steadily(self, count):
        return self.offer(*(self.call(0.07 * n) for n in range(count)))

    def test_only_a_node_that_stays_slow_gets_more_connections(self):
        self.steadily(70)
        self.assertEqual(self.most, 1)
        self.steadily(500)
        self.assertLess(max(self.steadily(70)), 0.21)
        self.broken = True
        self.steadily(1)
        self.broken = False
        self.steadily(70)
        self.assertEqual(self.most, 1)

    def test_tries_that_are_handed_back_keep_the_turn_of_their_batch(self):
        self.hands_back = True
        self.steadily(70)
        self.assertEqual(self.most, 1)

    def test_a_stalled_node_gets_a_request_now_and_then_for_its_replays(self):
        self.takes = 4
        self.offer(*(self.call(0.01 * n) for n in range(150)))
        self.assertEqual(self.sent, [0, 0.64, 1.28, 1.92])

    def test_a_hurried_try_waits_for_a_quarter_of_its_time(self):
        self.takes = 4
        self.offer(self.call(), self.call(0.02), self.call(0.1, limit=0.2))
        self.assertEqual(self.sent[:2], [0, 0.15])

    def test_full_batches_and_other_kinds_do_not_wait(self):
        self.offer(*(self.call() for _ in range(1 + 2 * 128)), self.call(op="commit", lane="settlements"), self.call(op="extend", lane="renewals"))
        self.assertEqual(self.sent, [0] * 5)

    def test_a_duplicate_that_waits_at_the_node_holds_nobody_back(self):
        took = self.offer(self.call(wait=20), self.call(0.02), self.call(0.3, wait=20))
        self.assertEqual([round(each, 2) for each in took], [20.2, 0.2, 0.2])

    def test_calls_that_may_wait_are_joined_too(self):
        self.offer(*(self.call(0.015 * n, wait=20) for n in range(60)))
        self.assertEqual(self.most, 2)


if __name__ == "__main__":
    unittest.main()

"""Sends the tries for one node over a limited number of connections, and joins concurrent
tries into batches (docs/API.md, "Batches").

Tries are joined, not calls: budget, retries and fail-over stay with each call. Claims,
settlements, renewals, reads and give-backs each have a lane with its own connections, so a burst of
claims cannot hold up the work that is already running. A slow node gets larger requests, not more.
No thread is started: in a blocking program the first caller of a batch sends it.
"""

from __future__ import annotations

import asyncio
import json
import threading
import time
from typing import Any, Awaitable, Callable

from ._http import Answer, NeverSent, Unreadable
from ._lineage import WrongCluster
from ._signals import raise_if_from_signal
from ._slots import Slots

#: Connections to one node, by lane. Further tries wait in a queue.
_CONNECTIONS = {"claims": 24, "settlements": 24, "renewals": 8, "reads": 16, "give-backs": 2}
_WAITS = 32  # further connections, for reserves that wait at the node. Those beyond it poll
_JOINED = frozenset(("reserve", "commit", "fail", "release", "doubt", "extend", "abandon"))
_LINGER = 0.01  # seconds for which a request in progress holds back the next one
_LINGER_GROWTH, _MOST_LINGERS = 4, 64  # each further request in progress multiplies that, up to this many times
_QUEUE_SHARE = 0.75  # of a try's time that it may wait for a connection. With less left, sending it would only add load
_SHORTEST = 5 * _LINGER  # a try with less time is sent alone
_MOST_ITEMS, _MOST_BYTES, _LARGEST_ITEM = 128, 96 << 10, 16 << 10
_ITEM_OVERHEAD = 150  # bytes of op, wait, deadline and traceparent
_AFTER_REFUSAL, _AFTER_OLD_NODE = 1.0, 30.0  # seconds for which tries are sent alone
_FAILURES = (OSError, asyncio.TimeoutError, NeverSent, Unreadable, WrongCluster)


class Try:
    """One request of a call."""

    __slots__ = ("method", "op", "path", "lane", "headers", "data", "ends", "limit", "wait", "sending", "unsure", "gate", "aboard", "result")

    def __init__(self, method: str, op: str, path: str, lane: str, headers: dict[str, str], data: bytes, ends: float, limit: float,
                 wait: float, sending: Callable[[], None]) -> None:
        self.method, self.op, self.path, self.lane, self.headers, self.data = method, op, path, lane, headers, data
        self.ends, self.limit = ends, limit  #: when it must be decided, and the seconds until then. Both without the wait
        self.wait = wait  #: seconds that it may wait at the node for another attempt
        self.sending = sending  #: called before it leaves the process
        self.unsure = False  #: a batch may have applied it, whatever its own response says
        self.gate: Any = None  #: None unless its caller waits for a batch
        self.aboard = False  #: it is in a batch that is being sent
        #: Its response or error, a batch that its caller must send next, or None: send it alone.
        self.result: Answer | Exception | _Batch | None = None

    def body(self) -> bytes:
        return b'%s,"wait":"%dms"}' % (self.data[:-1], 1000 * self.wait) if self.wait else self.data

    def item(self, may_wait: bool) -> bytes:
        head = f'{{"op":"{self.op}",'
        if "Onced-Deadline" in self.headers:
            head += f'"deadline":"{self.headers["Onced-Deadline"]}",'
        if "traceparent" in self.headers:
            head += f'"traceparent":{json.dumps(self.headers["traceparent"])},'
        return head.encode() + (self.body() if may_wait else self.data)[1:]


class _Batch:
    """It ends with its least patient try, so a try joins only if that costs it at most half of its time."""

    def __init__(self, tries: list[Try], mode: str, turn: Any = None) -> None:
        self.tries, self.mode, self.turn = tries, mode, turn
        self.ends, self.limit, self.size = tries[0].ends, tries[0].limit, 0

    def suits(self, one: Try) -> bool:
        return -self.limit / 10 <= one.ends - self.ends <= one.limit / 2


class _Flight:
    """A request in progress, with the gates of the batches that wait for it."""

    __slots__ = ("holds_until", "turns")

    def __init__(self, others: int, limit: float) -> None:
        """others: the requests that are in progress already. limit: the seconds that this one has."""
        linger = _LINGER
        if others:
            linger = max(_LINGER, min(_LINGER * min(_LINGER_GROWTH ** others, _MOST_LINGERS), limit / 4))
        self.holds_until = time.monotonic() + linger
        self.turns: list[Any] = []


class Link:
    """The lanes from one process or loop to one node. exchange makes a request."""

    def __init__(self, world: Any, exchange: Callable[[Try], Awaitable[Answer]], path: str, join: bool) -> None:
        self.world, self.exchange, self.path = world, exchange, path
        self.waits = Slots(world, _WAITS)
        self.joins_from = 0.0 if join else float("inf")
        self.lanes = {name: _Lane(self, Slots(world, size)) for name, size in _CONNECTIONS.items()}


class _Lane:
    def __init__(self, link: Link, slots: Slots) -> None:
        self._link, self._world, self._slots = link, link.world, slots
        self._lock = threading.RLock()  # guards all below, and gate, aboard and result of the tries
        self._flight: _Flight | None = None  # the latest
        self._flights = 0  # in progress
        self._open: list[_Batch] = []  # those that tries can still join

    async def send(self, one: Try) -> Answer:
        now, flight = time.monotonic(), None
        if one.op in _JOINED and now >= self._link.joins_from and len(one.data) <= _LARGEST_ITEM and one.limit >= _SHORTEST:
            with self._lock:
                if not self._open and (self._flight is None or now >= self._flight.holds_until):
                    flight = self._take_off(one.limit)
                else:
                    batch = self._join(one)
            if flight is None and (answer := await self._ride(one, batch)):
                return answer
        try:
            slots = self._link.waits
            if not (one.wait and slots.take_now()):
                slots, one.wait = self._slots, 0.0
                await slots.take(one.ends - (1 - _QUEUE_SHARE) * one.limit)
            try:
                return await self._link.exchange(one)
            finally:
                slots.give_back()
        finally:
            if flight:
                self._land(flight)

    def _join(self, one: Try) -> _Batch | None:
        """Adds a try to a batch, and returns that if it is new."""
        one.gate, new = self._world.gate(), None
        for batch in reversed(self._open):
            if batch.suits(one):
                batch.tries.append(one)
                break
        else:
            batch = new = _Batch([one], "replays-first", self._world.gate())
            self._open.append(batch)
            if self._flight:
                self._flight.turns.append(batch.turn)
        batch.size += len(one.data) + _ITEM_OVERHEAD
        if len(batch.tries) >= _MOST_ITEMS or batch.size >= _MOST_BYTES:
            self._open.remove(batch)
            batch.turn.open()
        return new

    async def _ride(self, one: Try, batch: _Batch | None) -> Answer | None:
        """Returns the response from a batch, or None if the try must be sent alone."""
        try:
            while True:
                if batch:
                    await self._world.delegate(self._carry(batch), lambda sent=batch: self._dissolve(sent))
                # A task can always finish its batch, but a thread may be stuck.
                await one.gate.wait(one.ends + 1 if self._world.blocking else None)
                with self._lock:
                    if not isinstance(one.result, _Batch):
                        if not one.gate.opened:
                            one.result = TimeoutError("its batch got no response in time") if one.aboard else NeverSent("its batch was not sent in time")
                        one.gate = None
                        break
                    batch, one.result, one.gate = one.result, None, self._world.gate()
        finally:
            with self._lock:
                one.gate = None
                if isinstance(one.result, _Batch):
                    self._dissolve(one.result)
        if isinstance(one.result, Exception):
            raise one.result.with_traceback(None)
        return one.result

    def _take_off(self, limit: float) -> _Flight:
        self._flight = _Flight(self._flights, limit)
        self._flights += 1
        return self._flight

    def _land(self, flight: _Flight) -> None:
        with self._lock:
            self._flights -= 1
            if self._flight is flight:
                self._flight = None
        for turn in flight.turns:
            turn.open()

    async def _carry(self, batch: _Batch) -> None:
        """Sends a batch when its turn has come. Tries can join it until it has a connection."""
        if batch.turn and (before := self._flight):
            await batch.turn.wait(min(before.holds_until, batch.ends - _QUEUE_SHARE * batch.limit))
        flight = None
        try:
            await self._slots.take(batch.ends - (1 - _QUEUE_SHARE) * batch.limit)
            try:
                with self._lock:
                    flight = self._take_off(batch.limit)
                    tries = self._board(batch)
                if tries:
                    self._distribute(batch, await self._link.exchange(self._request(tries, batch.mode)))
            finally:
                self._slots.give_back()
        except _FAILURES as e:
            raise_if_from_signal(e)
            self._dissolve(batch, e)
        except Exception:
            if self._world.blocking:  # it may be meant for the sender, as from a signal handler
                raise
            self._dissolve(batch)  # each try meets it again by itself
        finally:
            if flight:
                self._land(flight)

    def _board(self, batch: _Batch) -> list[Try]:
        """Drops the tries whose callers have left. One who leaves later must release its claim."""
        if batch in self._open:
            self._open.remove(batch)
        batch.tries = [one for one in batch.tries if one.gate]
        for one in batch.tries:
            one.aboard = True
            one.sending()
        return batch.tries

    def _request(self, tries: list[Try], mode: str) -> Try:
        may_wait = self._link.waits.free > 0
        data = b'{"operations":[%s]}' % b",".join([one.item(may_wait) for one in tries])
        ends = min([one.ends for one in tries])
        return Try("POST", "batch", f"{self._link.path}/batch?joined={mode}", tries[0].lane, {}, data, ends, 0.0, 0.0, lambda: None)

    def _distribute(self, batch: _Batch, answer: Answer) -> None:
        results = _results(answer)
        if len(results) != len(batch.tries):
            self._refused(batch, answer)
            return
        again = []
        with self._lock:
            for one, (status, body) in zip(batch.tries, results):
                one.aboard = False
                if status != 307:
                    complete = one.op != "reserve" or not _left_out(body)
                    _tell(one, Answer(status, answer.headers, b"", answer.sent, body) if complete else None)
                elif body.get("again") != "joined" or batch.mode == "all":
                    _tell(one, None)
                elif one.gate:
                    again.append(one)
            batch.tries = []
            if again:  # the node has answered the replays, whose callers need not wait for the rest
                _tell(again[0], _Batch(again, "all"))

    def _refused(self, batch: _Batch, answer: Answer) -> None:
        """Handles a response without results. One item, the size or the route may be the cause."""
        too_large = b"too many large" in answer.body  # a node that has no room for a batch still takes its tries
        if answer.status == 503 and answer.headers.get("Onced-Node") and not too_large:  # a slow node must not get more requests
            self._dissolve(batch, answer)
            return
        old = answer.status == 400 and b"unknown parameter" in answer.body
        self._link.joins_from = time.monotonic() + (_AFTER_OLD_NODE if old else _AFTER_REFUSAL)
        if (answer.status >= 500 or answer.status == 429) and not too_large:
            self._dissolve(batch, answer)
            return
        if answer.status >= 400 and answer.headers.get("Onced-Node"):
            for one in batch.tries:
                one.aboard = False
        self._dissolve(batch)

    def _dissolve(self, batch: _Batch, result: Answer | Exception | None = None) -> None:
        """Gives one result to all tries of a batch that have none yet."""
        with self._lock:
            if batch in self._open:
                self._open.remove(batch)
            tries, batch.tries = batch.tries, []
            for one in tries:
                one.unsure = one.aboard and result is None
                _tell(one, result)


def _tell(one: Try, result: Answer | Exception | _Batch | None) -> None:
    if one.gate:
        one.result = result
        one.gate.open()


def _results(answer: Answer) -> list[tuple[int, dict[str, Any]]]:
    try:
        results = [(result["status"], result["body"]) for result in json.loads(answer.body)["results"]] if answer.status == 200 else []
    except (ValueError, KeyError, TypeError, RecursionError):
        return []
    return results if all(type(status) is int and type(body) is dict for status, body in results) else []


def _left_out(body: dict[str, Any]) -> bool:
    """Reports whether a record's response did not fit into the batch."""
    record = body.get("record")
    return isinstance(record, dict) and bool(record.get("responseLeftOut"))

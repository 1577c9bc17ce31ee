"""Sends the tries for one node over a limited number of connections, and joins concurrent
tries into batches (docs/reference/api.md, "Batches").

Tries are joined, not calls: budget, retries and fail-over stay with each call. Claims,
settlements, renewals, reads and give-backs each have a lane with its own connections, so a burst of
claims cannot hold up the work that is already running. A slow node gets larger requests, not more:
each one in progress needs a connection, and the handshakes of many clients would make a late cluster later.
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
_LINGER = 0.01  # seconds for which a request in progress holds back a spare one
_LINGER_GROWTH = 4  # each further request in progress multiplies that
_MOST_LINGERS = 64  # for which it holds back one that is not spare
_EARNED_BY, _MOST_SPARE = 32, 3  # so many slow decisions that held others back earn a spare request, up to so many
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

    def __init__(self, tries: list[Try], mode: str, flight: _Flight | None = None) -> None:
        self.tries, self.mode, self.flight = tries, mode, flight
        self.turn: Any = None  #: the gate at which its sender waits
        self.ends, self.limit, self.size = tries[0].ends, tries[0].limit, 0

    def suits(self, one: Try) -> bool:
        return -self.limit / 10 <= one.ends - self.ends <= one.limit / 2

    def wake(self) -> None:
        if self.turn:
            self.turn.open()


class _Flight:
    """A request in progress. That of a batch includes the one for the tries that the node hands back."""

    __slots__ = ("began", "decided")

    def __init__(self) -> None:
        self.began, self.decided = time.monotonic(), False


class Link:
    """The lanes from one process or loop to one node. exchange makes a request."""

    def __init__(self, world: Any, exchange: Callable[[Try], Awaitable[Answer]], path: str, join: bool) -> None:
        self.world, self.exchange, self.path = world, exchange, path
        self.waits = Slots(world, _WAITS)
        self.slow = 0  #: decisions that were slow and held others back, since a connection last broke
        self.joins_from = 0.0 if join else float("inf")
        self.lanes = {name: _Lane(self, Slots(world, size)) for name, size in _CONNECTIONS.items()}


class _Lane:
    def __init__(self, link: Link, slots: Slots) -> None:
        self._link, self._world, self._slots = link, link.world, slots
        self._lock = threading.RLock()  # guards all below, and gate, aboard and result of the tries
        self._flights: list[_Flight] = []  # the oldest first
        self._parked = False  # a try that may wait at the node was sent at once, and is in progress
        self._open: list[_Batch] = []  # those that tries can still join

    async def send(self, one: Try) -> Answer:
        now, flight, parked = time.monotonic(), None, False
        if one.op in _JOINED and now >= self._link.joins_from and len(one.data) <= _LARGEST_ITEM and one.limit >= _SHORTEST:
            with self._lock:
                joins = bool(self._open or now < self._held_until() or one.wait and self._parked)
                if joins:
                    batch = self._join(one)
                elif one.wait:  # it holds nobody back: its age says nothing about the node
                    parked = self._parked = True
                else:
                    flight = self._take_off()
            if joins and (answer := await self._ride(one, batch)):
                return answer
        try:
            slots = self._link.waits
            if not (one.wait and slots.take_now()):
                slots, one.wait = self._slots, 0.0
                await slots.take(one.ends - (1 - _QUEUE_SHARE) * one.limit)
            try:
                return await self._exchange(one, flight)
            finally:
                slots.give_back()
        finally:
            if parked:
                self._parked = False
            if flight:
                self._land(flight)

    async def _exchange(self, request: Try, flight: _Flight | None) -> Answer:
        try:
            answer = await self._link.exchange(request)
        except _FAILURES:
            if time.monotonic() < request.ends:  # it is no timeout, so the connections may all be gone
                self._link.slow = 0
            raise
        if flight:
            flight.decided = answer.status < 500
        return answer

    def _join(self, one: Try) -> _Batch | None:
        """Adds a try to a batch, and returns that if it is new."""
        one.gate, new = self._world.gate(), None
        for batch in reversed(self._open):
            if batch.suits(one):
                batch.tries.append(one)
                break
        else:
            batch = new = _Batch([one], "replays-first")
            self._open.append(batch)
        batch.size += len(one.data) + _ITEM_OVERHEAD
        if len(batch.tries) >= _MOST_ITEMS or batch.size >= _MOST_BYTES:
            self._open.remove(batch)
            batch.wake()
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

    def _held_until(self) -> float:
        """Returns when the requests in progress stop holding back another."""
        if not self._flights:
            return 0.0
        others, spare = len(self._flights) - 1, min(self._link.slow // _EARNED_BY, _MOST_SPARE)
        lingers: int = _LINGER_GROWTH ** others if others < spare else _MOST_LINGERS
        return self._flights[-1].began + _LINGER * lingers

    def _take_off(self) -> _Flight:
        self._flights.append(flight := _Flight())
        return flight

    def _land(self, flight: _Flight) -> None:
        with self._lock:
            self._flights.remove(flight)
            if flight.decided and self._open and time.monotonic() - flight.began >= _LINGER:
                self._link.slow += 1
            for batch in self._open:
                batch.wake()

    async def _await_turn(self, batch: _Batch) -> None:
        """A node that decides nothing can still replay, so no batch spends more than a quarter of its time here."""
        while True:
            with self._lock:
                due = min(self._held_until(), batch.ends - _QUEUE_SHARE * batch.limit)
                if batch not in self._open or time.monotonic() >= due:  # one that is not open is full
                    batch.flight = batch.flight or self._take_off()
                    return
                batch.turn = self._world.gate()
            await batch.turn.wait(due)

    async def _carry(self, batch: _Batch) -> None:
        """Sends a batch when its turn has come. Tries can join it until it has a connection."""
        await self._await_turn(batch)
        try:
            await self._slots.take(batch.ends - (1 - _QUEUE_SHARE) * batch.limit)
            try:
                with self._lock:
                    tries = self._board(batch)
                if tries:
                    self._distribute(batch, await self._exchange(self._request(tries, batch.mode), batch.flight))
            finally:
                self._slots.give_back()
        except _FAILURES as e:
            raise_if_from_signal(e)
            self._dissolve(batch, e)
        except Exception:
            if self._world.blocking:  # it may be meant for the sender, as from a signal handler
                raise
            self._dissolve(batch)  # each try meets it again by itself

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
                flight, batch.flight = batch.flight, None
                if flight:
                    flight.decided = False
                _tell(again[0], _Batch(again, "all", flight))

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
        """Gives one result to all tries of a batch that have none yet, and lands it. Every batch ends here."""
        with self._lock:
            if batch in self._open:
                self._open.remove(batch)
            tries, batch.tries = batch.tries, []
            for one in tries:
                one.unsure = one.aboard and result is None
                _tell(one, result)
            flight, batch.flight = batch.flight, None
            if flight:
                self._land(flight)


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

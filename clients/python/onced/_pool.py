"""The connections from one process or loop to one node.

A handshake costs a node several times as much as a call, so a slow node must not get more of them.
A connection outlives the try that has timed out on it, and so does a handshake. Each lane has
its own limits, so that outcomes and renewals do not wait for the connections of claims.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

_KEPT = 64  # idle connections that any lane may use
_HANDSHAKES = 2  # that a lane may have in progress
_CONNECT = 4.0  # seconds that a connection has at least to be made, however little its try has left
_LATE = 5.0  # seconds for which an overdue response is awaited
_STALLED = 2  # overdue responses from which a lane gets only one more connection in each _PACE
_PACE = 1.0  # seconds


class _Share:
    """What one lane has of a pool."""

    def __init__(self) -> None:
        self.idle: list[Any] = []  #: connections that no other lane may take
        self.wanting = 0  #: tries without a connection
        self.gates: list[Any] = []  #: of those that are asleep
        self.connecting = 0
        self.overdue = 0
        self.grows_at = 0.0  #: when it may have another connection although it is stalled
        self.failure: Exception | None = None  #: of the last connection that could not be made

    def wake(self) -> None:
        while self.gates:
            self.gates.pop().open()


class Pool:
    """connect makes a connection by a deadline. The lanes limit how many are in use."""

    def __init__(self, world: Any, connect: Callable[[float], Awaitable[Any]]) -> None:
        self._world, self._connect = world, connect
        self._lock = threading.RLock()  # guards the shares. Idle connections are taken without it
        self._idle: list[Any] = []
        self._shares: dict[str, _Share] = {}
        self._workers: list[Any] = []  # threads or tasks that connect, or await a response
        self._closed = False

    def idle(self, lane: str) -> Any:
        """Returns a connection that the lane can use at once, or None."""
        share = self._shares.get(lane) or self._shares.setdefault(lane, _Share())
        return _take(share.idle) or (_take(self._idle) if share.overdue < _STALLED else None)

    async def wait(self, lane: str, deadline: float) -> Any:
        """Returns the next connection that is free or new, after idle had none. If one cannot be made, all
        tries that wait get its error, so that none of them stays with a node that is away."""
        if not self._world.can_queue():
            return await self._connect(deadline)
        share = self._shares[lane]
        with self._lock:
            share.wanting += 1
            known_failure = share.failure
        try:
            while True:
                with self._lock:
                    if stream := self.idle(lane):
                        return stream
                    if share.failure and share.failure is not known_failure:
                        raise share.failure.with_traceback(None)
                    now = time.monotonic()
                    if now >= deadline:
                        raise TimeoutError("earlier requests are still unanswered" if share.overdue else "timed out")
                    paused = share.overdue >= _STALLED and now < share.grows_at
                    grows = not paused and share.connecting < min(share.wanting, _HANDSHAKES)
                    if grows:
                        share.grows_at = now + _PACE
                        if stream := _take(self._idle):
                            return stream
                        share.connecting += 1
                    gate = self._world.gate()
                    share.gates.append(gate)
                if grows and not self._start(self._open(share, max(deadline, now + _CONNECT))):
                    await self._open(share, deadline)
                await gate.wait(min(deadline, share.grows_at) if paused else deadline)
        finally:
            with self._lock:
                share.wanting -= 1
                if not share.wanting:
                    share.gates.clear()

    def put(self, lane: str, stream: Any) -> None:
        """Takes back a connection that can carry another request."""
        self._put(self._shares[lane], stream)

    def await_response(self, lane: str, stream: Any, read: Callable[[float], Awaitable[bool]]) -> None:
        """Takes back a connection whose response is overdue. read discards that, and reports
        whether the connection can be used again."""
        share = self._shares[lane]
        with self._lock:
            share.overdue += 1
        if not (self._world.can_queue() and self._start(self._drain(share, stream, read))):
            self._drained(share, stream, False)

    def trim(self, kept: int) -> None:
        for streams in self._idle_lists():
            while len(streams) > kept and (stream := _take(streams)):
                stream.close()
            kept -= len(streams)

    def close(self, here: bool) -> None:
        """here: the connections belong to this process and loop. It takes no lock, which a fork may have copied."""
        self._closed = True
        for streams in self._idle_lists():
            with contextlib.suppress(IndexError):
                while stream := streams.pop():
                    stream.close() if here else stream.forget()

    async def dismiss(self) -> None:
        """Ends the work in the background."""
        await self._world.sleep(0)  # a task that has not begun would not close its connection
        for worker in self._workers:
            await self._world.dismiss(worker)

    def _idle_lists(self) -> list[list[Any]]:
        return [self._idle, *(share.idle for share in self._shares.copy().values())]

    def _put(self, share: _Share, stream: Any) -> None:
        with self._lock:
            if self._closed and not share.wanting or len(self._idle) >= _KEPT:
                stream.close()
            elif share.wanting or share.overdue >= _STALLED:
                share.idle.append(stream)
            else:
                self._idle.append(stream)
            share.wake()

    def _start(self, work: Coroutine[Any, Any, None]) -> bool:
        try:
            worker = self._world.accompany(work)
        except RuntimeError:  # no thread can be started
            return False
        with self._lock:
            self._workers = [worker, *filter(self._world.runs, self._workers)]
        return True

    async def _open(self, share: _Share, deadline: float) -> None:
        stream, failure = None, None
        try:
            stream = await self._connect(deadline)
        except Exception as e:
            failure = e
        finally:
            with self._lock:
                share.connecting -= 1
                share.failure = failure or share.failure
                if stream:
                    self._put(share, stream)
                share.wake()

    async def _drain(self, share: _Share, stream: Any, read: Callable[[float], Awaitable[bool]]) -> None:
        reusable = False
        try:
            with contextlib.suppress(Exception):  # its try has failed already
                reusable = await read(time.monotonic() + _LATE)
        finally:
            self._drained(share, stream, reusable)

    def _drained(self, share: _Share, stream: Any, reusable: bool) -> None:
        with self._lock:
            share.overdue -= 1
            self._put(share, stream) if reusable else stream.close()
            share.wake()


def _take(streams: list[Any]) -> Any:
    while streams:
        try:
            stream = streams.pop()
        except IndexError:  # another thread was faster
            break
        if stream.usable():
            return stream
        stream.close()
    return None

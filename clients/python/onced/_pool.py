"""The connections from one process or loop to one node.

A handshake costs a node several times as much as a call, so a slow node must not get more of them.
A connection outlives the try that has timed out on it, and so does a handshake. Each batch queue has
its own limits, so that outcomes and renewals do not wait for the connections of claims.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

_MAX_IDLE = 64  # idle connections that any batch queue may use
_MAX_HANDSHAKES = 2  # that a batch queue may have in progress
_MIN_CONNECT_TIMEOUT = 4.0  # seconds, however little time the try has left
_DRAIN_TIMEOUT = 5.0  # seconds for which an overdue response is awaited
_STALL_THRESHOLD = 2  # with this many overdue responses, a queue gets one new connection per _STALLED_CONNECT_INTERVAL
_STALLED_CONNECT_INTERVAL = 1.0  # seconds


class _PerQueueConnections:
    """The connections and waiting tries of one batch queue."""

    def __init__(self) -> None:
        self.idle: list[Any] = []  #: connections that no other queue may take
        self.waiters = 0  #: tries without a connection
        self.gates: list[Any] = []  #: at which those tries wait
        self.connecting = 0
        self.overdue = 0
        self.next_connect_at = 0.0  #: when it may have another connection although it is stalled
        self.failure: Exception | None = None  #: of the last connection that could not be made

    def wake_waiters(self) -> None:
        while self.gates:
            self.gates.pop().open()


class Pool:
    """connect makes a connection by a deadline. The batch queues limit how many are in use."""

    def __init__(self, world: Any, connect: Callable[[float], Awaitable[Any]]) -> None:
        self._world, self._connect = world, connect
        self._lock = threading.RLock()  # guards the queues. Idle connections are taken without it
        self._idle: list[Any] = []
        self._queues: dict[str, _PerQueueConnections] = {}
        self._workers: list[Any] = []  # threads or tasks that connect, or await a response
        self._closed = False

    def idle(self, queue_name: str) -> Any:
        """Returns a connection that the batch queue can use at once, or None."""
        queue = self._queues.get(queue_name) or self._queues.setdefault(queue_name, _PerQueueConnections())
        return _pop_usable_connection(queue.idle) or (_pop_usable_connection(self._idle) if queue.overdue < _STALL_THRESHOLD else None)

    async def wait(self, queue_name: str, deadline: float) -> Any:
        """Returns the next connection that is free or new, after idle had none. If one cannot be made, all
        tries that wait get its error, so that none of them stays with an unreachable node."""
        if not self._world.can_queue():
            return await self._connect(deadline)

        queue = self._queues[queue_name]
        with self._lock:
            queue.waiters += 1
            known_failure = queue.failure

        try:
            while True:
                with self._lock:
                    if stream := self.idle(queue_name):
                        return stream
                    if queue.failure and queue.failure is not known_failure:
                        raise queue.failure.with_traceback(None)
                    now = time.monotonic()
                    if now >= deadline:
                        raise TimeoutError("earlier requests are still unanswered" if queue.overdue else "timed out")

                    paused = queue.overdue >= _STALL_THRESHOLD and now < queue.next_connect_at
                    should_connect = not paused and queue.connecting < min(queue.waiters, _MAX_HANDSHAKES)
                    if should_connect:
                        queue.next_connect_at = now + _STALLED_CONNECT_INTERVAL
                        if stream := _pop_usable_connection(self._idle):
                            return stream
                        queue.connecting += 1
                    gate = self._world.gate()
                    queue.gates.append(gate)

                if should_connect and not self._start_background_worker(self._connect_and_add_to_idle(queue, max(deadline, now + _MIN_CONNECT_TIMEOUT))):
                    await self._connect_and_add_to_idle(queue, deadline)
                await gate.wait(min(deadline, queue.next_connect_at) if paused else deadline)
        finally:
            with self._lock:
                queue.waiters -= 1
                if not queue.waiters:
                    queue.gates.clear()

    def put(self, queue_name: str, stream: Any) -> None:
        """Takes back a connection that can carry another request."""
        self._keep_idle_or_close(self._queues[queue_name], stream)

    def await_response(self, queue_name: str, stream: Any, read: Callable[[float], Awaitable[bool]]) -> None:
        """Takes back a connection whose response is overdue. read discards that, and reports
        whether the connection can be used again."""
        queue = self._queues[queue_name]
        with self._lock:
            queue.overdue += 1
        if not (self._world.can_queue() and self._start_background_worker(self._drain_overdue_response(queue, stream, read))):
            self._reuse_or_close_after_drain(queue, stream, False)

    def trim(self, kept: int) -> None:
        for streams in self._idle_connection_lists():
            while len(streams) > kept and (stream := _pop_usable_connection(streams)):
                stream.close()
            kept -= len(streams)

    def close(self, here: bool) -> None:
        """here: the connections belong to this process and loop. It takes no lock, which a fork may have copied."""
        self._closed = True
        for streams in self._idle_connection_lists():
            with contextlib.suppress(IndexError):
                while stream := streams.pop():
                    stream.close() if here else stream.forget()

    async def dismiss(self) -> None:
        """Ends the work in the background."""
        await self._world.sleep(0)  # a task that has not begun would not close its connection
        for worker in self._workers:
            await self._world.dismiss(worker)

    def _idle_connection_lists(self) -> list[list[Any]]:
        return [self._idle, *(queue.idle for queue in self._queues.copy().values())]

    def _keep_idle_or_close(self, queue: _PerQueueConnections, stream: Any) -> None:
        with self._lock:
            if self._closed and not queue.waiters or len(self._idle) >= _MAX_IDLE:
                stream.close()
            elif queue.waiters or queue.overdue >= _STALL_THRESHOLD:
                queue.idle.append(stream)
            else:
                self._idle.append(stream)
            queue.wake_waiters()

    def _start_background_worker(self, work: Coroutine[Any, Any, None]) -> bool:
        try:
            worker = self._world.accompany(work)
        except RuntimeError:  # no thread can be started
            return False
        with self._lock:
            self._workers = [worker, *filter(self._world.runs, self._workers)]
        return True

    async def _connect_and_add_to_idle(self, queue: _PerQueueConnections, deadline: float) -> None:
        stream, failure = None, None
        try:
            stream = await self._connect(deadline)
        except Exception as e:
            failure = e
        finally:
            with self._lock:
                queue.connecting -= 1
                queue.failure = failure or queue.failure
                if stream:
                    self._keep_idle_or_close(queue, stream)
                queue.wake_waiters()

    async def _drain_overdue_response(self, queue: _PerQueueConnections, stream: Any, read: Callable[[float], Awaitable[bool]]) -> None:
        reusable = False
        try:
            with contextlib.suppress(Exception):  # its try has failed already
                reusable = await read(time.monotonic() + _DRAIN_TIMEOUT)
        finally:
            self._reuse_or_close_after_drain(queue, stream, reusable)

    def _reuse_or_close_after_drain(self, queue: _PerQueueConnections, stream: Any, reusable: bool) -> None:
        with self._lock:
            queue.overdue -= 1
            self._keep_idle_or_close(queue, stream) if reusable else stream.close()
            queue.wake_waiters()


def _pop_usable_connection(streams: list[Any]) -> Any:
    while streams:
        try:
            stream = streams.pop()
        except IndexError:  # another thread was faster
            break
        if stream.usable():
            return stream
        stream.close()
    return None

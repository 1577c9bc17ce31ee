"""How a client waits, connects and works in the background.

The rules of a call are written once, as coroutines, for both blocking programs and asyncio.
With Threads a coroutine never really waits, so ``run`` executes it in a single step. With
Loop they are ordinary coroutines.
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import inspect
import select
import socket
import ssl
import threading
import time
from typing import Any, Awaitable, Callable, Coroutine, Dict, List, Optional, Set, Tuple, TypeVar

from . import _connect
from ._timer import Timer

T = TypeVar("T")

_CONNECT = 2.0  # seconds; an unreachable host is left soon


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that never waits."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value  # type: ignore[no-any-return]
    coroutine.close()
    raise RuntimeError("onced: a blocking call was about to wait in a coroutine")


def left(deadline: float, longest: float = 3600.0) -> float:
    """Returns the seconds until the deadline, as a timeout: never 0, which would mean no
    timeout."""
    return min(max(deadline - time.monotonic(), 0.001), longest)


async def _until(work: Awaitable[T], wait: Callable[[Any], Awaitable[Any]]) -> T:
    """Runs work as a task, and times out if that is not done when wait returns."""
    task = asyncio.ensure_future(work)
    try:
        await wait(task)
        if not task.done():
            raise TimeoutError
    except BaseException:
        task.cancel()
        task.add_done_callback(lambda done: done.cancelled() or done.exception())  # nobody is left to be told
        raise
    return task.result()


class BlockingStream:
    """A connection of a blocking program."""

    def __init__(self, sock: socket.socket) -> None:
        self._sock, self._timeout = sock, 0.0
        self._poll: Any = None
        if getattr(getattr(select, "poll", None), "__module__", "") == "select":  # not on Windows, and not gevent's
            self._poll = select.poll()
            self._poll.register(sock, select.POLLIN)

    def _limit(self, deadline: float) -> None:
        """Saves the system call if the timeout is nearly the same."""
        seconds = left(deadline)
        if abs(self._timeout - seconds) > seconds / 100:
            self._sock.settimeout(seconds)
            self._timeout = seconds

    async def write(self, data: bytes, deadline: float) -> None:
        self._limit(deadline)
        self._sock.sendall(data)

    async def read(self, deadline: float) -> bytes:
        self._limit(deadline)
        return self._sock.recv(1 << 16)

    def usable(self) -> bool:
        """Reports whether the other side has kept the connection open, without unread data."""
        if self._poll and not self._poll.poll(0):
            return True
        self._timeout = 0.0
        try:
            self._sock.settimeout(0)
            # Data that can be read now does not belong to any call. TLS takes the session
            # tickets that follow a handshake, and then finds nothing to read.
            self._sock.recv(1)
        except (BlockingIOError, ssl.SSLWantReadError):
            return True
        except OSError:
            pass
        return False

    def close(self) -> None:
        self._sock.close()

    forget = close  # the other side does not notice, because another process still has it open


class _Gate:
    """An event that one thread waits for, once. It is much cheaper than threading.Event."""

    __slots__ = ("opened", "_lock")

    def __init__(self) -> None:
        self.opened, self._lock = False, threading.Lock()
        self._lock.acquire()

    def open(self) -> None:
        if not self.opened:
            self.opened = True
            with contextlib.suppress(RuntimeError):  # another thread was faster
                self._lock.release()

    async def wait(self, deadline: float) -> None:
        self._lock.acquire(timeout=left(deadline))


class Threads:
    """For blocking programs: background work runs in threads."""

    blocking = True
    gate = _Gate

    def __init__(self) -> None:
        self._threads: Set[threading.Thread] = set()  # those that close waits for
        self._timer = Timer()

    def place(self) -> object:
        """Returns a value that identifies where connections can be used."""
        return None

    def gone(self, place: Any) -> bool:
        return False

    async def connect(self, host: str, port: int, tls: Optional[ssl.SSLContext], deadline: float) -> BlockingStream:
        sock = _connect.connect(host, port, _CONNECT, deadline)
        try:
            sock.settimeout(left(deadline, _CONNECT))
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if tls:
                sock = tls.wrap_socket(sock, server_hostname=host)
        except BaseException:
            sock.close()
            raise
        return BlockingStream(sock)

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def give_way(self) -> None:
        """Lets others run during a long computation. Greenlets need that."""
        time.sleep(0)

    def event(self) -> threading.Event:
        return threading.Event()

    async def wait(self, event: Any, seconds: float) -> bool:
        """Waits for an event, and returns whether it happened in time."""
        return bool(event.wait(max(seconds, 0)))

    def start(self, work: Coroutine[Any, Any, Any]) -> threading.Thread:
        thread = self.accompany(work)
        self._threads.difference_update([other for other in self._threads.copy() if not other.is_alive()])
        self._threads.add(thread)
        return thread

    def accompany(self, work: Coroutine[Any, Any, Any]) -> threading.Thread:
        """Starts work that close does not wait for. Like start, it raises RuntimeError if no
        thread can be started."""
        thread = threading.Thread(target=contextvars.copy_context().run, args=(run, work), name="onced", daemon=True)
        try:
            thread.start()
        except RuntimeError:
            work.close()
            raise
        return thread

    def can_queue(self) -> bool:
        """Reports whether one caller may wait for another. Greenlets whose sockets are patched
        and whose locks are not would block the thread that they share."""
        return not (socket.socket.__module__.startswith(("gevent", "eventlet")) and threading.Lock.__module__ == "_thread")

    async def delegate(self, work: Coroutine[Any, Any, None], afterwards: Callable[[], None]) -> None:
        """Does work on which other callers depend. afterwards is called however it ends."""
        try:
            await work
        finally:
            afterwards()

    def runs(self, thread: threading.Thread) -> bool:
        return thread.is_alive()

    async def dismiss(self, thread: threading.Thread) -> None:
        """Ends what accompany has started. A thread must notice that by itself."""

    def later(self, moment: float, work: Callable[[], Coroutine[Any, Any, Any]]) -> Callable[[], Any]:
        """Starts work at that moment, unless the returned function is called before. Call that
        in any case, once the guarded code has ended."""
        if not self._timer.usable():
            self._timer = Timer()
        timer, context = self._timer, contextvars.copy_context()

        def start() -> None:
            try:
                context.run(self.accompany, work())
            except RuntimeError:  # so the timer's own thread does it
                context.run(run, work())

        timer.add(moment, start)
        return lambda: timer.cancel(start)

    async def together(self, works: List[Coroutine[Any, Any, T]]) -> List[T]:
        return [await work for work in works]

    def submitter(self) -> Callable[[Coroutine[Any, Any, Any]], Any]:
        """Returns a function with which code that cannot await has work done."""
        return run

    async def work(self, function: Callable[[], Awaitable[T]], hold: Any) -> T:
        """Runs the guarded function. It is not interrupted when the lease is lost, but it
        can check Attempt.lost."""
        return await function()

    async def answer(self, told: Any, deadline: float) -> Any:
        """Returns the result of a user's function, and waits for it if necessary."""
        return told

    async def finish(self, work: Coroutine[Any, Any, T]) -> T:
        """Completes the work even if the caller is cancelled."""
        return await work

    async def close(self) -> None:
        """Waits for the work that is still running in the background."""
        while running := [thread for thread in self._threads.copy() if thread.is_alive()]:
            running[0].join()
        if self._timer.usable():
            self._timer.end_if_idle()


class LoopStream:
    """A connection of an asyncio program."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer

    async def write(self, data: bytes, deadline: float) -> None:
        self._writer.write(data)
        if self._writer.transport.get_write_buffer_size():
            try:
                await asyncio.wait_for(self._writer.drain(), left(deadline))
            except ConnectionError:  # a response that came before it can still be read
                self._reader.set_exception(None)  # type: ignore[arg-type]
                self._reader.feed_eof()
                raise

    async def read(self, deadline: float) -> bytes:
        # A timer is much cheaper than asyncio.wait_for.
        timeout = TimeoutError()
        timer = asyncio.get_running_loop().call_later(left(deadline), self._reader.set_exception, timeout)
        try:
            return await self._reader.read(1 << 16)
        finally:
            timer.cancel()
            if self._reader.exception() is timeout:  # the response can still be read later
                self._reader.set_exception(None)  # type: ignore[arg-type]

    def usable(self) -> bool:
        return not (self._reader.at_eof() or self._reader.exception() or self._writer.is_closing())

    def close(self) -> None:
        self._writer.transport.abort()  # close would keep the file open until a TLS peer responds

    def forget(self) -> None:
        """Gives up a connection that belongs to another loop."""


class _LoopGate:
    __slots__ = ("opened", "_future")

    def __init__(self) -> None:
        self.opened, self._future = False, asyncio.get_running_loop().create_future()

    def open(self) -> None:
        self.opened = True
        self._wake()

    def _wake(self) -> None:
        if not self._future.done():
            self._future.set_result(None)

    async def wait(self, deadline: Optional[float]) -> None:
        timer = None if deadline is None else self._future.get_loop().call_later(left(deadline), self._wake)
        try:
            await self._future
        finally:
            if timer:
                timer.cancel()


class Loop:
    """For asyncio programs: background work runs in tasks."""

    blocking = False
    gate = _LoopGate

    def __init__(self) -> None:
        self._tasks: Set[asyncio.Task[Any]] = set()
        self._guarded: Dict[object, Any] = {}  # the loops of guarded code that still runs
        self._computing: Optional[Tuple[object, asyncio.Lock]] = None  # with the loop of the lock

    def place(self) -> object:
        return asyncio.get_running_loop()

    def gone(self, place: Any) -> bool:
        return bool(place.is_closed())

    async def connect(self, host: str, port: int, tls: Optional[ssl.SSLContext], deadline: float) -> LoopStream:
        async def opened() -> Any:
            where: Dict[str, Any] = {"host": host, "port": port}
            if not _connect.is_address(host):
                where = {"sock": await _connect.connect_async(host, port, _CONNECT)}
            opening = asyncio.open_connection(**where, ssl=tls, server_hostname=host if tls else None)
            return await _until(opening, lambda task: _connect.first_done([task], _CONNECT))

        return LoopStream(*await asyncio.wait_for(opened(), left(deadline)))

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def give_way(self) -> None:
        """Of all computations that call this, one goes on in each turn of the loop."""
        computing = self._computing
        if computing is None or computing[0] is not self.place():
            computing = self._computing = (self.place(), asyncio.Lock())
        async with computing[1]:
            await asyncio.sleep(0)

    def event(self) -> asyncio.Event:
        return asyncio.Event()

    async def wait(self, event: Any, seconds: float) -> bool:
        try:
            await asyncio.wait_for(event.wait(), max(seconds, 0))
        except TimeoutError:
            return bool(event.is_set())
        return True

    def start(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def accompany(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        return asyncio.get_running_loop().create_task(work)

    def can_queue(self) -> bool:
        return True

    async def delegate(self, work: Coroutine[Any, Any, None], afterwards: Callable[[], None]) -> None:
        """Uses a task, so that the caller's cancellation does not end the work."""
        self.start(work).add_done_callback(lambda _: afterwards())

    def runs(self, task: asyncio.Task[Any]) -> bool:
        return not task.done() and task.get_loop().is_running()

    async def dismiss(self, task: asyncio.Task[Any]) -> None:
        if task.get_loop() is self.place() and task.cancel():
            await asyncio.wait([task])

    def later(self, moment: float, work: Callable[[], Coroutine[Any, Any, Any]]) -> Callable[[], Any]:
        def cancel() -> None:
            self._guarded.pop(cancel, None)
            timer.cancel()

        loop = self._guarded[cancel] = asyncio.get_running_loop()
        timer = loop.call_later(moment - time.monotonic(), lambda: self.start(work()))
        return cancel

    async def together(self, works: List[Coroutine[Any, Any, T]]) -> List[T]:
        return await asyncio.gather(*works)

    def submitter(self) -> Callable[[Coroutine[Any, Any, Any]], Any]:
        loop, home = asyncio.get_running_loop(), threading.get_ident()
        return lambda work: self.start(work) if threading.get_ident() == home else loop.call_soon_threadsafe(self.start, work)

    async def work(self, function: Callable[[], Awaitable[T]], hold: Any) -> T:
        """Runs the guarded function in the caller's task, and cancels it when the lease is
        lost."""
        task: Any = asyncio.current_task()
        before = task.cancelling()

        def interrupt() -> None:
            hold.interrupted = task.cancel()

        hold.lease.on_loss = interrupt
        try:
            return await function()
        finally:
            hold.lease.on_loss = None
            if hold.interrupted and task.uncancel() > before:
                hold.interrupted = False  # the caller was cancelled, too

    async def answer(self, told: Any, deadline: float) -> Any:
        return await asyncio.wait_for(told, left(deadline)) if inspect.isawaitable(told) else told

    async def finish(self, work: Coroutine[Any, Any, T]) -> T:
        return await asyncio.shield(self.start(work))

    async def close(self) -> None:
        """Waits for guarded code, and for the work that is still running in the background."""
        await asyncio.sleep(0)  # callers that were just cancelled have yet to start giving their keys back
        loop = self.place()
        while True:
            if running := [task for task in self._tasks.copy() if task.get_loop() is loop]:
                await asyncio.wait(running)
            elif loop in self._guarded.copy().values():
                await asyncio.sleep(0.01)
            else:
                return

"""Stops the tasks and threads that outlive a function of tx from using its connection.

The function uses the caller's own connection. If one branch of ``asyncio.gather`` raises, the
others go on, and would write after the rollback. So adapters call ``Fence.admit`` before each
statement. Tasks are recognised by the context that they inherit from the function.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
import time
from contextvars import ContextVar
from typing import Any, Iterator, Optional, Set, Tuple

_DRAIN_TIMEOUT = 2.0  # seconds that tx waits for the function's tasks

_runs: ContextVar[Tuple["Run", ...]] = ContextVar("onced_tx_runs", default=())


class Fence:
    """Guards one connection for as long as that lives."""

    def __init__(self) -> None:
        self.run: Optional[Run] = None  # of the tx that is using the connection

    def admit(self) -> None:
        """Raises if the calling code belongs to a function that has ended."""
        run = next((run for run in _runs.get() if run.fence is self and not run.committed), None)
        if run is not None:
            task = _current_task_or_none()
            if task is not None and task is not run.task:
                run.tasks.add(task)
        else:
            run = self.run
            if run is None or run.thread is threading.current_thread():
                return
            run.threads.add(threading.current_thread())
        if not run.open:
            raise RuntimeError("the function of tx has ended, so this query would be outside its transaction: wait for it inside the function")


class Run:
    """One call of a function."""

    def __init__(self, fence: Fence) -> None:
        self.fence, self.task, self.thread = fence, _current_task_or_none(), threading.current_thread()
        self.open = self.committed = False
        self.tasks: Set[asyncio.Task[Any]] = set()  # of the function, that have used the connection
        self.threads: Set[threading.Thread] = set()  # that have used it, and inherit no context

    @contextlib.contextmanager
    def inside(self) -> Iterator[None]:
        """Marks the code inside, and the tasks that it starts, as the function's."""
        reset_token = _runs.set((self, *_runs.get()))
        self.open = True
        try:
            yield
        finally:
            self.open = False
            _runs.reset(reset_token)

    async def drain(self) -> None:
        """Waits a little for the tasks that use the connection, so that none is in a query."""
        deadline = time.monotonic() + _DRAIN_TIMEOUT
        while time.monotonic() < deadline:
            await asyncio.sleep(0)  # a task may not have started yet
            busy = [task for task in self.tasks if not task.done()]
            if not busy:
                return
            await asyncio.wait(busy, timeout=deadline - time.monotonic())


@contextlib.contextmanager
def restrict_connection_to_tx(fence: Fence) -> Iterator[Run]:
    """Reserves the connection for one tx."""
    fence.admit()
    fence.run = Run(fence)
    try:
        yield fence.run
    finally:
        fence.run = None


def inside_tx() -> bool:
    """Reports whether the calling code belongs to a function of tx that is running."""
    return any(run.open for run in _runs.get())


def _current_task_or_none() -> Optional[asyncio.Task[Any]]:
    try:
        return asyncio.current_task()
    except RuntimeError:
        return None

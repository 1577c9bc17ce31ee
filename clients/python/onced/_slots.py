"""Limits how many requests are in progress, and so how many connections are open."""

from __future__ import annotations

import threading
from collections import OrderedDict
from typing import Any

from ._http import NeverSent


class NoSlot(NeverSent):
    """A try's time ended in the queue. The node is not to blame."""


class ConnectionSlots:
    """A fair semaphore for the threads of one process, or the tasks of one loop."""

    def __init__(self, world: Any, size: int) -> None:
        self.free = size
        self._world, self._lock = world, threading.RLock()
        self._waiters: OrderedDict[Any, None] = OrderedDict()  # of gates

    def try_acquire(self) -> bool:
        with self._lock:
            if not self.free:
                return False
            self.free -= 1
            return True

    async def acquire(self, deadline: float) -> None:
        with self._lock:
            if self.free:
                self.free -= 1
                return
            gate = self._world.gate()
            self._waiters[gate] = None
        try:
            await gate.wait(deadline)
        except BaseException:
            if not self._remove_waiter(gate):
                self.release()
            raise
        if self._remove_waiter(gate):
            raise NoSlot("all connections to the node stayed busy")

    def _remove_waiter(self, gate: Any) -> bool:
        """Reports whether the gate was still in the queue, without a slot."""
        with self._lock:
            return self._waiters.pop(gate, True) is None

    def release(self) -> None:
        with self._lock:
            if self._waiters:
                self._waiters.popitem(last=False)[0].open()
            else:
                self.free += 1

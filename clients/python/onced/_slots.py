"""Limits how many requests are in progress, and so how many connections are open."""

from __future__ import annotations

import threading
from collections import OrderedDict
from typing import Any

from ._http import NeverSent


class NoSlot(NeverSent):
    """A try's time ended in the queue. The node is not to blame."""


class Slots:
    """A fair semaphore for the threads of one process, or the tasks of one loop."""

    def __init__(self, world: Any, size: int) -> None:
        self.free = size
        self._world, self._lock = world, threading.RLock()
        self._queue: OrderedDict[Any, None] = OrderedDict()  # of gates

    def take_now(self) -> bool:
        with self._lock:
            if not self.free:
                return False
            self.free -= 1
            return True

    async def take(self, deadline: float) -> None:
        with self._lock:
            if self.free:
                self.free -= 1
                return
            gate = self._world.gate()
            self._queue[gate] = None
        try:
            await gate.wait(deadline)
        except BaseException:
            if not self._leave(gate):
                self.give_back()
            raise
        if self._leave(gate):
            raise NoSlot("all connections to the node stayed busy")

    def _leave(self, gate: Any) -> bool:
        """Reports whether the gate was still in the queue, without a slot."""
        with self._lock:
            return self._queue.pop(gate, True) is None

    def give_back(self) -> None:
        with self._lock:
            if self._queue:
                self._queue.popitem(last=False)[0].open()
            else:
                self.free += 1

"""One thread that starts the renewals of a blocking client when they are due."""

from __future__ import annotations

import math
import os
import threading
import time
from typing import Callable

from ._log import log


class Timer:
    """Most work ends before its first renewal, so adding and cancelling are cheap, and seldom
    wake the thread. The thread ends when it finds nothing to wait for."""

    def __init__(self) -> None:
        self._pid_and_lock_type = (os.getpid(), threading.Lock)
        self._due: dict[Callable[[], None], float] = {}
        self._lock, self._wake = threading.RLock(), threading.Event()
        self._wakes_at, self._running = math.inf, False

    def usable(self) -> bool:
        """A fork loses the thread, and gevent replaces threads and locks."""
        return self._pid_and_lock_type == (os.getpid(), threading.Lock)

    def add(self, moment: float, action: Callable[[], None]) -> None:
        """Calls action at that moment. Raises RuntimeError if the thread cannot be started."""
        with self._lock:
            if not self._running:
                threading.Thread(target=self._run_due_actions_loop, name="onced-timer", daemon=True).start()
                self._running = True
            self._due[action] = moment
            if moment < self._wakes_at:
                self._wakes_at = moment
                self._wake.set()

    def cancel(self, action: Callable[[], None]) -> None:
        self._due.pop(action, None)  # without the lock, because the garbage collector may call it

    def end_if_idle(self) -> None:
        self._wake.set()

    def _run_due_actions_loop(self) -> None:
        ending = False
        while True:
            with self._lock:
                self._wake.clear()
                if ending and not self._due:
                    self._running, self._wakes_at = False, math.inf
                    return
                if self._due or self._wakes_at <= time.monotonic():
                    self._wakes_at = min(self._due.copy().values(), default=0.0)
                before = self._wakes_at
            self._wake.wait(max(0.0, before - time.monotonic()))
            now = time.monotonic()
            ending = self._wakes_at == before  # otherwise something was just added, and more will follow
            for action, moment in self._due.copy().items():
                if moment <= now and self._due.pop(action, None) is not None:
                    try:
                        action()
                    except Exception:  # the other leases still need this thread
                        log.exception("a lease could not be renewed")

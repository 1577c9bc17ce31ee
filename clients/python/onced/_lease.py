"""Renews the lease of a claim while its work runs."""

from __future__ import annotations

import time
from typing import Any, Callable

from ._current import Attempt
from ._http import Answer
from ._log import log
from ._nodes import read
from ._sender import Sender
from ._values import Duration, written
from .errors import Refused

#: The codes with which the cluster says that a claim is gone: another attempt or nobody holds
#: the key, or it is settled.
GONE = frozenset((
    "idempotency_uncertain", "idempotency_stale_token", "idempotency_not_found", "idempotency_already_settled",
    "idempotency_cancelled", "idempotency_held", "namespace_not_found", "namespace_retired",
))

_LATE_TRY = 1.0  # seconds that a renewal gets, however late it begins
_OVERDUE_TRY = 3.0  # seconds for each renewal of an exclusive claim whose lease has ended
_PAUSED = 0.25  # a try that ends this many seconds after its deadline shows that the program was paused


class Lease:
    """Times count from the moment at which the reserve or the extend was sent."""

    def __init__(self, cluster: Sender, attempt: Attempt, grant: dict[str, Any], sent: float, asked: Duration | None) -> None:
        self.length: float = grant["leaseRemainingMs"] / 1000
        self.exclusive = grant.get("exclusive") is True  #: no other attempt gets the key when the lease ends
        self.on_loss: Callable[[], Any] | None = None  #: stops the work
        self.stopped = False
        self._cluster, self._attempt, self._sent, self._asked = cluster, attempt, sent, asked
        self._cancel: Callable[[], Any] | None = None
        self._failures, self._excused = 0, False  # since the last renewal

    def lets_start(self) -> bool:
        """Work may start only in the first 80 % of the lease."""
        return time.monotonic() - self._sent < 0.8 * self.length

    async def extend(self, deadline: float) -> None:
        body = {"key": self._attempt.key, "token": self._attempt.token}
        if self._asked is not None:
            body["lease"] = written(self._asked)

        def accept(answer: Answer) -> tuple[float, float]:
            return read(answer, self._attempt.key, "extended")["leaseRemainingMs"] / 1000, answer.sent

        self.length, self._sent = await self._cluster.nodes.call("extend", body, deadline, accept)

    def keep(self) -> None:
        """Renews the lease after each third of it, until stop. Raises RuntimeError if that
        needs a thread which cannot be started."""
        self._renew_at(self._sent + self.length / 3)

    def stop(self) -> None:
        self.stopped = True
        cancel, self._cancel = self._cancel, None
        if cancel:
            cancel()

    def _renew_at(self, moment: float) -> None:
        before, self._cancel = self._cancel, self._cluster.world.later(moment, self._renew)
        if before:
            before()
        if self.stopped:  # by another thread, meanwhile
            self.stop()

    async def _renew(self) -> None:
        if self.stopped:
            return
        deadline = self._deadline()
        try:
            await self.extend(deadline)
            self._failures, self._excused, self._attempt.lost = 0, False, False
            again: float | None = self._sent + self.length / 3
        except Refused as e:
            again = None if self.stopped else self._after_failure(e, deadline)
        if again is None:
            self.stop()
            return
        try:
            self._renew_at(again)
        except RuntimeError as e:  # the timer's thread has ended, and no other can be started
            self._lose(e)
            self.stop()

    def _deadline(self) -> float:
        """After a pause of the program the lease may be over. The cluster still extends it
        unless another attempt has the key, so a late renewal needs time to ask."""
        now, ends = time.monotonic(), self._sent + self.length
        if self.exclusive and now >= ends:
            return now + _OVERDUE_TRY
        return ends if self._failures else max(ends, now + min(2 * self.length / 3, _LATE_TRY))

    def _after_failure(self, error: Refused, deadline: float) -> float | None:
        """Returns when to try again, or None if the work must stop."""
        now, ends, pause = time.monotonic(), self._sent + self.length, self.length / 10
        if error.code not in GONE:
            self._failures += 1
            if now > deadline + _PAUSED and not self._excused:  # the try had no chance, so one more is made
                self._failures, self._excused = 0, True
                return now
            if now < ends:
                return min(now + pause, ends)
            if self.exclusive:
                self._lose(error)
                return now + max(min(pause, 1.0), 0.1, error.retry_after)
        self._lose(error)
        if self.on_loss:
            self.on_loss()
        return None

    def _lose(self, why: Exception) -> None:
        if not self._attempt.lost:
            log.warning("%s: the lease was lost while its work went on: %s", self._attempt.key, why)
        self._attempt.lost = True

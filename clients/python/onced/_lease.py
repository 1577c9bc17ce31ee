"""Renews the lease of a claim while its work runs."""

from __future__ import annotations

import time
from typing import Any, Callable

from ._current import Attempt
from ._http import Answer
from ._log import log
from ._nodes import read
from ._sender import ReserveAndSettleSender
from ._values import Duration, written
from .errors import Refused

#: The codes with which the cluster says that a claim is gone: another attempt or nobody holds
#: the key, or it is settled.
GONE = frozenset((
    "idempotency_uncertain", "idempotency_stale_token", "idempotency_not_found", "idempotency_already_settled",
    "idempotency_cancelled", "idempotency_held", "namespace_not_found", "namespace_retired",
))

_LATE_RENEWAL_TIMEOUT = 1.0  # seconds that a renewal gets, however late it begins
_EXPIRED_RENEWAL_TIMEOUT = 3.0  # seconds for each renewal of an exclusive claim whose lease has ended
_PROCESS_PAUSE_THRESHOLD = 0.25  # a try that ends this many seconds after its deadline shows that the program was paused


class Lease:
    """Times count from the moment at which the reserve or the extend was sent."""

    def __init__(self, cluster: ReserveAndSettleSender, attempt: Attempt, grant: dict[str, Any], sent_at: float, requested_length: Duration | None) -> None:
        self.length: float = grant["leaseRemainingMs"] / 1000
        self.exclusive = grant.get("exclusive") is True  #: no other attempt gets the key when the lease ends
        self.on_loss: Callable[[], Any] | None = None  #: stops the work
        self.stopped = False
        self._cluster, self._attempt, self._sent_at, self._requested_length = cluster, attempt, sent_at, requested_length
        self._cancel_renewal: Callable[[], Any] | None = None
        self._failures, self._retried_after_pause = 0, False  # since the last renewal

    def lets_start(self) -> bool:
        """Work may start only in the first 80 % of the lease."""
        return time.monotonic() - self._sent_at < 0.8 * self.length

    async def extend(self, deadline: float) -> None:
        body = {"key": self._attempt.key, "token": self._attempt.token}
        if self._requested_length is not None:
            body["lease"] = written(self._requested_length)

        def parse_extend_response(response: Answer) -> tuple[float, float]:
            return read(response, self._attempt.key, "extended")["leaseRemainingMs"] / 1000, response.sent

        self.length, self._sent_at = await self._cluster.nodes.call("extend", body, deadline, parse_extend_response)

    def keep(self) -> None:
        """Renews the lease after each third of it, until stop. Raises RuntimeError if that
        needs a thread which cannot be started."""
        self._schedule_renewal(self._sent_at + self.length / 3)

    def stop(self) -> None:
        self.stopped = True
        cancel, self._cancel_renewal = self._cancel_renewal, None
        if cancel:
            cancel()

    def _schedule_renewal(self, moment: float) -> None:
        cancel_previous, self._cancel_renewal = self._cancel_renewal, self._cluster.world.later(moment, self._renew_and_schedule_next)
        if cancel_previous:
            cancel_previous()
        if self.stopped:  # by another thread, meanwhile
            self.stop()

    async def _renew_and_schedule_next(self) -> None:
        if self.stopped:
            return
        deadline = self._renewal_request_deadline()
        try:
            await self.extend(deadline)
            self._failures, self._retried_after_pause, self._attempt.lost = 0, False, False
            next_renewal: float | None = self._sent_at + self.length / 3
        except Refused as e:
            next_renewal = None if self.stopped else self._plan_retry_or_mark_lost(e, deadline)
        if next_renewal is None:
            self.stop()
            return
        try:
            self._schedule_renewal(next_renewal)
        except RuntimeError as e:  # the timer's thread has ended, and no other can be started
            self._mark_lost(e)
            self.stop()

    def _renewal_request_deadline(self) -> float:
        """After a pause of the program the lease may be over. The cluster still extends it
        unless another attempt has the key, so a late renewal needs time to ask."""
        now, expires_at = time.monotonic(), self._sent_at + self.length
        if self.exclusive and now >= expires_at:
            return now + _EXPIRED_RENEWAL_TIMEOUT
        return expires_at if self._failures else max(expires_at, now + min(2 * self.length / 3, _LATE_RENEWAL_TIMEOUT))

    def _plan_retry_or_mark_lost(self, error: Refused, deadline: float) -> float | None:
        """Returns when to try again, or None if the work must stop."""
        now, expires_at, pause = time.monotonic(), self._sent_at + self.length, self.length / 10
        if error.code not in GONE:
            self._failures += 1
            if now > deadline + _PROCESS_PAUSE_THRESHOLD and not self._retried_after_pause:  # the try had no chance, so one more is made
                self._failures, self._retried_after_pause = 0, True
                return now
            if now < expires_at:
                return min(now + pause, expires_at)
            if self.exclusive:
                self._mark_lost(error)
                return now + max(min(pause, 1.0), 0.1, error.retry_after)
        self._mark_lost(error)
        if self.on_loss:
            self.on_loss()
        return None

    def _mark_lost(self, why: Exception) -> None:
        if not self._attempt.lost:
            log.warning("%s: the lease was lost while its work went on: %s", self._attempt.key, why)
        self._attempt.lost = True

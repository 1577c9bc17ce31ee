"""Keeps the outcomes that the cluster could not record, and sends them until it does."""

from __future__ import annotations

import atexit
import os
import threading
import time
import weakref
from dataclasses import dataclass
from typing import Any

from ._log import log
from ._results import OMITTED, Result
from ._sender import ReserveAndSettleSender
from ._values import Verbatim, json_bytes
from .errors import Refused, Unavailable

_MAX_RESPONSE_BYTES = 256 << 20  # of responses. Beyond this, an outcome is kept without its response
_MAX_OUTCOMES = 100_000
_RESEND_TIMEOUT = 5.0  # seconds for the tries of one outcome, before the next is sent
_RESEND_INTERVAL = 0.25  # seconds between rounds
_MIN_CLOSE_TIMEOUT = 1.0  # seconds that close spends on outcomes older than settle_timeout
_GROUP_SIZE, _GROUP_BYTES = 128, 4 << 20  # the outcomes of a group share one _RESEND_TIMEOUT
_MAX_LOGGED_KEYS = 100  # keys that are named in the log when outcomes are given up

_outboxes: weakref.WeakSet[Outbox] = weakref.WeakSet()


def is_temporary(error: Refused) -> bool:
    """An API token can be revoked shortly before the client has the new one."""
    return isinstance(error, Unavailable) or error.code in ("too_many_requests", "unauthorized")


@dataclass
class _UnrecordedOutcome:
    op: str  #: commit or fail
    body: dict[str, Any]
    fields: dict[str, Any]  #: response or responseOmitted, if any
    generation: int  #: of the cluster that granted the key
    queued_at: float
    not_before: float
    response_dropped: bool = False  #: an earlier try had the response

    @property
    def key_and_fencing_token(self) -> tuple[str, str]:
        return self.body["key"], self.body["token"]

    @property
    def status(self) -> str:
        return "committed" if self.op == "commit" else "failed"

    @property
    def response_size(self) -> int:
        return len(self.fields.get("response", b""))


class Outbox:
    """One thread or task sends the outcomes. If it cannot be started, or ends with its event
    loop, the client's next call starts another."""

    def __init__(self, cluster: ReserveAndSettleSender) -> None:
        self._cluster = cluster
        self._reset_for_this_process()

    def __del__(self) -> None:
        """Nothing refers to the outbox of an AsyncOnced once its loop has ended."""
        if self._pending:
            self.drop_all_and_log("the client was dropped without close()")

    def _reset_for_this_process(self) -> None:
        self._pid, self._lock = os.getpid(), threading.RLock()
        self._pending: dict[tuple[str, str], _UnrecordedOutcome] = {}
        self._response_bytes = 0
        self._sender: Any = None

    def _get_lock_resetting_after_fork(self) -> Any:
        """Returns the lock. After a fork, only the parent sends the pending outcomes."""
        if self._pid != os.getpid():
            self._reset_for_this_process()
        return self._lock

    @property
    def has_pending(self) -> bool:
        return bool(self._pending)

    def keep(self, op: str, body: dict[str, Any], result: Result, generation: int, retry_after: float) -> bool:
        """Queues an outcome to be sent again. Returns False if the queue is full."""
        now = time.monotonic()
        fields = {name: Verbatim(json_bytes(value)) if name == "response" else value for name, value in result.members.items()}
        outcome = _UnrecordedOutcome(op, body, fields, generation, now, now + retry_after)
        self.forget(*outcome.key_and_fencing_token)
        with self._get_lock_resetting_after_fork():
            full = len(self._pending) >= _MAX_OUTCOMES
            if not full:
                if outcome.response_size and self._response_bytes + outcome.response_size > _MAX_RESPONSE_BYTES:
                    outcome.fields, outcome.response_dropped = OMITTED, True
                self._pending[outcome.key_and_fencing_token] = outcome
                self._response_bytes += outcome.response_size
        if full:
            log.error("%s: the outcome (%s) is dropped, because %d others wait for the cluster: use onced resolve",
                      body["key"], outcome.status, _MAX_OUTCOMES)
            return False
        if outcome.response_dropped:
            log.warning("%s: the outcome is kept without its response, because others that wait for the cluster use %d bytes", body["key"], _MAX_RESPONSE_BYTES)
        _outboxes.add(self)
        self.resume()
        return True

    def forget(self, key: str, token: str) -> bool:
        """Drops the outcome of an attempt, and reports whether there was one."""
        if not self._pending:
            return False
        with self._get_lock_resetting_after_fork():
            outcome = self._pending.pop((key, token), None)
            self._response_bytes -= outcome.response_size if outcome else 0
        return outcome is not None

    def resume(self) -> None:
        """Makes sure that pending outcomes are being sent."""
        if not self._pending:
            return
        world = self._cluster.world
        with self._get_lock_resetting_after_fork():
            if self._pending and not (self._sender and world.runs(self._sender)):
                try:
                    self._sender = world.accompany(self._resend_loop())
                except RuntimeError as e:
                    log.debug("kept outcomes wait for the next call: %s", e)

    async def close(self) -> None:
        """Sends the pending outcomes until their settle_timeout is over, and logs the rest."""
        with self._get_lock_resetting_after_fork():
            newest = max((outcome.queued_at for outcome in self._pending.values()), default=None)
        if newest is not None:
            deadline = max(newest + self._cluster.settle_timeout, time.monotonic() + _MIN_CLOSE_TIMEOUT)
            for outcomes in self._due_outcomes_in_groups(deadline):
                await self._cluster.world.together([self._resend_outcome(outcome, deadline) for outcome in outcomes])
        self.drop_all_and_log("the client was closed")
        if self._sender:
            await self._cluster.world.dismiss(self._sender)

    def drop_all_and_log(self, why: str) -> None:
        with self._get_lock_resetting_after_fork():
            dropped, self._pending, self._response_bytes = list(self._pending.values()), {}, 0
        if dropped:
            keys = ", ".join(f"{outcome.body['key']} ({outcome.status})" for outcome in dropped[:_MAX_LOGGED_KEYS])
            log.error("%s before %d outcomes in namespace %s were recorded; settle their keys with onced resolve: %s%s",
                      why, len(dropped), self._cluster.nodes.namespace, keys, ", ..." if len(dropped) > _MAX_LOGGED_KEYS else "")

    def _due_outcomes_in_groups(self, until: float) -> list[list[_UnrecordedOutcome]]:
        """Returns the outcomes that may be sent before that moment, in groups."""
        groups: list[list[_UnrecordedOutcome]] = []
        size = 0
        for outcome in self._pending.copy().values():
            if outcome.not_before <= until:
                size += outcome.response_size
                if not groups or len(groups[-1]) == _GROUP_SIZE or size > _GROUP_BYTES:
                    groups.append([])
                    size = outcome.response_size
                groups[-1].append(outcome)
        return groups

    async def _resend_loop(self) -> None:
        world = self._cluster.world
        while True:
            await world.sleep(_RESEND_INTERVAL)
            with self._get_lock_resetting_after_fork():
                if not self._pending:
                    self._sender = None
                    return
                first = min(self._pending.values(), key=lambda outcome: outcome.not_before)
            # While the cluster is unavailable, only one outcome at a time is sent.
            if first.not_before <= time.monotonic() and await self._resend_outcome(first, time.monotonic() + _RESEND_TIMEOUT):
                for outcomes in self._due_outcomes_in_groups(time.monotonic()):
                    deadline = time.monotonic() + _RESEND_TIMEOUT
                    if not all(await world.together([self._resend_outcome(outcome, deadline) for outcome in outcomes])):
                        break

    async def _resend_outcome(self, outcome: _UnrecordedOutcome, deadline: float) -> bool:
        """Reports whether the outcome needs no further try."""
        cluster, (key, token) = self._cluster, outcome.key_and_fencing_token
        if outcome.not_before > time.monotonic():
            await cluster.world.sleep(outcome.not_before - time.monotonic())
        if self._pending.get(outcome.key_and_fencing_token) is not outcome:
            return True
        if time.monotonic() >= deadline:
            return False
        try:
            if outcome.op != "commit" and await self._was_cluster_restored_since(outcome, deadline):
                raise Refused("idempotency_held", "the cluster was restored, and may have forgotten a later attempt that succeeded")
            await cluster.conclude(outcome.op, outcome.status, outcome.body, Result(outcome.fields, None), deadline)
            log.info("%s: the kept outcome is recorded", key)
        except Refused as e:
            if is_temporary(e):
                outcome.not_before = time.monotonic() + e.retry_after
                return False
            if not (outcome.response_dropped and (e.record or {}).get("status") == outcome.status):
                log.error("%s: the kept outcome (%s) is refused, so check the key's record: %s", key, outcome.status, e)
        self.forget(key, token)
        return True

    async def _was_cluster_restored_since(self, outcome: _UnrecordedOutcome, deadline: float) -> bool:
        """Reads first, because only a response tells the cluster's generation."""
        nodes = self._cluster.nodes
        try:
            await nodes.call("", {}, deadline, lambda _: None, method="GET")
        except Refused as e:
            if is_temporary(e):
                raise
        return nodes.generation > outcome.generation


@atexit.register
def _log_unrecorded_outcomes_at_exit() -> None:
    for outbox in list(_outboxes):
        outbox.drop_all_and_log("the program ended")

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
from ._sender import Sender
from ._values import Verbatim, json_bytes
from .errors import Refused, Unavailable

_MOST_BYTES = 64 << 20  # of responses. Beyond this, an outcome is kept without its response
_MOST_OUTCOMES = 100_000
_ROUND = 5.0  # seconds for the tries of one outcome, before the next has its turn
_PAUSE = 0.25  # seconds between rounds
_LAST_TRY = 1.0  # seconds that close spends on outcomes older than settle_timeout
_TOGETHER = 128
_NAMED = 100  # keys that are named in the log when outcomes are given up

_outboxes: weakref.WeakSet[Outbox] = weakref.WeakSet()


def is_temporary(error: Refused) -> bool:
    """An API token can be revoked shortly before the client has the new one."""
    return isinstance(error, Unavailable) or error.code in ("too_many_requests", "unauthorized")


@dataclass
class _Outcome:
    op: str  #: commit or fail
    body: dict[str, Any]
    fields: dict[str, Any]  #: response or responseOmitted, if any
    generation: int  #: of the cluster that granted the key
    since: float
    not_before: float
    shortened: bool = False  #: an earlier try had the response

    @property
    def name(self) -> tuple[str, str]:
        return self.body["key"], self.body["token"]

    @property
    def status(self) -> str:
        return "committed" if self.op == "commit" else "failed"

    @property
    def size(self) -> int:
        return len(self.fields.get("response", b""))


class Outbox:
    """One thread or task sends the outcomes. If it cannot be started, or ends with its event
    loop, the client's next call starts another."""

    def __init__(self, cluster: Sender) -> None:
        self._cluster = cluster
        self._reset()

    def __del__(self) -> None:
        """Nothing refers to the outbox of an AsyncOnced once its loop has ended."""
        if self._kept:
            self.give_up("the client was dropped without close()")

    def _reset(self) -> None:
        self._pid, self._lock = os.getpid(), threading.RLock()
        self._kept: dict[tuple[str, str], _Outcome] = {}
        self._bytes = 0
        self._sender: Any = None

    def _here(self) -> Any:
        """Returns the lock. After a fork, the outcomes are the parent's to send."""
        if self._pid != os.getpid():
            self._reset()
        return self._lock

    @property
    def waiting(self) -> bool:
        return bool(self._kept)

    def keep(self, op: str, body: dict[str, Any], result: Result, generation: int, retry_after: float) -> bool:
        """Reports whether there was room for the outcome."""
        now = time.monotonic()
        fields = {name: Verbatim(json_bytes(value)) if name == "response" and not isinstance(value, Verbatim) else value
                  for name, value in result.members.items()}
        outcome = _Outcome(op, body, fields, generation, now, now + retry_after)
        self.forget(*outcome.name)
        with self._here():
            full = len(self._kept) >= _MOST_OUTCOMES
            if not full:
                if outcome.size and self._bytes + outcome.size > _MOST_BYTES:
                    outcome.fields, outcome.shortened = OMITTED, True
                self._kept[outcome.name] = outcome
                self._bytes += outcome.size
        if full:
            log.error("%s: the outcome (%s) is dropped, because %d others wait for the cluster: use onced resolve",
                      body["key"], outcome.status, _MOST_OUTCOMES)
            return False
        if outcome.shortened:
            log.warning("%s: the outcome is kept without its response, because others that wait for the cluster use %d bytes", body["key"], _MOST_BYTES)
        _outboxes.add(self)
        self.resume()
        return True

    def forget(self, key: str, token: str) -> bool:
        """Drops the outcome of an attempt, and reports whether there was one."""
        if not self._kept:
            return False
        with self._here():
            outcome = self._kept.pop((key, token), None)
            self._bytes -= outcome.size if outcome else 0
        return outcome is not None

    def resume(self) -> None:
        """Makes sure that kept outcomes are being sent."""
        if not self._kept:
            return
        world = self._cluster.world
        with self._here():
            if self._kept and not (self._sender and world.runs(self._sender)):
                try:
                    self._sender = world.accompany(self._send_all())
                except RuntimeError as e:
                    log.debug("kept outcomes wait for the next call: %s", e)

    async def close(self) -> None:
        """Sends what is kept until its settle_timeout is over, and logs the rest."""
        with self._here():
            newest = max((outcome.since for outcome in self._kept.values()), default=None)
        if newest is not None:
            deadline = max(newest + self._cluster.settle_timeout, time.monotonic() + _LAST_TRY)
            for outcomes in self._rounds(deadline):
                await self._cluster.world.together([self._send(outcome, deadline) for outcome in outcomes])
        self.give_up("the client was closed")
        if self._sender:
            await self._cluster.world.dismiss(self._sender)

    def give_up(self, why: str) -> None:
        with self._here():
            left, self._kept, self._bytes = list(self._kept.values()), {}, 0
        if left:
            named = ", ".join(f"{outcome.body['key']} ({outcome.status})" for outcome in left[:_NAMED])
            log.error("%s before %d outcomes in namespace %s were recorded; settle their keys with onced resolve: %s%s",
                      why, len(left), self._cluster.nodes.namespace, named, ", ..." if len(left) > _NAMED else "")

    def _rounds(self, until: float) -> list[list[_Outcome]]:
        """Returns the outcomes that may be sent before that moment, in groups."""
        due = [outcome for outcome in self._kept.copy().values() if outcome.not_before <= until]
        return [due[i:i + _TOGETHER] for i in range(0, len(due), _TOGETHER)]

    async def _send_all(self) -> None:
        world = self._cluster.world
        while True:
            await world.sleep(_PAUSE)
            with self._here():
                if not self._kept:
                    self._sender = None
                    return
                first = min(self._kept.values(), key=lambda outcome: outcome.not_before)
            # While the cluster is away, one outcome at a time finds that out.
            if first.not_before <= time.monotonic() and await self._send(first, time.monotonic() + _ROUND):
                for outcomes in self._rounds(time.monotonic()):
                    deadline = time.monotonic() + _ROUND
                    if not all(await world.together([self._send(outcome, deadline) for outcome in outcomes])):
                        break

    async def _send(self, outcome: _Outcome, deadline: float) -> bool:
        """Reports whether the outcome needs no further try."""
        cluster, (key, token) = self._cluster, outcome.name
        if outcome.not_before > time.monotonic():
            await cluster.world.sleep(outcome.not_before - time.monotonic())
        if self._kept.get(outcome.name) is not outcome:
            return True
        if time.monotonic() >= deadline:
            return False
        try:
            if outcome.op != "commit" and await self._restored_since(outcome, deadline):
                raise Refused("idempotency_held", "the cluster was restored, and may have forgotten a later attempt that succeeded")
            await cluster.conclude(outcome.op, outcome.status, outcome.body, Result(outcome.fields, None), deadline)
            log.info("%s: the kept outcome is recorded", key)
        except Refused as e:
            if is_temporary(e):
                outcome.not_before = time.monotonic() + e.retry_after
                return False
            if not (outcome.shortened and (e.record or {}).get("status") == outcome.status):
                log.error("%s: the kept outcome (%s) is refused, so check the key's record: %s", key, outcome.status, e)
        self.forget(key, token)
        return True

    async def _restored_since(self, outcome: _Outcome, deadline: float) -> bool:
        """Reads first, because only a response tells the cluster's generation."""
        nodes = self._cluster.nodes
        try:
            await nodes.call("", {}, deadline, lambda _: None, method="GET")
        except Refused as e:
            if is_temporary(e):
                raise
        return nodes.generation > outcome.generation


@atexit.register
def _log_what_is_left() -> None:
    for outbox in list(_outboxes):
        outbox.give_up("the program ended")

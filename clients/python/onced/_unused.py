"""Gives back the claims that may have been granted to attempts whose work never began and never will.
Otherwise their keys would become uncertain, and a person would have to find out that nothing happened."""

from __future__ import annotations

import atexit
import heapq
import os
import threading
import time
import weakref
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any

from ._http import Answer, Unreadable
from ._log import log
from ._nodes import Stranger, Tracked, log_time
from ._outbox import Outbox, is_temporary
from ._sender import Sender
from .errors import Refused, refused

_MOST = 100_000
_TOGETHER = 128
_ROUND = 5.0  # seconds for the tries of one give-back, and for which close bears a silent cluster
_PACE = 0.05  # seconds between groups
_FIRST_PAUSE, _LONGEST_PAUSE = 0.25, 30.0  # before a claim is asked for again
_LONGEST_REST = 5.0  # seconds without any give-back, while the cluster does not decide or outcomes wait
_LAST_TRY = 1.0  # seconds that close spends on claims older than settle_timeout
_UNDATED = timedelta(seconds=30)  # for which a reserve without a deadline may still arrive
_OLD_CLUSTER = 60.0  # seconds for which abandon is not tried after the cluster did not know it
_NAMED = 100  # keys in one line of the log
_REASON = "the response to the claim was lost; nothing ran"

_queues: weakref.WeakSet[Unused] = weakref.WeakSet()


@dataclass
class _Claim:
    reserve: Tracked
    generation: int
    until: float  #: how long a cluster without abandon is asked, and close waits
    repeatable: bool  #: such a cluster may get the reserve again
    pause: float = _FIRST_PAUSE

    @property
    def name(self) -> str:
        return str(self.reserve["attemptId"])

    def body(self) -> dict[str, Any]:
        body = {name: self.reserve[name] for name in ("attemptId", "key", "formerKeys") if name in self.reserve}
        return {**body, "generation": self.generation}


class Unused:
    """One thread or task sends them, and keeps no program alive. If it ends with its event loop, the
    client's next call starts another."""

    def __init__(self, cluster: Sender, outbox: Outbox) -> None:
        self._cluster, self._outbox = cluster, outbox
        self._abandons_from = 0.0
        self._reset()

    def __del__(self) -> None:
        if self._kept:
            self.give_up("the client was dropped without close()")

    def _reset(self) -> None:
        self._pid, self._lock = os.getpid(), threading.RLock()
        self._kept: dict[str, _Claim] = {}
        self._due: list[tuple[float, str]] = []  # a heap of the kept claims that are not being sent
        self._sender: Any = None

    def _here(self) -> Any:
        """Returns the lock. After a fork, the claims are the parent's to give back."""
        if self._pid != os.getpid():
            self._reset()
        return self._lock

    async def give_back(self, reserve: Tracked, generation: int, patience: float, repeatable: bool = True, wait: float = 0.0) -> None:
        """generation: is that from before the reserve. wait: the seconds that the caller spends on it."""
        now = time.monotonic()
        claim = _Claim(reserve, generation, now + patience, repeatable)
        with self._here():
            full = len(self._kept) >= _MOST
            if not full:
                self._kept[claim.name] = claim
                heapq.heappush(self._due, (now, claim.name))
        if full:
            self._log([claim], f"{_MOST} others wait for the cluster")
            return
        _queues.add(self)
        if not self.resume() and self._cluster.world.blocking:
            wait = wait or min(patience, self._cluster.budget)
        if wait:
            await self._send(claim, now + wait)

    def resume(self) -> bool:
        """Makes sure that kept claims are being given back, and reports whether they are."""
        if not self._kept:
            return True
        world = self._cluster.world
        with self._here():
            if self._kept and not (self._sender and world.runs(self._sender)):
                self._due = [(0.0, name) for name in sorted(self._kept)]  # with those that the last sender had taken
                try:
                    self._sender = world.accompany(self._send_all())
                except RuntimeError:  # no thread can be started
                    return False
        return True

    async def close(self, began: float) -> None:
        """Asks once more for each claim, while the cluster decides. began is when the client began to close."""
        with self._here():
            claims, sender = list(self._kept.values()), self._sender
        if sender:
            await self._cluster.world.dismiss(sender)
        ends = max([began + _LAST_TRY, *(claim.until for claim in claims)])
        heard = time.monotonic()
        for at in range(0, len(claims), _TOGETHER):
            deadline = min(ends, heard + _ROUND)
            pauses = await self._cluster.world.together([self._send(claim, deadline) for claim in claims[at:at + _TOGETHER]])
            if all(pause is None for pause in pauses):
                break
            heard = time.monotonic()
        self.give_up("the client was closed")

    def give_up(self, why: str) -> None:
        with self._here():
            left, self._kept, self._due = list(self._kept.values()), {}, []
        self._log(left, why)

    def _log(self, claims: list[_Claim], why: str) -> None:
        for at in range(0, len(claims), _NAMED):
            keys = ", ".join(str(claim.reserve["key"]) for claim in claims[at:at + _NAMED])
            log.warning("onced: an unused claim in namespace %s may not be given back, because %s. Its attempt ran nothing, and its key may "
                        "become uncertain: %s", self._cluster.nodes.namespace, why, keys)

    async def _send_all(self) -> None:
        """While the cluster is away, one claim at a time finds that out."""
        world, rest, size = self._cluster.world, _FIRST_PAUSE, _TOGETHER
        while True:
            outcomes_until = time.monotonic() + _LONGEST_REST
            while self._outbox.waiting and time.monotonic() < outcomes_until:
                await world.sleep(_PACE)
            with self._here():
                if not self._kept:
                    self._sender, self._due = None, []
                    return
                claims = self._take(size)
            deadline = time.monotonic() + _ROUND
            pauses = await world.together([self._send(claim, deadline) for claim in claims])
            with self._here():
                for claim, pause in zip(claims, pauses):
                    if claim.name in self._kept:
                        heapq.heappush(self._due, (time.monotonic() + (pause or 0.0), claim.name))
            if claims and all(pause is None for pause in pauses):
                await world.sleep(rest)
                rest, size = min(2 * rest, _LONGEST_REST), 1
            else:
                await world.sleep(_PACE)
                rest, size = _FIRST_PAUSE, _TOGETHER

    def _take(self, most: int) -> list[_Claim]:
        claims: list[_Claim] = []
        now = time.monotonic()
        while self._due and self._due[0][0] <= now and len(claims) < most:
            if claim := self._kept.get(heapq.heappop(self._due)[1]):
                claims.append(claim)
        return claims

    async def _send(self, claim: _Claim, deadline: float) -> float | None:
        """Returns after how many seconds to ask again if the claim is still kept, or None if the cluster has not decided."""
        if claim.name not in self._kept:
            return 0.0
        if time.monotonic() >= deadline:
            return None
        try:
            pause = await self._ask(claim, deadline)
        except Refused as e:
            if is_temporary(e):
                return None
            self._drop(claim, f"the cluster refuses that ({e})")
            return 0.0
        if not pause:
            self._kept.pop(claim.name, None)
        return pause

    def _drop(self, claim: _Claim, why: str) -> None:
        if self._kept.pop(claim.name, None):
            self._log([claim], why)

    async def _ask(self, claim: _Claim, deadline: float) -> float:
        """Returns after how many seconds to ask again, or 0 if that is not needed."""
        if time.monotonic() >= self._abandons_from:
            try:
                return await self._abandon_through_proxy(claim, deadline)
            except Refused as e:
                if not _is_older(e) and not _proxy_lacks_route(e):
                    raise
                self._abandons_from = time.monotonic() + _OLD_CLUSTER
        if claim.repeatable and time.monotonic() < claim.until:
            await self._reserve_and_release(claim.reserve, min(deadline, claim.until))
        else:
            self._drop(claim, "the cluster needs an upgrade for that, or its proxy must let abandon pass")
        return 0.0

    async def _abandon_through_proxy(self, claim: _Claim, deadline: float) -> float:
        """Tells a proxy that lacks the route from one that has no node to send to, which may answer 404 as well.
        It asks with a reserve without a key, which every node refuses."""
        try:
            return await self._abandon(claim, deadline)
        except Refused as e:
            if not _proxy_lacks_route(e):
                raise
        keyless = Tracked(key="", attemptId=claim.name)
        keyless.giving_back = True
        try:
            await self._cluster.nodes.call("reserve", keyless, deadline, _unclaimed_at)
        except Refused as e:
            if is_temporary(e) or _proxy_lacks_route(e):
                raise refused("idempotency_unavailable", "the proxy reaches no node") from None
        return await self._abandon(claim, deadline)  # the nodes may have returned just now

    async def _abandon(self, claim: _Claim, deadline: float) -> float:
        now = await self._cluster.nodes.call("abandon", claim.body(), deadline, _unclaimed_at)
        reserve = claim.reserve
        if now is None:
            return 0.0
        if reserve.undated:
            reserve.undated, reserve.latest = False, max(reserve.latest, (now + _UNDATED).isoformat(timespec="milliseconds").replace("+00:00", "Z"))
        latest = log_time(reserve.latest)
        if latest is None or now > latest:
            return 0.0
        # The reserve may still arrive. That is likeliest at once, when its caller has just left.
        pause, claim.pause = claim.pause, min(4 * claim.pause, _LONGEST_PAUSE)
        return min(pause, (latest - now).total_seconds() + _PACE)

    async def _reserve_and_release(self, reserve: Tracked, deadline: float) -> None:
        """A cluster without abandon names the token only to a reserve."""
        again = Tracked({name: value for name, value in reserve.items() if name != "sentKey"})
        again.giving_back = True
        try:
            told, _ = await self._cluster.reserve(again, deadline, 0.0)
            if told["outcome"] == "reserved":
                op, outcome = ("doubt", "doubted") if told.get("redrives") else ("release", "released")
                await self._cluster.settle(op, outcome, {"key": told["record"]["key"], "token": told["token"], "reason": _REASON}, deadline)
        except Refused as e:
            if is_temporary(e):  # any other refusal shows that the attempt holds nothing
                raise


def _is_older(error: Refused) -> bool:
    return error.code in ("upgrade_needed", "route_not_found") or error.code == "invalid_request" and "op must be" in str(error)


def _proxy_lacks_route(error: Refused) -> bool:
    return isinstance(error.__cause__, Stranger) and error.__cause__.status in (403, 404, 405)


def _unclaimed_at(answer: Answer) -> datetime | None:
    """Reads the response to an abandon. Returns the log time if the attempt held nothing."""
    try:
        outcome = answer.json()["outcome"]
    except (ValueError, KeyError, TypeError):
        outcome = None
    if outcome in ("released", "doubted"):
        return None
    now = log_time(answer.headers.get("Onced-Time"))
    if outcome != "unclaimed" or now is None:
        raise Unreadable(f"the response ({answer.status}) does not match this call")
    return now


@atexit.register
def _log_what_is_left() -> None:
    for queue in list(_queues):
        queue.give_up("the program ended")

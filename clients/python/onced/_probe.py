"""Asks the service that does the work what happened to a key: docs/reference/semantics.md, section 14."""

from __future__ import annotations

import copy
import logging
import random
import re
import time
from typing import Any, Awaitable, Callable, Dict, Mapping, Optional, Protocol, Union
from urllib.parse import quote, urlsplit

from ._given import check_client
from ._http import Http, Trust
from ._nodes import Nodes
from ._long_numbers import exact_json, parse_json
from ._results import result_of
from ._returns import Converter
from ._signals import raise_if_from_signal
from ._values import Duration, one_line, seconds
from .errors import Error, Refused, Uncertain, refused

Finding = Optional[Mapping[str, Any]]

log = logging.getLogger("onced")

_LARGEST = 3 << 19  # limit for the bytes of an answer, which may have a response of 1 MiB
_FIRST_PAUSE, _LONGEST_PAUSE = 0.05, 2.0  # pauses between questions are random, up to these limits
#: codes of errors that a retry does not change
_LASTING = ("invalid_request", "unauthorized", "forbidden", "idempotency_not_found")
_BARE_REFUSAL = re.compile(r"the service responded with \d{3} without ")  # how every guard begins the reason of such a doubt


class Cluster(Protocol):
    """What a probe needs of a cluster."""

    nodes: Nodes
    world: Any
    budget: float

    def doubted_for(self, token: str) -> float: ...

    async def get_with_log_time(self, key: str) -> tuple[Dict[str, Any], str]: ...

    async def resolve(self, key: str, token: str, verdict: str, actor: str, reason: str, **members: Any) -> Dict[str, Any]: ...


class Client(Protocol):
    """An Onced or an AsyncOnced."""

    @property
    def _cluster(self) -> Cluster: ...


class Probe:
    """Asks the service that does the work what happened to an uncertain key, and settles the
    key. A key is uncertain if its holder does not know the outcome or has died.

    ::

        @client.once(key="order:{id}", probe=Probe("http://shop/orders/by-key/{key}"))

    The service must know the work by the same key: pass it ``onced.attempt().key``.

    ask: a URL that answers 200 and ``{"verdict": "committed", "response": {"id": "ch_1"}}``, or
        a function that gets the record of the key and returns the same. The verdict is
        ``committed`` or ``failed`` (with an ``errorCode``) if the work has ended, and
        ``not_applied`` if it never started. Anything else, and every error, settles nothing.
        ``response`` is what callers get. ``"final": True`` means that the service will refuse
        the key from now on. With ``redrive_for`` it must hold for the record's ``effectId``,
        which is ``{effectId}`` in a URL.
    final_after: how long the holder's doubt must have been known before a ``not_applied`` that
        is not final counts. Choose the longest time in which a request that was sent can still
        take effect, plus the replication lag of the data that the service reads for its answer.
        It counts from this program's first question. By default such an answer never counts,
        because a key that is released too early runs twice.
    name: who settles the key, for the audit trail.
    headers: sent to the URL, such as credentials.
    client: the client that settles the key, with the role operator. By default it is the client
        that makes the call.
    """

    def __init__(self, ask: Union[str, Callable[[Dict[str, Any]], Union[Finding, Awaitable[Finding]]]], *, final_after: Duration = 0,
                 name: str = "a probe", headers: Optional[Mapping[str, str]] = None,
                 client: Optional[Client] = None) -> None:
        if not callable(ask) and urlsplit(ask).scheme not in ("http", "https"):
            raise ValueError(f"{ask!r} is neither a function nor a URL such as http://shop/orders/by-key/{{key}}")
        self.ask, self._name, self._headers, self._client = ask, one_line(name) or "a probe", headers or {}, client
        self._final_after = seconds(final_after)
        self._asked: Dict[str, str] = {}

    def of(self, key: str, caller: str) -> "Probe":
        """Returns the probe for a web request. It asks about the key that the caller sent.
        The caller's identity is the member ``caller`` of the record, or ``{caller}`` in the
        URL."""
        probe = copy.copy(self)
        probe._asked = {"key": key, "caller": caller}
        return probe

    @property
    def is_of_guard(self) -> bool:
        return bool(self._asked)

    def by(self, cluster: Cluster) -> Cluster:
        """Returns what settles the keys of cluster."""
        if self._client:
            check_client(self._client)
        by = self._client._cluster if self._client else cluster
        if by.nodes.path != cluster.nodes.path or type(by.world) is not type(cluster.world):
            raise ValueError("a probe's client must be of the same namespace and the same class as the client that makes the call")
        return by

    async def once(self, cluster: Cluster, key: str, patience: float) -> Dict[str, Any]:
        """Asks once, and returns the record of the key. Raises Uncertain with the reason if
        nothing was settled. Only the attempt that was there before the question is settled."""
        by = self.by(cluster)
        record, read_at = await by.get_with_log_time(key)
        if record["status"] != "uncertain":
            return record
        if not record.get("token"):
            raise refused("forbidden", "a probe settles keys: its credentials need the role operator")
        age = by.doubted_for(record["token"]) if record.get("doubtedAt") else 0.0
        after_refusal = record.get("unbound") or _BARE_REFUSAL.match(record.get("doubtReason", ""))
        if self.is_of_guard and after_refusal and read_at and read_at < record.get("leaseExpiresAt", ""):
            raise Uncertain(f"{key}: after a refusal, the service is asked only when the lease has ended", key=key)
        try:
            found = dict(await self._question(by.world, {**record, **self._asked}, time.monotonic() + patience) or {})
        except Exception as e:
            raise_if_from_signal(e)
            raise Uncertain(f"{key}: the service does not say what became of it: {str(e) or type(e).__name__}", key=key) from e
        why = self._doubts(found, record, age)
        if why:
            raise Uncertain(f"{key}: {why}", key=key)
        return await self._judge(by, record, found)

    async def until_known(self, cluster: Cluster, key: str, patience: float) -> Optional[Dict[str, Any]]:
        """Asks until the key is settled or patience has passed, and at least once. Returns
        the record, or None if the outcome is still not known."""
        until, pause = time.monotonic() + patience, _FIRST_PAUSE
        while True:
            try:
                return await self.once(cluster, key, max(until - time.monotonic(), cluster.budget))
            except Error as e:
                rest, pause = random.uniform(0, pause), min(2 * pause, _LONGEST_PAUSE)
                if e.code in _LASTING or time.monotonic() + rest >= until:
                    log.warning("a key is in doubt, and its probe could not settle it: %s", e)
                    return None
            await cluster.world.sleep(rest)

    async def _question(self, world: Any, record: Dict[str, Any], deadline: float) -> Finding:
        if callable(self.ask):
            told: Finding = await world.answer(self.ask(record), deadline)
            return told
        where = self.ask
        for name in ("key", "caller", "effectId"):
            value = record.get(name, "")
            if f"{{{name}}}" in where and (re.search(r"[/\\]", value) or not value.strip(".")):
                raise ValueError(f"the {name} {value!r} would lead to another place")
            where = where.replace(f"{{{name}}}", quote(value, safe=""))
        url = urlsplit(where)
        # An older answer may be wrong by now.
        headers = {**self._headers, "Accept": "application/json", "Cache-Control": "no-cache"}
        http = Http(world, Trust(None, None))
        try:
            path = (url.path or "/") + (url.query and "?" + url.query)
            answer = await http.send("GET", f"{url.scheme}://{url.netloc}", path, headers, b"", deadline)
        finally:
            http.close()
        if answer.status != 200 or len(answer.body) > _LARGEST:
            raise ValueError(f"it returned {answer.status}, with {len(answer.body)} bytes")
        found: Dict[str, Any] = parse_json(answer.body)
        if answer.headers.get("Age", "0") != "0" and found["verdict"] != "committed":
            raise ValueError("its response comes from a cache, and may be stale: turn off caching for the path")
        return found

    def _doubts(self, found: Dict[str, Any], record: Dict[str, Any], age: float) -> Optional[str]:
        """Returns why a finding does not settle the record, or None. If the service does not
        know the key, it may still get the request: the request can be in progress, or the
        holder may be about to send it. And if there was an earlier attempt, the service may
        mean that one when it says failed."""
        verdict, what = found.get("verdict"), "the service has no trace of it yet"
        if verdict == "committed" or verdict == "failed" and record["attempt"] == 1:
            return None
        if verdict == "failed":
            what = "the service may mean the attempt before, which failed"
        elif verdict != "not_applied":
            return "the service does not say what became of it"
        if found.get("final") is True:
            return None
        if record.get("redrives") or record.get("effectId") and verdict == "not_applied":
            return what + ", and that must hold for every attempt with its effect id: only a final response counts"
        if not record.get("doubtedAt"):
            return what + ", and its holder never said that it had stopped: only a final response counts"
        if self._final_after <= 0:
            return what + ", and it is not known for how long a request can be under way: see final_after"
        if age <= self._final_after:
            return what + ", and a request may still be under way"
        return None

    async def _judge(self, by: Cluster, record: Dict[str, Any], found: Dict[str, Any]) -> Dict[str, Any]:
        """Settles the attempt of the record. It does not set sure: before the lease has
        ended, only a person may release a key."""
        verdict, members = found["verdict"], {}  # type: str, Dict[str, Any]
        if verdict == "not_applied":
            members["expectedVersion"] = record["version"]
        elif verdict == "failed" and re.fullmatch(r"[ -~]{1,128}", str(found.get("errorCode", ""))):
            members["errorCode"] = str(found["errorCode"])
        if verdict != "committed" and record.get("effectId") and found.get("final") is True:
            members["allAttempts"] = True
        told = record["key"], record["token"], verdict, self._name, "the service says so"
        kept = result_of(found["response"], record.get("operation", ""), Converter(None)).members if "response" in found else {}
        if "response" in kept and verdict != "not_applied":
            try:
                return await by.resolve(*told, **members, response=exact_json(kept["response"]))
            except Refused as e:
                if e.code not in ("request_too_large", "invalid_request"):
                    raise
        return await by.resolve(*told, **members)  # the work was done: record it without the response

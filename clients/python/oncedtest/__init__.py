"""A cluster in memory, for unit tests of programs that use onced::

    import oncedtest

    cluster = oncedtest.Cluster()
    shop = Shop(cluster.client())
    shop.pay(order)
    cluster.advance("25h")  # the receipt is no longer replayed

It follows the rules of a namespace with the default policy (docs/SEMANTICS.md), without a
network. Only the test moves its clock. It supports the calls that clients make, including
probes and redrives, but not ``cancel`` and no other policies, and it does not redact.
"""

from __future__ import annotations

import json
import re
import secrets
import threading
import time
from dataclasses import dataclass
from datetime import datetime, timezone
from typing import Any, Dict, List, Mapping, Optional, Tuple

from onced import AsyncOnced, Onced, canonical
from onced._http import Answer
from onced._values import Duration, seconds

_DAY = 86400.0
_LINEAGE = "dev"  # of every cluster in memory
_STATUS = {"idempotency_key_missing": 400, "idempotency_key_invalid": 400, "idempotency_token_missing": 400, "invalid_request": 400,
           "idempotency_not_found": 404, "route_not_found": 404, "idempotency_key_expired": 410, "idempotency_key_conflict": 422,
           "idempotency_other_credentials": 422, "idempotency_stale_version": 412, "idempotency_unavailable": 503}


class _Refusal(Exception):
    def __init__(self, code: str, detail: str = "", **members: Any) -> None:
        super().__init__(code)
        self.code, self.members = code, dict(members, detail=detail)


@dataclass
class _Effect:
    """What the attempts of a claim with redriveFor share."""

    id: str
    since: float
    until: float
    redrives: int = 0


def _stamp(moment: float) -> str:
    return datetime.fromtimestamp(moment, timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%f")[:-3] + "Z"


def _after(moment: float, other: float) -> bool:
    return moment - other > 5e-7  # sums of floats are not exact


def _lease_of(body: Dict[str, Any]) -> float:
    return min(seconds(body.get("lease") or 30), 3600)


class _Record:
    """The state of one key."""

    def __init__(self) -> None:
        self.attempt = 0
        self.spent: List[str] = []  # attemptIds whose claim was released
        self.state = "released"  # pending, doubted, committed, failed or released
        self.unbound = True  # the next claim may be for another request
        self.outcome: Dict[str, Any] = {}
        self.whole = ("", "")  # with which outcomes are compared
        self.identity: Tuple[str, str] = ("", "")
        self.credentials = self.attempt_id = self.token = ""
        self.lease_ends = self.doubted = self.settled = self.ttl = 0.0
        self.ended = ""  # how the previous attempt ended
        self.effect: Optional[_Effect] = None
        self.named: Dict[str, str] = {}  # what tells an operator which request the attempt was

    def redriven(self) -> bool:
        return bool(self.effect and self.effect.redrives)

    def lease_left(self, now: float) -> float:
        return max(0.0, self.lease_ends - now) / 1.001

    def window(self) -> Dict[str, Any]:
        if not self.effect:
            return {}
        return {"redriveUntil": _stamp(self.effect.until), **({"redrives": self.effect.redrives} if self.redriven() else {})}

    def status(self, now: float) -> str:
        if self.state in ("committed", "failed") and now >= self.settled + self.ttl:
            return "expired"
        if self.state == "doubted" or self.state == "pending" and now >= self.lease_ends:
            return "uncertain"
        return self.state


class Cluster:
    """A cluster in memory. Threads can share it."""

    def __init__(self) -> None:
        self.down = False  #: set it to make the cluster answer every call as if it had no quorum
        self._lock = threading.Lock()  # guards all below
        self._now = float(int(time.time()))
        self._last_token = 0
        self._records: Dict[str, _Record] = {}
        self._caller, self._caller_in_use = "", False

    def client(self, **options: Any) -> Onced:
        """Returns a client of the cluster for blocking programs."""
        return Onced("http://127.0.0.1", transport=self, **{"lineage": _LINEAGE, **options})

    def async_client(self, **options: Any) -> AsyncOnced:
        """Returns a client of the cluster for asyncio programs."""
        return AsyncOnced("http://127.0.0.1", transport=self, **{"lineage": _LINEAGE, **options})

    def advance(self, by: Duration) -> None:
        """Moves the cluster's clock forward, so that leases and outcomes can expire. Clients
        use the real clock, and keep renewing the leases of work in progress."""
        with self._lock:
            self._now = round(self._now + max(0.0, seconds(by)), 6)

    def status(self, key: str) -> Optional[str]:
        """Returns pending, uncertain, committed, failed, expired or released, or None for a
        key that was never used."""
        with self._lock:
            record = self._records.get(key)
            return record.status(self._now) if record else None

    async def send(self, method: str, base: str, path: str, headers: Mapping[str, str], body: bytes, deadline: float) -> Answer:
        """Answers a call, so that a Cluster can be the transport of Onced and AsyncOnced."""
        sent = time.monotonic()
        if headers.get("Onced-Lineage", _LINEAGE) == _LINEAGE:
            status, told = self.answer(method, path, json.loads(body) if body else {})
        else:
            status, told = 421, {"status": 421, "code": "wrong_cluster", "title": "wrong_cluster", "applied": "no"}
        named = {"Onced-Node": "oncedtest", "Onced-Lineage": _LINEAGE, "Onced-Time": _stamp(self._now)}
        return Answer(status, named, json.dumps(told).encode(), sent)

    def close(self) -> None:
        """Does nothing, because there are no connections."""

    def answer(self, method: str, path: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        """Answers one call of the API."""
        _, _, _, _, op, key, *_ = (path.partition("?")[0] + "//").split("/")
        if op == "records":
            body = {"key": key}
        does = {"reserve": self._reserve, "commit": self._conclude, "fail": self._conclude, "release": self._release, "extend": self._extend,
                "doubt": self._doubt, "abandon": self._abandon, "resolve": self._resolve, "records": self._record}.get(op, self._namespace if not op else None)
        with self._lock:
            try:
                if self.down:
                    raise _Refusal("idempotency_unavailable", "there is no quorum", applied="no")
                if does is None:
                    raise _Refusal("route_not_found", f"oncedtest does not know {op}")
                return does(op, body)
            except _Refusal as e:
                status = _STATUS.get(e.code, 409)
                return status, {"status": status, "code": e.code, "title": e.code, **e.members}

    def _namespace(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        if body.get("caller", self._caller) != self._caller:
            self._caller, self._caller_in_use = body["caller"], False
        return 200, {"name": "default", "version": 1, "callerEpoch": 1, "callerInUse": self._caller_in_use,
                     "policy": {"caller": self._caller, "maxResponseBytes": 1 << 16}}

    def _reserve(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        key, attempt_id = body.get("key") or "", body["attemptId"]
        if not key.strip():
            raise _Refusal("idempotency_key_missing", "key is missing: send one that names this intent")
        if not re.fullmatch(r"[A-Za-z0-9._:-]{8,256}", key):
            raise _Refusal("idempotency_key_invalid", "a key has 8 to 256 letters, digits and . _ : -")
        window = seconds(body.get("redriveFor", 0))
        if "redriveFor" in body and not 1 <= window <= 30 * _DAY:
            raise _Refusal("invalid_request", "redriveFor is not from 1s to 720h")
        names = (key, *body.get("formerKeys", ()))
        key = next((name for name in names if name in self._records and self._records[name].state != "released"), key)
        record = self._records.setdefault(key, _Record())
        status = record.status(self._now)
        if status == "expired":
            raise _Refusal("idempotency_key_expired", verdict=record.state)
        identity = (body.get("requestHash") or canonical.digest(body.get("request")), body.get("operation", ""))
        if record.identity != identity and not (status == "released" and record.unbound):
            other = [what for what, old, new in zip(("another request", "another operation"), record.identity, identity) if old != new]
            raise _Refusal("idempotency_key_conflict", "the key was used with " + " and ".join(other))
        if status in ("committed", "failed"):
            if record.credentials != body.get("credentialHash", ""):
                raise _Refusal("idempotency_other_credentials")
            return 200, {"outcome": "replayed", "record": self._shown(key, record)}
        resumed = status != "released" and record.attempt_id == attempt_id
        if resumed and record.state == "doubted":
            raise _Refusal("idempotency_uncertain")
        if not resumed:
            if status == "uncertain" and not record.effect and not window:
                raise _Refusal("idempotency_uncertain", "nobody knows whether it was done")
            if attempt_id in record.spent:
                raise _Refusal("idempotency_attempt_spent")
            if status == "pending":
                # A client that waits tries again soon.
                raise _Refusal("idempotency_in_flight", retryAfterMs=10)
            if status == "uncertain":
                self._redrive(record, body, window)
            else:
                record.effect = self._effect_after(record, identity, body, window) if window else None
            self._caller_in_use |= bool(body.get("callerEpoch")) and not self._caller
            self._last_token = max(self._last_token + 1, int(self._now * 1e6))
            record.attempt, record.token, record.attempt_id = record.attempt + 1, str(self._last_token), attempt_id
            record.state, record.unbound, record.identity = "pending", False, identity
            record.credentials = body.get("credentialHash", "")
            record.ttl = seconds(body.get("ttl") or _DAY)
            record.named = {name: body[name] for name in ("sentKey", "correlationId") if body.get(name)}
        answer = self._lease(record, body)
        answer.update(outcome="reserved", token=record.token, attemptId=attempt_id, attempt=record.attempt, resumed=resumed, record=self._shown(key, record))
        if record.effect:
            answer.update(record.window(), effectId=record.effect.id)
        else:
            answer["exclusive"] = True
        if record.ended:
            answer["previousAttempt"] = {"attempt": record.attempt - 1, "ended": record.ended}
        return 201, answer

    def _effect_after(self, record: _Record, identity: Tuple[str, str], body: Dict[str, Any], window: float) -> _Effect:
        """Returns the effect of a new claim. It is the same after a release by the holder, which may have been wrong."""
        effect = record.effect
        if effect and record.ended == "released" and record.identity == identity:
            effect.until = min(effect.until, effect.since + window)
            if not _after(self._now + _lease_of(body), effect.until):
                return effect
        return _Effect(secrets.token_hex(16), self._now, self._now + window)

    def _redrive(self, record: _Record, body: Dict[str, Any], window: float) -> None:
        """Lets a reserve take over an uncertain key, by the rules of docs/redrive.md."""
        effect = record.effect
        if not effect or not window or record.credentials != body.get("credentialHash", ""):
            raise _Refusal("idempotency_uncertain", "it is not redriven: both attempts need redriveFor, and the same credentials")
        until = min(effect.until, effect.since + window)
        if _after(self._now + max(_lease_of(body), record.lease_left(self._now)), until):
            raise _Refusal("idempotency_uncertain", "it is not redriven: a lease would end after the window")
        if record.state == "doubted" and _after(record.doubted + min(2 ** effect.redrives, 60), self._now):
            raise _Refusal("idempotency_in_flight", "a retry after a pause redrives it: advance the clock", retryAfterMs=10)
        effect.until, effect.redrives, record.ended = until, effect.redrives + 1, "lapsed"
        record.spent = [*record.spent, record.attempt_id][-8:]

    def _lease(self, record: _Record, body: Dict[str, Any]) -> Dict[str, Any]:
        most = record.effect.until - self._now if record.effect and record.redriven() else _DAY
        if not _after(most, 0):
            raise _Refusal("idempotency_uncertain", "the window for redrives is over")
        record.lease_ends = max(record.lease_ends, self._now + min(_lease_of(body), most) * 1.001)
        left = round(1000 * min(record.lease_left(self._now), most))
        return {"leaseRemaining": f"{left}ms", "leaseRemainingMs": left}

    def _held(self, body: Dict[str, Any]) -> _Record:
        """Returns the record that the token belongs to."""
        if not body.get("token"):
            raise _Refusal("idempotency_token_missing", "send the token of the reserve")
        record = self._records.get(body["key"])
        if record is None or not record.attempt:
            raise _Refusal("idempotency_not_found")
        if record.token != body["token"]:
            raise _Refusal("idempotency_stale_token", "another attempt holds the key")
        return record

    def _conclude(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        record = self._held(body)
        outcome: Dict[str, Any] = {name: body[name] for name in ("response", "errorCode", "responseOmitted") if name in body}
        state = "committed" if op == "commit" else "failed"
        whole = (state, canonical.canonical(outcome))
        if len(json.dumps(outcome.get("response"), separators=(",", ":"), ensure_ascii=False).encode()) > 1 << 16:
            outcome = {"responseOmitted": True, **{name: v for name, v in outcome.items() if name == "errorCode"}}
        if record.state in ("committed", "failed"):
            if record.whole != whole:
                raise _Refusal("idempotency_already_settled", record=self._shown(body["key"], record))
        elif op == "fail" and record.redriven() and not body.get("allAttempts"):
            raise _Refusal("idempotency_uncertain", "an earlier attempt may have succeeded: see allAttempts")
        else:
            record.state, record.outcome, record.whole, record.settled = state, outcome, whole, self._now
            record.ttl = seconds(body.get("ttl") or record.ttl)
        return 200, {"outcome": state, "record": self._shown(body["key"], record)}

    def _unsettled(self, body: Dict[str, Any], of_released: str = "") -> _Record:
        record = self._held(body)
        if record.state in ("committed", "failed"):
            raise _Refusal("idempotency_already_settled", record=self._shown(body["key"], record))
        if record.state == "released" and of_released:
            raise _Refusal(of_released)
        return record

    def _release(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        record = self._unsettled(body)
        if record.state != "released":
            if record.redriven() if op == "release" else record.effect and not body.get("allAttempts"):
                raise _Refusal("idempotency_uncertain", "another attempt with the effect id may have run: see allAttempts")
            record.state, record.ended, record.unbound, record.lease_ends = "released", "released", bool(body.get("unbound")), 0.0
            record.spent = [*record.spent, record.attempt_id][-8:]
        return 200, {"outcome": "released", "record": self._shown(body["key"], record)}

    def _extend(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        record = self._unsettled(body, "idempotency_stale_token")
        if record.state == "doubted":
            raise _Refusal("idempotency_uncertain")
        return 200, {"outcome": "extended", **self._lease(record, body), "record": self._shown(body["key"], record)}

    def _doubt(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        record = self._unsettled(body, "idempotency_stale_token")
        if record.state != "doubted":
            record.state, record.doubted = "doubted", self._now
            record.named["doubtReason"] = body.get("reason", "")
        return 200, {"outcome": "doubted", "record": self._shown(body["key"], record)}

    def _abandon(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        for key in (body["key"], *body.get("formerKeys", ())):
            record = self._records.get(key)
            if record and record.attempt_id == body["attemptId"] and record.state in ("pending", "doubted", "released"):
                own = {"key": key, "token": record.token}
                may_have_run = record.state == "doubted" or record.state == "pending" and record.redriven()
                return self._doubt("doubt", own) if may_have_run else self._release("release", own)
        return 200, {"outcome": "unclaimed"}

    def _resolve(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        record, verdict = self._held(body), body["verdict"]
        under_way = record.state == "doubted" and verdict == "not_applied" and not body.get("sure") and self._now < record.lease_ends
        if under_way or record.status(self._now) == "pending":
            raise _Refusal("idempotency_in_flight", retryAfterMs=10)
        if verdict == "not_applied":
            ended = record.ended if record.state == "released" and not (record.effect and body.get("allAttempts")) else verdict
            self._release(op, body)
            record.ended = ended
        elif record.state != verdict or "response" in body or "errorCode" in body:
            self._conclude("commit" if verdict == "committed" else "fail", body)
        return 200, {"outcome": "resolved", "record": self._shown(body["key"], record)}

    def _record(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        if not body["key"]:
            return 200, {"records": [self._shown(key, record) for key, record in self._records.items()]}
        record = self._records.get(body["key"])
        if record is None or not record.attempt:
            raise _Refusal("idempotency_not_found")
        shown = dict(self._shown(body["key"], record), version=1, requestHash=record.identity[0])
        unsettled = record.state in ("pending", "doubted")
        shown.update({name: text for name, text in record.named.items() if unsettled or name == "correlationId"})
        if shown["status"] == "uncertain":
            shown["token"] = record.token
            if record.effect:
                shown["effectId"] = record.effect.id
                if _after(record.effect.until, self._now + record.lease_left(self._now)):
                    shown["redrivable"] = True
        if record.state == "doubted":
            shown["doubtedAt"] = "some time ago"
        return 200, shown

    def _shown(self, key: str, record: _Record) -> Dict[str, Any]:
        status = record.status(self._now)
        shown = {"key": key, "status": status, "operation": record.identity[1], "attempt": record.attempt, **record.window()}
        if record.state in ("committed", "failed"):
            shown.update({name: v for name, v in record.outcome.items() if status != "expired" or name == "errorCode"})
        return shown


def serve() -> None:
    """Serves a cluster over HTTP, with POST /advance?by=25h, to compare it with the real
    state machine."""
    from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

    cluster = Cluster()

    class Handler(BaseHTTPRequestHandler):
        protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"] or 0))
            path, _, by = self.path.partition("?by=")
            status, told = 200, {}  # type: int, Dict[str, Any]
            if path == "/advance":
                cluster.advance(by)
            else:
                status, told = cluster.answer(self.command, path, json.loads(body or "{}"))
            data = json.dumps(told).encode()
            self.send_response(status)
            self.send_header("Content-Length", str(len(data)))
            self.end_headers()
            self.wfile.write(data)

        do_GET = do_POST

        def log_message(self, *_: Any) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    print(f"http://127.0.0.1:{server.server_port}", flush=True)
    server.serve_forever()

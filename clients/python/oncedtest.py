"""A cluster in memory, for unit tests of programs that use onced::

    import oncedtest

    cluster = oncedtest.Cluster()
    shop = Shop(cluster.client())
    shop.pay(order)
    cluster.advance("25h")  # the receipt is no longer replayed

It follows the rules of a namespace with the default policy (docs/SEMANTICS.md), without a
network. Only the test moves its clock. It supports the calls that clients make, including
probes, but not ``cancel`` and no other policies, and it does not redact.
"""

from __future__ import annotations

import json
import re
import threading
import time
from datetime import datetime, timezone
from typing import Any, Dict, List, Mapping, Optional, Tuple

from onced import AsyncOnced, Onced, canonical
from onced._http import Answer
from onced._values import Duration, seconds

_DAY = 86400.0
_STATUS = {"idempotency_key_missing": 400, "idempotency_key_invalid": 400, "idempotency_token_missing": 400, "invalid_request": 400,
           "idempotency_not_found": 404, "route_not_found": 404, "idempotency_key_expired": 410, "idempotency_key_conflict": 422,
           "idempotency_other_credentials": 422, "idempotency_stale_version": 412, "idempotency_unavailable": 503}


class _Refusal(Exception):
    def __init__(self, code: str, detail: str = "", **members: Any) -> None:
        super().__init__(code)
        self.code, self.members = code, dict(members, detail=detail)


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
        self.lease_ends = self.settled = self.ttl = 0.0
        self.ended = ""  # how the previous attempt ended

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
        self._now = time.time()
        self._last_token = 0
        self._records: Dict[str, _Record] = {}
        self._caller = ""

    def client(self, **options: Any) -> Onced:
        """Returns a client of the cluster for blocking programs."""
        return Onced("http://127.0.0.1", transport=self, **options)

    def async_client(self, **options: Any) -> AsyncOnced:
        """Returns a client of the cluster for asyncio programs."""
        return AsyncOnced("http://127.0.0.1", transport=self, **options)

    def advance(self, by: Duration) -> None:
        """Moves the cluster's clock forward, so that leases and outcomes can expire. Clients
        use the real clock, and keep renewing the leases of work in progress."""
        with self._lock:
            self._now += max(0.0, seconds(by))

    def status(self, key: str) -> Optional[str]:
        """Returns pending, uncertain, committed, failed, expired or released, or None for a
        key that was never used."""
        with self._lock:
            record = self._records.get(key)
            return record.status(self._now) if record else None

    async def send(self, method: str, base: str, path: str, headers: Mapping[str, str], body: bytes, deadline: float) -> Answer:
        """Answers a call, so that a Cluster can be the transport of Onced and AsyncOnced."""
        sent = time.monotonic()
        status, told = self.answer(method, path, json.loads(body) if body else {})
        stamp = datetime.fromtimestamp(self._now, timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%f")[:-3] + "Z"
        return Answer(status, {"Onced-Node": "oncedtest", "Onced-Time": stamp}, json.dumps(told).encode(), sent)

    def close(self) -> None:
        """Does nothing, because there are no connections."""

    def answer(self, method: str, path: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        """Answers one call of the API."""
        _, _, _, _, op, key, *_ = (path + "//").split("/")
        if op == "records":
            body = {"key": key}
        does = {"reserve": self._reserve, "commit": self._conclude, "fail": self._conclude, "release": self._release, "extend": self._extend,
                "doubt": self._doubt, "resolve": self._resolve, "records": self._record}.get(op, self._namespace if not op else None)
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
        self._caller = body.get("caller", self._caller)
        return 200, {"name": "default", "version": 1, "callerEpoch": 1, "policy": {"caller": self._caller, "maxResponseBytes": 1 << 16}}

    def _reserve(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        key, attempt_id = body.get("key") or "", body["attemptId"]
        if not key.strip():
            raise _Refusal("idempotency_key_missing", "key is missing: send one that names this intent")
        if not re.fullmatch(r"[A-Za-z0-9._:-]{8,256}", key):
            raise _Refusal("idempotency_key_invalid", "a key has 8 to 256 letters, digits and . _ : -")
        record = self._records.setdefault(key, _Record())
        status = record.status(self._now)
        if status == "expired":
            raise _Refusal("idempotency_key_expired", verdict=record.state)
        identity = (body.get("requestHash") or canonical.digest(body.get("request")), body.get("operation", ""))
        if record.identity != identity and not (status == "released" and record.unbound):
            raise _Refusal("idempotency_key_conflict", "the key was used for another request or operation")
        if status in ("committed", "failed"):
            if record.credentials != body.get("credentialHash", ""):
                raise _Refusal("idempotency_other_credentials")
            return 200, {"outcome": "replayed", "record": self._shown(key, record)}
        resumed = status != "released" and record.attempt_id == attempt_id
        if resumed and record.state == "doubted":
            raise _Refusal("idempotency_uncertain")
        if not resumed:
            if status == "uncertain":
                raise _Refusal("idempotency_uncertain", "nobody knows whether it was done")
            if attempt_id in record.spent:
                raise _Refusal("idempotency_attempt_spent")
            if status == "pending":
                # A client that waits tries again soon.
                raise _Refusal("idempotency_in_flight", retryAfterMs=10)
            self._last_token = max(self._last_token + 1, int(self._now * 1e6))
            record.attempt, record.token, record.attempt_id = record.attempt + 1, str(self._last_token), attempt_id
            record.state, record.unbound, record.identity = "pending", False, identity
            record.credentials = body.get("credentialHash", "")
            record.ttl = seconds(body.get("ttl") or _DAY)
        answer = self._lease(record, body.get("lease"))
        answer.update(outcome="reserved", token=record.token, attemptId=attempt_id, attempt=record.attempt, resumed=resumed, record=self._shown(key, record))
        if record.ended:
            answer["previousAttempt"] = {"attempt": record.attempt - 1, "ended": record.ended}
        return 201, answer

    def _lease(self, record: _Record, asked: Optional[str]) -> Dict[str, Any]:
        length = min(seconds(asked or 30), 3600)
        record.lease_ends = max(record.lease_ends, self._now + length * 1.001)
        left = round(1000 * (record.lease_ends - self._now) / 1.001)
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
        outcome = {name: body[name] for name in ("response", "errorCode", "responseOmitted") if name in body}
        state = "committed" if op == "commit" else "failed"
        whole = (state, canonical.canonical(outcome))
        if len(json.dumps(outcome.get("response"), separators=(",", ":"), ensure_ascii=False).encode()) > 1 << 16:
            outcome = {"responseOmitted": True, **{name: v for name, v in outcome.items() if name == "errorCode"}}
        if record.state in ("committed", "failed"):
            if record.whole != whole:
                raise _Refusal("idempotency_already_settled", record=self._shown(body["key"], record))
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
            record.state, record.ended, record.unbound, record.lease_ends = "released", "released", bool(body.get("unbound")), 0.0
            record.spent = [*record.spent, record.attempt_id][-8:]
        return 200, {"outcome": "released", "record": self._shown(body["key"], record)}

    def _extend(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        record = self._unsettled(body, "idempotency_stale_token")
        if record.state == "doubted":
            raise _Refusal("idempotency_uncertain")
        return 200, {"outcome": "extended", **self._lease(record, body.get("lease")), "record": self._shown(body["key"], record)}

    def _doubt(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        record = self._unsettled(body, "idempotency_stale_token")
        record.state = "doubted"
        return 200, {"outcome": "doubted", "record": self._shown(body["key"], record)}

    def _resolve(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        record, verdict = self._held(body), body["verdict"]
        under_way = record.state == "doubted" and verdict == "not_applied" and not body.get("sure") and self._now < record.lease_ends
        if under_way or record.status(self._now) == "pending":
            raise _Refusal("idempotency_in_flight", retryAfterMs=10)
        if verdict == "not_applied":
            ended = record.ended if record.state == "released" else verdict
            self._release(op, body)
            record.ended = ended
        elif record.state != verdict or "response" in body or "errorCode" in body:
            self._conclude("commit" if verdict == "committed" else "fail", body)
        return 200, {"outcome": "resolved", "record": self._shown(body["key"], record)}

    def _record(self, op: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        record = self._records.get(body["key"])
        if record is None or not record.attempt:
            raise _Refusal("idempotency_not_found")
        shown = dict(self._shown(body["key"], record), version=1)
        if shown["status"] == "uncertain":
            shown["token"] = record.token
        if record.state == "doubted":
            shown["doubtedAt"] = "some time ago"
        return 200, shown

    def _shown(self, key: str, record: _Record) -> Dict[str, Any]:
        status = record.status(self._now)
        shown = {"key": key, "status": status, "operation": record.identity[1], "attempt": record.attempt}
        if record.state in ("committed", "failed"):
            shown.update({name: v for name, v in record.outcome.items() if status != "expired" or name == "errorCode"})
        return shown


def serve() -> None:
    """Serves a cluster over HTTP, with POST /advance?by=25h, to compare it with the real
    state machine."""
    from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

    cluster = Cluster()

    class Handler(BaseHTTPRequestHandler):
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


if __name__ == "__main__":
    serve()

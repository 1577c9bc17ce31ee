"""G6: what the first caller gets. G8: what is recorded and replayed."""

from __future__ import annotations

import gzip
import json
import random
from datetime import datetime
from typing import Any

from harness.check import check
from harness.expect import equal, fresh, refused, replays, require
from harness.handler import Plan, Run
from harness.trial import Trial
from harness.wire import PATIENCE, Answer

TEXT, BINARY = [("Content-Type", "text/plain")], [("Content-Type", "application/pdf")]
COOKIES = [("Set-Cookie", "a=1; Path=/; HttpOnly"), ("Set-Cookie", "b=2; Expires=Wed, 01 Jan 2070 00:00:00 GMT")]

#: Answers that every guard records whole.
ANSWERS = {
    "receipt": Plan(201, [("Location", "/receipts/1"), ("X-Receipt", "a: b")], '{"to": "Zoë",  "sum": 1.10}'.encode()),
    "no content": Plan(204, body=b""),
    "empty": Plan(200, body=b""),
    "redirect": Plan(303, [("Location", "/thanks?for=1")], b""),
    "failure": Plan(402, body=b'{"error": "declined"}'),
    "bytes": Plan(200, BINARY, bytes(range(256))),
    "a header twice": Plan(200, [("X-Receipt", "2"), ("X-Receipt", "1")], b"{}"),
    "a header that is not ASCII": Plan(200, [("X-Receipt", "café")], b"{}"),
    "cookies": Plan(200, COOKIES, b"{}"),
    "secrets": Plan(200, [("X-Receipt", "Bearer " + "a1B2" * 10)], b'{"password": "p", "note": "Bearer %s"}' % (b"a1B2" * 10)),
    "stream": Plan(200, TEXT, b"line\n" * 2000, "stream"),
    "file": Plan(200, BINARY, b"%PDF" * 2000, "file"),
    "60 kB of text": Plan(200, TEXT, b"ab " * 20_000),
    "60 kB of text with a BOM": Plan(200, TEXT, ("\ufeff" + "é " * 20_000).encode()),
    "47 kB of bytes": Plan(200, BINARY, b"\xff\x00\x10" * 15_700),
}
LARGE = {"large": Plan(200, BINARY, random.Random(1).randbytes(1_000_000)), "large stream": Plan(200, TEXT, b"line\n" * 100_000, "stream")}


def own_headers(answer: Answer) -> dict[str, str | None]:
    """Returns the headers but for the guard's, and those that describe the plan's temporary file."""
    others = ("idempotent-replayed", "onced-outcome", "x-correlation-id", "etag", "last-modified", "content-disposition")
    return {name.lower(): answer.header(name) for name, _ in answer.end_to_end() if name.lower() not in others}


@check("G6", {**ANSWERS, **LARGE, "server error": Plan(503, [("Retry-After", "7")], b"{}"), "thrown": Plan(404, do="throw")})
def as_without_the_guard(t: Trial, plan: Plan) -> None:
    t.plan(plan)
    bare, first = fresh(t.send(path="/bare/pay", key=None), plan.status), fresh(t.send(), plan.status)
    equal("body", first.body, bare.body)
    equal("headers that differ", own_headers(first).items() ^ own_headers(bare).items(), set())
    equal("cookies", first.lines("Set-Cookie"), bare.lines("Set-Cookie"))


@check("G6")
def work_after_the_answer(t: Trial) -> None:
    """It neither delays the answer, nor changes the outcome when it fails."""
    t.plan(Plan(do="after"))
    t.script.may_end.clear()
    first = fresh(t.send())
    require(t.script.went_on.wait(PATIENCE), "the work after the answer never began")
    t.becomes("committed")
    t.script.release()
    replays(t.send(), first)
    t.ran(1)


@check("G6")
def error_right_after_the_answer(t: Trial) -> None:
    t.plan(Plan(body=b'"paid"', do="raise-after"))
    first, again = t.send(), t.send()
    t.ran(1)
    equal("the retry", (again.status, again.body), (201, b'"paid"'))
    if first.status:  # some frameworks close the connection, with or without a guard
        replays(again, first)


@check("G6", {"replay": {}, "conflict": {"body": b"[]"}, "missing key": {"key": None}}, only="middleware")
def outer_headers(t: Trial, request: dict[str, Any]) -> None:
    for origin, changes in ("https://a.test", {}), ("https://b.test", request):
        answer = t.send(headers={"Origin": origin}, **changes)
        equal("X-Frame-Options", answer.header("X-Frame-Options"), "DENY")
        equal("Access-Control-Allow-Origin", answer.header("Access-Control-Allow-Origin"), origin)
    t.ran(1)


@check("G6", {
    "Transfer-Encoding": Plan(200, [*TEXT, ("Transfer-Encoding", "chunked")], b"paid in full", "stream"),
    "Connection": Plan(200, [("Connection", "X-Hop"), ("X-Hop", "1"), ("Keep-Alive", "timeout=77")], b'"paid"'),
})
def hop_by_hop_header(t: Trial, plan: Plan) -> None:
    """A handler that passes on another service's response has such headers."""
    t.plan(plan)
    first, again = fresh(t.send(), 200), t.send()
    t.ran(1)
    equal("body", first.body, plan.body)
    replays(again, first)
    for name, answer in ("first answer", first), ("replay", again):
        framing = answer.lines("Transfer-Encoding") + answer.lines("Content-Length")
        require(len(framing) <= 1, f"the {name} is framed twice: {framing}")
    equal("the handler's headers in the replay", [line for line in again.headers if "x-hop" in str(line).lower() or line[1] == "timeout=77"], [])


@check("G8", {**ANSWERS, "250 kB of text": Plan(200, TEXT, b"ab " * 83_000), "180 kB of bytes": Plan(200, BINARY, b"\xff\x00\x10" * 60_000)})
def replay(t: Trial, plan: Plan) -> None:
    t.plan(plan)
    first, again = fresh(t.send(), plan.status), t.send()
    t.ran(1)
    replays(again, first)
    equal("cookies of the replay", again.lines("Set-Cookie"), [])
    equal("Onced-Response-Omitted", again.header("Onced-Response-Omitted"), None)


@check("G8", {accepted or "no header": accepted for accepted in (None, "identity", "br", "gzip;q=0, identity")})
def retry_does_not_accept_gzip(t: Trial, accepted: str | None) -> None:
    t.plan(Plan(200, [("Content-Encoding", "gzip")], gzip.compress(b'"paid"')))
    fresh(t.send(headers={"Accept-Encoding": "gzip"}), 200)
    again = t.send(headers={"Accept-Encoding": accepted})
    t.ran(1)
    equal("the replay", (again.header("Content-Encoding"), again.body), (None, b'"paid"'))


@check("G8")
def handler_is_offered_gzip_at_most(t: Trial) -> None:
    def best(run: Run) -> Plan:
        return Plan(headers=[("Content-Encoding", "br")] if "br" in (run.header("Accept-Encoding") or "") else [])

    t.plan(best)
    fresh(t.send(headers={"Accept-Encoding": "br, gzip"}))
    equal("encoding of the replay", t.send().header("Content-Encoding"), None)
    t.ran(1)


@check("G8", {"720h": (201, "720h", 720), "1h60m": (201, "1h60m", 2), "of a failure": (402, "72h", 72), "malformed": (201, "soon", 24), "too long": (201, "99999h", 24)})
def ttl_header(t: Trial, status: int, ttl: str, hours: int) -> None:
    t.plan(Plan(status, [("Onced-TTL", ttl)]))
    first, again = fresh(t.send(), status), t.send()
    replays(again, first)
    equal("Onced-TTL at the caller", (first.header("Onced-TTL"), again.header("Onced-TTL")), (None, None))
    created, expires = (datetime.fromisoformat(t.record()[name][:19]) for name in ("createdAt", "expiresAt"))
    equal("hours until the outcome expires", round((expires - created).total_seconds() / 3600), hours)


def resolve(t: Trial, verdict: str, **more: Any) -> Answer:
    t.plan(Plan(500), Plan())
    fresh(t.send(), 500)
    t.becomes("uncertain")
    decision = {"key": t.key, "token": t.record()["token"], "verdict": verdict, "actor": "conformance", "reason": "in the ledger"}
    t.service.namespace.call("POST", "/resolve", {**decision, **more})
    again = t.send()
    t.ran(1)
    return again


@check("G8", {
    "a body": ("committed", {"id": "ch_1"}, 200, {"id": "ch_1"}),
    "a body with a status member": ("committed", {"id": "ch_1", "status": 201}, 200, {"id": "ch_1", "status": 201}),
    "a status that is not HTTP's": ("committed", {"status": 1}, 200, {"status": 1}),
    "a whole answer": ("committed", {"status": 201, "headers": {"content-type": "application/json"}, "body": [1]}, 201, [1]),
    "a line break in a header": ("committed", {"status": 201, "headers": {"X-Note": "a\r\nb"}, "body": [1]}, 201, [1]),
    "a failure": ("failed", {"error": "declined"}, 422, {"error": "declined"}),
})
def resolved_with(t: Trial, verdict: str, response: Any, status: int, body: Any) -> None:
    again = resolve(t, verdict, response=response, **({"errorCode": "declined"} if verdict == "failed" else {}))
    equal("the replay", (again.status, again.header("Content-Type")), (status, "application/json"))
    equal("its body", json.loads(again.body), body)


@check("G8", {
    "in flight": ({}, 409, "idempotency_in_flight", True),
    "conflict": ({"body": b"[]"}, 422, "idempotency_key_conflict", False),
    "missing key": ({"key": None}, 400, "idempotency_key_missing", False),
})
def refusal(t: Trial, request: dict[str, Any], status: int, code: str, retryable: bool) -> None:
    t.hold()
    answer = t.duplicate(**request)
    refused(answer, status, code)
    problem = json.loads(answer.body)
    equal("retryable", problem["retryable"], retryable)
    equal("Stripe-Should-Retry", answer.header("Stripe-Should-Retry"), json.dumps(retryable))
    equal("has Retry-After", bool(answer.header("Retry-After")), retryable)
    equal("error", (problem["error"]["type"], problem["error"]["code"]), ("api_error" if retryable else "idempotency_error", code))
    equal("Cache-Control", answer.header("Cache-Control"), "no-store")
    require(t.record()["token"].encode() not in answer.body, "the refusal shows the holder's token")

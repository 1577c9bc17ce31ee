"""G4: what makes two requests the same. G5: nothing is claimed without the whole body."""

from __future__ import annotations

import json
from typing import Any

from harness.check import check
from harness.expect import equal, fresh, refused, replays, require
from harness.trial import BODY, Trial

Row = dict[str, Any]
FORM, BYTES = "application/x-www-form-urlencoded", "application/octet-stream"


def upload(boundary: str, media: str = "multipart/form-data; boundary=%s", content: str = "10") -> Row:
    body = f'--{boundary}\r\nContent-Disposition: form-data; name="f"; filename="f.txt"\r\n\r\n{content}\r\n--{boundary}--\r\n'
    return {"media": media % boundary, "body": body.encode()}


def uploads(media: str) -> tuple[Row, Row]:
    return upload("one", media), upload("other", media)


def both(member: str, one: Any, other: Any, **common: Any) -> tuple[Row, Row]:
    return {member: one, **common}, {member: other, **common}


SAME = {
    "order and white space in JSON": both("body", BODY, b'{ "to":"shop",\n"amount":10 }'),
    "spelling of numbers": both("body", b"[10, 0.5, 100]", b"[10.0, 5e-1, 1E2]"),
    "a float with 17 digits": both("body", b"[0.30000000000000004]", b"[ 0.30000000000000004 ]"),
    "escapes in JSON": both("body", '["é/😀"]'.encode(), b'["\\u00e9\\/\\ud83d\\ude00"]'),
    "+json": both("body", b'{"a":1,"b":2}', b'{"b":2,"a":1}', media="application/vnd.api+json"),
    "JSON with a charset": both("body", b'{"a":1,"b":2}', b'{"b":2,"a":1}', media="Application/JSON; charset=UTF-8"),
    "chunks": both("chunked", False, True),
    "boundary": uploads("multipart/form-data; boundary=%s"),
    "quoted boundary": uploads('multipart/form-data; boundary="%s"'),
    "charset before the boundary": uploads("multipart/form-data; charset=utf-8; boundary=%s"),
    "parameter after the boundary": uploads('multipart/related;boundary=%s; type="text/xml"'),
    "Boundary in capitals": uploads("Multipart/Form-Data; Boundary=%s"),
    "headers of one try": both("headers", {"X-Request-Id": "1", "User-Agent": "a"}, {"X-Request-Id": "2", "User-Agent": "b"}),
    "case of Host": both("headers", {"Host": "shop.test"}, {"Host": "SHOP.test"}),
    "an escape dropped": both("path", "/guarded/a%40b", "/guarded/a@b"),
    "an escape added": both("path", "/guarded/a@b", "/guarded/a%40b"),
    "case of an escape": both("path", "/guarded/caf%c3%a9", "/guarded/caf%C3%A9"),
    "a final slash added": both("path", "/guarded/pay", "/guarded/pay/"),
    "a final slash dropped": both("path", "/guarded/pay/", "/guarded/pay"),
}

DIFFERENT = {
    "amount": both("body", b'{"amount":10}', b'{"amount":11}'),
    "number and text": both("body", b"[10]", b'["10"]'),
    "order of a list": both("body", b"[1,2]", b"[2,1]"),
    "integers beyond 2^53": both("body", b"[9007199254740992]", b"[9007199254740993]"),
    "a member named __proto__": both("body", b'{"__proto__":{"a":1}}', b'{"__proto__":{"a":2}}'),
    "form": both("body", b"amount=10", b"amount=11", media=FORM),
    "bytes that are no text": both("body", b"\xff", b"\xfe", media=BYTES),
    "end of a long body": both("body", b"x" * 300_000 + b"1", b"x" * 300_000 + b"2", media=BYTES),
    "chunked bodies": both("body", b'{"amount":10}', b'{"amount":11}', chunked=True),
    "uploaded file": (upload("one"), upload("one", content="11")),
    "content type": both("media", "text/plain", "text/csv"),
    "method": both("method", "POST", "PUT"),
    "method override": both("headers", {}, {"X-HTTP-Method-Override": "DELETE"}),
    "path": both("path", "/guarded/pay", "/guarded/refund"),
    "long path": both("path", "/guarded/" + "p" * 200, "/guarded/" + "p" * 201),
    "an escaped slash": both("path", "/guarded/a%252Fb", "/guarded/a/b"),
    "query": both("path", "/guarded/pay?to=a", "/guarded/pay?to=b"),
    "account": both("headers", {"Stripe-Account": "acct_1"}, {"Stripe-Account": "acct_2"}),
    "host": both("headers", {"Host": "a.shop.test"}, {"Host": "b.shop.test"}),
    "amount and a final slash": ({}, {"path": "/guarded/pay/", "body": b"[11]"}),
}


@check("G4", SAME)
def same_request(t: Trial, one: Row, other: Row) -> None:
    first = fresh(t.send(**one))
    replays(t.send(**other), first)
    t.ran(1)


@check("G4", DIFFERENT)
def different_request(t: Trial, one: Row, other: Row) -> None:
    first = fresh(t.send(**one))
    refused(t.send(**other), 422, "idempotency_key_conflict")
    replays(t.send(**one), first)
    t.ran(1)


@check("G5", {
    "JSON": {"missing": 5},
    "a form that still parses": {"missing": 2, "media": FORM, "body": b"amount=1000"},
    "no byte of it": {"missing": 4, "media": BYTES, "body": b"data"},
    "chunks": {"missing": 9, "chunked": True, "media": BYTES},
})
def cut_body(t: Trial, request: Row) -> None:
    cut = t.send(**request)
    t.ran(0)
    require(cut.status in (0, 400), f"got {cut}, want 400 or a closed connection")
    t.becomes("absent")
    first = fresh(t.send())
    replays(t.send(), first)
    t.ran(1)


@check("G5", {"with its length": False, "in chunks": True})
def body_over_the_limit(t: Trial, chunked: bool) -> None:
    answer = t.send(media=BYTES, body=b"x" * (2**20 + 1), chunked=chunked)
    t.ran(0)
    if answer.status:  # a server that closes with unread bytes may lose its answer
        refused(answer, 413, "request_too_large")
    t.becomes("absent")


@check("G5", {
    "none": {"body": b"", "media": None},
    "bytes": {"body": bytes(range(256)), "media": BYTES},
    "exactly the limit": {"body": b"x" * 2**20, "media": BYTES},
    "an upload": upload("one"),
    "chunks": {"body": BODY, "media": BYTES, "chunked": True},
})
def handler_gets_the_body(t: Trial, request: Row) -> None:
    fresh(t.send(**request))
    equal("body", t.runs[0].body, request["body"])


@check("G5")
def handler_gets_json(t: Trial) -> None:
    fresh(t.send())
    equal("body", json.loads(t.runs[0].body), json.loads(BODY))

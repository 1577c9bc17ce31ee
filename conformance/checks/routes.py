"""G1: what is guarded. G12: the warning about what is not."""

from __future__ import annotations

import contextlib
import http.client
from typing import Any
from urllib.parse import urlsplit

from harness import wire
from harness.check import check
from harness.expect import equal, eventually, fresh, replays, require
from harness.trial import Trial

PATHS = ("/guarded/a/b/c", "/starred/pay", "/starred/a/b", "/orders/7/pay", "/orders/a%20b/pay")
SPELLINGS = (
    "/guarded/pay/", "/Guarded/pay", "/%67uarded/pay", "//guarded/pay", "/guarded//pay", "/./guarded/pay", "/guarded%2Fpay",
    "/guarded/pay;v=1", "/x/../guarded/pay", "/orders/7/pay/", "/orders/7/p%61y", "/ORDERS/7/PAY", "/orders/a%2Fb/pay", "/orders/a%0Ab/pay",
)


@check("G1", {path: path for path in PATHS})
def guarded(t: Trial, path: str) -> None:
    first, again = fresh(t.send(path=path)), t.send(path=path)
    t.ran(1)
    replays(again, first)


@check("G1", {path: path for path in PATHS}, setup="prefix")
def guarded_under_a_prefix(t: Trial, path: str) -> None:
    guarded(t, "/api" + path)


@check("G1", setup="prefix")
def operation_keeps_the_prefix(t: Trial) -> None:
    fresh(t.send(path="/api/guarded/pay"))
    equal("operation", t.record().get("operation"), "POST /api/guarded/pay")


@check("G1", {path: path for path in SPELLINGS})
def other_spelling(t: Trial, path: str) -> None:
    """The router may refuse it. If it reaches the handler, it must be guarded."""
    t.send(path=path)
    t.send(path=path)
    require(len(t.runs) <= 1, "the handler ran twice")


@check("G1", {
    "GET": {"method": "GET", "body": b""},
    "another path": {"path": "/bare/pay"},
    "no key": {"path": "/bare/pay", "key": None},
    "a malformed key": {"path": "/bare/pay", "key": "a, b"},
})
def passes(t: Trial, request: dict[str, Any]) -> None:
    for _ in range(2):
        equal("Idempotent-Replayed", fresh(t.send(**request)).header("Idempotent-Replayed"), None)
    t.ran(2)
    t.becomes("absent")


@check("G1", {path: path for path in ("/bare/a%2Fb", "/guarded/a;b", "/guarded/v1%2E2")}, only="middleware")
def odd_get_passes(t: Trial, path: str) -> None:
    passes(t, {"method": "GET", "body": b"", "path": path})


@check("G12", {"path": ("POST", "/bare"), "method": ("PATCH", "/guarded")})
def warns_of_an_unguarded(t: Trial, method: str, mount: str) -> None:
    t.start(t.namespace(caller="none"))

    def warnings() -> int:
        return sum("Idempotency-Key" in line for line in t.service.process.log().splitlines())

    before = warnings()
    fresh(t.send(method=method, path=mount + "/keyless", key=None))
    fresh(t.send(method="GET", path=mount + "/read", body=b""))
    equal("warnings about harmless requests", warnings() - before, 0)
    for number in range(1001, 1005):
        fresh(t.send(method=method, path=f"{mount}/refunds/{number}"))
    eventually(lambda: warnings() > before, "no warning names Idempotency-Key", 2)
    equal("warnings about one route", warnings() - before, 1)
    require(t.key not in t.service.process.log(), "the log shows the key")


@check("G1", {
    "first": ("POST", ["PUT, GET"]), "last": ("POST", ["get,delete"]), "two lines": ("POST", ["GET", "PUT"]), "of a PATCH": ("PATCH", ["PUT, PUT"]),
}, setup="no post")
def several_overrides(t: Trial, method: str, values: list[str]) -> None:
    for key, name in ("@", "X-HTTP-Method-Override"), (None, "X-Method-Override"):
        request = t.request(method=method, key=key)
        request.headers += [(name, value) for value in values]
        answer = wire.exchange(t.service.url, request)
        equal("the response", (answer.status, answer.code), (400, "invalid_request"))
    t.ran(0)


@check("G1", setup="no post")
def several_unguarded_overrides_pass(t: Trial) -> None:
    fresh(t.send(key=None, media="text/plain", headers={"X-HTTP-Method-Override": "PATCH, GET,"}))
    t.ran(1)


def survives_a_refused_upload(t: Trial, path: str, chunked: bool) -> bool:
    """Reports whether the connection serves the next request, or announces that it will not."""
    form = b'--b\r\nContent-Disposition: form-data; name="f"; filename="f"\r\n\r\n' + b"x" * 2_000_000 + b"\r\n--b--\r\n"
    upload = t.request(path, key=None, media="multipart/form-data; boundary=b", headers={"X-Refuse": "true"}, body=form, chunked=chunked)
    following = t.request(path, key=None, media="text/plain", headers={"X-Refuse": "true"})

    with contextlib.suppress(ConnectionError), wire.begin(t.service.url, upload) as connection, http.client.HTTPResponse(connection) as refusal:
        refusal.begin()
        refusal.read()
        equal("status of the upload", refusal.status, 401)
        if refusal.will_close:
            return True
        connection.sendall(following.encode(urlsplit(t.service.url).netloc))
        return wire.finish(connection).status == 401
    return False


@check("G1", {"with a length": False, "chunked": True}, setup="no post")
def next_request_after_a_refused_upload(t: Trial, chunked: bool) -> None:
    """Some servers close the connection without a guard too: gunicorn 27 always, and Hono's if the machine is busy."""
    survives = any(survives_a_refused_upload(t, "/guarded/pay", chunked) for _ in range(5))
    require(survives or not survives_a_refused_upload(t, "/bare/pay", chunked), "the next request is lost, but only behind the guard")


@check("G12", setup="no post")
def warns_of_json_where_post_is_not_guarded(t: Trial) -> None:
    """No other check of this set-up lets JSON pass."""
    def warnings() -> int:
        return sum("with JSON" in line and "add POST to methods" in line for line in t.service.process.log().splitlines())

    fresh(t.send(path="/guarded/pay", key=None, media="text/plain"))
    fresh(t.send(path="/guarded/pay", method="PUT"))
    fresh(t.send(path="/bare/pay", key=None))
    equal("warnings about harmless requests", warnings(), 0)

    for number in range(1001, 1004):
        fresh(t.send(path=f"/orders/{number}/pay", key=None))
    fresh(t.send(path="/starred/pay", key=None, media="application/vnd.api+JSON; charset=utf-8"))
    eventually(lambda: warnings() >= 2, "fewer than 2 warnings about JSON")
    equal("warnings about two routes", warnings(), 2)

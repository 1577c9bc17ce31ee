"""The rules for features that only some guards have: keys in bodies, cookies, signers, operations, webhooks, gRPC-Web and slow uploads."""

from __future__ import annotations

import gzip
import hmac
import json
import secrets
import socket
import time
import uuid
import zlib
from collections.abc import Callable
from typing import Any

from harness import wire
from harness.check import Check, check
from harness.expect import equal, fresh, refused, replays
from harness.guard import WEBHOOK_SECRET, Guard
from harness.handler import Plan, own_refusal
from harness.trial import BODY, Trial

Row = dict[str, Any]
UNACKNOWLEDGED = (503, "webhook_not_acknowledged")


def call(key: str) -> bytes:
    return json.dumps({"variables": {"key": key}}).encode()


def encoded(coding: str, body: bytes) -> Row:
    return {"body": body, "headers": {"Content-Encoding": coding}}


@check("G3", {
    "gzip": lambda key: encoded("gzip", gzip.compress(call(key))),
    "deflate": lambda key: encoded("deflate", zlib.compress(call(key))),
    "a form": lambda key: {"body": b"variables%5Bkey%5D=" + key.encode(), "media": "application/x-www-form-urlencoded"},
}, setup="body key", extra=True)
def key_in_the_body(t: Trial, request: Callable[[str], Row]) -> None:
    first, again = (t.send(key=None, **request(t.key)) for _ in range(2))
    t.ran(1)
    replays(again, fresh(first))
    t.becomes("committed")


@check("G3", {
    "a batch": (lambda key: {"body": b"[%s]" % call(key)}, 400, "idempotency_key_invalid"),
    "an unknown encoding": (lambda key: encoded("br", b"\x0b\x01\x80"), 400, "invalid_request"),
    "too large once decoded": (lambda key: encoded("gzip", gzip.compress(call(key) + b" " * 2**20)), 413, "request_too_large"),
}, setup="body key", extra=True)
def key_cannot_be_guarded(t: Trial, request: Callable[[str], Row], status: int, code: str) -> None:
    refused(t.send(key=None, **request(t.key)), status, code)
    t.ran(0)


@check("G3", {"a batch": {"body": b'[{"query": "q"}]'}, "gzip": encoded("gzip", gzip.compress(b"{}"))}, setup="body key", extra=True)
def body_without_a_key(t: Trial, request: Row) -> None:
    for _ in range(2):
        fresh(t.send(key=None, **request))
    equal("the handler's bodies", [run.body for run in t.runs], [request["body"]] * 2)


def signed(signer: str) -> Row:
    return {"headers": {"Signature-Input": f'sig1=("@path");keyid="{signer}"', "Signature": f"sig1=:{secrets.token_hex(8)}:"}}


@check("G2", setup="guessed", extra=True)
def only_the_signer_gets_the_replay(t: Trial) -> None:
    first = fresh(t.send(user=None, **signed("north")))
    for other in signed("south"), {}:
        refused(t.send(user=None, **other), 422, "idempotency_other_credentials")
    replays(t.send(user=None, **signed("north")), first)
    t.ran(1)


def cookies(line: str, **headers: str) -> Row:
    return {"user": None, "headers": {"Cookie": line, **headers}}


@check("G2", {name: name for name in ("id", "basket", ".AspNet.Cookies", "_gateway_session")}, setup="guessed", extra=True)
def cookie_tells_customers_apart(t: Trial, name: str) -> None:
    first = fresh(t.send(**cookies(f"theme=dark; {name}=ann; _ga_X1Y2Z3=1; __cf_bm=1")))
    other = t.send(**cookies(f"theme=dark; {name}=bob; _ga_X1Y2Z3=1; __cf_bm=1"))
    refused(other, 422, "idempotency_other_credentials")
    equal("the refusal advises a new key", b"new key" in other.body, False)
    replays(t.send(**cookies(f"_ga_X1Y2Z3=2; {name}=ann; theme=dark; AWSALB=2; csrftoken=2; OptanonConsent=2")), first)
    t.ran(1)


@check("G2", {"Authorization": ("@", {"Authorization": "Bearer ann"}), "a random key": ("", {})}, setup="guessed", extra=True)
def unknown_cookie_may_change_beside(t: Trial, key: str, headers: dict[str, str]) -> None:
    key = key or str(uuid.uuid4())
    first = fresh(t.send(key=key, **cookies("seen=1; session=ann", **headers)))
    replays(t.send(key=key, **cookies("seen=2; session=ann", **headers)), first)
    refused(t.send(key=key, **cookies("seen=1; session=bob", **headers)), 422, "idempotency_other_credentials")
    t.ran(1)


@check("G4", setup="guessed", extra=True)
def host_counts_by_default(t: Trial) -> None:
    first = fresh(t.send(headers={"Host": "north.test"}))
    refused(t.send(headers={"Host": "south.test"}), 422, "idempotency_key_conflict")
    replays(t.send(headers={"Host": "north.test"}), first)
    t.ran(1)


@check("G4", {
    "a placeholder": ("/orders/1/pay", {"path": "/orders/2/pay"}),
    "the rest of the path": ("/guarded/1/pay", {"path": "/guarded/1/refund"}),
    "the method": ("/orders/1/pay", {"path": "/orders/1/pay", "method": "DELETE"}),
}, setup="operation", extra=True)
def operation_does_not_hide(t: Trial, path: str, other: Row) -> None:
    first = fresh(t.send(path=path))
    refused(t.send(**other), 422, "idempotency_key_conflict")
    replays(t.send(path=path.replace("1", "%31") + "/"), first)
    t.ran(1)


def delivery(t: Trial, query: str = "", app: str = "") -> Row:
    signature = hmac.new(WEBHOOK_SECRET.encode(), BODY, "sha256").hexdigest()
    headers = {"X-GitHub-Delivery": t.key, "X-GitHub-Hook-ID": app or None, "X-Hub-Signature-256": "sha256=" + signature}
    return {"path": "/bare/hook" + query, "key": None, "headers": headers}


@check("G4", setup="webhook", extra=True)
def webhook_for_another_app(t: Trial) -> None:
    first = fresh(t.send(**delivery(t, app="101")))
    refused(t.send(**delivery(t, app="102")), *UNACKNOWLEDGED)
    replays(t.send(**delivery(t, app="101")), first)
    t.ran(1)


@check("G4", setup="webhook", extra=True)
def webhook_with_another_query(t: Trial) -> None:
    t.plan(own_refusal(429), Plan())
    fresh(t.send(**delivery(t)), 429)
    first = fresh(t.send(**delivery(t, "?version=new")))
    refused(t.send(**delivery(t)), *UNACKNOWLEDGED)
    replays(t.send(**delivery(t, "?version=new")), first)
    t.ran(2)


GRPC_WEB = "application/grpc-web+proto"
MESSAGE = b"\0\0\0\0\2\x08\7"


def grpc_web(messages: bytes, status: int | None) -> Plan:
    trailers = b"" if status is None else b"\x80\0\0\0\x11grpc-status:%3d\r\n" % status
    return Plan(200, [("Content-Type", GRPC_WEB)], messages + trailers)


@check("G7", {
    "ok": (MESSAGE, 0, "committed"),
    "invalid_argument": (b"", 3, "failed"),
    "unauthenticated": (b"", 16, "uncertain"),
    "resource_exhausted": (b"", 8, "uncertain"),
    "canceled": (b"", 1, "uncertain"),
    "an error after a message": (MESSAGE, 16, "uncertain"),
    "none": (MESSAGE, None, "uncertain"),
}, extra=True)
def grpc_status(t: Trial, messages: bytes, status: int | None, outcome: str) -> None:
    t.plan(grpc_web(messages, status))
    fresh(t.send(media=GRPC_WEB, body=MESSAGE), 200)
    t.becomes(outcome)


@check("G5", waits=True, extra=True)
def upload_that_keeps_moving(t: Trial) -> None:
    seconds, part = 32, b"x" * 2000
    with wire.begin(t.service.url, t.request(body=part * seconds, media="image/jpeg", missing=len(part) * seconds), more=True) as connection:
        for _ in range(seconds):
            time.sleep(1)
            connection.sendall(part)
        fresh(wire.finish(connection))


@check("G5", waits=True, extra=True)
def upload_that_stops(t: Trial) -> None:
    with wire.begin(t.service.url, t.request(missing=1), more=True) as connection:
        connection.settimeout(30 + wire.PATIENCE)
        connection.recv(1, socket.MSG_PEEK)
        answer = wire.finish(connection)
    refused(answer, 408, "request_timeout")
    equal("retryable", json.loads(answer.body)["retryable"], True)
    fresh(t.send())


#: For records that these features write: the set-up, the request, what the handler does, and the
#: error that a retry gets after an upgrade from 0.1.0 and after a downgrade to it. None stands for a
#: replay, which every retry gets beside later releases.
ACROSS_VERSIONS: dict[str, tuple[str, Callable[[Trial], Row], Plan, Any, Any]] = {
    "a signed request": ("guessed", lambda t: signed("north"), Plan(), None, (422, "idempotency_other_credentials")),
    "a webhook": ("webhook", delivery, Plan(), None, None),
    "a webhook with a query": ("webhook", lambda t: delivery(t, "?a=1"), Plan(), UNACKNOWLEDGED, UNACKNOWLEDGED),
    "gRPC-Web": ("plain", lambda t: {"media": GRPC_WEB, "body": MESSAGE}, grpc_web(MESSAGE, 0), None, None),
    "a key in a JSON body": ("body key", lambda t: {"key": None, "body": call(t.key)}, Plan(), None, None),
}

#: Requests of which 0.9.0 compared less: the set-up, the request, and how such a release may refuse its retry.
COMPARED_MORE: dict[str, tuple[str, Callable[[Trial], Row], tuple[int, str]]] = {
    "a cookie with any name": ("guessed", lambda t: cookies("id=ann; theme=dark"), (422, "idempotency_other_credentials")),
    "a host name": ("guessed", lambda t: {"headers": {"Host": "north.test"}}, (422, "idempotency_key_conflict")),
    "an operation": ("operation", lambda t: {"path": "/orders/1/pay"}, (422, "idempotency_key_conflict")),
    "a webhook for an app": ("webhook", lambda t: delivery(t, app="101"), UNACKNOWLEDGED),
}


def with_release(release: Guard, version: str) -> list[Check]:
    checks = [
        Check("release", f"{step}: {name}", across_versions, (release, step == "upgrade", request, plan, error if version == "0.1.0" else None), setup)
        for name, (setup, request, plan, *errors) in ACROSS_VERSIONS.items()
        for step, error in zip(("upgrade", "downgrade"), errors)
    ]
    for name, (setup, request, refusal) in COMPARED_MORE.items():
        checks.append(Check("release", f"upgrade: {name}", across_versions, (release, True, request, Plan(), None), setup))
        checks.append(Check("release", f"downgrade: {name}", replayed_or_refused, (release, request, refusal), setup))
    return [*checks, Check("release", "upgrade: a released webhook with a query", released_webhook, (release,), "webhook")]


def across_versions(t: Trial, release: Guard, upgrade: bool, request: Callable[[Trial], Row], plan: Plan, error: tuple[int, str] | None) -> None:
    t.plan(plan)
    services = [release.service(t.setup), t.service]
    first, again = (t.send(to=service, **request(t)) for service in (services if upgrade else reversed(services)))
    fresh(first, plan.status)
    t.ran(1)
    if error:
        refused(again, *error)
    else:
        replays(again, first)


def replayed_or_refused(t: Trial, release: Guard, request: Callable[[Trial], Row], refusal: tuple[int, str]) -> None:
    first, again = fresh(t.send(**request(t))), t.send(to=release.service(t.setup), **request(t))
    t.ran(1)
    if again.status == first.status:
        replays(again, first)
    else:
        refused(again, *refusal)


def released_webhook(t: Trial, release: Guard) -> None:
    t.plan(own_refusal(429), Plan())
    fresh(t.send(to=release.service(t.setup), **delivery(t, "?a=1")), 429)
    first = fresh(t.send(**delivery(t, "?a=1")))
    replays(t.send(**delivery(t, "?a=1")), first)
    t.ran(2)

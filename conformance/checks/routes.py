"""G1: what is guarded. G12: the warning about what is not."""

from __future__ import annotations

from typing import Any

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

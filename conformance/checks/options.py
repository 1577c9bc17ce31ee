"""What the options of a guard do: its paths (G1), its key header (G3, G12) and omitted responses (G8)."""

from __future__ import annotations

import json
from typing import Any

from harness.check import check
from harness.expect import equal, eventually, fresh, refused, replays, require
from harness.handler import Plan
from harness.trial import Trial


def keyed(t: Trial, **request: Any) -> dict[str, Any]:
    return {"key": None, "headers": {"X-Order-Key": t.key}, **request}


def logged(t: Trial, words: str) -> int:
    return sum(words.lower() in line.lower() for line in t.service.process.log().splitlines())


@check("G1", {path: path for path in ("/bare/orders/7:capture", "/bare/v2/7.json", "/bare/items/7/pay")}, setup="options")
def placeholder(t: Trial, path: str) -> None:
    first, again = fresh(t.send(**keyed(t, path=path))), t.send(**keyed(t, path=path))
    t.ran(1)
    replays(again, first)
    fresh(t.send(**keyed(t, path="/bare/orders/7:cancel")))


@check("G3", setup="options")
def key_in_the_named_header(t: Trial) -> None:
    first, again = fresh(t.send(**keyed(t, key="another-1"))), t.send(**keyed(t, key="another-2"))
    t.ran(1)
    replays(again, first)
    t.becomes("committed")


@check("G12", {name: name for name in ("X-Idempotency-Key", "PayPal-Request-Id")}, setup="options")
def warns_of_a_key_in(t: Trial, header: str) -> None:
    for _ in range(3):
        fresh(t.send(key=None, headers={header: t.key, "X-Request-Id": t.id}))
    t.ran(3)
    eventually(lambda: logged(t, header), f"no warning names {header}", 2)
    equal("warnings", (logged(t, header), logged(t, "X-Request-Id")), (1, 0))
    require(not logged(t, t.key), "the log shows the key")


@check("G8", {"committed": (201, "committed"), "failed": (402, "failed")}, setup="options")
def refuses_an_omitted_response(t: Trial, status: int, verdict: str) -> None:
    t.plan(Plan(status, body=b'"%s"' % (b"x" * 70_000)))
    fresh(t.send(**keyed(t)), status)
    again = t.send(**keyed(t))
    t.ran(1)
    refused(again, 409, "idempotency_duplicate")
    problem = json.loads(again.body)
    equal("verdict and retryable", (problem.get("verdict"), problem.get("retryable")), (verdict, False))
    equal("Onced-Response-Omitted", again.header("Onced-Response-Omitted"), "true")
    eventually(lambda: logged(t, "maxResponseBytes"), "no warning names maxResponseBytes", 2)


@check("G8", setup="options")
def an_empty_response_is_not_omitted(t: Trial) -> None:
    t.plan(Plan(200, body=b""))
    first = fresh(t.send(**keyed(t)), 200)
    replays(t.send(**keyed(t)), first)

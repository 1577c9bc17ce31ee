"""The rules B, C and D of docs/reference/gateway.md#what-every-guard-does, as far as HTTP shows them. deploys.py has D for functions."""

from __future__ import annotations

from typing import Any

from harness.check import check
from harness.expect import equal, eventually, fresh, refused, replays, require
from harness.handler import Plan
from harness.trial import Trial

from .options import logged
from .requests import FORM


@check("G7", {
    f"{label} with {status} at {path}": (Plan(status, do=do), path)
    for label, do in (("of an SDK", "sdk-error"), ("that an error handler maps", "mapped-error"))
    for status, path in ((429, "/guarded/pay"), (401, "/starred/pay"), (402, "/guarded/pay"))
}, only="middleware")
def rule_b_escaped_error(t: Trial, plan: Plan, path: str) -> None:
    t.plan(plan, Plan())
    first = t.send(path=path)
    require(first.status // 100 != 2, f"the first caller got {first}")
    t.becomes("uncertain")
    refused(t.send(path=path), 409, "idempotency_uncertain")
    t.ran(1)


@check("G12", {
    "GraphQL": ("idempotencyKey", {"body": b'{"query": "mutation", "variables": {"input": {"idempotencyKey": "not-for-the-log"}}}'}),
    "form": ("idempotency_token", {"body": b"amount=10&idempotency_token=not-for-the-log", "media": FORM}),
    "query": ("idempotency_id", {"path": "/guarded/pay?idempotency_id=not-for-the-log"}),
}, setup="options")
def rule_c_warns_of_a_key_in_a_field(t: Trial, name: str, request: dict[str, Any]) -> None:
    for _ in range(3):
        fresh(t.send(key=None, **request))
    t.ran(3)
    eventually(lambda: logged(t, name), f"no warning names {name}")
    equal("warnings, and lines with the key", (logged(t, name), logged(t, "not-for-the-log")), (1, 0))


@check("G4")
def rule_d_a_null_in_a_body_counts(t: Trial) -> None:
    """A deploy does not change what callers send, so no guard may drop a member of a body."""
    first = fresh(t.send(body=b'{"amount": 10}'))
    refused(t.send(body=b'{"amount": 10, "coupon": null}'), 422, "idempotency_key_conflict")
    replays(t.send(body=b'{"amount": 10}'), first)
    t.ran(1)

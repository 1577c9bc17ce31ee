"""G8: what a retry gets if its response, or a part of it, is not stored."""

from __future__ import annotations

import json
from typing import Any

from harness.check import check
from harness.cluster import Relay
from harness.expect import blaming, equal, eventually, fresh, refused, replays
from harness.handler import Plan
from harness.trial import Trial
from harness.wire import Answer, serving

from .answers import LARGE, TEXT, resolve
from .options import keyed, logged

OVERSIZED = b'"%s"' % (b"x " * 150_000)
VERDICTS = {"committed": (201, "committed"), "failed": (402, "failed")}


def refused_with_verdict(answer: Answer, verdict: str) -> None:
    refused(answer, 409, "idempotency_duplicate")
    problem = json.loads(answer.body)
    equal("verdict and retryable", (problem.get("verdict"), problem.get("retryable")), (verdict, False))
    for words in "has taken effect", "new key":
        equal(f"the detail says {words!r}", words in problem["detail"], verdict == "committed")


@check("G8", {**{name: (plan, "committed") for name, plan in LARGE.items()}, "failure": (Plan(402, body=OVERSIZED), "failed")})
def too_large_to_keep(t: Trial, plan: Plan, verdict: str) -> None:
    t.plan(plan)
    equal("body of the first answer", fresh(t.send(), plan.status).body, plan.body)
    again = t.send()
    t.ran(1)
    refused_with_verdict(again, verdict)
    equal("Onced-Response-Omitted", again.header("Onced-Response-Omitted"), "true")


@check("G8", setup="options")
def replays_without_the_body_if_asked(t: Trial) -> None:
    t.plan(Plan(201, [("Location", "/receipts/1")], OVERSIZED))
    fresh(t.send(**keyed(t)))
    again = t.send(**keyed(t))
    t.ran(1)
    equal("the replay", (again.status, again.header("Location"), again.body), (201, "/receipts/1", b""))
    equal("Onced-Response-Omitted", again.header("Onced-Response-Omitted"), "true")
    eventually(lambda: logged(t, "maxResponseBytes"), "no warning names maxResponseBytes", 2)


@check("G8", VERDICTS)
def response_was_erased(t: Trial, status: int, verdict: str) -> None:
    """Its record is like that of an outcome which a full queue has cut down."""
    t.plan(Plan(status))
    fresh(t.send(), status)
    t.becomes(verdict)
    t.service.namespace.call("POST", "/redact", {"key": t.key, "actor": "conformance", "reason": "personal data"})
    refused_with_verdict(t.send(), verdict)
    t.ran(1)


@check("G8", {
    "no response": ("committed", {}),
    "no response to a failure": ("failed", {"errorCode": "declined"}),
    "only a status": ("committed", {"response": {"status": 201}}),
    "no body": ("committed", {"response": {"status": 200, "headers": {"Content-Type": "application/pdf"}}}),
    "a status whose headers did not fit": ("committed", {"response": {"status": 204, "headers": []}}),
    "a secret": ("committed", {"response": {"id": "pi_1", "client_secret": "pi_1_secret_2"}}),
})
def refused_if_resolved_with(t: Trial, verdict: str, more: dict[str, Any]) -> None:
    refused_with_verdict(resolve(t, verdict, **more), verdict)


@check("G8", {
    "an empty body": {"status": 201, "body": ""},
    "no content": {"status": 204},
    "a redirect": {"status": 303, "headers": {"Location": "/thanks"}},
})
def replayed_empty_if_resolved_with(t: Trial, response: dict[str, Any]) -> None:
    again = resolve(t, "committed", response=response)
    equal("the replay", (again.status, again.replayed, again.body), (response["status"], True, b""))


@check("G8")
def namespace_stores_no_response(t: Trial) -> None:
    t.start(t.namespace(caller="none", maxResponseBytes=0))
    fresh(t.send())
    refused_with_verdict(t.send(), "committed")
    equal("the stored response", t.record().get("response"), None)

    t.service.namespace.set(onDuplicate="reject")
    with blaming("the namespace rejects duplicates"):
        refused_with_verdict(t.send(), "committed")
    t.ran(1)


@check("G8")
def namespace_has_the_largest_limit(t: Trial) -> None:
    relay, plan = Relay(t.guard.bench.endpoint), Plan(200, TEXT, b"ab " * 349_000)
    t.start(t.namespace(caller="none", maxResponseBytes=1 << 20), ONCED_ENDPOINTS=t.enter_context(serving(relay)))
    t.plan(plan)
    first = fresh(t.send(), 200)
    replays(t.send(), first)
    t.ran(1)

    relay.largest_call = 500_000
    other = t.another()
    other.plan(plan)
    with blaming("a proxy refuses the commit with 413"):
        fresh(other.send(), 200)
        other.becomes("committed")
        refused_with_verdict(other.send(), "committed")
        other.ran(1)

"""G11: two guards in a row."""

from __future__ import annotations

import hashlib
import secrets

from harness.check import check
from harness.expect import equal, fresh, refused, require
from harness.handler import Plan, Run
from harness.trial import Trial


def mark(namespace: str, key: str) -> str:
    return secrets.token_hex(16) + "." + hashlib.sha256(f"{namespace}\n{key}".encode()).hexdigest()


@check("G11")
def inner_guard_echoes_only_for_its_record(t: Trial) -> None:
    namespace = t.service.namespace.name
    own = mark(namespace, t.key)
    t.hold(headers={"Onced-Guard": own})
    require(own not in (t.runs[0].header("Onced-Guard") or ""), "the handler saw the outer guard's value")
    for value, echo in (own, own), (mark("another", t.key), None), (mark(namespace, "another-key"), None), ("malformed", None):
        answer = t.duplicate(headers={"Onced-Guard": value})
        refused(answer, 409, "idempotency_in_flight")
        equal("echo", answer.header("Onced-Guard"), echo)
    equal("echo of a conflict", t.duplicate(headers={"Onced-Guard": own}, body=b"[]").header("Onced-Guard"), None)
    t.script.release()
    equal("echo of a replay", t.send(headers={"Onced-Guard": own}).header("Onced-Guard"), None)


@check("G11", only="proxy")
def outer_guard_releases_on_the_echo(t: Trial) -> None:
    def forward(run: Run) -> Plan:
        inner = t.duplicate(headers={"Onced-Guard": run.header("Onced-Guard")})
        return Plan(inner.status, inner.end_to_end(), inner.body)

    t.plan(forward, Plan())
    equal("echo at the caller", t.send(busy=()).header("Onced-Guard"), None)
    t.ran(1)
    t.becomes("released")


@check("G11", {"no echo": False, "an echo of the caller's value": True})
def relayed_refusal_is_a_doubt(t: Trial, echo: bool) -> None:
    value = mark(t.service.namespace.name, t.key)
    headers = [("Content-Type", "application/problem+json")] + [("Onced-Guard", value)] * echo
    t.plan(Plan(409, headers, b'{"status": 409, "code": "idempotency_in_flight"}'))
    t.duplicate(headers={"Onced-Guard": value})
    t.becomes("uncertain")


@check("G11")
def handler_mirrors_its_request_headers(t: Trial) -> None:
    t.plan(lambda run: Plan(201, [("Onced-Guard", run.header("Onced-Guard") or "none")]))
    first, again = fresh(t.send()), t.send()
    t.ran(1)
    equal("echo at the caller", (first.header("Onced-Guard"), again.header("Onced-Guard")), (None, None))

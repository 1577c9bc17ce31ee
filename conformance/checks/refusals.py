"""G7: a 401, 403, 407, 425 or 429 frees the key only with a sign that the service itself has refused the request."""

from __future__ import annotations

import base64
import json
import time
from typing import Any

from harness.check import check
from harness.cluster import stored_key
from harness.expect import equal, eventually, fresh, refused, replays, require
from harness.handler import SIGNS, Plan, own_refusal
from harness.trial import Trial

from .options import logged
from .outcomes import retry_finds

PAST = 1_700_000_000


def bearer_jwt(**claims: Any) -> str:
    return "Bearer e30." + base64.urlsafe_b64encode(json.dumps(claims).encode()).decode().rstrip("=") + ".c2ln"


@check("G7", {
    # Fetch and WSGI servers refuse to send a 407 or its header, so the Go tests have that status.
    **{f"{status} with its header": (own_refusal(status), "released") for status in (401, 403, 425, 429)},
    "401 with an empty header": (Plan(401, [("WWW-Authenticate", "")]), "uncertain"),
    "401 with the header of a 429": (Plan(401, [SIGNS[429]]), "uncertain"),
    "429 with the header of a 401": (Plan(429, [SIGNS[401]]), "uncertain"),
    "429 that the receiver replays": (Plan(429, [SIGNS[429], ("Idempotent-Replayed", "true")]), "uncertain"),
    "429 that the receiver replays, with True": (Plan(429, [SIGNS[429], ("Idempotent-Replayed", "True")]), "uncertain"),
    "503 with the header of a 429": (Plan(503, [SIGNS[429]]), "uncertain"),
})
def refusal(t: Trial, plan: Plan, outcome: str) -> None:
    t.plan(plan, Plan())
    equal("status", t.send().status, plan.status)
    retry_finds(t, outcome)


@check("G7", {
    "an expired JWT": (401, bearer_jwt(exp=PAST), "released"),
    "an expired JWT of the scheme bearer": (401, bearer_jwt(exp=PAST + 0.5, sub="~~~???").replace("Bearer", "bearer"), "released"),
    "an expired JWT, with 403": (403, bearer_jwt(exp=PAST), "uncertain"),
    "an expired JWT of another scheme": (401, bearer_jwt(exp=PAST).replace("Bearer", "Token"), "uncertain"),
    "a valid JWT": (401, bearer_jwt(exp=int(time.time()) + 86400), "uncertain"),
    "a JWT without exp": (401, bearer_jwt(iat=PAST), "uncertain"),
    "a JWT whose exp is text": (401, bearer_jwt(exp=str(PAST)), "uncertain"),
    "a JWT whose exp is true": (401, bearer_jwt(exp=True), "uncertain"),
    "an opaque token": (401, "Bearer a.b.c", "uncertain"),
})
def refusal_of(t: Trial, status: int, authorization: str, outcome: str) -> None:
    t.plan(Plan(status), Plan())
    fresh(t.send(headers={"Authorization": authorization}), status)
    retry_finds(t, outcome)


@check("G7", {str(status): status for status in (401, 403, 429)})
def not_applied_after_a_bare(t: Trial, status: int) -> None:
    t.plan(Plan(status), Plan())
    fresh(t.send(body=b"[1]"), status)
    t.becomes("uncertain")
    verdict = {"key": stored_key(t.key), "token": t.record()["token"], "verdict": "not_applied", "sure": True, "reason": "checked", "actor": "suite"}
    t.service.namespace.call("POST", "/resolve", verdict)
    other = t.send(body=b"[2]")
    if status == 429:
        refused(other, 422, "idempotency_key_conflict")
    else:
        replays(t.send(body=b"[2]"), fresh(other))


@check("G7")
def bare_refusal_names_the_header_and_the_price(t: Trial) -> None:
    t.start(t.namespace(caller="none"))
    price = "That line runs the work twice if a 425 can follow an effect"
    for trial in t, t.another():
        trial.plan(Plan(425))
        equal("Retry-After", fresh(trial.send(), 425).header("Retry-After"), None)
        trial.becomes("uncertain")
    reason = t.record()["doubtReason"]
    require(reason.startswith("the service responded with 425 without Retry-After. ") and reason.endswith(price), f"the reason is {reason!r}")
    eventually(lambda: logged(t, price), "no warning names the status", 2)
    equal("warnings", logged(t, price), 1)

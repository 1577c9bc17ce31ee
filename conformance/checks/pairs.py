"""What one guard has recorded, another replays. So do two versions of one guard."""

from __future__ import annotations

import gzip

from harness.check import Check
from harness.expect import blaming, equal, fresh, refused, replays
from harness.guard import Guard
from harness.handler import Plan
from harness.trial import Trial

from .answers import ANSWERS
from .keys import ASCII, UNICODE, utf8
from .requests import BYTES, FORM, SAME, Row

KEYS: dict[str, Row] = {f"key with {name}": {"key": key} for name, key in {**ASCII, **UNICODE}.items()}
REQUESTS: dict[str, Row] = {
    **KEYS,
    **{name: one for name, (one, _) in SAME.items()},
    "no body": {"method": "DELETE", "body": b"", "media": None},
    "empty JSON": {"body": b""},
    "bytes": {"body": bytes(range(256)), "media": BYTES},
    "form": {"body": b"b=1&a=%C3%A9+x", "media": FORM},
    "a large integer": {"body": b"[12345678901234567890]", "media": "application/x+json"},
    "a member twice": {"body": b'{"a":1,"a":2}', "media": "application/x+json"},
    "malformed JSON": {"body": b"[NaN]", "media": "application/x+json"},
    "JSON with a BOM": {"body": b"\xef\xbb\xbf[1]", "media": "application/x+json"},
    "half a surrogate pair": {"body": b'["\\ud83d"]', "media": "application/x+json"},
    "query": {"path": "/guarded/pay?b=%C3%A9&a=1+2"},
    "query with punctuation": {"path": "/guarded/pay?to=o'neil&at=10:30,11&note=a%20b&flag"},
    "compressed body": {"body": gzip.compress(b"[1]", mtime=0), "headers": {"Content-Encoding": "gzip"}},
    "long path": {"path": "/guarded/" + "p" * 200},
    "accounts": {"headers": {"X-Tenant": "7", "Stripe-Account": "acct_1"}},
    "account with an umlaut": {"headers": {"X-Tenant": utf8("müller")}},
}
SCENES = [
    *((name, "plain", request, Plan()) for name, request in REQUESTS.items()),
    *((f"answer {name}", "plain", {}, plan) for name, plan in ANSWERS.items()),
    *((f"caller and {name}", "callers", request, Plan()) for name, request in KEYS.items()),
]


def with_other(guard: Guard, other: Guard) -> list[Check]:
    checks = [
        Check("pairs", f"replays {name}", replayed, (other, request, plan), setup, partner=other.name)
        for name, setup, request, plan in SCENES
        if setup == "plain" or guard.proxy == other.proxy
    ]
    return [*checks, Check("pairs", "respects a claim", respects_claim, (other,), partner=other.name)]


def with_release(release: Guard) -> list[Check]:
    checks = [Check("release", f"{step.__name__}: {name}", step, (release, request, plan), setup) for step in (upgrade, downgrade) for name, setup, request, plan in SCENES]
    return [*checks, Check("release", "respects a claim", respects_claim, (release,)), Check("release", "writes the same record", same_record, (release,), "callers")]


def replayed(t: Trial, recorder: Guard, request: Row, plan: Plan) -> None:
    t.plan(plan)
    with blaming(f"recorded by {recorder.name}"):
        first, again = fresh(t.send(to=recorder.service(t.setup), **request), plan.status), t.send(**request)
        t.ran(1)
        replays(again, first)


def respects_claim(t: Trial, holder: Guard) -> None:
    t.plan(Plan(500))
    with blaming(f"claimed by {holder.name}"):
        t.hold(to=holder.service())
        refused(t.duplicate(), 409, "idempotency_in_flight")
        t.script.release()
        refused(t.send(), 409, "idempotency_uncertain")
        t.ran(1)


def upgrade(t: Trial, release: Guard, request: Row, plan: Plan) -> None:
    """The retry gets what the release would have replayed. What the release refused runs now."""
    t.plan(plan)
    old = release.service(t.setup)
    first = t.send(to=old, **request)
    if first.code == "idempotency_key_invalid":
        fresh(t.send(**request), plan.status)
    else:
        fresh(first, plan.status)
        expected = t.send(to=old, **request)
        replays(t.send(**request), expected)
    t.ran(1)


def downgrade(t: Trial, release: Guard, request: Row, plan: Plan) -> None:
    t.plan(plan)
    first, again = fresh(t.send(**request), plan.status), t.send(to=release.service(t.setup), **request)
    t.ran(1)
    if again.code != "idempotency_key_invalid":
        replays(again, first)


def same_record(t: Trial, release: Guard) -> None:
    records = []
    for service in t.service, release.service(t.setup):
        trial = t.another()
        trial.plan(ANSWERS["receipt"])
        fresh(trial.send(to=service))
        trial.becomes("committed", "alice")
        records.append(trial.record("alice"))
    for member in "operation", "requestHash", "response":
        equal(member, records[0][member], records[1][member])

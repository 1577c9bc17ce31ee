"""G13: an unsettled record names its request, and says what came back."""

from __future__ import annotations

import re
from typing import Any

from harness.check import check
from harness.cluster import stored_key
from harness.expect import equal, eventually, fresh, replays, require
from harness.handler import Plan
from harness.trial import Trial


def doubted(t: Trial, key: str = "", caller: str = "") -> dict[str, Any]:
    """Returns a record once its holder has reported a doubt."""
    stored = stored_key(key or t.key, caller)
    eventually(lambda: t.service.namespace.record(stored).get("doubtReason"), "no doubt with a reason was reported")
    return t.service.namespace.record(stored)


@check("G13", setup="callers")
def sent_key_is_kept_until_it_is_settled(t: Trial) -> None:
    t.hold(user="customer-4711")
    record = t.record("customer-4711")
    equal("sentKey", record.get("sentKey"), t.key)
    require("customer-4711" not in str(record), "the record shows the caller")
    t.script.release()
    t.becomes("committed", "customer-4711")
    equal("sentKey of a settled record", t.record("customer-4711").get("sentKey"), None)


@check("G13", {"with a caller": ("@", "alice")}, setup="callers")
@check("G13", {"with other characters": ("=order 7/@", ""), "255 characters": ("@" + "/" * 235, "")})
def sent_key_of_an_uncertain_key(t: Trial, key: str, caller: str) -> None:
    t.plan(Plan(500))
    fresh(t.send(key=key), 500)
    sent = key.replace("@", t.key)
    equal("sentKey", doubted(t, sent, caller).get("sentKey"), sent)
    require(t.key not in t.service.process.log(), "the log shows the key")


@check("G13")
def no_sent_key_beside_a_plain_key(t: Trial) -> None:
    t.plan(Plan(500))
    fresh(t.send(), 500)
    equal("sentKey", doubted(t).get("sentKey"), None)


@check("G13", setup="private keys")
def sent_key_can_be_turned_off(t: Trial) -> None:
    t.plan(Plan(500))
    fresh(t.send(key=None, headers={"X-Request-Id": t.key}), 500)
    equal("sentKey", doubted(t, caller="alice").get("sentKey"), None)


@check("G13", {
    "X-Request-Id": ({"X-Request-Id": "proxy-1"}, "proxy-1"),
    "both headers": ({"X-Request-Id": "proxy-1", "X-Correlation-Id": "mine-1"}, "mine-1"),
    "X-Correlation-Id is too long": ({"X-Request-Id": "proxy-1", "X-Correlation-Id": "mine" * 60}, "proxy-1"),
})
def correlation_id(t: Trial, headers: dict[str, str], want: str) -> None:
    first = fresh(t.send(headers=headers))
    t.becomes("committed")
    equal("correlationId", t.record().get("correlationId"), want)
    replays(t.send(headers={"X-Request-Id": "proxy-2"}), first)


@check("G13")
def invalid_request_id_is_replaced(t: Trial) -> None:
    fresh(t.send(headers={"X-Request-Id": "proxy" * 60}))
    t.becomes("committed")
    require("proxy" not in t.record().get("correlationId", "proxy"), f"the correlationId is {t.record().get('correlationId')!r}, want a new one")


@check("G13", setup="private keys")
def key_never_becomes_the_correlation_id(t: Trial) -> None:
    fresh(t.send(key=None, headers={"X-Request-Id": t.key}))
    t.becomes("committed", "alice")
    require(t.key not in str(t.record("alice")), "the record shows the key")


@check("G13", {"507": 507, "409": 409})
def reason_names_the_status(t: Trial, status: int) -> None:
    t.plan(Plan(status, body=b'{"card": "secret-4242"}'))
    fresh(t.send(), status)
    reason = doubted(t)["doubtReason"]
    require(re.search(rf"\b{status}\b", reason) and "4242" not in reason, f"the reason is {reason!r}, want {status} and no body")


@check("G13", only="middleware")
def reason_names_the_type_of_an_error(t: Trial) -> None:
    t.plan(Plan(do="raise"))
    t.send()
    reason = doubted(t)["doubtReason"]
    require(re.search(r"Error\b|\bstring\b", reason) and "broke" not in reason, f"the reason is {reason!r}, want a type and not the error's text")

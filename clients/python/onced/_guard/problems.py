"""The responses with which a guard refuses a request. They are those of the gateway."""

from __future__ import annotations

import logging
import math
from typing import Any, Dict

from .._log import warn_once
from .._values import json_bytes
from ..errors import Error, Refused
from .messages import CORRELATION_ID, Response

_STATUS_AND_TITLE = {
    "idempotency_key_missing": (400, "Idempotency key missing"),
    "idempotency_key_invalid": (400, "Idempotency key invalid"),
    "invalid_request": (400, "Invalid request"),
    "caller_unknown": (401, "Caller unknown"),
    "idempotency_in_flight": (409, "Attempt in flight"),
    "idempotency_uncertain": (409, "Outcome uncertain"),
    "idempotency_held": (409, "Idempotency key held"),
    "idempotency_cancelled": (409, "Idempotency key cancelled"),
    "idempotency_duplicate": (409, "Duplicate request"),
    "idempotency_key_expired": (410, "Idempotency key expired"),
    "request_too_large": (413, "Request too large"),
    "idempotency_key_conflict": (422, "Idempotency key used for another request"),
    "idempotency_other_credentials": (422, "Idempotency key used with other credentials"),
    "quota_exceeded": (429, "Quota exceeded"),
    "overloaded": (503, "Overloaded"),
    "upgrade_needed": (503, "Upgrade needed"),
    "idempotency_unavailable": (503, "Idempotency unavailable"),
}
_RETRYABLE_CODES = ("idempotency_in_flight", "quota_exceeded", "overloaded", "upgrade_needed", "idempotency_unavailable")
_NEW_KEY_IS_SAFE = ("idempotency_key_missing", "idempotency_key_invalid", "idempotency_cancelled")
_SHOWN_RECORD_FIELDS = ("status", "attempt", "version", "createdAt", "leaseExpiresAt", "expiresAt")


def problem(error: Error, namespace: str, correlation: str, status: int = 0) -> Response:
    """Returns the response for an error. status replaces that of its code."""
    if not isinstance(error, Refused):
        cause = error.__cause__
        error = cause if isinstance(cause, Refused) and cause.code == error.code else Refused(error.code, str(error))
    code, detail = error.code, str(error).partition(": ")[2]
    if code not in _STATUS_AND_TITLE or error.applied and _STATUS_AND_TITLE[code][0] == 503:
        # Problems between this service and the cluster are not shown to its callers.
        warn_once("requests in namespace %s are refused: %s", namespace, str(error), level=logging.ERROR)
        code = code if code in _STATUS_AND_TITLE else "idempotency_unavailable"
        detail = "the cluster does not decide for this service, whose log says why; nothing was run"

    verdict = error.verdict
    if code == "idempotency_duplicate":
        verdict = verdict or (error.record or {}).get("verdict") or (error.record or {}).get("status")
        if verdict == "committed":  # many callers take an error for "it did not happen"
            detail += "; the request has taken effect: do not repeat it with a new key"

    status, title = status or _STATUS_AND_TITLE[code][0], _STATUS_AND_TITLE[code][1]
    retryable = code in _RETRYABLE_CODES or code == "idempotency_uncertain" and error.retry_after > 0
    fields: Dict[str, Any] = {
        "type": f"https://onced.dev/problems/{code}", "title": title, "status": status, "detail": detail, "code": code, "retryable": retryable,
        "safeNewKey": code in _NEW_KEY_IS_SAFE, "correlationId": correlation,
        # Without this member, Stripe's SDKs take a refusal for what they asked for.
        "error": {"type": "api_error" if retryable else "idempotency_error", "code": code, "message": detail or title},
    }
    record = {name: value for name, value in (error.record or {}).items() if name in _SHOWN_RECORD_FIELDS}
    fields.update({name: value for name, value in (("key", error.key), ("verdict", verdict), ("record", record)) if value})

    headers = [("Content-Type", "application/problem+json"), ("Cache-Control", "no-store"), ("Stripe-Should-Retry", str(retryable).lower())]
    if retryable:
        fields["error"]["status"], fields["retryAfterMs"] = str(status), round(1000 * (error.retry_after or 1))
        headers.append(("Retry-After", str(math.ceil(error.retry_after or 1))))
    body = json_bytes(fields)
    return Response(status, [*headers, (CORRELATION_ID, correlation), ("Content-Length", str(len(body)))], body)

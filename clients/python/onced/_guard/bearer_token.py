"""Reads when a request's bearer token expires. The signature is not checked: that is the service's job."""

from __future__ import annotations

import base64
import json
import math
import re

from .messages import Request

_BEARER_JWT = re.compile(r"bearer +[^.,\s]*\.([\w-]+)={0,2}\.[^.,\s]*", re.IGNORECASE | re.ASCII)  # WSGI joins several headers with commas


def has_expired_jwt(request: Request, arrived: float) -> bool:
    """Reports whether the request's only credential is a JWT that had expired at that Unix time."""
    token = _BEARER_JWT.fullmatch(",".join(request.lines("Authorization")).strip(" \t"))
    if not token:
        return False
    try:
        claims = json.loads(base64.urlsafe_b64decode(token[1] + "==").decode())
    except (ValueError, RecursionError):
        return False
    expires = claims.get("exp") if isinstance(claims, dict) else None
    return isinstance(expires, (int, float)) and not isinstance(expires, bool) and -math.inf < expires <= arrived

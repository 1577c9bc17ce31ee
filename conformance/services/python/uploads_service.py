"""A WSGI service without a guard. It refuses an expired token before it reads the body."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Any


def app(environ: dict[str, Any], start_response: Callable[..., object]) -> list[bytes]:
    if environ.get("HTTP_AUTHORIZATION") != "Bearer good":
        start_response("401 Unauthorized", [("Content-Length", "7"), ("WWW-Authenticate", "Bearer")])
        return [b"expired"]
    environ["wsgi.input"].read()
    with open(os.environ["LEDGER"], "a") as ledger:
        ledger.write(environ["HTTP_IDEMPOTENCY_KEY"] + "\n")
    start_response("201 Created", [("Content-Length", "2")])
    return [b"ok"]

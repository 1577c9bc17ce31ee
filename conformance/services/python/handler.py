"""What the Python services have in common: their settings, and the part of the handler that needs no framework."""

from __future__ import annotations

import base64
import contextlib
import http.client
import json
import os
from collections.abc import Iterator, Mapping
from typing import Any
from urllib.parse import urlsplit

import onced

NAMESPACE = os.environ["NAMESPACE"]
METHODS = ["GET", "POST", "PUT", "PATCH", "DELETE"]


def rules(user_header: Any) -> dict[str, Any]:
    def caller(request: Any) -> object:
        user = user_header(request)
        if user == "raise":
            raise PermissionError("the session has expired")
        return object() if user == "object" else user

    options = {name.lower(): os.environ[name] for name in ("REDRIVE_FOR", "KEY_HEADER", "ON_OMITTED") if os.environ.get(name)}
    return {
        "caller": caller if os.environ["CALLER"] == "user" else "none",
        "paths": ["/guarded/", "/starred/*", "/orders/{id}/pay", *os.environ.get("MORE_PATHS", "").split()],
        "methods": (os.environ.get("METHODS") or "POST PUT DELETE").split(),
        **({"key_required": False} if os.environ.get("KEY_REQUIRED") == "false" else {}),
        **({"keep_sent_key": False} if os.environ.get("KEEP_SENT_KEY") == "false" else {}),
        **options,
    }


def outer_headers(origin: str | None) -> dict[str, str]:
    return {"X-Frame-Options": "DENY", **({"Access-Control-Allow-Origin": origin} if origin else {})}


def tell(path: str, report: Mapping[str, Any]) -> Any:
    with contextlib.closing(http.client.HTTPConnection(urlsplit(os.environ["RUNNER"]).netloc)) as runner:
        runner.request("POST", path, json.dumps(report).encode())
        return json.load(runner.getresponse())


def not_started() -> None:
    raise onced.NotStarted()


class Mapped(Exception):
    """The error of another service. The application's error handler responds with its argument as the status."""


def call_sdk(status: int) -> None:
    """Calls Stripe's SDK, for which the runner fails with the status."""
    import stripe  # it takes long, and few checks need it

    stripe.api_base, stripe.max_network_retries = os.environ["RUNNER"], 0
    stripe.Customer.retrieve(str(status), api_key="sk_test_1")


class Run:
    """Reports a run to the runner, and raises if that is what the runner asks for."""

    def __init__(self, headers: Mapping[str, str], body: bytes) -> None:
        self._report: dict[str, Any] = {"headers": dict(headers), "body": base64.b64encode(body).decode()}
        with contextlib.suppress(LookupError):
            self._report.update(attempt=onced.attempt().number, effectId=getattr(onced.attempt(), "effect_id", None))
        plan = tell("/run", self._report)
        self.do, self.status, self.file = plan["do"], plan["status"], plan["file"]
        self.headers, self.body = [(name, value) for name, value in plan["headers"]], base64.b64decode(plan["body"])
        self.streams, self.goes_on = self.do in ("stream", "raise-midway"), self.do in ("after", "raise-after")
        if self.do == "raise":
            raise RuntimeError("the handler broke")
        if self.do == "sdk-error":
            call_sdk(self.status)
        if self.do == "mapped-error":
            raise Mapped(self.status)
        if self.do == "failed":
            raise onced.Failed("declined", {"error": "declined"})
        if self.do == "not-started":
            not_started()
        if self.do == "caught":
            with contextlib.suppress(onced.NotStarted):
                not_started()
        if self.do == "nested":
            with onced.Onced(namespace=NAMESPACE) as client:
                client.once(key=lambda: "nested-" + headers["X-Trial"])(not_started)()

    def parts(self) -> Iterator[bytes]:
        yield self.body[:5]
        if self.do == "raise-midway":
            raise RuntimeError("the stream broke")
        yield self.body[5:]

    def go_on(self) -> None:
        if self.do == "after":
            tell("/after", self._report)
        raise RuntimeError("the work after the answer broke")

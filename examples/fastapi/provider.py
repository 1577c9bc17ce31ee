"""A mock of the shop's payment provider, mail service and warehouse: python provider.py PORT

POST /v1/payment_intents  charges a card. Like Stripe, it stores the first response to an Idempotency-Key for
                          24 hours, also a decline, and refuses the key with other parameters or while it is in use.
                          A card whose id contains "empty" is declined. One that does not begin with "pm_" is unknown.
POST /mails, /shipments   do not deduplicate.
POST /top-up/CARD         ends the declines of a card.
POST /lose/KIND           loses the next response to a charge, a mail or a shipment, after the work is done.
GET  /effects             lists what was done.
"""

from __future__ import annotations

import contextlib
import json
import sys
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, NamedTuple
from urllib.parse import parse_qsl

REMEMBERED = 24 * 3600  # seconds
KINDS = {"/v1/payment_intents": "charge", "/mails": "mail", "/shipments": "shipment"}


class Response(NamedTuple):
    status: int
    body: dict[str, Any]


class Effect(NamedTuple):
    kind: str
    key: str  # onced's, as the shop has sent it
    detail: str


class Stored(NamedTuple):
    at: float
    form: dict[str, str]
    response: Response


def error(status: int, kind: str, code: str) -> Response:
    return Response(status, {"error": {"type": kind, "code": code, "message": code}})


class Provider(ThreadingHTTPServer):
    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", port), Handler)
        self.clock: Callable[[], float] = time.time
        self.after_charge: Callable[[], object] = lambda: None  # lets a test act before the response is sent
        self.lock = threading.Lock()  # guards all below
        self.effects: list[Effect] = []
        self.stored: dict[str, Stored] = {}
        self.in_use: set[str] = set()
        self.topped_up: set[str] = set()
        self.to_lose: set[str] = set()

    def charge(self, idempotency_key: str, form: dict[str, str]) -> Response:
        with self.lock:
            if idempotency_key in self.in_use:
                return error(409, "idempotency_error", "idempotency_key_in_use")
            first = self.stored.get(idempotency_key)
            if first and self.clock() < first.at + REMEMBERED:
                return first.response if first.form == form else error(400, "idempotency_error", "other_parameters")
            response = self._execute(form)
            if idempotency_key:
                self.stored[idempotency_key] = Stored(self.clock(), form, response)
                self.in_use.add(idempotency_key)
        self.after_charge()
        with self.lock:
            self.in_use.discard(idempotency_key)
        return response

    def _execute(self, form: dict[str, str]) -> Response:
        card = form.get("payment_method", "")
        if not card.startswith("pm_"):
            return error(400, "invalid_request_error", "resource_missing")
        if "empty" in card and card not in self.topped_up:
            return error(402, "card_error", "card_declined")
        self.effects.append(Effect("charge", form.get("metadata[onced_key]", ""), card))
        number = sum(effect.kind == "charge" for effect in self.effects)
        return Response(200, {"object": "payment_intent", "id": f"pi_{number}", "status": "succeeded"})

    def post(self, path: str, idempotency_key: str, form: dict[str, str]) -> Response | None:
        """Returns None if the response is lost."""
        kind = KINDS.get(path)
        response = self.charge(idempotency_key, form) if kind == "charge" else Response(200, {})
        command, _, argument = path[1:].partition("/")
        with self.lock:
            if kind in ("mail", "shipment"):
                self.effects.append(Effect(kind, form.get("onced_key", ""), form.get("order", "")))
            elif command == "top-up":
                self.topped_up.add(argument)
            elif command == "lose" and argument in KINDS.values():
                self.to_lose.add(argument)
            elif kind is None:
                return error(404, "invalid_request_error", "unknown_path")
            if kind in self.to_lose:
                self.to_lose.remove(kind)
                return None
        return response


class Handler(BaseHTTPRequestHandler):
    server: Provider

    def do_POST(self) -> None:
        form = dict(parse_qsl(self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()))
        response = self.server.post(self.path, self.headers.get("Idempotency-Key", ""), form)
        if response:
            self.respond(response.status, "application/json", json.dumps(response.body))

    def do_GET(self) -> None:
        if self.path != "/effects":
            return self.send_error(404)
        with self.server.lock:
            lines = [f"{effect.kind} {effect.detail} ({effect.key})\n" for effect in self.server.effects]
        self.respond(200, "text/plain", "".join(lines))

    def respond(self, status: int, content_type: str, text: str) -> None:
        body = text.encode()
        with contextlib.suppress(ConnectionError):  # the shop has died
            self.send_response(status)
            self.send_header("Content-Type", content_type)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    def log_message(self, format: str, *args: Any) -> None:
        pass


if __name__ == "__main__":
    provider = Provider(int(sys.argv[1]))
    print("listening", flush=True)
    provider.serve_forever()

"""The service of deploys.py with a wrapped function of Python. VERSION says how many optional fields it has."""

from __future__ import annotations

import contextlib
import dataclasses
import http.client
import json
import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import urlsplit

import onced

VERSION = int(os.environ["VERSION"])
OPTIONAL: list[tuple[str, Any, Any]] = [("coupon", Any, dataclasses.field(default=None)), ("notes", Any, dataclasses.field(default_factory=list))]
Order = dataclasses.make_dataclass("Order", ["id", "amount", *OPTIONAL[:VERSION]])


def charge(order: Any) -> str:
    with contextlib.closing(http.client.HTTPConnection(urlsplit(os.environ["BANK"]).netloc)) as bank:
        bank.request("POST", "/", json.dumps({"id": order.id, "effectId": onced.attempt().effect_id}).encode())
        response = bank.getresponse()
        if response.status == 503:
            raise onced.NotStarted()
        return str(json.load(response)["receipt"])


def charge_in(order: Any, currency: str = "eur") -> str:
    return charge(order)


once = onced.Onced(namespace=os.environ["NAMESPACE"]).once(key="order:{order.id}", operation="charge", lease="2s", redrive_for="1h")
pay = once(charge if VERSION < 3 else charge_in)


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        try:
            told = pay(Order(**json.loads(self.rfile.read(int(self.headers["Content-Length"])))))
        except onced.Error as e:
            told = e.code
        self.send_response(200)
        self.send_header("Content-Length", str(len(told)))
        self.end_headers()
        self.wfile.write(told.encode())


ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()

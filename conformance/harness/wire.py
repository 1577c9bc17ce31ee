"""HTTP over plain sockets, so that a request can be malformed, cut off or abandoned."""

from __future__ import annotations

import contextlib
import http.client
import http.server
import json
import selectors
import socket
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlsplit

PATIENCE = 30.0  #: seconds after which something that should happen at once has not happened

Headers = list[tuple[str, str]]  #: each character is one byte on the wire


@dataclass
class Message:
    headers: Headers = field(default_factory=list)
    body: bytes = b""

    def lines(self, name: str) -> list[str]:
        return [value for other, value in self.headers if other.lower() == name.lower()]

    def header(self, name: str) -> str | None:
        lines = self.lines(name)
        return ", ".join(lines) if lines else None

    def end_to_end(self) -> Headers:
        """Returns the headers that a proxy would pass on."""
        own = ("connection", "content-length", "date", "host", "keep-alive", "server", "transfer-encoding")
        return [(name, value) for name, value in self.headers if name.lower() not in own]


@dataclass
class Request(Message):
    method: str = "POST"
    path: str = "/"
    chunked: bool = False
    missing: int = 0  #: so many bytes of its end are never sent

    def encode(self, host: str) -> bytes:
        headers, body = ([] if self.lines("Host") else [("Host", host)]) + self.headers, self.body
        if self.chunked:
            headers.append(("Transfer-Encoding", "chunked"))
            body = b"".join(b"%x\r\n%s\r\n" % (len(part), part) for part in (body[:3], body[3:]) if part) + b"0\r\n\r\n"
        elif body or self.method != "GET":
            headers.append(("Content-Length", str(len(body))))
        whole = _head(f"{self.method} {self.path} HTTP/1.1", headers) + body
        return whole[: len(whole) - self.missing]


@dataclass
class Answer(Message):
    status: int = 0  #: 0 if the connection broke before the answer was complete

    @property
    def code(self) -> str | None:
        """The code of a refusal."""
        refusal = self.body and (self.header("Content-Type") or "").startswith("application/problem+json")
        return str(json.loads(self.body).get("code")) if refusal else None

    @property
    def replayed(self) -> bool:
        return self.header("Idempotent-Replayed") == "true"

    def __str__(self) -> str:
        return f"{self.status} {self.code or self.body[:60]!r}" if self.status else "a broken connection"


def _head(first: str, headers: Headers) -> bytes:
    return "\r\n".join([first, *(f"{name}: {value}" for name, value in headers), "", ""]).encode("latin-1")


def as_json(value: Any, status: int = 200, media: str = "application/json") -> Answer:
    return Answer([("Content-Type", media)], json.dumps(value).encode(), status)


def begin(url: str, request: Request, more: bool = False) -> socket.socket:
    """Sends a request, and returns the connection on which its answer will come. With `more`, its missing end may follow."""
    at = urlsplit(url)
    connection = socket.create_connection((at.hostname, at.port or 80), PATIENCE)
    with contextlib.suppress(OSError):  # a refusal may come before the end of the body
        connection.sendall(request.encode(at.netloc))
        if request.missing and not more:
            connection.shutdown(socket.SHUT_WR)
    return connection


def answered(connection: socket.socket) -> bool:
    with selectors.DefaultSelector() as selector:
        selector.register(connection, selectors.EVENT_READ)
        return bool(selector.select(0))


def finish(connection: socket.socket) -> Answer:
    with connection, http.client.HTTPResponse(connection) as response:
        try:
            response.begin()
            return Answer(response.getheaders(), response.read(), response.status)
        except (ConnectionError, http.client.HTTPException):
            return Answer()


def exchange(url: str, request: Request) -> Answer:
    return finish(begin(url, request))


@contextlib.contextmanager
def serving(answer: Callable[[Request], Answer], port: int = 0) -> Iterator[str]:
    """Serves on loopback, and yields the URL. An answer without a status breaks the connection."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def handle(self) -> None:
            with contextlib.suppress(ConnectionError):
                super().handle()

        def respond(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"] or 0))
            given = answer(Request(self.headers.items(), body, self.command, self.path))
            if given.status:
                headers = [*given.end_to_end(), ("Content-Length", str(len(given.body)))]
                self.wfile.write(_head(f"HTTP/1.1 {given.status} Status", headers) + given.body)
            else:
                self.close_connection = True

        do_GET = do_POST = do_PUT = respond

    class Server(http.server.ThreadingHTTPServer):
        request_queue_size = 256

    with Server(("127.0.0.1", port), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.1,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()

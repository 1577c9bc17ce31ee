"""A cluster in memory, for unit tests of programs that use onced::

    import oncedtest

    cluster = oncedtest.Cluster()
    shop = Shop(cluster.client())
    shop.pay(order)
    cluster.advance("25h")  # the receipt is no longer replayed
    shop.pay(order)         # it is refused for ever, unless it is a Cluster(keep_forever=False)

It follows the rules of a namespace with the default policy (docs/reference/semantics.md), without a
network, and creates each namespace on its first use. Only the test moves its clock. It supports
the calls that clients make, including probes and redrives, but refuses ``cancel``. It warns of
other policies, and of results that a real cluster would redact.
"""

from __future__ import annotations

import json
import threading
import time
from typing import Any, Dict, Iterable, Mapping, Optional, Tuple, Union

from onced import AsyncOnced, Onced
from onced._http import Answer
from onced._log import warn_once
from onced._values import Duration, seconds

from ._namespace import Clock, Namespace, Refusal, stamp

_LINEAGE = "dev"  # of every cluster in memory
_STATUS = {"idempotency_key_missing": 400, "idempotency_key_invalid": 400, "idempotency_token_missing": 400, "invalid_request": 400,
           "idempotency_not_found": 404, "route_not_found": 404, "idempotency_key_expired": 410, "idempotency_key_conflict": 422,
           "idempotency_other_credentials": 422, "idempotency_stale_version": 412, "idempotency_unavailable": 503}


class Cluster:
    """A cluster in memory. Threads can share it."""

    def __init__(self, *, keep_forever: Union[bool, str, Iterable[str]] = True) -> None:
        """keep_forever: False, or the only namespaces that keep their keys. The others forget a key 8 days after its
        outcome, as after ``onced ns set NAME --keep-forever=false``."""
        self.down = False  #: set it to make the cluster answer every call as if it had no quorum
        names = [keep_forever] if isinstance(keep_forever, str) else keep_forever
        self._keeping = names if isinstance(names, bool) else frozenset(names)
        self._guarded_functions: Dict[Any, Any] = {}  # clients note them here, so that those of two tests do not clash
        self._lock = threading.Lock()  # guards all below
        self._clock = Clock()
        self._namespaces: Dict[str, Namespace] = {}
        self._records = self._namespace("default").records

    def client(self, **options: Any) -> Onced:
        """Returns a client of the cluster for blocking programs."""
        return Onced("http://127.0.0.1", transport=self, **{"lineage": _LINEAGE, "namespace": "default", **options})

    def async_client(self, **options: Any) -> AsyncOnced:
        """Returns a client of the cluster for asyncio programs."""
        return AsyncOnced("http://127.0.0.1", transport=self, **{"lineage": _LINEAGE, "namespace": "default", **options})

    def advance(self, by: Duration) -> None:
        """Moves the cluster's clock forward, so that leases and outcomes expire, and retentions
        end. Clients use the real clock, and keep renewing the leases of work in progress."""
        with self._lock:
            self._clock.now = round(self._clock.now + max(0.0, seconds(by)), 6)
            for namespace in self._namespaces.values():
                namespace.sweep()

    def status(self, key: str, namespace: Optional[str] = None) -> Optional[str]:
        """Returns pending, uncertain, committed, failed, expired or released, or None for a
        key that was never used or is forgotten. Without a namespace, it looks in all."""
        with self._lock:
            found = {name: space.records[key] for name, space in self._namespaces.items() if key in space.records and namespace in (None, name)}
            if len(found) > 1:
                warn_once("the namespaces %s have the same key, and status() shows the first: pass it a namespace", ", ".join(found))
            return next((record.status(self._clock.now) for record in found.values()), None)

    async def send(self, method: str, base: str, path: str, headers: Mapping[str, str], body: bytes, deadline: float) -> Answer:
        """Answers a call, so that a Cluster can be the transport of Onced and AsyncOnced."""
        sent = time.monotonic()
        if headers.get("Onced-Lineage", _LINEAGE) == _LINEAGE:
            status, told = self.answer(method, path, _body_of(body, headers))
        else:
            status, told = 421, {"status": 421, "code": "wrong_cluster", "title": "wrong_cluster", "applied": "no"}
        named = {"Onced-Node": "oncedtest", "Onced-Lineage": _LINEAGE, "Onced-Time": stamp(self._clock.now)}
        return Answer(status, named, json.dumps(told).encode(), sent)

    def close(self) -> None:
        """Does nothing, because there are no connections."""

    def answer(self, method: str, path: str, body: Dict[str, Any]) -> Tuple[int, Dict[str, Any]]:
        """Answers one call of the API."""
        _, _, _, namespace, op, key, *_ = (path.partition("?")[0] + "//").split("/")
        if op == "records":
            body = {"key": key}
        with self._lock:
            try:
                if self.down:
                    raise Refusal("idempotency_unavailable", "there is no quorum", applied="no")
                return self._namespace(namespace).answer(op, body)
            except Refusal as e:
                status = _STATUS.get(e.code, 409)
                return status, {"status": status, "code": e.code, "title": e.code, **e.members}

    def _namespace(self, name: str) -> Namespace:
        if name not in self._namespaces:
            keeps = self._keeping if isinstance(self._keeping, bool) else name in self._keeping
            self._namespaces[name] = Namespace(name, self._clock, keeps)
        return self._namespaces[name]


class _VersionedBody(Dict[str, Any]):
    """The body of a call that has the header Onced-Digest-Version."""

    digest_version = 0


def _body_of(data: bytes, headers: Any) -> Dict[str, Any]:
    body = _VersionedBody(json.loads(data or "{}"))
    body.digest_version = int(headers.get("Onced-Digest-Version") or 0)
    return body


def serve() -> None:
    """Serves a cluster over HTTP, with POST /advance?by=25h, to compare it with the real
    state machine."""
    from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

    cluster = Cluster()

    class Handler(BaseHTTPRequestHandler):
        protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"] or 0))
            path, _, by = self.path.partition("?by=")
            status, told = 200, {}  # type: int, Dict[str, Any]
            if path == "/advance":
                cluster.advance(by)
            else:
                status, told = cluster.answer(self.command, path, _body_of(body, self.headers))
            data = json.dumps(told).encode()
            self.send_response(status)
            self.send_header("Content-Length", str(len(data)))
            self.end_headers()
            self.wfile.write(data)

        do_GET = do_PUT = do_POST

        def log_message(self, *_: Any) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    print(f"http://127.0.0.1:{server.server_port}", flush=True)
    server.serve_forever()

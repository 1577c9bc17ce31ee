"""The cluster as the checks see it, and a relay that makes it fail for one service."""

from __future__ import annotations

import hashlib
import json
import re
import secrets
from dataclasses import dataclass, field, replace
from typing import Any

from .expect import require
from .wire import Answer, Request, as_json, exchange


def stored_key(sent: str, caller: str = "") -> str:
    if not caller and re.fullmatch(r"(?!sent:|caller:|trade:)[A-Za-z0-9._:-]{8,256}", sent):
        return sent
    parts = b"".join(len(part).to_bytes(8, "big") + part for part in (sent.encode(), caller.encode()) if part)
    return ("caller:" if caller else "sent:") + hashlib.sha256(b"onced stored key 1\n" + parts).hexdigest()


@dataclass
class Namespace:
    endpoint: str
    name: str = field(default_factory=lambda: "conformance-" + secrets.token_hex(5))

    def call(self, method: str, path: str = "", body: Any = None, version: int | None = None) -> dict[str, Any]:
        """Returns the cluster's answer, which is empty for something that does not exist."""
        headers = [("Content-Type", "application/json")] + ([] if version is None else [("If-Match", f'"{version}"')])
        data = b"" if body is None else json.dumps(body).encode()
        answer = exchange(self.endpoint, Request(headers, data, method, f"/v1/namespaces/{self.name}{path}"))
        if answer.status == 404 and method == "GET":
            return {}
        require(answer.status // 100 == 2, f"the cluster answers {method} {self.name}{path} with {answer.status} {answer.body!r}")
        return dict(json.loads(answer.body))

    def set(self, **policy: Any) -> Namespace:
        self.call("PUT", "", policy, self.call("GET").get("version"))
        return self

    def caller_rule(self) -> str:
        return str(self.call("GET")["policy"].get("caller") or "")

    def record(self, key: str) -> dict[str, Any]:
        return self.call("GET", "/records/" + key)


@dataclass
class Relay:
    endpoint: str
    lose: set[str] = field(default_factory=set)  #: the next answer to each of these calls is lost
    only_replay: str | None = None  #: act as a node without a quorum that has this key's outcome
    largest_call: int | None = None  #: act as a proxy that refuses a body of more bytes

    def __call__(self, request: Request) -> Answer:
        call = request.path.partition("?")[0].rpartition("/")[2]
        replay = call == "reserve" and json.loads(request.body).get("key") == self.only_replay
        # A client that learned the members would go round the relay.
        if call == "cluster" or (self.only_replay and not replay):
            problem = {"status": 503, "code": "idempotency_unavailable", "retryable": True, "applied": "no", "detail": "no quorum"}
            return as_json(problem, 503, "application/problem+json")
        if self.largest_call and len(request.body) > self.largest_call:
            return Answer([("Content-Type", "text/html")], b"<h1>413 Request Entity Too Large</h1>", 413)
        answer = exchange(self.endpoint, replace(request, headers=request.end_to_end()))
        if call in self.lose:
            self.lose.discard(call)
            return Answer()
        return answer

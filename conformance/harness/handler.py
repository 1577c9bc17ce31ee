"""The runner's half of the handler: it counts the runs of each trial and says what they do."""

from __future__ import annotations

import base64
import json
import secrets
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from .wire import Answer, Headers, Message, Request, as_json


@dataclass
class Run(Message):
    """The request as the handler got it."""

    attempt: int | None = None
    effect_id: str | None = None


@dataclass(frozen=True)
class Plan:
    """What the handler does. README.md lists the values of `do`."""

    status: int = 201
    headers: Headers = field(default_factory=list)
    body: bytes | None = None  #: default: a receipt that differs from run to run
    do: str = "answer"


#: The header by which a service shows that a refusal is its own.
SIGNS = {401: ("WWW-Authenticate", "Bearer"), 403: ("WWW-Authenticate", "Bearer"), 407: ("Proxy-Authenticate", "Basic"),
         425: ("Retry-After", "1"), 429: ("Retry-After", "1")}


def own_refusal(status: int) -> Plan:
    """Returns a response that releases the key."""
    return Plan(status, [SIGNS[status]])


class Script:
    """The runs of one trial. Each takes the next plan, and the last plan repeats."""

    def __init__(self) -> None:
        self.plans: list[Plan | Callable[[Run], Plan]] = [Plan()]
        self.runs: list[Run] = []
        self.may_answer = threading.Event()  #: holds the first run while it is cleared
        self.may_end = threading.Event()  #: the same for work after the answer
        self.went_on = threading.Event()  #: work after the answer has begun
        self.release()

    def release(self) -> None:
        self.may_answer.set()
        self.may_end.set()


class Handler:
    def __init__(self, files: Path) -> None:
        self.scripts: dict[str, Script] = {}
        self._files, self._lock = files, threading.Lock()

    def __call__(self, request: Request) -> Answer:
        if request.path.startswith("/v1/customers/"):  # as Stripe's API, which fails with the status that is asked for
            return as_json({"error": {"message": "refused"}}, int(request.path.rpartition("/")[2]))
        report = json.loads(request.body)
        run = Run(list(report["headers"].items()), base64.b64decode(report.get("body") or ""), report.get("attempt"), report.get("effectId"))
        script = self.scripts.get(run.header("X-Trial") or "") or Script()
        if request.path == "/after":
            script.went_on.set()
            script.may_end.wait()
            return as_json({})
        with self._lock:
            number = len(script.runs)
            script.runs.append(run)
        if number == 0:
            script.may_answer.wait()
        plan = script.plans[min(number, len(script.plans) - 1)]
        return self._instruct(plan if isinstance(plan, Plan) else plan(run))

    def _instruct(self, plan: Plan) -> Answer:
        receipt = secrets.token_hex(6)
        body = b'{"receipt": "%s"}' % receipt.encode() if plan.body is None else plan.body
        typed = [] if Message(plan.headers).lines("Content-Type") else [("Content-Type", "application/json")]
        file = self._files / receipt
        if plan.do == "file":
            file.write_bytes(body)
        return as_json({"do": plan.do, "status": plan.status, "headers": typed + plan.headers, "body": base64.b64encode(body).decode(), "file": str(file)})

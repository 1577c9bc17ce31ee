"""One key, the requests that carry it, and the runs that they cause."""

from __future__ import annotations

import contextlib
import secrets
import socket
from collections.abc import Callable, Mapping
from typing import Any

from . import wire
from .cluster import Namespace, stored_key
from .expect import Broken, equal, eventually, require
from .guard import Guard, Service
from .handler import Plan, Run, Script
from .wire import Answer, Request

BODY = b'{"amount": 10, "to": "shop"}'
BUSY = ("idempotency_unavailable", "idempotency_in_flight")


class Trial(contextlib.ExitStack):
    def __init__(self, guard: Guard, setup: str = "plain") -> None:
        super().__init__()
        self.guard, self.setup = guard, setup
        self.id = secrets.token_hex(8)
        self.key = "key-" + self.id
        self.script = guard.bench.handler.scripts[self.id] = Script()
        self.runs = self.script.runs
        self._own: Service | None = None
        self.callback(self.script.release)

    @property
    def service(self) -> Service:
        return self._own or self.guard.service(self.setup)

    def namespace(self, **policy: Any) -> Namespace:
        return Namespace(self.guard.bench.endpoint).set(**policy)

    def start(self, namespace: Namespace, **settings: str) -> None:
        """Gives this trial an instance of its own."""
        self._own = self.guard.start(namespace, **settings)
        self.callback(self._own.process.close)

    def another(self) -> Trial:
        """Returns a trial with another key at the same service."""
        other = self.enter_context(Trial(self.guard, self.setup))
        other._own = self._own
        return other

    def plan(self, *plans: Plan | Callable[[Run], Plan]) -> None:
        self.script.plans = list(plans)

    def request(
        self, path: str = "/guarded/pay", *, key: str | None = "@", user: str | None = "alice", media: str | None = "application/json",
        headers: Mapping[str, str] | None = None, body: bytes = BODY, **more: Any,
    ) -> Request:
        """`@` in the key stands for the trial's own."""
        lines = {"X-Trial": self.id, "Idempotency-Key": key and key.replace("@", self.key), "X-User": user, "Content-Type": media, **(headers or {})}
        return Request([(name, value) for name, value in lines.items() if value is not None], body, path=path, **more)

    def send(self, *, to: Service | None = None, busy: tuple[str, ...] = BUSY, **request: Any) -> Answer:
        """Sends a request. Like a real caller, it tries again while it is told to wait."""
        url, answers = (to or self.service).url, []

        def decided() -> bool:
            answers.append(wire.exchange(url, self.request(**request)))
            return answers[-1].code not in busy

        with contextlib.suppress(Broken):
            eventually(decided, "still busy", wire.PATIENCE / 2)
        return answers[-1]

    def duplicate(self, **request: Any) -> Answer:
        """Sends a request without waiting for a run that is under way."""
        return self.send(busy=("idempotency_unavailable",), **request)

    def hold(self, *, to: Service | None = None, **request: Any) -> socket.socket:
        """Sends the first request, and keeps it in the handler until `script.release`."""
        self.script.may_answer.clear()
        url = (to or self.service).url
        connection = self.enter_context(wire.begin(url, self.request(**request)))

        def called() -> bool:
            nonlocal connection
            if not self.runs and wire.answered(connection):
                answer = wire.finish(connection)
                require(answer.code in BUSY, f"got {answer}, want a run")
                connection = self.enter_context(wire.begin(url, self.request(**request)))
            return bool(self.runs)

        eventually(called, "the handler was not called")
        return connection

    def ran(self, times: int) -> None:
        equal("runs of the handler", len(self.runs), times)

    def record(self, caller: str = "") -> dict[str, Any]:
        return self.service.namespace.record(stored_key(self.key, caller))

    def settled(self, caller: str = "") -> str:
        eventually(lambda: self.record(caller).get("status") != "pending", "the key stays pending")
        return str(self.record(caller).get("status", "absent"))

    def becomes(self, status: str, caller: str = "") -> None:
        equal("the key", self.settled(caller), status)

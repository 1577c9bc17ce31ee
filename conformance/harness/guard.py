"""The guards under test, and the instances of their services."""

from __future__ import annotations

import contextlib
import tempfile
import threading
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from .cluster import Namespace
from .expect import Broken, NotRun
from .handler import Handler
from .process import Process, free_port
from .wire import serving

SHORT_LEASE = 4  #: seconds
WEBHOOK_SECRET = "conformance"

#: Set-ups that checks share: the namespace's policy, and the service's environment.
SETUPS: dict[str, tuple[dict[str, Any], dict[str, str]]] = {
    "plain": ({"caller": "none"}, {}),
    "callers": ({}, {"CALLER": "user"}),
    "prefix": ({"caller": "none"}, {"PREFIX": "/api"}),
    "short lease": ({"caller": "none", "lease": f"{SHORT_LEASE}s", "maxLease": f"{SHORT_LEASE}s"}, {}),
    "redrive": ({}, {"CALLER": "user", "REDRIVE_FOR": "1h"}),
    "options": ({"caller": "none"}, {
        "KEY_REQUIRED": "false", "KEY_HEADER": "X-Order-Key", "ON_OMITTED": "replay",
        "MORE_PATHS": "/bare/orders/{id}:capture /bare/v{version}/{id}.json /bare/items/[id]/pay",
    }),
    "no post": ({"caller": "none"}, {"METHODS": "PUT DELETE"}),
    "private keys": ({}, {"CALLER": "user", "KEEP_SENT_KEY": "false", "KEY_HEADER": "X-Request-Id"}),
    "body key": ({"caller": "none"}, {"KEY_REQUIRED": "false", "KEY_POINTER": "/variables/key"}),
    "guessed": ({}, {"CALLER": ""}),
    "operation": ({"caller": "none"}, {"OPERATION": "pay"}),
    "webhook": ({"caller": "none"}, {"WEBHOOK_SECRET": WEBHOOK_SECRET}),
}


class Bench(contextlib.ExitStack):
    """What all guards share. Closing it ends every program that was started."""

    def __init__(self, endpoint: str, port: int = 0, namespace: str | None = None) -> None:
        super().__init__()
        self.endpoint = endpoint
        self.files = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.handler = Handler(self.files)
        self.runner = self.enter_context(serving(self.handler, port))
        self._namespaces = {("plain", False): Namespace(endpoint, namespace)} if namespace else {}
        self._lock = threading.Lock()
        self._closed = False
        self.starting = threading.Semaphore(2)  #: many servers that start at once would starve the running ones

    def __exit__(self, *failure: Any) -> None:
        with self._lock:
            self._closed = True
        super().__exit__(*failure)

    def start(self, command: str, env: dict[str, str]) -> Process:
        with self._lock:
            if self._closed:
                raise NotRun("the run was interrupted")
            return self.enter_context(contextlib.closing(Process(command, {"TMPDIR": str(self.files), **env})))

    def namespace(self, setup: str, proxy: bool) -> Namespace:
        """Guards share the namespace of a set-up, unless they identify callers by different rules."""
        policy, env = SETUPS[setup]
        name = (setup, proxy and bool(env.get("CALLER")))
        with self._lock:
            if name not in self._namespaces:
                self._namespaces[name] = Namespace(self.endpoint).set(**policy)
            return self._namespaces[name]


@dataclass
class Service:
    url: str
    namespace: Namespace
    started: Process | None = None

    @property
    def process(self) -> Process:
        if not self.started:
            raise NotRun("needs a command, to read the service's log")
        return self.started


@dataclass
class Guard:
    bench: Bench
    name: str
    command: str  #: or the URL of a service that is already running
    proxy: bool = False
    extras: bool = False
    _shared: dict[str, Service | Broken] = field(default_factory=dict)
    _locks: dict[str, threading.Lock] = field(default_factory=lambda: {setup: threading.Lock() for setup in SETUPS})

    def service(self, setup: str = "plain") -> Service:
        """Returns the shared instance for a set-up. One that did not start is not tried again."""
        namespace = self.bench.namespace(setup, self.proxy)
        if self.command.startswith("http://") and setup == "plain":
            return Service(self.command, namespace)
        with self._locks[setup]:
            if setup not in self._shared:
                try:
                    self._shared[setup] = self.start(namespace, **SETUPS[setup][1])
                except Broken as failure:
                    self._shared[setup] = failure
        shared = self._shared[setup]
        if isinstance(shared, Broken):
            raise Broken(str(shared))
        return shared

    def start(self, namespace: Namespace, **settings: str) -> Service:
        if self.command.startswith("http://"):
            raise NotRun("needs a command, to start the service with other settings")
        port = free_port()
        env = {
            "PORT": str(port), "RUNNER": self.bench.runner, "ONCED_ENDPOINTS": namespace.endpoint, "NAMESPACE": namespace.name,
            **{name: "" for _, env in SETUPS.values() for name in env}, "CALLER": "none", "RECORD": "", **settings,
        }
        with self.bench.starting:
            service = Service(f"http://127.0.0.1:{port}", namespace, self.bench.start(self.command, env))
            service.process.await_answer(service.url, env["PREFIX"] + "/bare/ready")
        return service

"""Stops all nodes while requests run in guards that live on: outage.py SECONDS BINARY NAME=COMMAND...

Afterwards each guard must record its outcomes by itself, without a retry of a caller.
"""

from __future__ import annotations

import shlex
import socket
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from harness import wire
from harness.check import Check, report, run_all
from harness.cluster import Namespace
from harness.expect import equal, eventually, fresh, refused, replays
from harness.guard import Bench, Guard
from harness.handler import Plan
from harness.process import Process, end_on_signals, free_port
from harness.trial import Trial
from harness.wire import Answer

#: What the handlers of the running requests do, and the status that their keys must get.
OUTCOMES = [(Plan(201), "committed"), (Plan(200, body=b"1" * 20_000, do="stream"), "committed"), (Plan(422), "failed")]


def start_cluster(bench: Bench, binary: str) -> Process:
    """Starts three nodes in one process, on the data of the last start."""
    data, port = shlex.quote(str(bench.files / "cluster")), bench.endpoint.rpartition(":")[2]
    cluster = bench.start(f"{shlex.quote(binary)} dev --nodes 3 --port {port} --data-dir {data} -o json", {})
    cluster.await_answer(bench.endpoint, "/healthz")
    eventually(lambda: '"endpoints"' in cluster.log(), "the cluster is not ready")
    return cluster


class Traffic:
    """The requests of one guard: some are in the handler when the nodes stop, and one comes later."""

    def __init__(self, guard: Guard) -> None:
        self.guard = guard
        self.late = guard.bench.enter_context(Trial(guard))
        self.namespace = Namespace(guard.bench.endpoint).set(caller="none")
        self.late.start(self.namespace)
        self.trials = [self.late.another() for _ in OUTCOMES]
        self.connections: list[socket.socket] = []
        self.responses: list[Answer] = []

    def begin(self) -> None:
        for trial, (plan, _) in zip(self.trials, OUTCOMES):
            trial.plan(plan)
            self.connections.append(trial.hold())

    def go_on_without_cluster(self) -> None:
        for trial in self.trials:
            trial.script.release()
        self.refusal = self.late.send(busy=())
        for connection in self.connections:
            connection.settimeout(3 * wire.PATIENCE)  # a guard may wait for the cluster before it responds
            self.responses.append(wire.finish(connection))

    def check(self, _: Trial) -> None:
        wanted = [status for _, status in OUTCOMES]

        def statuses() -> list[object]:
            return [trial.record().get("status") for trial in self.trials]

        try:
            eventually(lambda: statuses() == wanted, "", 2 * wire.PATIENCE)
        finally:
            equal("the keys", statuses(), wanted)
        equal("uncertain keys", self.namespace.call("GET", "/records?status=uncertain")["records"], [])
        for trial, response, (plan, _status) in zip(self.trials, self.responses, OUTCOMES):
            replays(trial.send(), fresh(response, plan.status))
            trial.ran(1)
        refused(self.refusal, 503, "idempotency_unavailable")
        self.late.ran(0)
        fresh(self.late.send())
        self.late.ran(1)


def run(bench: Bench, seconds: float, binary: str, guards: Sequence[Guard]) -> int:
    cluster = start_cluster(bench, binary)
    with ThreadPoolExecutor(len(guards)) as each:
        traffic = list(each.map(Traffic, guards))
        list(each.map(Traffic.begin, traffic))
        cluster.close()
        end = time.monotonic() + seconds
        list(each.map(Traffic.go_on_without_cluster, traffic))
    time.sleep(max(0, end - time.monotonic()))
    start_cluster(bench, binary)
    return report(run_all([(one.guard, Check("outage", f"{seconds:g} s without the cluster", one.check, waits=True)) for one in traffic]))


def free_block() -> int:
    """Returns the first port for onced dev, whose nodes take two ports each, ten apart."""
    while True:
        port = free_port()
        try:
            for offset in 1, 10, 11, 20, 21:
                socket.create_server(("127.0.0.1", port + offset)).close()
        except OSError:
            continue
        return port


def main() -> int:
    seconds, binary, *named = sys.argv[1:]
    end_on_signals()
    with Bench(f"http://127.0.0.1:{free_block()}") as bench:
        guards = [Guard(bench, name, command) for name, _, command in (one.partition("=") for one in named)]
        return run(bench, float(seconds), binary, guards)


if __name__ == "__main__":
    sys.exit(main())

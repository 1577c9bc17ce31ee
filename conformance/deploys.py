"""Deploys a service three times under load: deploys.py ENDPOINT NAME RELEASED CURRENT [NAME RELEASED CURRENT]...

Its guarded function gains an optional field each time. The first version has the last release of the client. Each
version is killed while it runs requests. Every retry must be replayed or redriven, and a changed amount must conflict.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from harness.check import Check, report, run_all
from harness.cluster import Namespace
from harness.expect import equal, eventually
from harness.guard import Bench, Guard
from harness.process import end_on_signals, free_port
from harness.trial import Trial
from harness.wire import PATIENCE, Answer, Request, as_json, exchange, serving

DEPLOYS = 3
CALLERS = 3
LOAD = 20  #: orders that each version takes at least, besides those that are left for later


class Bank:
    """Makes one charge for each effect id."""

    def __init__(self) -> None:
        self.charges: dict[str, list[str]] = {}  #: the effect id of each request, by order
        self.closed_for: set[str] = set()
        self.killed = threading.Event()

    def __call__(self, request: Request) -> Answer:
        charge = json.loads(request.body)
        order, killed = charge["id"], self.killed
        if order in self.closed_for:
            return as_json({}, 503)
        requests = self.charges.setdefault(order, [])
        requests.append(charge["effectId"])
        if order.startswith("killed") and len(requests) == 1:
            killed.wait(4 * PATIENCE)
        return as_json({"receipt": charge["effectId"]})


def pay(url: str, order: str, amount: int = 10) -> str:
    """Returns the receipt or the code of the error, or nothing if the service is gone."""
    with contextlib.suppress(OSError):
        body = json.dumps({"id": order, "amount": amount}).encode()
        return exchange(url, Request([("Content-Type", "application/json")], body, "POST", "/pay")).body.decode()
    return ""


def retry(url: str, order: str, bank: Bank) -> None:
    def paid() -> bool:
        told = pay(url, order)
        equal(f"{order} is a conflict", told == "idempotency_key_conflict", False)
        return told in bank.charges.get(order, ())

    eventually(paid, f"{order} gets no receipt", 2 * PATIENCE)
    equal(f"charges for {order}", len(set(bank.charges[order])), 1)


@contextlib.contextmanager
def load(url: str, version: int, orders: list[str]) -> Iterator[None]:
    """Sends new orders until the block ends, and adds them to the list."""
    stop, numbers = threading.Event(), itertools.count()

    def call() -> None:
        while not stop.wait(0.01):
            order = f"load-{version}-{next(numbers)}"
            orders.append(order)
            pay(url, order)

    with ThreadPoolExecutor(CALLERS) as callers:
        for _ in range(CALLERS):
            callers.submit(call)
        try:
            yield
        finally:
            stop.set()


def deployed(t: Trial, released: str) -> None:
    bench, bank, orders = t.guard.bench, Bank(), list[str]()
    env = {"BANK": t.enter_context(serving(bank)), "ONCED_ENDPOINTS": bench.endpoint, "NAMESPACE": Namespace(bench.endpoint).set().name}

    def serve(version: int) -> None:
        port, before = free_port(), len(orders)
        url = f"http://127.0.0.1:{port}"
        process = bench.start(t.guard.command if version else released, {**env, "PORT": str(port), "VERSION": str(version)})
        process.await_answer(url, "/ready")
        earlier = list(orders)
        with ThreadPoolExecutor(DEPLOYS) as victims, load(url, version, orders), contextlib.closing(process):
            for age in range(version):  # each earlier version has left these for this one
                for order in f"paid-{age}-{version}", f"closed-{age}-{version}", f"killed-{age}-{version}":
                    bank.closed_for.discard(order)
                    eventually(lambda order=order: pay(url, order, 11) == "idempotency_key_conflict", f"another amount for {order} is no conflict")  # type: ignore[misc]
                    retry(url, order, bank)
                equal("requests of a killed order that reach the bank", len(bank.charges[f"killed-{age}-{version}"]) > 1, True)
            for order in earlier if version == DEPLOYS else ():
                retry(url, order, bank)
            for later in range(version + 1, DEPLOYS + 1):
                leave(url, f"{version}-{later}", bank, victims)
            eventually(lambda: len(orders) >= before + LOAD, "there is no load")
        bank.killed.set()
        bank.killed = threading.Event()

    for version in range(DEPLOYS + 1):
        serve(version)
    equal("orders that were charged twice", [order for order, effects in bank.charges.items() if len(set(effects)) > 1], [])


def leave(url: str, suffix: str, bank: Bank, victims: ThreadPoolExecutor) -> None:
    """Leaves a committed key, a released one, and one whose holder will be killed after the charge."""
    retry(url, "paid-" + suffix, bank)
    bank.closed_for.add("closed-" + suffix)
    eventually(lambda: pay(url, "closed-" + suffix) == "not_started", "the key is not released")

    def hang() -> None:
        while pay(url, "killed-" + suffix) and "killed-" + suffix not in bank.charges:
            pass  # the cluster was slow, and nothing ran

    victims.submit(hang)
    eventually(lambda: "killed-" + suffix in bank.charges, "the bank is not called")


def main() -> int:
    endpoint, *words = sys.argv[1:]
    end_on_signals()
    with Bench(endpoint) as bench:
        return report(run_all([
            (Guard(bench, name, current), Check("deploys", f"{DEPLOYS} deploys under load", deployed, (released,), waits=True))
            for name, released, current in zip(words[::3], words[1::3], words[2::3])
        ]))


if __name__ == "__main__":
    sys.exit(main())

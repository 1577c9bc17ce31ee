"""Tests the gateway in front of real servers: upstreams.py ENDPOINT BINARY unguarded=COMMAND

gunicorn refuses uploads among payments. Envoy, set up as examples/proxies/envoy-sidecar.yaml,
stands between the gateway and the service that COMMAND starts.
"""

from __future__ import annotations

import shlex
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import envoy
from harness.check import Check, report, run_all
from harness.expect import equal, eventually, fresh, refused, require
from harness.guard import Bench, Guard, Service
from harness.handler import Plan, Run
from harness.process import end_on_signals, free_port
from harness.trial import Trial

HERE = Path(__file__).resolve().parent
UPLOADS = 200
#: Below and above what gunicorn discards of an unread body, and above the sockets' buffers.
SIZES = (20_000, 70_000, 200_000, 900_000, 3_000_000)
TRY_SECONDS = 1  #: the per-try time-out that replaces the example's


def start_gateway(t: Trial, upstream: str) -> Service:
    """The trial's guard has the gateway's command, without a configuration."""
    bench, address = t.guard.bench, f"127.0.0.1:{free_port()}"
    namespace, config = t.namespace(caller="none"), bench.files / f"{t.id}.toml"
    config.write_text(
        f"listen = '{address}'\nadmin-listen = '127.0.0.1:0'\nendpoints = ['{bench.endpoint}']\nnamespace = '{namespace.name}'\n"
        f"upstream = '{upstream}'\nmax-request-body = {max(SIZES)}\n"
    )
    gateway = Service("http://" + address, namespace, bench.start(f"{t.guard.command} --config {shlex.quote(str(config))}", {}))
    t.callback(gateway.process.close)
    gateway.process.await_answer(gateway.url, "/bare/ready")
    return gateway


def refused_uploads(t: Trial, worker: str) -> None:
    bench, address = t.guard.bench, f"127.0.0.1:{free_port()}"
    ledger = bench.files / f"{t.id}.ledger"
    # A long keep-alive time, so that a stalled machine does not make gunicorn close a connection first.
    command = f"XDG_RUNTIME_DIR=$(mktemp -d) gunicorn {worker} --keep-alive 60 --bind {address} uploads_service:app"
    server = bench.start(command, {"PYTHONPATH": str(HERE / "services" / "python"), "LEDGER": str(ledger)})
    t.callback(server.close)
    server.await_answer("http://" + address, "/")
    gateway = start_gateway(t, "http://" + address)

    def upload_and_pay(n: int) -> tuple[str, str]:
        body = b"x" * SIZES[n % len(SIZES)]
        upload = t.duplicate(to=gateway, key=f"upload-{n:04}", media="application/pdf", body=body, headers={"Authorization": "Bearer expired"})
        return str(upload), str(t.duplicate(to=gateway, key=f"payment-{n:04}", headers={"Authorization": "Bearer good"}))

    with ThreadPoolExecutor(4) as callers:
        responses = Counter(callers.map(upload_and_pay, range(UPLOADS)))
    equal("responses to uploads and payments", responses, Counter({("401 b'expired'", "201 b'ok'"): UPLOADS}))
    equal("runs", sorted(ledger.read_text().split()), [f"payment-{n:04}" for n in range(UPLOADS)])
    equal("uncertain keys", gateway.namespace.call("GET", "/records?status=uncertain")["records"], [])


def start_sidecar(t: Trial, service: Service, header: str) -> str:
    """Starts the example, with its first route matching this header."""
    port, config = free_port(), (HERE.parent / "examples" / "proxies" / "envoy-sidecar.yaml").read_text()
    changes = {
        "port_value: 15001": f"port_value: {port}", "port_value: 8080": "port_value: " + service.url.rpartition(":")[2],
        "per_try_timeout: 16s": f"per_try_timeout: {TRY_SECONDS}s", "name: onced-guard": "name: " + header,
    }
    for text, instead in changes.items():
        require(text in config, f"the example lacks {text}")
        config = config.replace(text, instead)
    folder = tempfile.mkdtemp(dir=t.guard.bench.files)
    Path(folder, "config.yaml").write_text(config)
    sidecar = t.guard.bench.start(f"cd {shlex.quote(folder)} && {envoy.COMMAND}", {})
    t.callback(sidecar.close)
    sidecar.await_answer(f"http://127.0.0.1:{port}", "/bare/ready")
    return f"http://127.0.0.1:{port}"


def slow(_: Run) -> Plan:
    time.sleep(2 * TRY_SECONDS)
    return Plan()


def sidecar_does_not_repeat(t: Trial, service: Guard) -> None:
    gateway = start_gateway(t, start_sidecar(t, service.service(), "onced-guard"))
    for plan in Plan(503), Plan(do="raise"):
        trial = t.another()
        trial.plan(plan, Plan())
        fresh(trial.send(to=gateway), 503)
        refused(trial.send(to=gateway), 409, "idempotency_uncertain")
        trial.ran(1)
    t.plan(slow, Plan())
    fresh(t.send(to=gateway))
    t.ran(1)
    equal("warnings of the proxy", gateway.process.log().count("a proxy is between the gateway and the service"), 1)


def sidecar_repeats_without_the_route(t: Trial, service: Guard) -> None:
    gateway = start_gateway(t, start_sidecar(t, service.service(), "never-sent"))
    for plan in Plan(503), Plan(do="raise"), slow:
        trial = t.another()
        trial.plan(plan, Plan())
        trial.send(to=gateway)
        eventually(lambda runs=trial.runs: len(runs) > 1, "Envoy has not repeated the request")  # type: ignore[misc]


def main() -> int:
    endpoint, binary, named = sys.argv[1:]
    end_on_signals()
    with Bench(endpoint) as bench:
        gateway, service = Guard(bench, "gateway", shlex.quote(binary) + " gateway"), Guard(bench, "unguarded", named.partition("=")[2])
        checks = [Check("gunicorn", f"refused uploads: {worker}", refused_uploads, (worker,)) for worker in ("--workers 2", "--threads 8")]
        if envoy.present():
            checks += [Check("sidecar", body.__name__, body, (service,)) for body in (sidecar_does_not_repeat, sidecar_repeats_without_the_route)]
        return report(run_all([(gateway, check) for check in checks]))


if __name__ == "__main__":
    sys.exit(main())

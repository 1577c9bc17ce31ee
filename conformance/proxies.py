"""Tests the settings in examples/proxies: proxies.py ENDPOINT gateway=COMMAND

Each proxy stands in front of two gateways. Only the ports in its file are changed.
"""

from __future__ import annotations

import shlex
import sys
import tempfile
from pathlib import Path

from checks import answers, requests
from harness import envoy
from harness.check import CHECKS, Check, report, run_all
from harness.expect import equal, fresh, replays, require
from harness.guard import Bench, Guard, Service
from harness.handler import Plan
from harness.process import end_on_signals, free_port
from harness.trial import Trial
from harness.wire import Answer, finish

EXAMPLES = Path(__file__).resolve().parent.parent / "examples" / "proxies"
NGINX_FOLDERS = "".join(f"{kind}_temp_path .; " for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))

#: The example, what the test puts around it, and the command.
PROXIES = {
    "nginx": ("nginx.conf", "daemon off; master_process off; pid pid; events {} http { access_log off; " + NGINX_FOLDERS + "\n%s}", "nginx -p . -e stderr -c config"),
    "haproxy": ("haproxy.cfg", "global\n    maxconn 200\n%s", "haproxy -db -f config"),
    "caddy": ("Caddyfile", "{\n\tadmin off\n}\n%s", "XDG_CONFIG_HOME=. XDG_DATA_HOME=. caddy run --adapter caddyfile --config config"),
    "envoy": ("envoy.yaml", "%s", "mv config config.yaml && " + envoy.COMMAND),
}


def start(bench: Bench, name: str, one: Service, two: Service) -> Service:
    file, frame, command = PROXIES[name]
    url, config = f"http://127.0.0.1:{free_port()}", (EXAMPLES / file).read_text()
    before = "port_value: " if name == "envoy" else ":"
    for port, instead in ("8000", url), ("4780", one.url), ("4790", two.url):
        require(before + port in config, f"{file} does not use the port {port}")
        config = config.replace(before + port, before + instead.rpartition(":")[2])
    folder = tempfile.mkdtemp(dir=bench.files)
    Path(folder, "config").write_text(frame % config)
    bench.start(f"cd {shlex.quote(folder)} && {command}", {}).await_answer(url, "/bare/ready")
    return Service(url, one.namespace)


def forged_headers(t: Trial) -> None:
    forged = dict.fromkeys(("X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "Forwarded", "X-User-Id"), "forged")
    fresh(t.send(headers={"Host": "shop.test", **forged}))
    equal("forged headers at the service", [name for name, value in t.runs[0].headers if "forged" in value], [])
    equal("host and scheme", [t.runs[0].header("X-Forwarded-" + name) for name in ("Host", "Proto")], ["shop.test", "http"])


def path_is_unchanged(t: Trial) -> None:
    fresh(t.send(path="/guarded/a%40b"))
    equal("operation", t.record()["operation"], "POST /guarded/a%40b")


def server_error_is_not_repeated(t: Trial) -> None:
    t.plan(Plan(502))
    fresh(t.send(path="/bare/pay", method="PUT", key=None), 502)
    t.ran(1)


def gateway_dies(t: Trial, gateway: Guard, method: str) -> None:
    doomed = gateway.start(t.service.namespace)
    proxy = start(t.guard.bench, t.guard.name, doomed, gateway.service())
    trials = [t.another(), t.another()]  # one at each gateway
    connections = [trial.hold(to=proxy, method=method) for trial in trials]
    doomed.process.close()
    for trial in trials:
        trial.script.release()
    equal("answers from the surviving gateway", [finish(connection).status for connection in connections].count(201), 1)

    def send(trial: Trial) -> Answer:
        answer = trial.duplicate(to=proxy, method=method)
        return trial.duplicate(to=proxy, method=method) if (t.guard.name, answer.status) == ("caddy", 502) else answer

    equal("retries", sorted(send(trial).status for trial in trials), [201, 409])
    for trial in trials:
        trial.ran(1)
    first = fresh(send(t))
    for _ in range(3):
        replays(send(t), first)


def main() -> int:
    endpoint, named = sys.argv[1:]
    end_on_signals()
    with Bench(endpoint) as bench:
        gateway = Guard(bench, "gateway", named.partition("=")[2], proxy=True)
        one = gateway.service()
        two = gateway.start(one.namespace)
        bodies = (requests.same_request, requests.different_request, requests.handler_gets_the_body, answers.replay, answers.refusal)
        checks = [check for check in CHECKS if check.body in bodies or (check.rule, check.setup) == ("G3", "plain") or check.name in ("concurrent duplicates", "caller hangs up")]
        checks += [Check("proxy", body.__name__, body) for body in (forged_headers, path_is_unchanged, server_error_is_not_repeated)]
        checks += [Check("proxy", f"gateway dies: {method}", gateway_dies, (gateway, method)) for method in ("POST", "PUT")]
        proxies = [Guard(bench, name, start(bench, name, one, two).url, proxy=True) for name in PROXIES if name != "envoy" or envoy.present()]
        return report(run_all([(proxy, check) for check in checks for proxy in proxies]))


if __name__ == "__main__":
    sys.exit(main())

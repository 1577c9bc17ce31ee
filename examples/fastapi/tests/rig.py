"""The processes of the scenarios: three nodes whose clocks can jump, and the shop."""

import json
import os
import random
import re
import shutil
import socket
import subprocess
import sys
import time
from pathlib import Path

import requests

EXAMPLE = Path(__file__).resolve().parents[1]
ROOT = EXAMPLE.parents[1]
MODULES = [str(EXAMPLE), str(ROOT / "clients/python"), str(ROOT / "clients/recipes")]
NODES = ("n1", "n2", "n3")
PATIENCE = 120  # seconds

sys.path[:0] = MODULES


def until(what, condition):
    """Returns the first true result of condition."""
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited in vain until {what}")
        time.sleep(0.1)
    return result


def free_ports(count):
    """Returns the first of so many free ports in a row. SHOP_TEST_PORTS=LOW-HIGH says where to look."""
    low, high = map(int, os.environ.get("SHOP_TEST_PORTS", "10000-20000").split("-"))
    for _ in range(100):
        first = random.randrange(low, high - count)
        try:
            for port in range(first, first + count):
                socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            continue
        return first
    raise OSError(f"no {count} free ports between {low} and {high}")


def environment(**more):
    """Returns the environment without the settings of any other cluster."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith("ONCED_")}
    return {**kept, "ONCED_RAFT_MULTIPLIER": "3", "PYTHONPATH": os.pathsep.join(MODULES), "PYTHONDONTWRITEBYTECODE": "1", **more}


class Cluster:
    """Needs a binary with the build tag chaos, which takes its wall clock from a file. ONCED_CHAOS_BIN names one.

    The nodes have no TLS, because their certificates would expire in the jumps.
    """

    def __init__(self, folder, port):
        self.folder, self.processes, self.ahead = folder, [], 0
        self.binary = os.environ.get("ONCED_CHAOS_BIN") or str(folder / "onced")
        if not os.path.exists(self.binary):
            subprocess.run(["go", "build", "-tags", "chaos", "-o", self.binary, "./cmd/onced"], cwd=ROOT, check=True)
        self.ports = {node: port + 2 * i for i, node in enumerate(NODES)}
        self.urls = {node: f"http://127.0.0.1:{port}" for node, port in self.ports.items()}
        self.endpoints = ",".join(self.urls.values())
        self.clock = folder / "clock"
        self.env = environment(CHAOS_CLOCK_FILE=str(self.clock), CHAOS_UPTIME="1h")
        members = ",".join(f"{node}=127.0.0.1:{port + 1}" for node, port in self.ports.items())
        for node in NODES:
            (folder / node).mkdir()
            (folder / node / "onced.toml").write_text(f'node-id = "{node}"\ndata-dir = "data"\ncluster = "{members}"\n')

    def run(self, *args):
        done = subprocess.run([self.binary, *args], cwd=self.folder, env={**self.env, "ONCED_ENDPOINTS": self.endpoints},
                              stdin=subprocess.DEVNULL, capture_output=True, text=True)
        assert done.returncode == 0, f"onced {' '.join(args)}: {done.stdout}{done.stderr}"
        return done.stdout

    def json(self, *args):
        return json.loads(self.run(*args, "-o", "json"))

    def start(self, nodes=NODES):
        for node in nodes:
            with open(self.folder / f"{node}.log", "a") as log:
                port = self.ports[node]
                command = [self.binary, "server", "--config", f"{node}/onced.toml", "--http-addr", f"127.0.0.1:{port}", "--peer-addr", f"127.0.0.1:{port + 1}"]
                self.processes.append(subprocess.Popen(command, cwd=self.folder, env=self.env, stdout=log, stderr=log))
        for node in nodes:
            until(f"{node} is ready", lambda node=node: self.is_ready(node))

    def is_ready(self, node):
        assert all(process.poll() is None for process in self.processes), [log.read_text()[-1000:] for log in self.folder.glob("n?.log")]
        try:
            return requests.get(self.urls[node] + "/readyz", timeout=5).ok
        except requests.RequestException:
            return False

    def has_waiter(self):
        """Returns whether a call waits at a node for the outcome of another attempt."""
        pages = (requests.get(url + "/metrics", timeout=PATIENCE) for url in self.urls.values())
        return any(re.search(r"^onced_parked_calls(\{.*\})? [1-9]", page.text, re.M) for page in pages)

    def stop(self):
        for process in self.processes:
            process.kill()
            process.wait()
        self.processes = []

    def pass_days(self, days):
        """Log time follows a jump of the clocks only at the start of the whole cluster."""
        self.stop()
        self.ahead += days * 24 * 3600
        self.clock.write_text(str(self.ahead))
        self.start()
        self.run("sweep")

    def restore(self, backup):
        """Loses all disks, and follows "Restore from a backup" up to the import."""
        self.stop()
        for node in NODES:
            shutil.rmtree(self.folder / node / "data")
        self.run("backup", "restore", backup, "--config", "n1/onced.toml")
        self.start(NODES[:1])
        for node in NODES[1:]:
            self.run("node", "add", f"{node}=127.0.0.1:{self.ports[node]}", "--dir", ".")
        self.start(NODES[1:])


class ShopProcess:
    def __init__(self, folder, port, settings):
        self.log, self.port, self.settings = folder / "shop.log", port, settings
        self.url = f"http://127.0.0.1:{port}"
        self.process = None

    def start(self, retry_seconds=3600):
        """By default the timer never runs, so that a scenario says when it does."""
        with open(self.log, "w") as log:
            self.process = subprocess.Popen([sys.executable, "-m", "uvicorn", "app:app", "--port", str(self.port)], stdout=log, stderr=log,
                                            env=environment(**self.settings, SHOP_RETRY_SECONDS=str(retry_seconds)))
        until("the shop listens", self.listens)

    def listens(self):
        assert self.process.poll() is None, self.log.read_text()
        return "Uvicorn running" in self.log.read_text()

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

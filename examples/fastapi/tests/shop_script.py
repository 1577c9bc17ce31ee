"""Runs run.sh as a terminal does, in a process group of its own."""

import atexit
import signal
import socket
import subprocess

import rig


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


class ShopScript:
    def __init__(self, *command, **env):
        self.port = rig.free_ports(32)
        self.env = rig.environment(PORT=str(self.port), **env)
        del self.env["PYTHONPATH"]
        # A signal to the tests misses the script's group, and unittest then runs no clean-up.
        for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
            signal.signal(number, signal.default_int_handler)
        self.process = subprocess.Popen(command, cwd=rig.ROOT, env=self.env, stdout=subprocess.PIPE, text=True, start_new_session=True)
        atexit.register(self.process.terminate)
        assert "Ctrl-C stops the shop.\n" in self.process.stdout, "the shop did not start"

    def stop(self):
        self.process.terminate()
        self.process.communicate(timeout=rig.PATIENCE)
        for name, offset in ("shop", 0), ("provider", 1), ("cluster", 10):
            assert not listens(self.port + offset), f"the script left the {name} behind"

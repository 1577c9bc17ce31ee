"""Programs that the suite starts and ends."""

from __future__ import annotations

import contextlib
import itertools
import os
import random
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Mapping

from .expect import eventually, require
from .wire import PATIENCE, Request, exchange

# Below the ports of outgoing connections, so that none is taken before its program listens.
# Only even ones, because a node also takes the port after its own.
_ports = itertools.cycle(random.sample(range(11000, 18000, 2), 3500))


def free_port() -> int:
    while True:
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", next(_ports)))
            return int(probe.getsockname()[1])


def end_on_signals() -> None:
    """Makes signals unwind the main thread, so that it ends what it has started."""
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, lambda *_: sys.exit(130))


class Process:
    """A shell command and all that it starts."""

    def __init__(self, command: str, env: Mapping[str, str]) -> None:
        self._output = tempfile.TemporaryFile()
        self._child = subprocess.Popen(
            command, shell=True, env={**os.environ, **env}, start_new_session=True,
            stdin=subprocess.DEVNULL, stdout=self._output, stderr=self._output,
        )

    def log(self) -> str:
        file = self._output.fileno()
        return os.pread(file, os.fstat(file).st_size, 0).decode(errors="replace")

    def await_answer(self, url: str, path: str) -> None:
        def answers() -> bool:
            require(self._child.poll() is None, f"the command ended: {self.log()[-800:]}")
            with contextlib.suppress(OSError):
                return exchange(url, Request(method="GET", path=path)).status > 0
            return False

        eventually(answers, f"nothing answers at {url}", 4 * PATIENCE)

    def await_end(self) -> None:
        require(self._child.wait(4 * PATIENCE) == 0, f"the command failed: {self.log()[-800:]}")

    def close(self) -> None:
        if not self._output.closed:
            self._output.close()
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self._child.pid, signal.SIGKILL)
            self._child.wait()

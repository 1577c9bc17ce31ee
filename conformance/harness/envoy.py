"""Envoy is taken from PATH, because neither Debian nor conda-forge has it."""

from __future__ import annotations

import shutil

#: Runs the file config.yaml. Without hot restart, several can run side by side.
COMMAND = "envoy --config-path config.yaml --disable-hot-restart --concurrency 1 --log-level error"


def present() -> bool:
    """Reports whether Envoy can be run, and says so if it cannot."""
    if shutil.which("envoy"):
        return True
    print("--- SKIP: envoy (it is not on PATH)")
    return False

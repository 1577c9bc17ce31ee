"""Helpers that several tests share."""

import asyncio
import contextlib
import logging
import time
from unittest import mock

PATIENCE = 60  # seconds; only a failing test waits this long


@contextlib.contextmanager
def warnings():
    """Collects what onced warns of, as in a program that has just started."""
    heard, handler = [], logging.Handler(logging.WARNING)
    handler.emit = lambda record: heard.append(record.getMessage())
    logging.getLogger("onced").addHandler(handler)
    try:
        with mock.patch("onced._log._warned", set()):
            yield heard
    finally:
        logging.getLogger("onced").removeHandler(handler)


def eventually(condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "the condition did not come true"
        time.sleep(0.01)


async def soon(condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "the condition did not come true"
        await asyncio.sleep(0.01)

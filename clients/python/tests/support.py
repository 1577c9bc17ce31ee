"""Helpers that several tests share."""

import asyncio
import contextlib
import logging
import time
from unittest import mock

TIMEOUT = 60  # seconds; only a failing test waits this long


@contextlib.contextmanager
def capture_warnings():
    """Collects what onced warns of, as in a program that has just started."""
    messages, handler = [], logging.Handler(logging.WARNING)
    handler.emit = lambda record: messages.append(record.getMessage())
    logging.getLogger("onced").addHandler(handler)
    try:
        with mock.patch("onced._log._warned", set()):
            yield messages
    finally:
        logging.getLogger("onced").removeHandler(handler)


def eventually(condition):
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, "the condition did not come true"
        time.sleep(0.01)


async def eventually_async(condition):
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, "the condition did not come true"
        await asyncio.sleep(0.01)

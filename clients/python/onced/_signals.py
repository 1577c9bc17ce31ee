"""Distinguishes the exception of a signal handler, such as a time limit, from a network error. The
class is not enough, because many handlers raise TimeoutError."""

from __future__ import annotations

import traceback


def raise_if_from_signal(error: BaseException) -> None:
    """Raises the exception of a signal handler, if error is one or was made of one."""
    for candidate in (error, error.__cause__):
        if candidate is not None and from_signal(candidate):
            raise candidate


def from_signal(error: BaseException) -> bool:
    """A handler is the only function that gets the frame of its caller as an argument."""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    for caller, called in zip(frames, frames[1:]):
        for value in called.f_locals.values():
            if value is caller or type(value) is tuple and any(item is caller for item in value):
                return True
    return False

"""The log of onced. If a program has not configured logging, warnings go to stderr."""

from __future__ import annotations

import logging
from typing import Hashable, Set

log = logging.getLogger("onced")

_MAX_REMEMBERED_WARNINGS = 10_000
_warned: Set[int] = set()


def warn_once(message: str, *args: Hashable, level: int = logging.WARNING, of: Hashable = None) -> None:
    """Logs a line unless it was logged before. The arguments name a cause, never one key. If of is
    given, that alone names the cause."""
    cause = hash((message, args if of is None else of))
    if cause not in _warned:
        if len(_warned) >= _MAX_REMEMBERED_WARNINGS:
            _warned.clear()
        _warned.add(cause)
        log.log(level, "onced: " + message, *args)

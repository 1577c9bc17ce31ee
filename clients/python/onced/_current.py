"""The attempt that guarded code runs in."""

from __future__ import annotations

import contextvars
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Dict, Optional

from ._values import Duration


@dataclass
class Attempt:
    """What guarded code can find out about its own run: see ``onced.attempt``."""

    key: str
    token: str  #: a fencing token: pass it on to systems that can compare it
    number: int  #: 1 for the first attempt with the key
    previous: Optional[Dict[str, Any]]  #: the attempt before. If it ended "lapsed" it may have run, so check before you start
    lost: bool = False  #: the lease is lost and somebody else may hold the key: stop
    ttl: Optional[Duration] = None  #: set it to choose how long this outcome is replayed
    effect_id: Optional[str] = None  #: with redrive_for: send it with each effect, as the receiver's idempotency key
    redrives: int = 0  #: how many earlier attempts had this effect id. They may have run, or still be running
    redrive_until: Optional[datetime] = None  #: until when a retry can redrive the key; None: never
    correlation_id: Optional[str] = None  #: what operators see in the record, if the call has one: log it


_attempt: contextvars.ContextVar[Attempt] = contextvars.ContextVar("onced_attempt")


def attempt() -> Attempt:
    """Returns the attempt that the guarded code runs in. Raises LookupError outside of
    guarded code."""
    return _attempt.get()

"""The attempt that guarded code runs in."""

from __future__ import annotations

import contextvars
import sys
import threading
from dataclasses import dataclass, fields
from datetime import datetime
from typing import Any, Dict, Optional

from ._log import warn_once
from ._values import Duration

_NO_EFFECT_ID_HINT = "only a call with redrive_for has one, and it does not pass to the guarded calls inside"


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

    _ended = False
    _thread_id = 0  # of the thread that runs the guarded code

    def effect_id_with(self, suffix: str = "") -> str:
        """Returns the effect id and the suffix, with nothing between them. Send it as the receiver's
        idempotency key, with another suffix for each effect. Raises RuntimeError if there is no id."""
        effect_id = effect_id_of(self)
        if not effect_id:
            # Not NotStarted: the work may have had other effects by now.
            raise RuntimeError(f"{self.key} has no effect id: {_NO_EFFECT_ID_HINT}")
        return effect_id + suffix

    def __repr__(self) -> str:
        """Does not read the attributes, so that logging an attempt causes no warning."""
        shown = ", ".join(f"{field.name}={vars(self)[field.name]!r}" for field in fields(self))
        return f"Attempt({shown})"


def effect_id_of(attempt: Attempt) -> Optional[str]:
    """Returns the effect id, without a warning if there is none."""
    effect_id: Optional[str] = vars(attempt).get("effect_id")
    return effect_id


class _WarnIfMissingEffectIdDescriptor:
    """Warns once for each line that reads a missing id: in an f-string, it is the same text for every key."""

    def __get__(self, attempt: Optional[Attempt], owner: Optional[type] = None) -> Optional[str]:
        if attempt is None:
            return None
        effect_id = effect_id_of(attempt)
        if effect_id is None:
            caller_frame = sys._getframe(1)
            if caller_frame.f_globals.get("__name__") != "dataclasses" and caller_frame.f_code.co_name != "__eq__":
                warn_once("%s:%d reads an effect_id that is None: %s. A receiver that gets a key such as 'None-charge' takes all calls for one. "
                          "Use attempt().effect_id_with(suffix), which fails without an id",
                          caller_frame.f_code.co_filename, caller_frame.f_lineno, _NO_EFFECT_ID_HINT)
        return effect_id

    def __set__(self, attempt: Attempt, effect_id: Optional[str]) -> None:
        vars(attempt)["effect_id"] = effect_id


Attempt.effect_id = _WarnIfMissingEffectIdDescriptor()  # type: ignore[assignment]


_attempt: contextvars.ContextVar[Attempt] = contextvars.ContextVar("onced_attempt")
_probe: contextvars.ContextVar[object] = contextvars.ContextVar("onced_probe")

_PASS_IT_ON = "Call attempt() in the guarded code, and pass the attempt or its effect id to the pool, thread or task as an argument"


def attempt() -> Attempt:
    """Returns the attempt that the guarded code runs in. Raises LookupError outside of guarded
    code, after its call has ended, and in a thread that has only inherited the attempt."""
    found = _attempt.get(None)
    if found is None:
        raise LookupError(f"there is no attempt, because this code is not inside a guarded call. {_PASS_IT_ON}")
    if found._ended:
        raise LookupError(f"the attempt of {found.key} has ended, and this code may be working for another call. {_PASS_IT_ON}")
    if sys.flags.thread_inherit_context and found._thread_id != threading.get_ident() and _is_in_first_context_of_thread():
        raise LookupError(f"this thread has inherited the attempt of {found.key}, and may be working for another call. {_PASS_IT_ON}")
    return found


def _is_in_first_context_of_thread() -> bool:
    """A thread keeps the context that it started in for all its jobs. asyncio.to_thread, anyio and
    asgiref run each job in a copy of its caller's context instead."""
    with _probe.set(token := object()):
        return getattr(threading.current_thread(), "_context", {}).get(_probe) is token
